//! The file ranges of unsent responses: pins their files, reads them without blocking, and detects their truncation.

use std::{
    cell::RefCell,
    io,
    ops::Range,
    os::unix::fs::FileExt,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use bytes::Bytes;
use seedlog_core::{
    ids::ConnectionId,
    storage::{FileRange, RangeError, RangeReader},
};

use super::{
    Files,
    descriptors::{OpenFile, is_shortage},
    fault::fault,
    source::Source,
    workers::{Job, locked},
};
use crate::sys::{fill_cached, page_in};

/// One read of a verification. The buffer stays in the core's own cache.
const VERIFIED_AT_ONCE: usize = 128 << 10;
/// How much is verified before it is sent, and how much a worker reads at once. Fewer, larger sends cost less.
const WINDOW_BYTES: usize = 1 << 20;

/// How long bytes that were read count as cached. A wrong guess costs this thread one disk read.
const CACHED_FOR: Duration = Duration::from_millis(100);
/// After that time, this much is probed and sent at a time.
const PROBED_BYTES: u64 = 256 << 10;
/// The system reads ahead at least this much around a missing page.
const PROBE_STEP: usize = 64 << 10;

thread_local! {
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; VERIFIED_AT_ONCE]);
}

/// An unsent file range. It stays readable if the file is deleted.
#[derive(Debug)]
pub(crate) struct OpenRange {
    reader: RangeReader,
    source: Source,
    /// What a worker has read into the page cache.
    warm: Range<u64>,
    verified_at: Option<Instant>,
    truncations: Arc<Truncations>,
    truncations_seen: u64,
}

/// Why a range yields no bytes now.
#[derive(Debug)]
pub(crate) enum Unavailable {
    /// A worker must bring these bytes into the page cache first.
    Cold(Cold),
    /// The process has no descriptor left. That says nothing about the file.
    NoDescriptor,
    /// The file was deleted while descriptors were short.
    Lost(io::Error),
    Unreadable(RangeError),
}

/// Bytes of a range that are not in the page cache.
#[derive(Clone, Debug)]
pub(crate) struct Cold {
    pub(super) source: Arc<OpenFile>,
    pub(super) at: u64,
    pub(crate) len: usize,
}

