//! Queues a connection's outgoing frames, including file ranges, and writes them in order.

mod downloads;
mod read_ahead;
#[cfg(test)]
mod tests;

use std::{
    collections::VecDeque,
    io::{self, IoSlice},
    mem,
    sync::Arc,
};

use bytes::{Buf, Bytes};
use seedlog_core::storage::{Frame, Part, RangeError};
use tokio::{io::Interest, net::TcpStream};

use self::downloads::Downloads;
pub(super) use self::read_ahead::ReadAhead;
use crate::{
    files::{Cold, Files, OpenRange, SpillArea, Unavailable},
    sys,
    tls::{RECORDS_BYTES_MAX, Tls},
};

/// Its size does not depend on the records that wait: they are read as the socket takes them.
#[derive(Debug, Default)]
pub(super) struct Outbound {
    pieces: VecDeque<Piece>,
    bytes: usize,
    /// A worker brings a range into the page cache. This is the error to report if it fails.
    warming: Option<Box<RangeError>>,
    /// The next send does not rely on the runtime's knowledge that the socket is full.
    is_probing: bool,
    /// A range could not be opened. The next probe tries again.
    lacks_descriptor: bool,
    /// Set from the first [`Piece::Cached`] until all is sent.
    downloads: Option<Box<Downloads>>,
}

#[derive(Debug)]
enum Piece {
    Bytes(Bytes),
    /// Bytes that must not wait in memory.
    Cached(Bytes),
    Range(Box<OpenRange>),
}

#[derive(Debug)]
pub(super) enum Flushed {
    All,
    /// The socket is full, or the next range waits for a worker or a descriptor.
    Blocked,
    /// More can be sent, but the turn's budget is used up.
    Share,
    /// A range must be brought into the page cache first.
    Cold(Cold),
    /// The peer is gone.
    Gone(io::Error),
    /// A queued file range is unreadable or corrupt.
    Unreadable(RangeError),
}

