//! The log's side of the journal: the batches for its next commit, and what it still holds.

use std::ops::Range;

use super::{Log, LogContext, tail::Tail};
use crate::{
    ids::{Offset, Uuid},
    planted::Planted,
    storage::WriteData,
};

/// The unflushed batches of one log, all in its active segment.
#[derive(Debug)]
pub(crate) struct JournalEntry<'a> {
    pub(crate) topic_id: Uuid,
    pub(crate) directory: &'a str,
    pub(crate) segment: Offset,
    pub(crate) position: u32,
    tail: &'a Tail,
    offsets: Range<Offset>,
    size: usize,
    truncations: u64,
}

/// The state of one log that a journal commit makes durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingCommit {
    pub(super) end: Offset,
    pub(super) truncations: u64,
}

impl Log {
    /// Returns the entry that makes every readable record durable; `None` if that takes an fsync in place.
    pub(crate) fn journal_entry(&self) -> Option<JournalEntry<'_>> {
        let topic_id = self.topic_id().filter(|_| self.is_open())?;
        let (tail, durability) = (self.tail(), self.durability());
        let active = self.segments().last()?;
        let offsets = durability.flushed_end()..durability.readable_end();
        let (position, size) = self.unflushed_bytes()?;

        let needs_fsync = offsets.start < active.base || !self.lacks_only_records();
        (size <= tail.journal_bytes_max() && !needs_fsync).then(|| JournalEntry {
            topic_id,
            directory: self.dir().name(),
            segment: active.base,
            position,
            tail,
            offsets,
            size,
            truncations: durability.truncations(),
        })
    }

    /// Returns whether every readable record is durable, and nothing else waits for an fsync either.
    pub(crate) fn needs_no_commit(&self) -> bool {
        self.is_open() && self.flushed_end() == self.readable_end() && self.lacks_only_records()
    }

    fn lacks_only_records(&self) -> bool {
        // The indexes of a sealed segment become durable, and leave memory, only through fsyncs in place.
        let sealed = self.segments().iter().nth_back(1);
        sealed.is_none_or(|it| it.memory().is_none()) && self.durability().lacks_only_records()
    }

    /// Returns whether the log may have an entry once the journal's commit in flight, which may have one already, has ended.
    pub(crate) fn may_use_journal(&self) -> bool {
        (self.unflushed_bytes())
            .is_some_and(|(_, size)| size <= 2 * self.tail().journal_bytes_max())
    }

    /// Returns the position and the size of the readable records that are not flushed, if one segment and the tail have them all.
    pub(crate) fn unflushed_bytes(&self) -> Option<(u32, usize)> {
        let mut batches = self
            .tail()
            .batches_in(self.flushed_end()..self.readable_end());
        let first = batches.next()?;
        let last = batches.next_back().unwrap_or(first).span;
        (first.previous_end == self.flushed_end() && first.span.segment == last.segment).then(
            || {
                let size = last.position + last.size - first.span.position;
                (first.span.position, size as usize)
            },
        )
    }

    /// Notes that the next record has the log's entry. Its requests are answered before its batches are written.
    pub(crate) fn on_journal_entry_taken(&mut self, first_held: Offset) {
        let unwritten = self.stored_end()..self.readable_end();
        self.tail_mut().unpin(unwritten);
        self.tail_mut().set_first_held(Some(first_held));
    }

    pub(crate) fn on_journal_committed(&mut self, cx: &mut LogContext<'_>, commit: PendingCommit) {
        if self.is_open() {
            let mut w = self.writer(cx);
            w.durability.on_journaled(commit);
            w.evict();
        }
    }

    /// Returns whether the records below `offset` are durable without the journal.
    pub(crate) fn is_synced_below(&self, offset: Offset) -> bool {
        let end = match self.planted().has(Planted::CHECKPOINT_SKIPS_UNWRITTEN) {
            true => self.written_end(),
            false => self.readable_end(),
        };
        self.durability().synced_end() >= offset.min(end)
    }

    /// Returns whether the journal holds a sealed segment of a compacted log, which keeps the cleaner from it.
    pub(crate) fn journal_delays_compaction(&self) -> bool {
        let held = self.tail().first_held().zip(self.segments().last());
        self.config().cleanup_policy.compact
            && held.is_some_and(|(offset, active)| offset < active.base)
    }
}

impl JournalEntry<'_> {
    pub(crate) fn offsets(&self) -> Range<Offset> {
        self.offsets.clone()
    }

    pub(crate) fn batches(&self) -> impl Iterator<Item = &WriteData> {
        self.tail.batches_in(self.offsets()).map(|it| &it.data)
    }

    pub(crate) const fn size(&self) -> usize {
        self.size
    }

    pub(crate) const fn pending(&self) -> PendingCommit {
        PendingCommit {
            end: self.offsets.end,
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
            let tail = Tail::default();
            let entry = JournalEntry {
                topic_id: Uuid([1; 16]),
                directory: "t-0",
                segment: 0,
                position: 0,
                tail: &tail,
                offsets,
                size: 0,
                truncations: 0,
            };
            journal.add("t-0", &entry);
        }
        assert_eq!(journal.poll_checkpoint(), ["t-0"]);
        assert_eq!(journal.awaited_end("t-0"), Some(5));
    }
}
