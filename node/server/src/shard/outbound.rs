//! Queues a connection's outgoing frames, including file ranges, and writes them in order.

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    os::unix::fs::FileExt,
    sync::Arc,
    time::Instant,
};

use bytes::{Buf, Bytes};
use seedlog_core::storage::{FileId, FileRange, Frame, Part, StorageFault};
use tokio::{io::Interest, net::TcpStream};

use crate::{
    files::{Files, OpenFile, OpenRange, fault, is_shortage},
    sys::{self, fill_cached},
    tls::{RECORDS_BYTES_MAX, Tls},
};

#[derive(Debug, Default)]
pub(super) struct Outbound {
    pieces: VecDeque<Piece>,
    bytes: usize,
    /// A worker brings the first range into the page cache.
    warming: bool,
    /// The next send does not rely on the runtime's knowledge that the socket is full.
    is_probing: bool,
    /// The first range could not be opened. The next probe tries again.
    lacks_descriptor: bool,
}

#[derive(Debug)]
enum Piece {
    Bytes(Bytes),
    Range(OpenRange),
}

#[derive(Debug)]
pub(super) enum Flushed {
    All,
    /// The socket is full, or the next range waits for a worker or a descriptor.
    Blocked,
    /// More can be sent, but the turn's budget is used up.
    Share,
    /// A range must be brought into the page cache first.
    Cold {
        source: Arc<OpenFile>,
        at: u64,
        len: usize,
    },
    /// The peer is gone.
    Gone(io::Error),
    /// A queued file range cannot be read.
    Unreadable(FileId, StorageFault),
}