impl Cold {
    /// Brings the bytes into the page cache, and so learns whether they can be read at all. Blocks.
    pub(crate) fn warm(&self) -> io::Result<()> {
        let (mut at, end) = (self.at, self.at + self.len as u64);
        while at < end {
            match page_in(&self.source, at, (end - at) as usize) {
                Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(count) => at += count as u64,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns the next `len` bytes. They may reach past the end of the file.
    pub(crate) fn following(&self, len: usize) -> Self {
        Self {
            source: Arc::clone(&self.source),
            at: self.at + self.len as u64,
            len,
        }
    }
}

impl From<RangeError> for Unavailable {
    fn from(error: RangeError) -> Self {
        Self::Unreadable(error)
    }
}

impl OpenRange {
    pub(super) fn new(range: FileRange, source: Source, truncations: Arc<Truncations>) -> Self {
        Self {
            reader: RangeReader::new(range),
            source,
            warm: 0..0,
            verified_at: None,
            truncations_seen: truncations.count(),
            truncations,
        }
    }

    pub(crate) const fn reader(&self) -> &RangeReader {
        &self.reader
    }

    pub(crate) fn error(&self, error: &io::Error) -> RangeError {
        self.reader.error(Some(fault(error)))
    }

    /// Returns up to `bytes_max` of the unsent bytes that no worker has been asked for; `None` if the file cannot be opened.
    pub(crate) fn unread(&self, bytes_max: usize) -> Option<Cold> {
        let Range { start, end } = self.reader.unsent();
        let at = self.warm.end.clamp(start, end);
        Some(Cold {
            source: self.source.open().ok()?,
            at,
            len: usize::try_from(end - at).map_or(bytes_max, |len| len.min(bytes_max)),
        })
    }

    /// Returns up to `bytes_max` verified bytes, and how many were read for them. There are none while a large batch is verified.
    pub(crate) fn copy(&mut self, bytes_max: usize) -> Result<(Bytes, usize), Unavailable> {
        let mut bytes = vec![0; self.unsent_within(bytes_max)];
        let file = self.open()?;
        let count = self.step(&file, |reader, read| reader.copy(&mut bytes, read))?;
        let read_bytes = bytes.len();
        bytes.truncate(count);
        if count < read_bytes / 2 {
            // The caller counts what it holds by the length.
            bytes.shrink_to_fit();
        }
        Ok((bytes.into(), read_bytes))
    }

    /// Returns the file, and the positions that may be sent from it without a wait for the disk. They are none if a window's work
    /// has not reached the end of a large batch.
    pub(crate) fn prepare(&mut self) -> Result<(Arc<OpenFile>, Range<u64>), Unavailable> {
        let file = self.open()?;
        if self.reader.verified().is_empty() {
            self.verify(&file)?;
        }
        let Range { start, mut end } = self.reader.verified();

        if self.verified_at.is_none_or(|at| at.elapsed() > CACHED_FOR) && start < end {
            end = end.min(start + PROBED_BYTES);
            self.step(&file, |_, read| {
                let mut probes = (start..end).step_by(PROBE_STEP).chain([end - 1]);
                probes.try_for_each(|at| read(at, &mut [0]))
            })?;
        } else if !self.is_intact() {
            return Err(self.error(&io::ErrorKind::UnexpectedEof.into()).into());
        }
        Ok((file, start..end))
    }

    /// Records that bytes of [`Self::prepare`] were sent.
    pub(crate) fn advance(&mut self, count: usize) {
        self.reader.advance(count);
    }

    fn verify(&mut self, file: &Arc<OpenFile>) -> Result<(), Unavailable> {
        self.verified_at = Some(Instant::now());
        // One more step, because each may end before a header.
        for _ in 0..=WINDOW_BYTES / VERIFIED_AT_ONCE {
            BUFFER.with_borrow_mut(|buffer| {
                self.step(file, |reader, read| reader.verify(buffer, read))
            })?;
            if self.reader.verified() == self.reader.unsent() {
                break;
            }
        }
        Ok(())
    }

    /// Lends the reader a read function that does not wait for the disk.
    fn step<T>(
        &mut self,
        file: &Arc<OpenFile>,
        work: impl FnOnce(
            &mut RangeReader,
            &mut dyn FnMut(u64, &mut [u8]) -> Result<(), Unavailable>,
        ) -> Result<T, Unavailable>,
    ) -> Result<T, Unavailable> {
        let (range_end, mut failure) = (self.reader.unsent().end, self.reader.error(None));
        work(&mut self.reader, &mut |at, bytes| {
            // Some file systems cannot tell what is cached, and a file that has shrunk never is. After a worker's read, a blocking
            // one makes progress in both cases.
            let mut is_read =
                match self.warm.start <= at && at + bytes.len() as u64 <= self.warm.end {
                    true => file.read_exact_at(bytes, at).map(|()| true),
                    false => fill_cached(file, at, bytes),
                };
            // After the read, because the event loop may truncate the file meanwhile.
            if !(self.truncations).is_intact_since(self.truncations_seen, range_end) {
                is_read = Err(io::ErrorKind::UnexpectedEof.into());
            }

            let is_read = is_read.map_err(|error| {
                failure.fault = Some(fault(&error));
                failure
            })?;
            if is_read {
                return Ok(());
            }
            let len =
                usize::try_from(range_end - at).map_or(WINDOW_BYTES, |it| it.min(WINDOW_BYTES));
            // A window extends the one before it, because a step starts again from its first read.
            let is_next = (self.warm.start..=self.warm.end + PROBE_STEP as u64).contains(&at);
            let start = if is_next && !self.warm.is_empty() {
                self.warm.start
            } else {
                at
            };
            self.warm = start..at + len as u64;
            let source = Arc::clone(file);
            Err(Unavailable::Cold(Cold { source, at, len }))
        })
    }

    #[cfg(test)]
    pub(super) const fn source(&self) -> &Source {
        &self.source
    }

    /// Returns whether no truncation has reached the unsent bytes.
    pub(super) fn is_intact(&self) -> bool {
        (self.truncations).is_intact_since(self.truncations_seen, self.reader.unsent().end)
    }

    fn unsent_within(&self, bytes_max: usize) -> usize {
        let Range { start, end } = self.reader.unsent();
        usize::try_from(end - start).map_or(bytes_max, |len| len.min(bytes_max))
    }

    fn open(&self) -> Result<Arc<OpenFile>, Unavailable> {
        self.source.open().map_err(|error| match error.kind() {
            _ if is_shortage(&error) => Unavailable::NoDescriptor,
            io::ErrorKind::ConnectionAborted => Unavailable::Lost(error),
            _ => self.error(&error).into(),
        })
    }
}

impl Files {
    /// Pins a range that a response refers to.
    pub(crate) fn resolve(&mut self, range: FileRange) -> Result<OpenRange, RangeError> {
        let pinned = self.table.source(range.file).and_then(|source| {
            let entry = self
                .table
                .entry(range.file)
                .ok_or(io::ErrorKind::NotFound)?;
            Ok((source, Arc::clone(&entry.truncations)))
        });
        match pinned {
            Ok((source, truncations)) => Ok(OpenRange::new(range, source, truncations)),
            Err(error) => Err(RangeReader::new(range).error(Some(fault(&error)))),
        }
    }

    /// Has a worker bring bytes into the page cache for a connection.
    pub(crate) fn warm(&self, connection: ConnectionId, cold: Cold) {
        self.workers.submit([Job::Warm { connection, cold }]);
    }
}

/// The truncations of a file since it was opened.
#[derive(Debug, Default)]
pub(crate) struct Truncations {
    /// The sequence number and length of each truncation that no later one went below. Both ascend.
    lowest: Mutex<Vec<(u64, u64)>>,
}

impl Truncations {
    pub(super) fn truncate(&self, len: u64) {
        let number = self.count() + 1;
        let mut lowest = locked(&self.lowest);
        while lowest.pop_if(|(_, before)| *before >= len).is_some() {}
        lowest.push((number, len));
    }

    fn count(&self) -> u64 {
        locked(&self.lowest).last().map_or(0, |(number, _)| *number)
    }

    /// Returns whether the bytes below `end` have survived every truncation after the first `count`.
    fn is_intact_since(&self, count: u64, end: u64) -> bool {
        let lowest = locked(&self.lowest);
        let since = lowest.iter().find(|(number, _)| *number > count);
        since.is_none_or(|(_, len)| end <= *len)
    }
}
