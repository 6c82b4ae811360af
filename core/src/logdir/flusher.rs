//! Group commit: one sync operation covers the writes of many logs.

use std::collections::{BTreeSet, VecDeque};

use crate::{
    capacity::Capacity,
    log::FlushSet,
    planted::PlantedSet,
    storage::{OpId, Owner, StorageQueue},
};

/// Collects dirty logs and submits their syncs. `K` identifies a log; `M` is a token that is returned when its sync completes.
#[derive(Debug)]
pub(crate) struct Flusher<K, M> {
    owner: Owner,
    planted: PlantedSet,
    dirty: BTreeSet<K>,
    /// The dirty logs that are not busy, oldest first.
    ready: VecDeque<K>,
    /// Logs with a sync in flight. Two syncs never share a log: the kernel reports an error to only one of two concurrent fsyncs,
    /// and the other would treat lost pages as durable (B43).
    busy: BTreeSet<K>,
    in_flight: VecDeque<(OpId, Vec<(K, M)>)>,
}

impl<K: Ord + Copy, M> Flusher<K, M> {
    /// Makes a flusher whose syncs complete to `owner`.
    #[must_use]
    pub(crate) const fn new(owner: Owner) -> Self {
        Self {
            owner,
            planted: PlantedSet::NONE,
            dirty: BTreeSet::new(),
            ready: VecDeque::new(),
            busy: BTreeSet::new(),
            in_flight: VecDeque::new(),
        }
    }

    pub(crate) fn set_limit(&mut self, planted: PlantedSet) {
        self.planted = planted;
    }

    /// Notes that a log has written bytes that must become durable.
    pub(crate) fn mark_dirty(&mut self, log: K) {
        if self.dirty.insert(log) && !self.busy.contains(&log) {
            self.ready.push_back(log);
        }
    }

    pub(crate) fn is_busy(&self, log: K) -> bool {
        self.busy.contains(&log)
    }

    /// Returns whether no other log is dirty or being fsynced.
    pub(crate) fn has_only(&self, log: K) -> bool {
        self.dirty
            .iter()
            .chain(&self.busy)
            .all(|other| *other == log)
    }

    /// Submits a sync of the dirty logs, as far as the limits allow.
    ///
    /// `collect` adds a log's files and directories to the set and returns its token, or `None` if it needs no sync now.
    pub(crate) fn submit(
        &mut self,
        storage: &mut StorageQueue,
        mut collect: impl FnMut(K, &mut StorageQueue, &mut FlushSet) -> Option<M>,
    ) {
        if self.ready.is_empty() || Capacity::Flushes.is_full(self.planted, self.in_flight.len()) {
            return;
        }
        let mut set = FlushSet::default();
        let mut tokens = Vec::new();
        while !self.ready.is_empty()
            && !Capacity::FlushLogs.is_full(self.planted, tokens.len())
            && let Some(log) = self.ready.pop_front()
        {
            self.dirty.remove(&log);
            tokens.extend(collect(log, storage, &mut set).map(|token| (log, token)));
        }
        if tokens.is_empty() {
            return;
        }
        self.busy.extend(tokens.iter().map(|(log, _)| *log));
        set.dirs.sort_unstable();
        set.dirs.dedup();
        let op = storage.submit(self.owner, set.into_op());
        self.in_flight.push_back((op, tokens));
    }

    /// Returns the logs and tokens that a completed sync covers; `None` for an unrelated operation.
    pub(crate) fn on_completion(&mut self, op: OpId) -> Option<Vec<(K, M)>> {
        let at = self.in_flight.iter().position(|(id, _)| *id == op)?;
        let (_, tokens) = self.in_flight.remove(at)?;
        for (log, _) in &tokens {
            self.busy.remove(log);
            self.ready.extend(self.dirty.get(log));
        }
        Some(tokens)
    }

