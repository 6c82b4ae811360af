//! Paces the scrub: rounds over all logs, with one read at a time and a pause in proportion to its size.

use std::ops::Range;

use crate::{
    capacity::Capacity,
    cluster::Cluster,
    config::{broker_keys, setting::BrokerSetting},
    controller::features::Capability,
    event::Event,
    log::ScrubStep,
    replica_manager::Env,
    replication::{PartitionState, Partitions, SlotId},
    time::Instant,
};

/// A smaller read still costs a page.
const CHUNK_BYTES_MIN: u32 = 4 << 10;
/// The pause for a log that is busy.
const RETRY_MS: u64 = 10;
/// The pause before the first round, which leaves the disk to recovery, and between checks while the scrub is off.
const IDLE_MS: u64 = 60_000;

/// What the background scrub has done since the broker started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ScrubTotals {
    /// The bytes read.
    pub bytes: u64,
    /// The completed rounds over all logs.
    pub rounds: u64,
    /// How often it found a log corrupt, incomplete or unreadable.
    pub failures: u64,
}

#[derive(Debug)]
pub(super) struct ScrubSchedule {
    due: Instant,
    /// The slots that remain in this round, modulo `slot_count`; empty between rounds.
    remaining: Range<usize>,
    slot_count: usize,
    totals: ScrubTotals,
    at_round_start: ScrubTotals,
}

impl ScrubSchedule {
    pub(super) fn new(now: Instant, cluster: &Cluster) -> Self {
        Self {
            due: now.plus_millis(interval_ms(cluster).min(IDLE_MS)),
            remaining: 0..0,
            slot_count: 0,
            totals: ScrubTotals::default(),
            at_round_start: ScrubTotals::default(),
        }
    }

    pub(super) const fn deadline(&self) -> Instant {
        self.due
    }

    pub(super) const fn totals(&self) -> ScrubTotals {
        self.totals
    }

    pub(super) fn on_timeout(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        if self.due <= now {
            self.due = now.plus_millis(self.advance(env, partitions));
        }
    }

    /// Returns the pause before the next step.
    fn advance(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) -> u64 {
        let rate = number(env.cluster(), broker_keys::SEEDLOG_SCRUB_BYTES_PER_SECOND);
        if rate == 0 {
            return interval_ms(env.cluster()).min(IDLE_MS);
        }
        if self.remaining.is_empty() {
            self.start_round(env, partitions);
        }
        let planted = env.io.planted;
        let chunk_bytes = u32::try_from(rate)
            .unwrap_or(u32::MAX)
            .max(CHUNK_BYTES_MIN)
            .min(Capacity::ScrubChunkBytes.size_u32(planted));
        for _ in 0..Capacity::ScrubLogs.size(planted) {
            let next = self.remaining.clone().next();
            let Some(slot) = next.and_then(|at| SlotId::new(at % self.slot_count)) else {
                break;
            };
            match scrub(env, partitions, slot, chunk_bytes) {
                ScrubStep::Read(bytes) => {
                    Capacity::ScrubChunkBytes.mark_if_full(planted, bytes as usize);
                    self.totals.bytes += u64::from(bytes);
                    return (u64::from(bytes.max(CHUNK_BYTES_MIN)) * 1_000).div_ceil(rate);
                }
                ScrubStep::Wait => return RETRY_MS,
                ScrubStep::Done => {}
                ScrubStep::Found(_) => self.totals.failures += 1,
            }
            self.remaining.start += 1;
        }
        if !self.remaining.is_empty() {
            Capacity::ScrubLogs.mark_full(planted);
            return 1;
        }
        self.totals.rounds += 1;
        env.emit(Event::ScrubCompleted {
            bytes: self.totals.bytes - self.at_round_start.bytes,
            failures: self.totals.failures - self.at_round_start.failures,
        });
        interval_ms(env.cluster())
    }

    fn start_round(&mut self, env: &Env<'_>, partitions: &Partitions) {
        self.at_round_start = self.totals;
        self.slot_count = partitions.added_count();
        // The position is not stored, so a broker that restarts often must not always begin with the same log.
        let now_ms = usize::try_from(env.io.now.wall.as_millis()).unwrap_or(0);
        let first = now_ms.checked_rem(self.slot_count).unwrap_or(0);
        self.remaining = first..first + self.slot_count;
    }
}

fn scrub(
    env: &mut Env<'_>,
    partitions: &mut Partitions,
    slot: SlotId,
    chunk_bytes: u32,
) -> ScrubStep {
    let Some(partition) = partitions.get(slot).filter(|it| !it.log().is_uncreated()) else {
        return ScrubStep::Done;
    };
    match partition.state() {
        PartitionState::Offline(_) | PartitionState::Deleted => ScrubStep::Done,
        PartitionState::Closed | PartitionState::Opening => {
            partitions.open(&mut env.io, slot);
            ScrubStep::Wait
        }
        PartitionState::Open => {
            let supports_repair = env.cluster().image().supports(Capability::ReplicaRepair);
            partitions
                .with(&mut env.io, slot, |partition, log, effects| {
                    partition.scrub(log, chunk_bytes, supports_repair, effects)
                })
                .expect("the partition exists")
        }
    }
}

fn interval_ms(cluster: &Cluster) -> u64 {
    number(cluster, broker_keys::SEEDLOG_SCRUB_INTERVAL_MS)
}

fn number(cluster: &Cluster, setting: BrokerSetting<i64>) -> u64 {
    cluster.layers().get(setting).map_or(0, i64::unsigned_abs)
}
