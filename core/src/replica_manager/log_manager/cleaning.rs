//! Schedules log compaction. One pass runs at a time, so the broker holds one offset map.

use std::collections::VecDeque;

use rand_chacha::rand_core::Rng as _;

use crate::{
    capacity::Capacity,
    cluster::Cluster,
    config::{broker_keys, millionths},
    controller::features::Capability,
    ids::Offset,
    log::PassBudget,
    replica_manager::Env,
    replication::{Partition, Partitions, SlotId, SlotScan},
    time::Instant,
};

/// A backoff of 0 would check idle logs without pause.
const BACKOFF_MS_MIN: u64 = 10;

#[derive(Debug)]
pub(super) struct CleanerSchedule {
    next_round: Instant,
    /// The search for this round's compacted logs, while it lasts.
    scan: Option<SlotScan>,
    queue: VecDeque<SlotId>,
    /// The log being compacted, and its first dirty offset before the pass.
    running: Option<(SlotId, Offset)>,
    /// When the queue is served next, if the last turn did not reach its end.
    resume: Option<Instant>,
}

impl CleanerSchedule {
    pub(super) fn new(now: Instant, cluster: &Cluster) -> Self {
        Self {
            next_round: next_round(now, cluster),
            scan: None,
            queue: VecDeque::new(),
            running: None,
            resume: None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.running
            .is_none()
            .then(|| self.resume.unwrap_or(self.next_round))
    }

    pub(super) fn end_turn(&mut self, now: Instant, partitions: &Partitions) {
        if let Some((slot, first_dirty)) = self.running {
            match partitions.get(slot).map(|partition| partition.log()) {
                Some(log) if log.is_compacting() => return,
                // The offset map may have filled up. A round that is due includes this log anyway.
                Some(log) if log.first_dirty_offset() > first_dirty && now < self.next_round => {
                    self.queue.push_back(slot)
                }
                _ => {}
            }
            self.running = None;
            self.resume = Some(now.plus_millis(1));
        }
    }

    pub(super) fn on_timeout(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        if self.deadline().is_none_or(|due| now < due) {
            return;
        }
        if self.resume.take().is_none() {
            self.next_round = next_round(now, env.cluster());
            self.scan = is_enabled(env.cluster()).then(SlotScan::default);
        }
        if let Some(scan) = &mut self.scan {
            let is_compacted = |it: &Partition| {
                it.log().config().cleanup_policy.compact && !it.log().is_uncreated()
            };
            let slots = scan.next_slice(partitions, env.io.planted);
            (self.queue)
                .extend(slots.filter(|slot| partitions.get(*slot).is_some_and(is_compacted)));
            self.scan.take_if(|scan| scan.is_complete(partitions));
        }

        for _ in 0..Capacity::CleanerChecks.size(env.io.planted) {
            let Some(slot) = self.queue.pop_front() else {
                self.next_round = self.next_round.max(now.plus_millis(1));
                self.resume = self.scan.map(|_| now.plus_millis(1));
                return;
            };
            self.running = start_pass(env, partitions, slot).map(|first_dirty| (slot, first_dirty));
            if self.running.is_some() {
                return;
            }
        }
        if !self.queue.is_empty() {
            Capacity::CleanerChecks.mark_full(env.io.planted);
        }
        self.resume = Some(now.plus_millis(1));
    }
}

/// Returns the log's first dirty offset if a pass has started.
fn start_pass(env: &mut Env<'_>, partitions: &mut Partitions, slot: SlotId) -> Option<Offset> {
    let cluster = env.cluster();
    let layers = cluster.layers();
    let topic = partitions.get(slot)?.name().topic.as_str();
    let config = cluster.configs_of(topic).log().ok()?;

    // Kafka's limit per cleaner thread.
    let bytes = layers
        .get(broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE)?
        .min(i32::MAX.into());
    let rate = layers.get(broker_keys::LOG_CLEANER_IO_MAX_BYTES_PER_SECOND)?;
    let budget = PassBudget {
        expiry_time: env.expiry_time(),
        io_bytes_per_second: rate.parse::<f64>().map_or(u64::MAX, |it| it as u64),
        bytes: Capacity::CleanerMapBytes
            .size_within(env.io.planted, usize::try_from(bytes).unwrap_or(0)),
        load_ppm: millionths(&layers.get(broker_keys::LOG_CLEANER_IO_BUFFER_LOAD_FACTOR)?),
    };
    let secret = || {
        let mut secret = [0; 16];
        env.rng.fill_bytes(&mut secret);
        secret
    };
    partitions.with(&mut env.io, slot, |partition, log, effects| {
        let has_removal_offset = cluster.image().supports(Capability::RemovalOffset);
        if has_removal_offset {
            partition.enable_removal_offset();
        }
        let is_gone = |node| has_removal_offset && cluster.image().broker(node).is_none();
        partition.compact(log, &config, budget, secret, is_gone, effects);
        partition
            .log()
            .is_compacting()
            .then(|| partition.log().first_dirty_offset())
    })?
}

fn next_round(now: Instant, cluster: &Cluster) -> Instant {
    let backoff = cluster.layers().get(broker_keys::LOG_CLEANER_BACKOFF_MS);
    now.plus_millis(backoff.map_or(0, i64::unsigned_abs).max(BACKOFF_MS_MIN))
}

fn is_enabled(cluster: &Cluster) -> bool {
    let layers = cluster.layers();
    cluster.image().supports(Capability::Compaction)
        && layers.get(broker_keys::LOG_CLEANER_ENABLE) != Some(false)
        && layers.get(broker_keys::LOG_CLEANER_THREADS) != Some(0)
}
