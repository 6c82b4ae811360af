//! The removal offset: one past the last tombstone or transaction marker that compaction has taken from a log.
//!
//! A follower whose log ends below its leader's removal offset may hold a record whose tombstone or marker it will never fetch.
//! The offset is durable before the swap that removes one, and before a follower appends records that lack one.

use crate::{
    ids::Offset,
    log::{Log, LogContext},
};

/// Identifies the set of tombstones and markers that an open log lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Removals {
    pub(crate) end: Offset,
    /// Counts the swaps that removed any. A marker can expire after later tombstones, which leaves `end` unchanged.
    pub(crate) swaps: i32,
}

impl Log {
    pub(crate) const fn removals(&self) -> Removals {
        Removals {
            end: self.cleaner().checkpoint.removal_offset(),
            swaps: self.cleaner().removing_swaps,
        }
    }

    /// Lets the checkpoint store the removal offset, once the feature level allows that format.
    pub(crate) const fn enable_removal_offset(&mut self) {
        self.cleaner_mut().checkpoint.enable_removal_offset();
    }

    /// Raises the removal offset; returns whether that is durable yet.
    pub(crate) fn raise_removal_offset(&mut self, cx: &mut LogContext<'_>, offset: Offset) -> bool {
        let mut side = self.side_files(cx);
        let checkpoint = &mut side.cleaner.checkpoint;
        checkpoint.raise_removal_offset(&mut side.io, offset);
        checkpoint.covers(offset)
    }

    /// For a new leader: after an unclean election, its log may end below the offset that it inherited.
    pub(crate) fn limit_removal_offset(&mut self) {
        let end = self.end();
        self.cleaner_mut().checkpoint.limit_removal_offset(end);
    }
}
