//! Read-only queries of a log, for its host and for checkers.

use std::hash::Hasher as _;

use fnv::FnvHasher;

use super::{Log, producers::ProducerTable};
use crate::{
    deadline::earliest,
    ids::{Epoch, Offset, TopicPartition},
    time::Instant,
};

/// A log's lifecycle state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogState {
    /// Nothing was read yet.
    Closed,
    /// Recovery, or a truncation, is under way.
    Opening,
    /// Serving appends and reads.
    Open,
    /// Out of service after a failure.
    Offline,
    /// Being deleted, or deleted.
    Deleted,
}

/// A snapshot of a log's offsets, segments and epochs, for checkers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogProbe {
    /// The partition that the log stores.
    pub partition: TopicPartition,
    /// The lifecycle state.
    pub state: LogState,
    /// The log start offset.
    pub start: Offset,
    /// One past the last assigned offset.
    pub end: Offset,
    /// One past the last written offset.
    pub written: Offset,
    /// One past the last flushed offset.
    pub flushed: Offset,
    /// Base offset and size of each segment.
    pub segments: Vec<(Offset, u32)>,
    /// The leader epoch cache.
    pub epochs: Vec<(Epoch, Offset)>,
}

impl Log {
    /// Returns whether the log can be read and appended to.
    #[must_use]
    pub const fn is_open(&self) -> bool {
        matches!(self.state(), LogState::Open)
    }

    /// Returns whether the log went offline.
    #[must_use]
    pub const fn is_offline(&self) -> bool {
        matches!(self.state(), LogState::Offline)
    }

    /// Returns the log start offset.
    #[must_use]
    pub const fn start(&self) -> Offset {
        self.segments().start()
    }

    /// Returns the log end offset, which the next record will get.
    #[must_use]
    pub const fn end(&self) -> Offset {
        self.durability().end()
    }

    /// Returns the offset below which every record can be read, and will not be rolled back.
    #[must_use]
    pub const fn readable_end(&self) -> Offset {
        self.durability().readable_end()
    }

    /// Returns the offset below which every record is in its segment, though perhaps only in the page cache.
    #[must_use]
    pub const fn written_end(&self) -> Offset {
        self.durability().written_end()
    }

    /// Returns the offset below which every record survives the process: in its segment or in the journal.
    #[must_use]
    pub fn stored_end(&self) -> Offset {
        self.written_end().max(self.flushed_end())
    }

    /// Returns the offset below which every record is durable, with its segment's directory entry.
    #[must_use]
    pub const fn flushed_end(&self) -> Offset {
        self.durability().flushed_end()
    }

    /// Returns the size of all segments.
    #[must_use]
    pub(crate) fn size_bytes(&self) -> u64 {
        self.segments().iter().map(|it| u64::from(it.size)).sum()
    }

    /// Returns when [`Log::on_timeout`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let deletion = self.segments().deletion_deadline();
        earliest!(
            deletion,
            self.producer_state().deadline(),
            self.cleaner().deadline()
        )
    }

    /// Returns the idempotent producers as of the log end.
    pub(crate) const fn producers(&self) -> &ProducerTable {
        self.producer_state().table()
    }

    /// Returns whether `offset` lies in an earlier segment than `limit`. A read ends with its segment, so it cannot grow any more.
    pub(crate) fn is_in_earlier_segment(&self, offset: Offset, limit: Offset) -> bool {
        self.segments().floor(offset) < self.segments().floor(limit)
    }

    /// Returns a snapshot for checkers.
    #[must_use]
    pub fn probe(&self) -> LogProbe {
        LogProbe {
            partition: self.partition().clone(),
            state: self.state(),
            start: self.start(),
            end: self.end(),
            written: self.written_end(),
            flushed: self.flushed_end(),
            segments: self
                .segments()
                .iter()
                .map(|segment| (segment.base, segment.size))
                .collect(),
            epochs: self.epochs().entries().to_vec(),
        }
    }

    /// Hashes the state that [`Log::probe`] shows, identically on every machine.
    #[must_use]
    pub fn state_hash(&self) -> u64 {
        let mut hash = FnvHasher::default();
        hash.write(self.partition().topic.as_str().as_bytes());
        hash.write(&self.partition().partition.to_be_bytes());
        let state = match self.state() {
            LogState::Closed => 0_u8,
            LogState::Opening => 1,
            LogState::Open => 2,
            LogState::Offline => 3,
            LogState::Deleted => 4,
        };
        hash.write(&[state]);
        for offset in [
            self.start(),
            self.end(),
            self.written_end(),
            self.flushed_end(),
        ] {
            hash.write(&offset.to_be_bytes());
        }
        for segment in self.segments().iter() {
            hash.write(&segment.base.to_be_bytes());
            hash.write(&segment.size.to_be_bytes());
        }
        for (epoch, start) in self.epochs().entries() {
            hash.write(&epoch.0.to_be_bytes());
            hash.write(&start.to_be_bytes());
        }
        hash.finish()
    }
}
