//! Detects a stalled disk and its recovery, and reports the other conditions of the log directory.
//!
//! Only the oldest pending operation is timed, so a long queue on a slow disk raises no alarm. Time is counted in ticks, so a
//! process that was paused has waited for one tick only.

use std::collections::VecDeque;

use super::Broker;
use crate::{
    cluster::Source,
    config::{Layers, broker_keys},
    event::Event,
    ids::ConnectionId,
    planted::Planted,
    replica_manager::DiskSpace,
    storage::{FileOp, OpId, StorageOp},
    time::Instant,
};

/// The ticks in one timeout.
const TICKS: u64 = 8;
/// The limit for one operation while other fsyncs complete: it may be the fsync of a large segment.
const OVERTAKEN_TICKS: u64 = 4 * TICKS;
/// A stalled disk has recovered once no operation has been overdue for this long. A stricter test than the one that it failed would
/// keep out a disk that is merely slow.
const RECOVERY_TICKS: u64 = TICKS / 2;

#[derive(Debug, Default)]
pub(super) struct DiskWatch {
    /// Zero disables the watch.
    tick_ms: u64,
    /// The sequence number of each pending operation, in order, and whether it is an fsync.
    pending: VecDeque<(u64, bool)>,
    next_tick: Option<Instant>,
    /// The oldest operation at the last tick, unless it has made progress since.
    oldest: Option<u64>,
    waited_ticks: u64,
    /// The ticks for which `oldest` has waited and no fsync has completed.
    quiet_ticks: u64,
    has_fsynced: bool,
    /// While the disk counts as stalled, the ticks since an operation was last overdue.
    calm_ticks: Option<u64>,
}

impl DiskWatch {
    pub(super) fn new(layers: &Layers<'_>) -> Self {
        let timeout_ms = layers
            .get(broker_keys::SEEDLOG_DISK_STALL_TIMEOUT_MS)
            .unwrap_or(0);
        Self {
            tick_ms: timeout_ms.unsigned_abs().div_ceil(TICKS),
            ..Self::default()
        }
    }

    /// Applies a changed timeout. The pending operations stay, so that one that hangs is still noticed.
    pub(super) fn configure(&mut self, layers: &Layers<'_>) {
        self.tick_ms = Self::new(layers).tick_ms;
        if self.tick_ms == 0 {
            *self = Self::default();
        }
    }

    pub(super) const fn is_stalled(&self) -> bool {
        self.calm_ticks.is_some()
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.next_tick
    }

    pub(super) fn on_submitted(&mut self, now: Instant, op: &StorageOp) {
        // Removing a large directory takes long on a healthy disk, and delays nothing.
        if self.tick_ms == 0 || matches!(op.op, FileOp::RemoveDir { .. } | FileOp::Close { .. }) {
            return;
        }
        let entry = (op.id.seq, matches!(op.op, FileOp::Sync { .. }));
        if self.pending.back() < Some(&entry) {
            self.pending.push_back(entry);
        } else {
            // A recovery's read has waited for memory.
            let at = self.pending.partition_point(|it| *it < entry);
            self.pending.insert(at, entry);
        }
        self.next_tick
            .get_or_insert_with(|| now.plus_millis(self.tick_ms));
    }

    pub(super) fn on_completed(&mut self, id: OpId) {
        // It is nearly always the oldest.
        if let Some((_, is_sync)) = self.pending.pop_front_if(|(seq, _)| *seq == id.seq) {
            self.has_fsynced |= is_sync;
        } else if let Ok(at) = self.pending.binary_search_by_key(&id.seq, |(seq, _)| *seq) {
            self.has_fsynced |= self.pending.remove(at).is_some_and(|(_, is_sync)| is_sync);
        }
    }

    pub(super) fn on_fsync_progress(&mut self, seq: u64) {
        self.has_fsynced = true;
        self.oldest.take_if(|oldest| *oldest == seq);
    }

    /// Returns an event if the disk has stalled or recovered.
    fn on_timeout(&mut self, now: Instant) -> Option<Event> {
        self.next_tick.take_if(|due| *due <= now)?;
        let oldest = self.pending.front().map(|(seq, _)| *seq);
        let is_waiting = std::mem::replace(&mut self.oldest, oldest) == oldest && oldest.is_some();
        let is_quiet = !std::mem::take(&mut self.has_fsynced) && is_waiting;
        let count = |ticks: u64, goes_on: bool| if goes_on { ticks + 1 } else { 0 };
        self.waited_ticks = count(self.waited_ticks, is_waiting);
        self.quiet_ticks = count(self.quiet_ticks, is_quiet);
        let is_overdue = self.quiet_ticks >= TICKS || self.waited_ticks >= OVERTAKEN_TICKS;
        let event = match self.calm_ticks {
            None if is_overdue => {
                self.calm_ticks = Some(0);
                let waited_ms = self.waited_ticks.saturating_mul(self.tick_ms);
                Some(Event::DiskStalled { waited_ms })
            }
            None => None,
            Some(calm) => {
                let calm = count(calm, !is_overdue);
                // An operation that is still waiting may yet become overdue.
                let has_recovered = calm > RECOVERY_TICKS && !is_waiting;
                self.calm_ticks = (!has_recovered).then_some(calm);
                has_recovered.then_some(Event::DiskRecovered)
            }
        };
        if oldest.is_some() || self.is_stalled() {
            self.next_tick = Some(now.plus_millis(self.tick_ms));
        } else {
            self.pending.shrink_to(64);
        }
        event
    }
}

