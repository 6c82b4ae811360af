//! The log's side of the journal: the batches for its next commit, and what it still holds.

use std::{collections::VecDeque, ops::Range};

use bytes::Bytes;

use super::{Log, LogContext};
use crate::{
    ids::{Offset, Uuid},
    storage::WriteData,
};

/// Smaller batches are copied, so that they do not pin their request's buffer.
const COPIED_BELOW: usize = 4 << 10;

#[derive(Clone, Debug)]
struct Batch {
    /// From the log end before the append, which includes any offset gap.
    offsets: Range<Offset>,
    data: WriteData,
}

/// The latest batches, consecutive, that are neither durable nor in a journal commit.
#[derive(Debug, Default)]
pub(crate) struct JournalTail {
    /// Zero keeps no batch.
    bytes_max: usize,
    batches: VecDeque<Batch>,
    bytes: usize,
    /// The lowest offset that a replay would write.
    first_held: Option<Offset>,
}

/// The unflushed batches of one log, all in its active segment.
#[derive(Debug)]
pub(crate) struct JournalEntry<'a> {
    pub(crate) topic_id: Uuid,
    pub(crate) directory: &'a str,
    pub(crate) segment: Offset,
    pub(crate) position: u32,
    tail: &'a JournalTail,
    count: usize,
    size: usize,
    truncations: u64,
}

/// The state of one log that a journal commit makes durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingCommit {
    pub(super) end: Offset,
    pub(super) truncations: u64,
}

impl JournalTail {
    pub(crate) const fn set_limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
    }

    /// Keeps an appended batch. Above the limit nothing is kept, and the log is fsynced in place.
    pub(super) fn push(&mut self, offsets: Range<Offset>, data: &WriteData) {
        if self.bytes + data.len() > self.bytes_max {
            return self.clear();
        }
        let mut data = data.clone();
        if data.body.len() < COPIED_BELOW {
            data.body = Bytes::copy_from_slice(&data.body);
        }
        self.bytes += data.len();
        self.batches.push_back(Batch { offsets, data });
    }

    /// Drops the batches that a flush up to `end` covers.
    pub(super) fn evict_below(&mut self, end: Offset) {
        while let Some(batch) = self.batches.pop_front_if(|it| it.offsets.end <= end) {
            self.bytes -= batch.data.len();
        }
    }

    /// Drops the batches of a journal commit that is being submitted.
    pub(crate) fn on_submitted(&mut self, commit: PendingCommit) {
        self.evict_below(commit.end);
    }

    pub(super) fn clear(&mut self) {
        self.batches.clear();
        self.bytes = 0;
    }

    pub(super) fn shrink(&mut self) {
        self.batches.shrink_to_fit();
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) const fn set_first_held(&mut self, offset: Option<Offset>) {
        self.first_held = offset;
    }

    /// Returns the offset from which segments must not be truncated or replaced.
    pub(super) const fn first_held(&self) -> Option<Offset> {
        self.first_held
    }
}

impl Log {
    /// Returns the entry that makes every written record durable; `None` if that takes an fsync in place.
    pub(crate) fn journal_entry(&self) -> Option<JournalEntry<'_>> {
        let (topic_id, directory) = (
            self.topic_id().filter(|_| self.is_open())?,
            self.dir().name(),
        );
        let (tail, segments, durability) =
            (self.journal_tail(), self.segments(), self.durability());
        let (active, sealed) = segments.split_last()?;
        let (flushed, written) = (durability.flushed_end(), durability.written_end());
        let count = tail.batches.partition_point(|it| it.offsets.end <= written);
        let is_complete = count > 0
            && tail.batches[0].offsets.start == flushed
            && tail.batches[count - 1].offsets.end == written;
        // The indexes of a sealed segment become durable, and leave memory, only through fsyncs in place.
        let is_sealing = sealed.last().is_some_and(|it| it.memory().is_some());
        if !is_complete || flushed < active.base || is_sealing || !durability.lacks_only_records() {
            return None;
        }
        let unwritten = (count..tail.batches.len()).map(|at| tail.batches[at].data.len());
        let size = tail.bytes - unwritten.sum::<usize>();
        let position = (active.written as usize).checked_sub(size);
        Some(JournalEntry {
            topic_id,
            directory,
            segment: active.base,
            position: position
                .and_then(|position| position.try_into().ok())
                .expect("the batches end the written part of the active segment"),
            tail,
            count,
            size,
            truncations: durability.truncations(),
        })
    }

    pub(crate) fn on_journal_committed(&mut self, cx: &mut LogContext<'_>, commit: PendingCommit) {
        if self.is_open() {
            self.writer(cx).durability.on_journaled(commit);
        }
    }

    /// Returns whether the records below `offset` are durable without the journal.
    pub(crate) fn is_synced_below(&self, offset: Offset) -> bool {
        self.durability().synced_end() >= offset.min(self.written_end())
    }

    /// Returns whether the journal holds a sealed segment of a compacted log, which keeps the cleaner from it.
    pub(crate) fn journal_delays_compaction(&self) -> bool {
        let held = self.journal_tail().first_held().zip(self.segments().last());
        self.config().cleanup_policy.compact
            && held.is_some_and(|(offset, active)| offset < active.base)
    }
}

impl JournalEntry<'_> {
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.tail.batches[0].offsets.start..self.tail.batches[self.count - 1].offsets.end
    }

    pub(crate) fn batches(&self) -> impl Iterator<Item = &WriteData> {
        (0..self.count).map(|at| &self.tail.batches[at].data)
    }

    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    pub(crate) fn pending(&self) -> PendingCommit {
        PendingCommit {
            end: self.offsets().end,
            truncations: self.truncations,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        logdir::{Journal, JournalConfig},
        planted::PlantedSet,
        storage::{FilePath, LogDirId, Owner},
    };

    #[test]
    fn checkpoint_awaits_the_last_entry_of_a_log() {
        let config = JournalConfig {
            root: FilePath::root(LogDirId(0)),
            bytes: 1 << 20,
            append_bytes_max: 100,
            logs_max: 1,
            salt: 7,
            planted: PlantedSet::NONE,
        };
        let mut journal = Journal::new(Owner(0), config);
        for offsets in [0..2, 2..5] {
            let mut tail = JournalTail::default();
            tail.set_limit(100);
            tail.push(offsets, &WriteData::from_body(Bytes::from_static(b"batch")));
            let entry = JournalEntry {
                topic_id: Uuid([1; 16]),
                directory: "t-0",
                segment: 0,
                position: 0,
                tail: &tail,
                count: 1,
                size: tail.bytes,
                truncations: 0,
            };
            journal.add("t-0", &entry);
        }
        assert_eq!(journal.poll_checkpoint(), ["t-0"]);
        assert_eq!(journal.awaited_end("t-0"), Some(5));
    }
}
