//! Schedules periodic tasks, and runs them over the partitions a slice per turn: retention, checkpoints and producer expiry.

use super::LogManager;
use crate::{
    cluster::Cluster,
    config::broker_keys,
    logdir::CheckpointKind,
    replica_manager::Env,
    replication::{Partitions, SlotId, SlotScan},
    time::Instant,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Task {
    /// Delete expired segments (`log.retention.check.interval.ms`).
    Retention,
    /// Write recovery points (`log.flush.offset.checkpoint.interval.ms`).
    RecoveryPoints,
    /// Write high watermarks (`replica.high.watermark.checkpoint.interval.ms`).
    HighWatermarks,
    /// Expire idle producers (`producer.id.expiration.check.interval.ms`).
    ProducerExpiry,
}

#[derive(Clone, Copy, Debug)]
struct Periodic {
    task: Task,
    interval_ms: u64,
    /// It stays in the past until the run is complete.
    due: Instant,
    scan: SlotScan,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Housekeeping {
    tasks: [Periodic; 4],
}

impl Housekeeping {
    pub(super) fn new(now: Instant, cluster: &Cluster) -> Self {
        let every = |task: Task, millis: i64| {
            // An interval of 0 would be due for ever.
            let interval_ms = u64::try_from(millis).unwrap_or(1).max(1);
            Periodic {
                task,
                interval_ms,
                due: now.plus_millis(interval_ms),
                scan: SlotScan::default(),
            }
        };

        let settings = &cluster.settings;
        let expiry_ms =
            (cluster.layers()).get(broker_keys::PRODUCER_ID_EXPIRATION_CHECK_INTERVAL_MS);
        Self {
            tasks: [
                every(Task::Retention, settings.log_retention_check_interval_ms),
                every(
                    Task::RecoveryPoints,
                    settings.log_flush_offset_checkpoint_interval_ms,
                ),
                every(
                    Task::HighWatermarks,
                    settings.replica_high_watermark_checkpoint_interval_ms,
                ),
                every(Task::ProducerExpiry, expiry_ms.unwrap_or(i64::MAX)),
            ],
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        let dues = self.tasks.iter().map(|periodic| periodic.due);
        dues.min().unwrap_or(Instant::NEVER)
    }
}

impl LogManager {
    pub(super) fn run_periodic_tasks(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        let Some(mut housekeeping) = self.housekeeping.filter(|it| it.deadline() <= now) else {
            return;
        };
        for periodic in housekeeping.tasks.iter_mut().filter(|it| it.due <= now) {
            if self.run_slice(env, partitions, periodic) {
                // The next interval starts now, so that a long pause causes no burst.
                periodic.due = now.plus_millis(periodic.interval_ms);
                periodic.scan = SlotScan::default();
            }
        }
        self.housekeeping = Some(housekeeping);
    }

    /// Returns whether the run is complete.
    fn run_slice(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        Periodic { task, scan, .. }: &mut Periodic,
    ) -> bool {
        let planted = env.io.planted;
        match task {
            Task::Retention => {
                for slot in scan.next_slice(partitions, planted) {
                    self.apply_retention(env, partitions, slot);
                }
            }
            Task::ProducerExpiry => {
                let slots = scan.next_slice(partitions, planted);
                expire_producers(env, partitions, slots);
            }
            Task::RecoveryPoints => {
                for slot in scan.next_slice(partitions, planted) {
                    partitions.with(&mut env.io, slot, |partition, log, effects| {
                        partition.write_indexes(log, effects);
                    });
                }
                if scan.is_complete(partitions) {
                    if !self.checkpoints.is_writing(CheckpointKind::RecoveryPoint) {
                        self.write_recovery_points(env, partitions);
                    }
                    partitions.group_commit().checkpoint();
                }
            }
            Task::HighWatermarks => {
                self.checkpoint_high_watermarks(env, partitions);
                self.unflushed_topics.review(partitions);
                return true;
            }
        }
        scan.is_complete(partitions)
    }
}

/// Forgets the producers that have been idle for `producer.id.expiration.ms`.
fn expire_producers(
    env: &mut Env<'_>,
    partitions: &mut Partitions,
    slots: impl Iterator<Item = SlotId>,
) {
    let expiration_ms = env
        .cluster()
        .layers()
        .get(broker_keys::PRODUCER_ID_EXPIRATION_MS);
    let now_ms = env.expiry_time().as_millis();
    let cutoff_ms = now_ms.saturating_sub(expiration_ms.unwrap_or(i64::MAX));
    for slot in slots {
        partitions.with(&mut env.io, slot, |partition, _, _| {
            partition.expire_producers(cutoff_ms);
        });
    }
}