impl Broker {
    pub(super) fn watch_disk(&mut self) {
        if let Some(event) = self.disk.on_timeout(self.now.instant) {
            self.emit(event);
        }
        let is_stalled =
            self.disk.is_stalled() && !self.config.planted.has(Planted::STALLED_DISK_IGNORED);
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        cluster.set_disk_stalled(self.now, &mut self.storage, is_stalled);
        let is_withdrawn = cluster.is_withdrawn(self.now.instant);
        if !std::mem::replace(&mut self.is_withdrawn, is_withdrawn) && is_withdrawn {
            for connection in self.frontend.client_connections() {
                self.disconnect(connection);
            }
        }
    }

    /// A node with a stalled disk cannot replay its own demotion, so its Metadata responses would keep clients here.
    pub(super) fn disconnect(&mut self, connection: ConnectionId) {
        self.coordinators.on_closed(connection);
        self.frontend.disconnect(connection, &mut self.outputs);
    }

    /// Passes on a full disk and colliding directory names, if either has changed.
    pub(super) fn report_log_dir(&mut self) {
        let (now, Some(cluster)) = (self.now.instant, &mut self.cluster) else {
            return;
        };
        if let Some(space) = self.replicas.full_disk.take_change(now) {
            let conditions = space.condition(cluster).into_iter().collect();
            cluster.conditions.set(Source::FullDisk, conditions);
            cluster.set_follower_disk_full(now, space == DiskSpace::FullForFollower);
        }
        if let Some(conditions) = self.replicas.take_collision_conditions() {
            cluster.conditions.set(Source::Names, conditions);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::Owner;

    /// A watch with a timeout of 8 s.
    struct Bench {
        watch: DiskWatch,
        second: u64,
        seq: u64,
    }

    impl Bench {
        fn new() -> Self {
            let watch = DiskWatch {
                tick_ms: 1_000,
                ..DiskWatch::default()
            };
            Self {
                watch,
                second: 0,
                seq: 0,
            }
        }

        fn now(&self) -> Instant {
            Instant::ORIGIN.plus_millis(self.second * 1_000)
        }

        fn fsync(&mut self) -> OpId {
            self.seq += 1;
            let id = OpId {
                owner: Owner(1),
                seq: self.seq,
            };
            let op = FileOp::Sync {
                files: Vec::new(),
                dirs: Vec::new(),
            };
            self.watch.on_submitted(self.now(), &StorageOp { id, op });
            id
        }

        /// Lets seconds pass, with `each` before every tick. Returns the seconds at which the verdict changed.
        fn run(&mut self, seconds: u64, mut each: impl FnMut(&mut Self)) -> Vec<u64> {
            let mut changes = Vec::new();
            for _ in 0..seconds {
                self.second += 1;
                each(self);
                changes.extend(self.watch.on_timeout(self.now()).map(|_| self.second));
            }
            changes
        }
    }

    #[test]
    fn hung_fsync_is_a_stall_until_it_completes_and_an_idle_disk_has_no_timer() {
        let mut bench = Bench::new();
        let hung = bench.fsync();
        assert_eq!(bench.run(20, |_| {}), [9]);
        bench.watch.on_completed(hung);
        assert_eq!(bench.run(20, |_| {}), [25]);
        assert_eq!(bench.watch.deadline(), None);
    }

    #[test]
    fn long_queue_and_long_group_commit_that_progress_are_no_stall() {
        let mut bench = Bench::new();
        let mut queue: VecDeque<OpId> = (0..30).map(|_| bench.fsync()).collect();
        let changes = bench.run(140, |bench| {
            if bench.second % 7 == 0 {
                bench.watch.on_completed(queue.pop_front().unwrap());
            }
        });
        assert_eq!(changes, [0_u64; 0]);
        let seq = queue[0].seq;
        assert_eq!(
            bench.run(100, |it| it.watch.on_fsync_progress(seq)),
            [0_u64; 0]
        );
    }

    #[test]
    fn one_hung_fsync_among_working_ones_is_a_stall_after_four_timeouts() {
        let mut bench = Bench::new();
        bench.fsync();
        let changes = bench.run(100, |bench| {
            let other = bench.fsync();
            bench.watch.on_completed(other);
        });
        assert_eq!(changes, [33]);
    }

    #[test]
    fn stalled_disk_recovers_once_it_is_no_slower_than_a_disk_that_would_stay() {
        let mut bench = Bench::new();
        let mut current = bench.fsync();
        assert_eq!(bench.run(11, |_| {}), [9]);
        let changes = bench.run(100, |bench| {
            if bench.second % 6 == 0 {
                bench.watch.on_completed(current);
                current = bench.fsync();
            }
        });
        assert_eq!(changes, [18]);
    }

    #[test]
    fn operation_that_reaches_the_driver_late_is_no_stall_once_it_completes() {
        let mut bench = Bench::new();
        bench.seq = 10;
        let later = [(); 3].map(|()| bench.fsync());
        bench.seq = 0;
        let delayed = bench.fsync();
        for id in [delayed].into_iter().chain(later) {
            bench.watch.on_completed(id);
        }
        assert_eq!(bench.run(100, |_| {}), [0_u64; 0]);
    }

    #[test]
    fn pause_of_the_process_is_no_stall() {
        let mut bench = Bench::new();
        bench.fsync();
        assert_eq!(bench.run(3, |bench| bench.second += 600), [0_u64; 0]);
    }

    #[test]
    fn disk_whose_every_fsync_is_overdue_does_not_flap() {
        let mut bench = Bench::new();
        let mut current = bench.fsync();
        let changes = bench.run(100, |bench| {
            if bench.second % 11 == 0 {
                bench.watch.on_completed(current);
                current = bench.fsync();
            }
        });
        assert_eq!(changes, [9]);
    }
}
