//! The sequence numbers of one partition.
//!
//! A batch is numbered when it is first sent, and keeps its number for as long as any transmission of it may reach the log. After a
//! gap the partition starts again from sequence 0 in a higher epoch (KIP-360), which also fences delayed requests of the old one.

use super::queue::{Queue, Sealed};
use crate::{
    batch::{ProducerState, increment_sequence},
    ids::Epoch,
    time::Instant,
};

/// The number of batches per producer and partition among which a broker detects duplicates.
const WINDOW: u64 = 5;

/// A broker without state for a producer accepts any sequence number, so a batch could overtake a rejected one. Batches are
/// therefore pipelined only this long after an acknowledgement from the current leader, which proves that it has the state.
const PIPELINE_MS: u64 = 10_000;

/// The identity of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stamp {
    pub(super) state: ProducerState,
    /// The position among the batches of its epoch.
    index: u64,
    /// Whether all earlier batches were resolved at the last transmission.
    pub(super) sent_as_oldest: bool,
    /// The leader epoch at the last transmission.
    leader_epoch: Option<Epoch>,
}

impl Stamp {
    /// Returns the stamp that follows `batch`, which carries this one.
    pub(super) fn after(mut self, batch: &Sealed) -> Self {
        let count = i32::try_from(batch.records.len()).unwrap_or(i32::MAX);
        self.state.base_sequence = increment_sequence(self.state.base_sequence, count);
        self.index += 1;
        self
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Health {
    Contiguous,
    /// A numbered batch was abandoned. The other numbered batches are resolved before the epoch ends.
    Draining,
    /// The broker rejected the oldest batch as out of sequence, so retries in this epoch cannot succeed.
    Gap,
}

#[derive(Debug)]
pub(super) struct Sequencer {
    next: Stamp,
    health: Health,
    pipeline_until: Instant,
    /// The leader epoch of the last acknowledgement.
    acknowledged_in: Option<Epoch>,
}

impl Sequencer {
    pub(super) const fn new(state: ProducerState) -> Self {
        Self {
            next: Stamp {
                state,
                index: 0,
                sent_as_oldest: true,
                leader_epoch: None,
            },
            health: Health::Contiguous,
            pipeline_until: Instant::ORIGIN,
            acknowledged_in: None,
        }
    }

    /// Returns whether the first ready batch of `queue` may be sent.
    pub(super) fn may_send(
        &self,
        now: Instant,
        leader_epoch: Option<Epoch>,
        queue: &Queue,
    ) -> bool {
        if has_retry(queue) {
            return self.health != Health::Gap && queue.in_flight.is_empty();
        }
        let may_follow = |batch: &Sealed| {
            now < self.pipeline_until
                && self.acknowledged_in == leader_epoch
                && batch.transmissions == 1
                && batch
                    .stamp
                    .is_some_and(|stamp| self.next.index < stamp.index + WINDOW)
        };
        self.health == Health::Contiguous && queue.in_flight.values().all(may_follow)
    }

    /// Prepares a batch for transmission, numbering it if it has no number.
    pub(super) fn prepare(
        &mut self,
        batch: &mut Sealed,
        leader_epoch: Option<Epoch>,
        sent_as_oldest: bool,
    ) {
        if let Some(stamp) = &mut batch.stamp {
            stamp.sent_as_oldest = sent_as_oldest;
            stamp.leader_epoch = leader_epoch;
        } else {
            batch.set_stamp(Stamp {
                sent_as_oldest,
                leader_epoch,
                ..self.next
            });
            self.next = self.next.after(batch);
        }
    }

    pub(super) const fn on_delivered(&mut self, now: Instant, stamp: Stamp) {
        self.acknowledged_in = stamp.leader_epoch;
        self.pipeline_until = now.plus_millis(PIPELINE_MS);
    }

    pub(super) fn on_abandoned(&mut self) {
        self.health = self.health.max(Health::Draining);
    }

    pub(super) const fn on_gap(&mut self) {
        self.health = Health::Gap;
    }

    /// Returns whether nothing more can be resolved in this epoch.
    pub(super) fn is_finished(&self, queue: &Queue) -> bool {
        queue.in_flight.is_empty()
            && (self.health == Health::Gap
                || (self.health == Health::Draining && !has_retry(queue)))
    }

    /// Starts the next epoch; `None` if the epochs of this producer id are exhausted.
    pub(super) fn next_epoch(&self) -> Option<Self> {
        let producer_epoch = self.next.state.producer_epoch.checked_add(1)?;
        Some(Self::new(ProducerState {
            producer_epoch,
            base_sequence: 0,
            ..self.next.state
        }))
    }
}

fn has_retry(queue: &Queue) -> bool {
    queue
        .ready
        .front()
        .is_some_and(|batch| batch.stamp.is_some())
}