impl Outbound {
    /// Queues a frame and pins its file ranges.
    pub(super) fn push(
        &mut self,
        frame: Frame,
        files: &mut Files,
    ) -> Result<(), (FileId, StorageFault)> {
        match frame {
            Frame::Whole(bytes) => self.push_bytes(bytes),
            Frame::Parts(parts) => {
                for part in parts {
                    match part {
                        Part::Bytes(bytes) => self.push_bytes(bytes),
                        Part::File(range) => self.push_range(&range, files)?,
                    }
                }
            }
        }
        Ok(())
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// Queues what another queue has not sent.
    pub(super) fn append(&mut self, mut later: Self) {
        self.pieces.append(&mut later.pieces);
        self.bytes = self.bytes.saturating_add(later.bytes);
    }

    pub(super) const fn is_warming(&self) -> bool {
        self.warming
    }

    pub(super) const fn waits_for_file(&self) -> bool {
        self.warming || self.lacks_descriptor
    }

    pub(super) fn first_file(&self) -> Option<FileId> {
        match self.pieces.front() {
            Some(Piece::Range(range)) => Some(range.id),
            Some(Piece::Bytes(_)) | None => None,
        }
    }

    pub(super) const fn on_warm(&mut self) {
        self.warming = false;
    }

    pub(super) const fn probe(&mut self) {
        self.is_probing = true;
    }

    /// Sends until the socket is full or the turn's budget is used up.
    pub(super) fn flush(&mut self, stream: &TcpStream, mut tls: Option<&mut Tls>) -> Flushed {
        let mut share = SHARE_BYTES;
        self.lacks_descriptor = false;
        loop {
            if self.warming {
                return Flushed::Blocked;
            }
            if self.pieces.is_empty() {
                return Flushed::All;
            }
            self.copy_small_ranges();
            if share == 0 {
                return Flushed::Share;
            }
            let sent = match &self.pieces[0] {
                Piece::Bytes(only) if self.pieces.len() == 1 => {
                    let slices = [IoSlice::new(only)];
                    let sent = attempt(stream, &mut self.is_probing, || {
                        send(stream, tls.as_deref_mut(), &slices, false)
                    });
                    sent.inspect(|sent| self.advance(*sent))
                }
                Piece::Bytes(_) => self.send_bytes(stream, tls.as_deref_mut()),
                Piece::Range(_) if tls.is_some() => match self.read_range() {
                    Ok(()) => continue,
                    Err(stopped) => return stopped,
                },
                Piece::Range(_) => match self.send_range(stream, share) {
                    Ok(sent) => sent,
                    Err(stopped) => return stopped,
                },
            };
            match sent {
                Ok(0) => return Flushed::Gone(io::ErrorKind::WriteZero.into()),
                Ok(sent) => {
                    self.bytes = self.bytes.saturating_sub(sent);
                    share = share.saturating_sub(sent);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Flushed::Blocked,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Flushed::Gone(error),
            }
        }
    }

    fn push_bytes(&mut self, bytes: Bytes) {
        if !bytes.is_empty() {
            self.bytes = self.bytes.saturating_add(bytes.len());
            self.pieces.push_back(Piece::Bytes(bytes));
        }
    }

    fn push_range(
        &mut self,
        range: &FileRange,
        files: &mut Files,
    ) -> Result<(), (FileId, StorageFault)> {
        if range.len == 0 {
            return Ok(());
        }
        let open = files.resolve(range).map_err(|fault| (range.file, fault))?;
        self.bytes = self.bytes.saturating_add(open.left);
        self.pieces.push_back(Piece::Range(open));
        Ok(())
    }

    /// Sends the bytes at the front with one call.
    fn send_bytes(&mut self, stream: &TcpStream, tls: Option<&mut Tls>) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        let mut more = false;
        for piece in &self.pieces {
            match piece {
                Piece::Bytes(bytes) if count < SLICES_MAX => {
                    slices[count] = IoSlice::new(bytes);
                    count += 1;
                }
                Piece::Bytes(_) => break,
                Piece::Range(_) => {
                    // Avoids a separate packet for the header that precedes a range.
                    more = true;
                    break;
                }
            }
        }
        let sent = attempt(stream, &mut self.is_probing, || {
            send(stream, tls, &slices[..count], more)
        })?;
        self.advance(sent);
        Ok(sent)
    }

    fn advance(&mut self, mut sent: usize) {
        while let Some(Piece::Bytes(bytes)) = self.pieces.front_mut() {
            if sent < bytes.len() {
                bytes.advance(sent);
                return;
            }
            sent -= bytes.len();
            self.pieces.pop_front();
        }
    }

    /// Replaces small cached ranges with their bytes, so that one call sends them with the adjacent pieces.
    fn copy_small_ranges(&mut self) {
        let mut copied = 0;
        for piece in self.pieces.iter_mut().take(SLICES_MAX) {
            let Piece::Range(range) = piece else {
                continue;
            };
            if range.left > COPIED_BYTES_MAX || copied > CHUNK_BYTES {
                return;
            }
            let mut bytes = vec![0; range.left];
            copied += bytes.len();
            match (range.source.open()).and_then(|file| fill_cached(&file, range.at, &mut bytes)) {
                Ok(true) if range.is_intact() => *piece = Piece::Bytes(Bytes::from(bytes)),
                // The error recurs, and is handled, when the range is sent.
                Ok(_) | Err(_) => return,
            }
        }
    }

    /// Sends the first range zero-copy, in chunks, so that a connection neither blocks on the disk nor monopolises the thread.
    ///
    /// Sent bytes reference the file's pages until the peer has read them. A truncation leaves whole dropped pages unchanged, but
    /// zeroes the rest of the new last page. The peer may thus receive zeros in a truncated batch, which fails its CRC.
    fn send_range(
        &mut self,
        stream: &TcpStream,
        share: usize,
    ) -> Result<io::Result<usize>, Flushed> {
        let Some(Piece::Range(range)) = self.pieces.front_mut() else {
            return Ok(Ok(0));
        };
        if !range.is_intact() {
            let fault = fault(&io::ErrorKind::UnexpectedEof.into());
            return Err(Flushed::Unreadable(range.id, fault));
        }
        let unreadable =
            |range: &OpenRange, error: &io::Error| Flushed::Unreadable(range.id, fault(error));
        let source = open(range, &mut self.lacks_descriptor)?;
        let is_large = range.left > COPIED_BYTES_MAX;
        let was_just_read = is_large && range.was_just_read(Instant::now);
        let chunk = match usize::try_from(range.warm_up_to.saturating_sub(range.at)) {
            _ if was_just_read => range.left,
            // After a partial send, the rest of the chunk needs no second read by a worker.
            Ok(warm) if warm > 0 && is_large => warm,
            _ => range.left.min(CHUNK_BYTES),
        };
        let chunk_end = range
            .at
            .saturating_add(u64::try_from(chunk).unwrap_or(u64::MAX));
        let is_warm = was_just_read || chunk_end <= range.warm_up_to;
        if is_large
            && (is_warm
                || is_cached(&source, range.at, chunk)
                    .map_err(|error| unreadable(range, &error))?)
        {
            let sent = attempt(stream, &mut self.is_probing, || {
                sys::send_file(stream, &source, range.at, chunk.min(share))
            });
            return match sent {
                Ok(0) => Err(unreadable(range, &io::ErrorKind::UnexpectedEof.into())),
                Ok(sent) => {
                    range.advance(sent);
                    if range.left == 0 {
                        self.pieces.pop_front();
                    }
                    Ok(Ok(sent))
                }
                Err(error) if is_of_file(&error) => Err(unreadable(range, &error)),
                Err(error) => Ok(Err(error)),
            };
        }
        if is_warm {
            // A worker has just read these bytes, so either the file has shrunk or memory is very short. A blocking read makes
            // progress in both cases.
            return self.send_uncached(&source);
        }
        range.warm_up_to = chunk_end;
        self.warming = true;
        Err(Flushed::Cold {
            source,
            at: range.at,
            len: chunk,
        })
    }

    /// Replaces the start of the range at the front by its bytes, for encryption.
    fn read_range(&mut self) -> Result<(), Flushed> {
        let Some(Piece::Range(range)) = self.pieces.front_mut() else {
            unreachable!("the front piece is a range");
        };
        let source = open(range, &mut self.lacks_descriptor)?;
        let mut bytes = vec![0; range.left.min(RECORDS_BYTES_MAX)];
        let mut is_read = if range.at + bytes.len() as u64 <= range.warm_up_to {
            source.read_exact_at(&mut bytes, range.at).map(|()| true)
        } else {
            fill_cached(&source, range.at, &mut bytes)
        };
        if !range.is_intact() {
            is_read = Err(io::ErrorKind::UnexpectedEof.into());
        }
        if !is_read.map_err(|error| Flushed::Unreadable(range.id, fault(&error)))? {
            let (at, len) = (range.at, range.left.min(CHUNK_BYTES));
            range.warm_up_to = at + len as u64;
            self.warming = true;
            return Err(Flushed::Cold { source, at, len });
        }
        range.advance(bytes.len());
        if range.left == 0 {
            self.pieces.pop_front();
        }
        self.pieces.push_front(Piece::Bytes(Bytes::from(bytes)));
        Ok(())
    }

    fn send_uncached(&mut self, source: &OpenFile) -> Result<io::Result<usize>, Flushed> {
        let Some(Piece::Range(range)) = self.pieces.front() else {
            return Ok(Ok(0));
        };
        let mut bytes = vec![0; range.left];
        match source.read_exact_at(&mut bytes, range.at) {
            Ok(()) => {
                self.pieces[0] = Piece::Bytes(Bytes::from(bytes));
                Ok(Err(io::ErrorKind::Interrupted.into()))
            }
            Err(error) => Err(Flushed::Unreadable(range.id, fault(&error))),
        }
    }
}

/// A shortage of descriptors says nothing about the file, so it is not reported as unreadable.
fn open(range: &OpenRange, lacks_descriptor: &mut bool) -> Result<Arc<OpenFile>, Flushed> {
    range.source.open().map_err(|error| {
        *lacks_descriptor = is_shortage(&error);
        match error.kind() {
            _ if *lacks_descriptor => Flushed::Blocked,
            io::ErrorKind::ConnectionAborted => Flushed::Gone(error),
            _ => Flushed::Unreadable(range.id, fault(&error)),
        }
    })
}

fn send(
    stream: &TcpStream,
    tls: Option<&mut Tls>,
    slices: &[IoSlice<'_>],
    more: bool,
) -> io::Result<usize> {
    match tls {
        Some(tls) => tls.write(stream, slices),
        None => sys::send(stream, slices, more),
    }
}

#[inline]
fn attempt(
    stream: &TcpStream,
    is_probing: &mut bool,
    send: impl FnOnce() -> io::Result<usize>,
) -> io::Result<usize> {
    match std::mem::take(is_probing) {
        true => send(),
        false => stream.try_io(Interest::WRITABLE, send),
    }
}

/// Estimates whether a range's next bytes are cached, by probing one byte per read-ahead window.
fn is_cached(source: &OpenFile, start: u64, len: usize) -> io::Result<bool> {
    let last = len.saturating_sub(1);
    let mut offset = 0;
    loop {
        let at = start.saturating_add(u64::try_from(offset).unwrap_or(u64::MAX));
        if !fill_cached(source, at, &mut [0])? {
            return Ok(false);
        }
        if offset == last {
            return Ok(true);
        }
        offset = (offset + PROBE_BYTES).min(last);
    }
}

/// Returns whether an error comes from the file rather than the socket.
fn is_of_file(error: &io::Error) -> bool {
    use rustix::io::Errno;
    matches!(
        error.raw_os_error().map(Errno::from_raw_os_error),
        Some(Errno::IO | Errno::OVERFLOW | Errno::INVAL | Errno::NOMEM | Errno::BADF)
    )
}

/// The most bytes sent per turn.
const SHARE_BYTES: usize = 1024 * 1024;

/// The bytes of a range that are probed and sent at a time.
const CHUNK_BYTES: usize = 256 * 1024;

/// A smaller rest of a range is copied: one call then sends it together with its neighbours.
const COPIED_BYTES_MAX: usize = 32 * 1024;

/// The system reads ahead at least this much around a missing page.
const PROBE_BYTES: usize = 64 * 1024;

/// How many pieces one call sends.
const SLICES_MAX: usize = 64;