    /// Returns whether no log is dirty and no sync is in flight.
    #[must_use]
    pub(crate) fn is_idle(&self) -> bool {
        self.dirty.is_empty() && self.in_flight.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{FileOp, FilePath, LogDirId};

    #[test]
    fn one_sync_covers_all_dirty_logs_and_names_a_shared_directory_once() {
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        flusher.mark_dirty(1_u32);
        flusher.mark_dirty(2);
        flusher.mark_dirty(2);
        flusher.submit(&mut storage, |_, _, set| {
            set.dirs.push(FilePath::root(LogDirId(0)));
            Some(())
        });
        let op = storage.pop().unwrap();
        let FileOp::Sync { dirs, .. } = op.op else {
            panic!("a sync was expected")
        };
        assert_eq!(dirs.len(), 1);
        assert!(storage.is_empty());
        assert_eq!(flusher.on_completion(op.id), Some(vec![(1, ()), (2, ())]));
        assert!(flusher.is_idle());
        assert_eq!(flusher.on_completion(op.id), None);
    }

    #[test]
    fn log_dirtied_during_two_syncs_waits_for_the_next() {
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        for log in 0..3_u32 {
            flusher.mark_dirty(log);
            flusher.submit(&mut storage, |_, _, _| Some(()));
        }
        let first = storage.pop().unwrap();
        assert!(storage.pop().is_some());
        assert!(storage.pop().is_none());
        flusher.on_completion(first.id);
        flusher.submit(&mut storage, |_, _, _| Some(()));
        assert!(storage.pop().is_some());
    }

    #[test]
    fn logs_beyond_the_limit_go_before_those_that_get_dirty_again() {
        const LOGS_MAX: usize = Capacity::FlushLogs.default_size();
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        let mut round = || {
            (0..=LOGS_MAX).for_each(|log| flusher.mark_dirty(log));
            flusher.submit(&mut storage, |_, _, _| Some(()));
            flusher.on_completion(storage.pop().unwrap().id).unwrap()
        };
        assert_eq!(round().len(), LOGS_MAX);
        assert_eq!(round()[0], (LOGS_MAX, ()));
    }

    #[test]
    fn log_is_synced_again_only_when_its_last_sync_is_done() {
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        flusher.mark_dirty(1_u32);
        flusher.submit(&mut storage, |_, _, _| Some(()));
        let first = storage.pop().unwrap();
        flusher.mark_dirty(1);
        flusher.mark_dirty(2);
        flusher.submit(&mut storage, |_, _, _| Some(()));
        let second = storage.pop().unwrap();
        assert_eq!(flusher.on_completion(second.id), Some(vec![(2, ())]));
        flusher.submit(&mut storage, |_, _, _| Some(()));
        assert!(storage.is_empty(), "its first sync still runs");
        flusher.on_completion(first.id);
        flusher.submit(&mut storage, |_, _, _| Some(()));
        let third = storage.pop().unwrap();
        assert_eq!(flusher.on_completion(third.id), Some(vec![(1, ())]));
        assert!(flusher.is_idle());
    }

    #[test]
    fn dirty_or_busy_log_is_not_idle_and_not_alone_with_another() {
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        flusher.mark_dirty(1_u32);
        for _ in 0..2 {
            assert!(!flusher.is_idle() && flusher.has_only(1) && !flusher.has_only(2));
            flusher.submit(&mut storage, |_, _, _| Some(()));
        }
    }

    #[test]
    fn logs_that_need_no_sync_cause_none() {
        let mut storage = StorageQueue::default();
        let mut flusher = Flusher::new(Owner(4));
        flusher.mark_dirty(1_u32);
        flusher.submit(&mut storage, |_, _, _| None::<()>);
        assert!(storage.is_empty() && flusher.is_idle());
    }

    #[test]
    fn directory_is_named_once_in_any_order_of_the_logs() {
        let (mut storage, root) = (StorageQueue::default(), FilePath::root(LogDirId(0)));
        let mut flusher = Flusher::new(Owner(4));
        flusher.mark_dirty("a-0");
        flusher.mark_dirty("b-0");
        flusher.submit(&mut storage, |log, _, set| {
            set.dirs.extend([root.join(log), root.clone()]);
            Some(())
        });
        assert!(matches!(storage.pop().unwrap().op, FileOp::Sync { dirs, .. } if dirs.len() == 3));
    }
}
