//! Tracks new log start offsets until their checkpoint is durable.
//!
//! A log start offset that readers have seen must never decrease, even after a power loss. The checkpoint is therefore fsynced
//! before the offset becomes visible and the log deletes anything.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::Offset;

/// Log start offsets that are requested or being checkpointed; `K` identifies a log.
#[derive(Debug)]
pub(crate) struct LogStarts<K> {
    wanted: BTreeMap<K, Offset>,
    writing: BTreeMap<K, Offset>,
    /// Logs whose checkpointed start still waits for their leader epoch checkpoint.
    late: BTreeSet<K>,
}

impl<K: Ord + Copy> Default for LogStarts<K> {
    fn default() -> Self {
        Self {
            wanted: BTreeMap::new(),
            writing: BTreeMap::new(),
            late: BTreeSet::new(),
        }
    }
}

impl<K: Ord + Copy> LogStarts<K> {
    /// Requests a new log start offset. The highest request wins.
    pub(crate) fn want(&mut self, log: K, offset: Offset) {
        let wanted = self.wanted.entry(log).or_insert(offset);
        *wanted = offset.max(*wanted);
    }

    /// Returns whether a new checkpoint should be written now.
    #[must_use]
    pub(crate) fn is_due(&self) -> bool {
        !self.wanted.is_empty() && self.writing.is_empty()
    }

    /// Iterates over the logs that the next checkpoint will move.
    pub(crate) fn wanted(&self) -> impl Iterator<Item = K> {
        self.wanted.keys().copied()
    }

    /// Starts a checkpoint of all requested offsets.
    pub(crate) fn begin(&mut self) {
        debug_assert!(self.writing.is_empty(), "one checkpoint at a time");
        self.writing = std::mem::take(&mut self.wanted);
    }

    /// Returns a log's new start offset in the checkpoint being written, if it has one.
    #[must_use]
    pub(crate) fn moved(&self, log: K) -> Option<Offset> {
        self.writing.get(&log).copied()
    }

    /// Completes the checkpoint, and returns the offsets that are now durable.
    pub(crate) fn finish(&mut self) -> BTreeMap<K, Offset> {
        std::mem::take(&mut self.writing)
    }

    pub(crate) fn mark_late(&mut self, log: K) {
        self.late.insert(log);
    }

    pub(crate) fn take_late_if(&mut self, log: K, has_moved: impl FnOnce() -> bool) -> bool {
        self.late.contains(&log) && has_moved() && self.late.remove(&log)
    }

    /// Drops the entries of a removed log.
    pub(crate) fn forget(&mut self, log: K) {
        self.wanted.remove(&log);
        self.writing.remove(&log);
        self.late.remove(&log);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_requested_during_a_checkpoint_wait_for_the_next() {
        let mut starts = LogStarts::default();
        starts.want(1_u32, 5);
        starts.want(1, 3);
        assert!(starts.is_due());
        starts.begin();
        assert_eq!(starts.moved(1), Some(5));
        starts.want(1, 9);
        assert!(!starts.is_due(), "one checkpoint at a time");
        assert_eq!(starts.finish(), BTreeMap::from([(1, 5)]));
        assert!(starts.is_due());
    }

    #[test]
    fn only_a_late_start_is_looked_at_and_it_is_reported_once() {
        let mut starts = LogStarts::default();
        assert!(!starts.take_late_if(1_u32, || panic!("it is not late")));
        starts.mark_late(1);
        assert!(!starts.take_late_if(1, || false));
        assert!(starts.take_late_if(1, || true));
        assert!(!starts.take_late_if(1, || true));
    }

    #[test]
    fn removed_log_leaves_no_start_to_its_successor() {
        let mut starts = LogStarts::default();
        starts.want(1_u32, 3);
        starts.want(1, 5);
        starts.begin();
        assert_eq!(starts.moved(1), Some(5));
        starts.want(1, 9);
        starts.mark_late(1);
        starts.forget(1);
        assert!(starts.finish().is_empty() && !starts.is_due());
        assert!(!starts.take_late_if(1, || true));
    }
}
