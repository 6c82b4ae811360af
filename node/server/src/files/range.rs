//! Pins the file ranges of unsent responses, and detects their truncation.

use std::{
    io,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use seedlog_core::{
    ids::ConnectionId,
    storage::{FileId, FileRange, StorageFault},
};

use super::{
    Files,
    descriptors::OpenFile,
    fault::fault,
    source::Source,
    workers::{Job, locked},
};

/// How long bytes that were read count as cached. A wrong guess costs the event loop one disk read.
const CACHED_FOR: Duration = Duration::from_millis(100);

/// An unsent file range. It stays readable if the file is deleted.
#[derive(Debug)]
pub(crate) struct OpenRange {
    /// For reporting a read error.
    pub(crate) id: FileId,
    pub(crate) source: Source,
    /// Position of the next byte to send.
    pub(crate) at: u64,
    pub(crate) left: usize,
    /// A worker has read the range into the page cache up to this position.
    pub(crate) warm_up_to: u64,
    /// When the whole range was read for its verification.
    read_at: Option<Instant>,
    truncations: Arc<Truncations>,
    truncations_seen: u64,
}

impl OpenRange {
    /// Returns whether no truncation has reached the unsent bytes. An I/O thread must check this after its read.
    pub(crate) fn is_intact(&self) -> bool {
        let left = u64::try_from(self.left).unwrap_or(u64::MAX);
        self.truncations
            .is_intact_since(self.truncations_seen, self.at.saturating_add(left))
    }

    /// Returns whether the range is in the page cache without a probe.
    pub(crate) fn was_just_read(&self, now: impl FnOnce() -> Instant) -> bool {
        self.read_at.is_some_and(|at| now() < at + CACHED_FOR)
    }

    pub(crate) fn advance(&mut self, count: usize) {
        self.at = self
            .at
            .saturating_add(u64::try_from(count).unwrap_or(u64::MAX));
        self.left = self.left.saturating_sub(count);
    }
}

impl Files {
    /// Pins a range that a response refers to.
    pub(crate) fn resolve(&mut self, range: &FileRange) -> Result<OpenRange, StorageFault> {
        let source = self
            .table
            .source(range.file)
            .map_err(|error| fault(&error))?;
        let entry = self.table.entry(range.file);
        let truncations = entry.map(|entry| Arc::clone(&entry.truncations));
        let truncations = truncations.ok_or_else(|| fault(&io::ErrorKind::NotFound.into()))?;
        Ok(OpenRange {
            id: range.file,
            source,
            at: range.at,
            left: usize::try_from(range.len).unwrap_or(usize::MAX),
            warm_up_to: 0,
            read_at: self.reads.covers(range).then(Instant::now),
            truncations_seen: truncations.count(),
            truncations,
        })
    }

    /// Has a worker bring bytes into the page cache for a connection.
    pub(crate) fn warm(
        &self,
        connection: ConnectionId,
        source: Arc<OpenFile>,
        at: u64,
        len: usize,
    ) {
        self.workers.submit([Job::Warm {
            connection,
            source,
            at,
            len,
        }]);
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
