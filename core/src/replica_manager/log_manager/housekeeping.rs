//! Schedules periodic tasks: retention, checkpoints and producer expiry.

use crate::{
    cluster::Cluster,
    replica_manager::Env,
    replication::{Partitions, SlotId},
    time::Instant,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PeriodicTask {
    /// Delete expired segments (`log.retention.check.interval.ms`).
    Retention,
    /// Write recovery points (`log.flush.offset.checkpoint.interval.ms`).
    RecoveryPoints,
    /// Write high watermarks (`replica.high.watermark.checkpoint.interval.ms`).
    HighWatermarks,
    /// Expire idle producers (`producer.id.expiration.check.interval.ms`).
    ProducerExpiry,
}

const TASKS: [PeriodicTask; 4] = [
    PeriodicTask::Retention,
    PeriodicTask::RecoveryPoints,
    PeriodicTask::HighWatermarks,
    PeriodicTask::ProducerExpiry,
];

#[derive(Debug)]
pub(super) struct Housekeeping {
    due: [(Instant, u64); TASKS.len()],
}

impl Housekeeping {
    pub(super) fn new(now: Instant, cluster: &Cluster) -> Self {
        let settings = &cluster.settings;
        let every = |millis: i64| {
            // An interval of 0 would be due for ever.
            let millis = u64::try_from(millis).unwrap_or(1).max(1);
            (now.plus_millis(millis), millis)
        };
        Self {
            due: [
                every(settings.log_retention_check_interval_ms),
                every(settings.log_flush_offset_checkpoint_interval_ms),
                every(settings.replica_high_watermark_checkpoint_interval_ms),
                every(
                    cluster
                        .layers()
                        .broker_number("producer.id.expiration.check.interval.ms")
                        .unwrap_or(i64::MAX),
                ),
            ],
        }
    }

    /// Takes a due task. Its next interval starts now, so that a long pause causes no burst.
    pub(super) fn pop(&mut self, now: Instant) -> Option<PeriodicTask> {
        let at = self.due.iter().position(|(due, _)| *due <= now)?;
        let (due, millis) = &mut self.due[at];
        *due = now.plus_millis(*millis);
        Some(TASKS[at])
    }

    pub(super) fn deadline(&self) -> Instant {
        self.due
            .iter()
            .map(|(due, _)| *due)
            .min()
            .unwrap_or(Instant::NEVER)
    }
}

/// Forgets the producers that have been idle for `producer.id.expiration.ms`.
pub(super) fn expire_producers(env: &mut Env<'_>, partitions: &mut Partitions) {
    let expiration_ms = env
        .cluster()
        .layers()
        .broker_number("producer.id.expiration.ms");
    let now_ms = env.expiry_time().as_millis();
    let cutoff_ms = now_ms.saturating_sub(expiration_ms.unwrap_or(i64::MAX));
    let slots: Vec<SlotId> = partitions.iter().map(|(slot, _)| slot).collect();
    for slot in slots {
        partitions.with(&mut env.io, slot, |partition, _, _| {
            partition.expire_producers(cutoff_ms);
        });
    }
}
