//! Queues and prioritises the jobs of the disk threads.

use std::collections::VecDeque;

use super::workers::Job;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Sync,
    Write,
    WriteBack,
    Read,
    Removal,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The fsyncs of a single file, such as the journal. They do not wait behind large sets.
    lone_syncs: VecDeque<Job>,
    /// Next in priority, since producers wait for them. One read and one removal may still run concurrently.
    syncs: VecDeque<Job>,
    /// How many of the first syncs were queued before the last write-back started.
    written_back: usize,
    /// Syncs wait meanwhile: they would write the same pages less efficiently.
    is_writing_back: bool,
    /// After the fsyncs, which complete the acknowledgements that these begin.
    writes: VecDeque<Job>,
    /// For lagging consumers and log recovery.
    reads: VecDeque<Job>,
    /// The slowest and least urgent jobs, but the only ones that free space.
    removals: VecDeque<Job>,
    /// The number of threads that run reads or removals.
    on_others: usize,
    /// At most one removal runs at a time.
    is_removing: bool,
    pub(super) idle: usize,
    pub(super) threads: usize,
    /// The minimum number of threads. Each starts the next.
    pub(super) wanted: usize,
    /// The submitting thread is running jobs too.
    pub(super) is_helped: bool,
    pub(super) closed: bool,
}

impl Queue {
    pub(super) fn push(&mut self, job: Job) {
        // Producers wait for the one commit of the journal, and a failover fsyncs a single file of each partition.
        if matches!(job, Job::Commit(_)) {
            return self.lone_syncs.push_front(job);
        }
        let queue = match job.kind() {
            Kind::Sync if job.is_lone_sync() => &mut self.lone_syncs,
            Kind::Sync => &mut self.syncs,
            Kind::Write => &mut self.writes,
            Kind::WriteBack => unreachable!("the queue creates these itself"),
            Kind::Read => &mut self.reads,
            Kind::Removal => &mut self.removals,
        };
        queue.push_back(job);
    }

    /// Returns the number of runnable jobs.
    pub(super) fn waiting(&self) -> usize {
        let syncs = if self.is_writing_back {
            0
        } else {
            self.syncs.len()
        };
        self.lone_syncs.len()
            + syncs
            + self.writes.len()
            + self.reads.len()
            + usize::from(self.may_remove())
    }

    /// Takes the next job for a pool thread, which must call [`ended`](Self::ended) afterwards.
    pub(super) fn take(&mut self) -> Option<Job> {
        if !self.is_starved() && !self.lone_syncs.is_empty() {
            return self.lone_syncs.pop_front();
        }
        if !self.is_starved() && !self.is_writing_back && !self.syncs.is_empty() {
            if self.written_back > 0 || self.syncs.len() < WRITE_BACK_SYNCS_MIN {
                return self.take_sync();
            }
            self.is_writing_back = true;
            self.written_back = self.syncs.len();
            return Some(Job::WriteBack(self.written_back));
        }
        if !self.is_starved() && !self.writes.is_empty() {
            return self.writes.pop_front();
        }
        if !self.has_thread_for_others() {
            return None;
        }
        // Lagging consumers must not starve removals, or the disk would fill.
        let removes = self.may_remove() && (self.reads.is_empty() || self.on_others > 0);
        let other = if removes {
            self.is_removing = true;
            self.removals.pop_front()?
        } else {
            self.reads.pop_front()?
        };
        self.on_others += 1;
        Some(other)
    }

    pub(super) fn ended(&mut self, kind: Kind) {
        match kind {
            Kind::Sync | Kind::Write => {}
            Kind::WriteBack => self.is_writing_back = false,
            Kind::Read | Kind::Removal => self.on_others = self.on_others.saturating_sub(1),
        }
        if kind == Kind::Removal {
            self.is_removing = false;
        }
    }

    /// Returns whether an idle thread could run a queued read or removal.
    pub(super) fn wants_another(&self) -> bool {
        let is_any = !self.reads.is_empty() || self.may_remove();
        self.idle > 0 && is_any && self.has_thread_for_others()
    }

    /// Threads outside the pool may call this too.
    pub(super) fn take_sync(&mut self) -> Option<Job> {
        self.written_back = self.written_back.saturating_sub(1);
        self.syncs.pop_front()
    }

    /// For the caller's thread, when the pool has none.
    pub(super) fn take_any(&mut self) -> Option<Job> {
        let queues = [
            &mut self.lone_syncs,
            &mut self.syncs,
            &mut self.writes,
            &mut self.reads,
            &mut self.removals,
        ];
        queues.into_iter().find_map(VecDeque::pop_front)
    }

    /// Returns whether reads or removals are queued while none of their kind runs. On a saturated disk, fsyncs would starve them.
    fn is_starved(&self) -> bool {
        let reading = self.on_others - usize::from(self.is_removing);
        let is_due = self.may_remove() || (!self.reads.is_empty() && reading == 0);
        self.threads > SYNC_THREADS && self.has_thread_for_others() && is_due
    }

    fn may_remove(&self) -> bool {
        !self.is_removing && !self.removals.is_empty()
    }

    fn has_thread_for_others(&self) -> bool {
        self.on_others < self.threads.saturating_sub(SYNC_THREADS).max(1)
    }
}

/// Fewer fsyncs are faster without a write-back.
const WRITE_BACK_SYNCS_MIN: usize = 32;

