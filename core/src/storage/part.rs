//! Zero-copy buffers and file ranges for writes to files and sockets.

use std::{fmt, ops::Range};

use bytes::Bytes;

use super::{FileId, Generation, Owner};
use crate::ids::{Epoch, Offset};

/// Up to 64 bytes held inline: a patched batch header never needs an allocation.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Head {
    bytes: [u8; 64],
    len: u8,
}

impl Head {
    /// A head of length zero.
    pub(crate) const EMPTY: Self = Self {
        bytes: [0; 64],
        len: 0,
    };

    /// Copies `bytes`, `None` if there are more than 64.
    #[must_use]
    pub fn new(bytes: &[u8]) -> Option<Self> {
        let mut head = Self::EMPTY;
        head.bytes.get_mut(..bytes.len())?.copy_from_slice(bytes);
        head.len = u8::try_from(bytes.len()).ok()?;
        Some(head)
    }

    /// Returns the bytes.
    #[must_use]
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[..usize::from(self.len)]
    }
}

impl fmt::Debug for Head {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Head({} bytes)", self.len)
    }
}

/// The payload of a write: a short head (a patched batch header), then a shared body.
#[derive(Clone, PartialEq, Eq)]
pub struct WriteData {
    /// The first bytes.
    pub head: Head,
    /// The bytes that follow the head.
    pub body: Bytes,
    /// Whether the write fails with [`FaultKind::NoSpace`](super::FaultKind) on a nearly full disk. This reserves room for the
    /// writes that freeing space requires.
    pub leaves_reserve: bool,
}

impl WriteData {
    /// Makes a write of a body alone.
    #[must_use]
    pub const fn from_body(body: Bytes) -> Self {
        Self {
            head: Head::EMPTY,
            body,
            leaves_reserve: false,
        }
    }

    /// Returns the head and the body.
    #[must_use]
    pub fn slices(&self) -> [&[u8]; 2] {
        [self.head.as_slice(), &self.body]
    }

    /// Returns how many bytes are written.
    #[must_use]
    pub fn len(&self) -> usize {
        usize::from(self.head.len) + self.body.len()
    }

    /// Returns whether nothing is written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for WriteData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WriteData({} bytes)", self.len())
    }
}

/// A byte range in one generation of a file. A truncation invalidates it. The driver sends it with a
/// [`RangeReader`](super::RangeReader).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileRange {
    /// The open file that holds the bytes.
    pub file: FileId,
    /// The file's generation when the range was created.
    pub generation: Generation,
    /// Position of the first byte.
    pub at: u64,
    /// The length of the range, which lies entirely within the file.
    pub len: u32,
    /// What the bytes must be, if they are part of a log.
    pub batches: Option<ExpectedBatches>,
}

impl FileRange {
    /// Returns how many bytes the range puts on the wire.
    #[must_use]
    pub const fn sent_len(&self) -> usize {
        match &self.batches {
            Some(batches) => (self.len - batches.empty_bytes) as usize,
            None => self.len as usize,
        }
    }
}

/// What a log knows about the batches of a range that it has not read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExpectedBatches {
    pub(crate) log: Owner,
    /// From the base offset of the first batch to the offset after the last.
    pub(crate) offsets: Range<Offset>,
    /// The leader epoch at the start of the range, if the log knows it.
    pub(crate) epoch: Option<Epoch>,
    /// The epochs that start later in the range.
    pub(crate) later_epochs: Vec<(Epoch, Offset)>,
    pub(crate) allows_gaps: bool,
    /// The size of the empty batches that are left out. At 0, every batch is sent.
    pub(crate) empty_bytes: u32,
    /// The socket may refer to the file's pages.
    pub(crate) is_zero_copy: bool,
}

/// A piece of a frame.
#[derive(Clone, PartialEq, Eq)]
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// Bytes of a file, read by the driver when it sends them.
    File(FileRange),
    /// Records from a tail or from the object store. The driver moves them out of memory if the socket does not take them at once.
    Cached(Bytes),
}

impl Part {
    /// Returns how many bytes the part puts on the wire.
    #[must_use]
    pub const fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) | Self::Cached(bytes) => bytes.len(),
            Self::File(range) => range.sent_len(),
        }
    }

    /// Returns the bytes, unless they are in a file.
    #[must_use]
    pub const fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(bytes) | Self::Cached(bytes) => Some(bytes),
            Self::File(_) => None,
        }
    }

    /// Returns how many bytes stay in memory while the part waits for its socket.
    pub(crate) const fn memory(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(_) | Self::Cached(_) => 0,
        }
    }

    /// Returns whether the part is empty.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "Bytes({})", bytes.len()),
            Self::File(range) => range.fmt(f),
            Self::Cached(bytes) => write!(f, "Cached({})", bytes.len()),
        }
    }
}

/// One whole frame to send, its length prefix included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    /// One buffer, as for every response except Fetch.
    Whole(Bytes),
    /// A sequence of encoded fields and log slices.
    Parts(Vec<Part>),
}

impl Frame {
    /// Returns how many bytes the frame puts on the wire.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Parts(parts) => parts.iter().map(Part::len).sum(),
        }
    }

    /// Returns how many bytes stay in memory while the frame waits for its socket.
    #[must_use]
    pub fn memory(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Parts(parts) => parts.iter().map(Part::memory).sum(),
        }
    }

    /// Returns how many bytes of the frame are not file ranges.
    pub(crate) fn loaded_len(&self) -> usize {
        match self {
            Self::Whole(bytes) => bytes.len(),
            Self::Parts(parts) => parts.iter().filter_map(Part::bytes).map(Bytes::len).sum(),
        }
    }

    /// Returns whether the frame is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl From<Bytes> for Frame {
    fn from(bytes: Bytes) -> Self {
        Self::Whole(bytes)
    }
}