impl Outbound {
    /// Queues a frame and pins its file ranges.
    pub(super) fn push(
        &mut self,
        frame: Frame,
        files: &mut Files,
        spill_area: &Arc<SpillArea>,
    ) -> Result<(), RangeError> {
        self.bytes = self.bytes.saturating_add(frame.len());
        let parts = match frame {
            Frame::Whole(bytes) => {
                self.pieces
                    .extend((!bytes.is_empty()).then_some(Piece::Bytes(bytes)));
                return Ok(());
            }
            Frame::Parts(parts) => parts,
        };
        for part in parts.into_iter().filter(|it| !it.is_empty()) {
            let piece = match part {
                Part::Bytes(bytes) => Piece::Bytes(bytes),
                Part::File(range) => Piece::Range(Box::new(files.resolve(range)?)),
                Part::Cached(bytes) => {
                    (self.downloads).get_or_insert_with(|| Box::new(Downloads::new(spill_area)));
                    Piece::Cached(bytes)
                }
            };
            self.pieces.push_back(piece);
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
        match (&mut self.downloads, later.downloads) {
            (Some(own), Some(later)) => own.append(*later),
            (own, later) => *own = own.take().or(later),
        }
    }

    pub(super) const fn is_warming(&self) -> bool {
        self.warming.is_some()
    }

    pub(super) const fn waits_for_file(&self) -> bool {
        self.is_warming() || self.lacks_descriptor
    }

    /// Ends the wait for a worker. Returns the error to report if its read has failed.
    pub(super) fn on_warm(&mut self) -> Option<RangeError> {
        self.warming.take().map(|error| *error)
    }

    pub(super) const fn probe(&mut self) {
        self.is_probing = true;
    }

    /// Sends until the socket is full or the turn's budget is used up.
    pub(super) fn flush(&mut self, stream: &TcpStream, tls: Option<&mut Tls>) -> Flushed {
        let flushed = self.send_share(stream, tls).err().unwrap_or(Flushed::All);
        match flushed {
            Flushed::All => self.downloads = None,
            Flushed::Blocked | Flushed::Cold(_) => {
                if let Some(downloads) = &mut self.downloads
                    && let Err(error) = downloads.on_waiting(&mut self.pieces)
                {
                    tracing::warn!(%error, "closed connection: its waiting records fit neither on the disk nor in memory (seedlog.memory.budget.bytes)");
                    return Flushed::Gone(error);
                }
            }
            Flushed::Share | Flushed::Gone(_) | Flushed::Unreadable(_) => {}
        }
        flushed
    }

    fn send_share(&mut self, stream: &TcpStream, mut tls: Option<&mut Tls>) -> Result<(), Flushed> {
        let mut share = SHARE_BYTES;
        self.lacks_descriptor = false;
        while !self.pieces.is_empty() {
            if self.is_warming() {
                return Err(Flushed::Blocked);
            }
            if share == 0 {
                return Err(Flushed::Share);
            }

            self.copy_ranges(tls.is_some(), &mut share)?;
            let sent = match &self.pieces[0] {
                Piece::Bytes(only) if self.pieces.len() == 1 => {
                    let slices = [IoSlice::new(only)];
                    let sent = attempt(stream, &mut self.is_probing, || {
                        send(stream, tls.as_deref_mut(), &slices, false)
                    });
                    sent.inspect(|sent| self.advance(*sent))
                }
                Piece::Bytes(_) | Piece::Cached(_) => self.send_bytes(stream, tls.as_deref_mut()),
                // Its copy has taken the rest of the share.
                Piece::Range(range) if is_copied(range, tls.is_some()) => continue,
                Piece::Range(_) => self.send_range(stream)?,
            };

            match sent {
                Ok(0) => return Err(Flushed::Gone(io::ErrorKind::WriteZero.into())),
                Ok(sent) => {
                    self.bytes = self.bytes.saturating_sub(sent);
                    share = share.saturating_sub(sent);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Err(Flushed::Blocked);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(Flushed::Gone(error)),
            }
        }
        Ok(())
    }

    /// Sends the bytes at the front with one call.
    fn send_bytes(&mut self, stream: &TcpStream, tls: Option<&mut Tls>) -> io::Result<usize> {
        let mut slices = [IoSlice::new(&[]); SLICES_MAX];
        let mut count = 0;
        let mut more = false;
        for piece in self.pieces.iter().take(SLICES_MAX) {
            match piece {
                Piece::Bytes(bytes) | Piece::Cached(bytes) => {
                    slices[count] = IoSlice::new(bytes);
                    count += 1;
                }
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
        while let Some(Piece::Bytes(bytes) | Piece::Cached(bytes)) = self.pieces.front_mut() {
            if sent < bytes.len() {
                bytes.advance(sent);
                return;
            }
            sent -= bytes.len();
            self.pieces.pop_front();
        }
    }

    /// Replaces the start of the ranges that are not sent from their files by its bytes, up to about one call's worth.
    fn copy_ranges(&mut self, is_tls: bool, share: &mut usize) -> Result<(), Flushed> {
        let (mut index, mut loaded) = (0, 0);
        while index < SLICES_MAX && loaded < COPY_BYTES && *share > 0 {
            let range = match self.pieces.get_mut(index) {
                Some(Piece::Range(range)) if is_copied(range, is_tls) => range,
                Some(Piece::Bytes(bytes) | Piece::Cached(bytes)) => {
                    (index, loaded) = (index + 1, loaded + bytes.len());
                    continue;
                }
                Some(Piece::Range(_)) | None => break,
            };

            let (bytes, read_bytes) = match range.copy(COPY_BYTES) {
                Ok(copied) => copied,
                Err(reason) => return Err(self.on_unavailable(index, reason)),
            };
            // The send counts the rest.
            *share = share.saturating_sub(read_bytes - bytes.len());
            if range.reader().left() == 0 {
                self.pieces[index] = Piece::Bytes(bytes);
            } else if !bytes.is_empty() {
                self.pieces.insert(index, Piece::Bytes(bytes));
            }
        }
        Ok(())
    }

    /// Verifies the next window of the first range, and sends it without a copy.
    ///
    /// Sent bytes reference the file's pages until the peer has read them. A truncation leaves whole dropped pages unchanged, but
    /// zeroes the rest of the new last page. The peer may thus receive zeros in a truncated batch, which fails its CRC.
    fn send_range(&mut self, stream: &TcpStream) -> Result<io::Result<usize>, Flushed> {
        let Some(Piece::Range(range)) = self.pieces.front_mut() else {
            unreachable!("the front piece is a range");
        };
        let (file, positions) = match range.prepare() {
            Ok(prepared) => prepared,
            Err(reason) => return Err(self.on_unavailable(0, reason)),
        };
        if positions.is_empty() {
            return Err(Flushed::Share);
        }

        let len = usize::try_from(positions.end - positions.start).expect("it is part of a frame");
        let sent = attempt(stream, &mut self.is_probing, || {
            sys::send_file(stream, &file, positions.start, len)
        });
        match sent {
            Ok(0) => Err(Flushed::Unreadable(
                range.error(&io::ErrorKind::UnexpectedEof.into()),
            )),
            Ok(sent) => {
                range.advance(sent);
                if range.reader().left() == 0 {
                    self.pieces.pop_front();
                }
                Ok(Ok(sent))
            }
            Err(error) if is_of_file(&error) => Err(Flushed::Unreadable(range.error(&error))),
            Err(error) => Ok(Err(error)),
        }
    }

    fn on_unavailable(&mut self, index: usize, reason: Unavailable) -> Flushed {
        match (reason, &self.pieces[index]) {
            (Unavailable::Cold(cold), Piece::Range(range)) => {
                self.warming = Some(Box::new(range.reader().error(None)));
                Flushed::Cold(cold)
            }
            (Unavailable::Cold(_), _) => unreachable!("only a range is read"),
            (Unavailable::NoDescriptor, _) => {
                self.lacks_descriptor = true;
                Flushed::Blocked
            }
            (Unavailable::Lost(error), _) => Flushed::Gone(error),
            (Unavailable::Unreadable(error), _) => Flushed::Unreadable(error),
        }
    }
}

fn is_copied(range: &OpenRange, is_tls: bool) -> bool {
    let reader = range.reader();
    // The rest of a large range is verified already, and a copy would only read it again.
    let is_small = reader.left() <= SMALL_RANGE_BYTES && reader.verified().is_empty();
    is_tls || is_small || !reader.is_zero_copy()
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
    match mem::take(is_probing) {
        true => send(),
        false => stream.try_io(Interest::WRITABLE, send),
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

/// One copy out of a range. A connection that waits holds less than two.
const COPY_BYTES: usize = RECORDS_BYTES_MAX;

/// A smaller range is copied: one call then sends it together with its neighbours.
const SMALL_RANGE_BYTES: usize = 32 * 1024;

/// How many pieces one call sends.
const SLICES_MAX: usize = 64;
