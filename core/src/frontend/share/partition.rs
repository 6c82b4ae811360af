//! One share partition on its leader, within one leader epoch: loads its state, and writes it back.
//!
//! Neither an acknowledgement nor a record reaches a member before a write that began after it is committed. The share coordinator
//! rejects the writes of a leader once its successor has read the state, so a deposed leader confirms and delivers nothing.

use std::collections::BTreeSet;

use crate::{
    config::group_keys::OffsetReset,
    ids::{Epoch, Offset},
    planted::PlantedSet,
    replication::{Partition, SlotId, Tiers},
    share::{Progress, ShareKey, ShareSettings, StateOp, StateResult, UNSET, Window},
    time::Instant,
};

/// The most leader epochs that a read sends to the share coordinator.
const EPOCHS_MAX: usize = 64;

/// Why a request waits for a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    Acknowledgement,
    Delivery,
}

/// A request's id, and why it waits.
pub(super) type Waiter = (u64, Wait);

#[derive(Debug)]
enum Phase {
    /// The state is yet to be requested.
    New,
    Reading,
    /// The state has no start offset, and the high watermark is not yet known.
    Resetting,
    /// The start offset is being looked up by time.
    LookingUp,
    Active(Window),
}

#[derive(Debug)]
pub(super) struct SharePartition {
    pub(super) key: ShareKey,
    pub(super) slot: SlotId,
    pub(super) leader_epoch: Epoch,
    state_epoch: i32,
    phase: Phase,
    /// The window has changed since the last write began.
    is_dirty: bool,
    /// Those that wait for the next write, and for the one in flight.
    waiting: Vec<Waiter>,
    writing: Option<Vec<Waiter>>,
    /// The fetches that look for records here, oldest first.
    pub(super) fetches: BTreeSet<u64>,
    /// The fetch whose disk read is in flight. Others would read the same records.
    pub(super) reader: Option<u64>,
    pub(super) used_at: Instant,
    pub(super) timer: Instant,
}

impl SharePartition {
    pub(super) const fn new(
        key: ShareKey,
        slot: SlotId,
        leader_epoch: Epoch,
        now: Instant,
    ) -> Self {
        Self {
            key,
            slot,
            leader_epoch,
            state_epoch: 0,
            phase: Phase::New,
            is_dirty: false,
            waiting: Vec::new(),
            writing: None,
            fetches: BTreeSet::new(),
            reader: None,
            used_at: now,
            timer: Instant::NEVER,
        }
    }

    pub(super) const fn window(&self) -> Option<&Window> {
        match &self.phase {
            Phase::Active(window) => Some(window),
            _ => None,
        }
    }

    pub(super) const fn window_mut(&mut self) -> Option<&mut Window> {
        match &mut self.phase {
            Phase::Active(window) => Some(window),
            _ => None,
        }
    }

    pub(super) const fn is_reading_state(&self) -> bool {
        matches!(self.phase, Phase::New | Phase::Reading)
    }

    /// Returns whether dropping it would lose nothing.
    pub(super) fn is_idle(&self) -> bool {
        self.fetches.is_empty()
            && !self.is_dirty
            && self.writing.is_none()
            && self
                .window()
                .is_none_or(|window| window.locked() == 0 && !window.has_due_letters())
    }

    /// Schedules a write, and makes a request wait for it.
    pub(super) fn write(&mut self, waiter: Option<Waiter>) {
        self.is_dirty = self.window().is_some();
        self.waiting.extend(waiter);
    }

    /// Returns the next operation for the share coordinator. At most one is in flight.
    pub(super) fn poll_op(&mut self, partition: &Partition) -> Option<StateOp> {
        let leader_epoch = self.leader_epoch;
        match &mut self.phase {
            Phase::New => {
                self.phase = Phase::Reading;
                let epochs = partition.log().epoch_entries();
                Some(StateOp::Read {
                    leader_epoch,
                    epochs: epochs[epochs.len().saturating_sub(EPOCHS_MAX)..].to_vec(),
                })
            }
            Phase::Active(window) if self.is_dirty && self.writing.is_none() => {
                (self.is_dirty, self.writing) = (false, Some(std::mem::take(&mut self.waiting)));
                window.on_write_sent();
                Some(StateOp::Write {
                    state_epoch: self.state_epoch,
                    leader_epoch,
                    progress: window.progress(),
                })
            }
            _ => None,
        }
    }

    /// Takes the result of its operation; returns the requests that waited for it.
    pub(super) fn on_success(&mut self, result: &StateResult) -> Vec<Waiter> {
        if matches!(self.phase, Phase::Reading) {
            self.state_epoch = result.state_epoch;
            self.phase = match result.progress.start() {
                UNSET => Phase::Resetting,
                _ => Phase::Active(Window::new(&result.progress)),
            };
        } else if let Some(window) = self.window_mut() {
            window.on_write_committed();
        }
        self.writing.take().unwrap_or_default()
    }

    /// Gives up on all waiting requests and returns them. The changes stay, for the next write.
    pub(super) fn on_failure(&mut self) -> Vec<Waiter> {
        let mut waiters = self.writing.take().unwrap_or_default();
        waiters.append(&mut self.waiting);
        self.write(None);
        waiters
    }

    /// Applies `share.auto.offset.reset` if that is due. Returns the timestamp to look up, if it needs one.
    pub(super) fn reset(
        &mut self,
        partition: &Partition,
        settings: &ShareSettings,
        now_ms: i64,
        planted: PlantedSet,
    ) -> Option<i64> {
        if !matches!(self.phase, Phase::Resetting) {
            return None;
        }
        let latest = partition.latest_offset(None, true, planted).ok()?;
        match settings.offset_reset {
            OffsetReset::Earliest => self.start_at(Tiers::of(partition).start()),
            OffsetReset::Latest => self.start_at(latest),
            OffsetReset::ByDuration(millis) => {
                self.phase = Phase::LookingUp;
                return Some(now_ms.saturating_sub(millis).max(0));
            }
        }
        None
    }

    /// Kafka stores the offset only with the first acknowledgement, so a failover before that skips records.
    pub(super) fn start_at(&mut self, offset: Offset) {
        self.phase = Phase::Active(Window::new(&Progress::at(offset)));
        self.write(None);
    }

    /// Returns the first offset from `from` on that may be acquired, and the offset below which records are visible.
    pub(super) fn readable(
        &self,
        partition: &Partition,
        from: Offset,
        settings: &ShareSettings,
    ) -> Option<(Offset, Offset)> {
        let limit = if settings.is_read_committed {
            partition.last_stable_offset()
        } else {
            partition.high_watermark()
        };
        let offset = self.window()?.next_available(from, settings)?;
        (offset < limit && self.reader.is_none()).then_some((offset, limit))
    }
}
