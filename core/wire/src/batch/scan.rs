//! Iterates over the batches in a buffer: a segment read, a Fetch response or a recovery scan.

use super::header::{
    ATTRIBUTES_AT, BatchHeader, HEADER_SIZE, HeaderFault, LENGTH_AT, LOG_OVERHEAD, MAGIC_AT,
    MAGIC_V2, MIN_BATCH_LENGTH,
};

/// One batch, borrowed from the scanned buffer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchView<'a> {
    position: u64,
    bytes: &'a [u8],
    header: BatchHeader<'a>,
}

impl<'a> BatchView<'a> {
    /// Returns the position of the first byte, including the iterator's start position.
    #[inline]
    pub const fn position(&self) -> u64 {
        self.position
    }

    /// Returns the position after the last byte.
    pub fn end_position(&self) -> u64 {
        self.position.saturating_add(to_u64(self.bytes.len()))
    }

    /// Returns the header.
    #[inline]
    pub const fn header(&self) -> BatchHeader<'a> {
        self.header
    }

    /// Returns header and records.
    #[inline]
    pub const fn bytes(&self) -> &'a [u8] {
        self.bytes
    }

    /// Returns the records section, compressed or not.
    pub fn body(&self) -> &'a [u8] {
        &self.bytes[HEADER_SIZE..]
    }

    /// Computes the checksum over the bytes and compares it with the stored one.
    pub fn check_crc(&self) -> Result<(), ScanFault> {
        let stored = self.header.crc();
        let computed = checksum(self.bytes);
        if stored == computed {
            return Ok(());
        }
        Err(ScanFault {
            position: self.position,
            kind: ScanFaultKind::Crc { stored, computed },
        })
    }
}

/// Where and why a scan stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("at position {position}: {kind}")]
pub struct ScanFault {
    /// Position of the first byte of the batch at fault, which is also where the good bytes end.
    pub position: u64,
    /// The reason.
    pub kind: ScanFaultKind,
}

/// Why a scan stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ScanFaultKind {
    /// The bytes end inside a batch that looks good so far: the usual end of a read of limited
    /// size, or the torn tail of a log.
    #[error("incomplete batch: {have} of {need} bytes")]
    Incomplete {
        /// Bytes present.
        have: usize,
        /// Bytes of the whole batch, as far as known: at least those of a header.
        need: usize,
    },
    /// No batch can be this small; zeroes after a power loss look like this.
    #[error("batch length {length} is below the minimum")]
    TooSmall {
        /// The length field.
        length: i32,
    },
    /// No batch may be this large.
    #[error("batch of {size} bytes is above the limit {max}")]
    TooLarge {
        /// Its size with the header.
        size: usize,
        /// The scan's batch size limit.
        max: usize,
    },
    /// The format is not version 2.
    #[error("magic {magic} is not 2")]
    Magic {
        /// The magic byte.
        magic: i8,
    },
    /// The CRC does not match.
    #[error("CRC mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Crc {
        /// The CRC in the header.
        stored: u32,
        /// The CRC computed from the bytes.
        computed: u32,
    },
}

impl ScanFaultKind {
    /// Returns whether more bytes could complete the batch.
    #[inline]
    pub const fn is_incomplete(&self) -> bool {
        matches!(self, Self::Incomplete { .. })
    }
}

/// An iterator over batches. Ends with `None` at a batch boundary, or after one error.
///
/// Errors are detected as early as possible: a batch that is both truncated and invalid is corrupt, not incomplete.
#[derive(Debug, Clone)]
pub struct BatchIter<'a> {
    rest: &'a [u8],
    position: u64,
    size_max: usize,
    with_crc: bool,
    failed: bool,
}

impl<'a> BatchIter<'a> {
    /// Scans `bytes`, which start at `position` in their segment.
    #[inline]
    pub const fn new(bytes: &'a [u8], position: u64) -> Self {
        Self {
            rest: bytes,
            position,
            size_max: usize::MAX,
            with_crc: false,
            failed: false,
        }
    }

    /// Checks the CRC of each batch as well: all bytes are read, not only headers.
    #[must_use]
    #[inline]
    pub const fn with_crc(mut self) -> Self {
        self.with_crc = true;
        self
    }

    /// Treats larger batches as corrupt, so that a corrupt length is not mistaken for an incomplete batch.
    #[must_use]
    #[inline]
    pub const fn with_size_max(mut self, size_max: usize) -> Self {
        self.size_max = size_max;
        self
    }

    /// Returns the position after the last good batch.
    #[inline]
    pub const fn position(&self) -> u64 {
        self.position
    }

    fn step(&self) -> Result<BatchView<'a>, ScanFaultKind> {
        let size = batch_size(self.rest)?.unwrap_or(HEADER_SIZE);
        if size > self.size_max {
            return Err(ScanFaultKind::TooLarge {
                size,
                max: self.size_max,
            });
        }
        let incomplete = ScanFaultKind::Incomplete {
            have: self.rest.len(),
            need: size,
        };
        let bytes = self.rest.get(..size).ok_or(incomplete)?;
        let header = BatchHeader::read(bytes).map_err(|fault| match fault {
            HeaderFault::TooShort { .. } => incomplete,
            HeaderFault::Length { length } => ScanFaultKind::TooSmall { length },
            HeaderFault::Magic { magic } => ScanFaultKind::Magic { magic },
        })?;
        let batch = BatchView {
            position: self.position,
            bytes,
            header,
        };
        if self.with_crc {
            batch.check_crc().map_err(|fault| fault.kind)?;
        }
        Ok(batch)
    }
}

impl<'a> Iterator for BatchIter<'a> {
    type Item = Result<BatchView<'a>, ScanFault>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed || self.rest.is_empty() {
            return None;
        }
        match self.step() {
            Ok(batch) => {
                self.rest = &self.rest[batch.bytes.len()..];
                self.position = batch.end_position();
                Some(Ok(batch))
            }
            Err(kind) => {
                self.failed = true;
                Some(Err(ScanFault {
                    position: self.position,
                    kind,
                }))
            }
        }
    }
}

/// Returns the size of the first batch, or `None` if `bytes` has no length field yet; rejects an invalid length or magic.
///
/// After a short read, this is how many bytes the reader needs.
pub fn batch_size(bytes: &[u8]) -> Result<Option<usize>, ScanFaultKind> {
    let Some(length) = bytes.get(LENGTH_AT..).and_then(<[u8]>::first_chunk::<4>) else {
        return Ok(None);
    };
    let length = i32::from_be_bytes(*length);
    let size = usize::try_from(length)
        .ok()
        .filter(|_| length >= MIN_BATCH_LENGTH)
        .ok_or(ScanFaultKind::TooSmall { length })?
        .saturating_add(LOG_OVERHEAD);
    if let Some(byte) = bytes.get(MAGIC_AT) {
        let magic = i8::from_be_bytes([*byte]);
        if magic != MAGIC_V2 {
            return Err(ScanFaultKind::Magic { magic });
        }
    }
    Ok(Some(size))
}

pub(super) fn checksum(batch: &[u8]) -> u32 {
    crc32c::crc32c(batch.get(ATTRIBUTES_AT..).unwrap_or_default())
}

fn to_u64(size: usize) -> u64 {
    u64::try_from(size).unwrap_or(u64::MAX)
}