/// The number of threads reserved for fsyncs.
const SYNC_THREADS: usize = 2;

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use seedlog_core::storage::{OpId, Owner};

    use super::*;
    use crate::files::{sync_set::SyncSet, tracked_paths::TrackedPath};

    fn removal() -> Job {
        let id = OpId {
            owner: Owner(9),
            seq: 1,
        };
        let path = PathBuf::new();
        Job::RemoveDir { id, path }
    }

    fn sync() -> Job {
        Job::SyncPath(SyncSet::awaited(100), TrackedPath::new(PathBuf::new()))
    }

    fn read(directory: &tempfile::TempDir) -> Job {
        let file = std::fs::File::create(directory.path().join("file")).unwrap();
        Job::Warm {
            connection: seedlog_core::ids::ConnectionId(1),
            cold: crate::files::Cold {
                source: crate::files::OpenFile::new(file, &std::sync::Arc::default()),
                at: 0,
                len: 1,
            },
        }
    }

    fn taken(queue: &mut Queue) -> Option<Kind> {
        queue.take().map(|job| job.kind())
    }

    #[test]
    fn fsyncs_overtake_slow_jobs_and_always_find_a_thread() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue {
            threads: 4,
            ..Queue::default()
        };
        (0..10).for_each(|_| queue.push(read(&directory)));
        queue.push(sync());
        assert_eq!(taken(&mut queue), Some(Kind::Read));
        assert_eq!(taken(&mut queue), Some(Kind::Sync));
        assert_eq!(taken(&mut queue), Some(Kind::Read));
        assert_eq!(
            taken(&mut queue),
            None,
            "two threads are reserved for fsyncs"
        );
        queue.push(sync());
        assert_eq!(taken(&mut queue), Some(Kind::Sync));
        queue.ended(Kind::Sync);
        assert_eq!(taken(&mut queue), None);
        queue.ended(Kind::Read);
        queue.idle = 1;
        assert!(queue.wants_another());
        assert_eq!(taken(&mut queue), Some(Kind::Read));
        assert!(!queue.wants_another());
    }

    #[test]
    fn removals_come_last_and_take_one_thread() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue {
            threads: 8,
            ..Queue::default()
        };
        (0..3).for_each(|_| queue.push(removal()));
        queue.push(read(&directory));
        assert_eq!(taken(&mut queue), Some(Kind::Read));
        assert_eq!(taken(&mut queue), Some(Kind::Removal));
        assert_eq!(taken(&mut queue), None);
        assert_eq!(queue.waiting(), 0, "no thread is started for the rest");
        queue.ended(Kind::Removal);
        assert_eq!(taken(&mut queue), Some(Kind::Removal));
    }

    #[test]
    fn reads_do_not_starve_removals() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue {
            threads: 8,
            ..Queue::default()
        };
        queue.push(removal());
        (0..10).for_each(|_| queue.push(read(&directory)));
        assert_eq!(taken(&mut queue), Some(Kind::Read));
        assert_eq!(taken(&mut queue), Some(Kind::Removal));
        assert_eq!(taken(&mut queue), Some(Kind::Read));
    }

    #[test]
    fn fsyncs_do_not_starve_reads_or_removals() {
        let directory = tempfile::tempdir().unwrap();
        let mut queue = Queue {
            threads: 8,
            ..Queue::default()
        };
        (0..20).for_each(|_| queue.push(sync()));
        (0..3).for_each(|_| queue.push(read(&directory)));
        (0..3).for_each(|_| queue.push(removal()));
        let first: Vec<_> = (0..8).filter_map(|_| taken(&mut queue)).collect();
        let others = first.iter().filter(|kind| **kind != Kind::Sync);
        assert_eq!(others.collect::<Vec<_>>(), [&Kind::Read, &Kind::Removal]);
        queue.ended(Kind::Sync);
        assert_eq!(taken(&mut queue), Some(Kind::Sync));
        queue.ended(Kind::Read);
        assert_eq!(taken(&mut queue), Some(Kind::Read));
    }

    #[test]
    fn many_syncs_share_one_write_back_and_all_still_run() {
        let mut queue = Queue {
            threads: 8,
            ..Queue::default()
        };
        for _ in 0..2 {
            (0..100).for_each(|_| queue.push(sync()));
            assert_eq!(taken(&mut queue), Some(Kind::WriteBack));
            assert_eq!(taken(&mut queue), None);
            queue.ended(Kind::WriteBack);
            let rest: Vec<Kind> = std::iter::from_fn(|| taken(&mut queue)).collect();
            assert_eq!(rest, [Kind::Sync; 100]);
        }
    }

    #[test]
    fn the_fsync_of_a_single_file_overtakes_a_large_set_and_its_write_back() {
        let mut queue = Queue {
            threads: 8,
            ..Queue::default()
        };
        (0..100).for_each(|_| queue.push(sync()));
        assert_eq!(taken(&mut queue), Some(Kind::WriteBack));
        let tracked = TrackedPath::new(PathBuf::new());
        queue.push(Job::SyncPath(SyncSet::awaited(1), tracked));
        assert!(queue.take().unwrap().is_lone_sync());
        assert_eq!(taken(&mut queue), None);
    }

    #[test]
    fn a_single_thread_does_everything() {
        let mut queue = Queue {
            threads: 1,
            ..Queue::default()
        };
        queue.push(removal());
        assert_eq!(taken(&mut queue), Some(Kind::Removal));
    }
}
