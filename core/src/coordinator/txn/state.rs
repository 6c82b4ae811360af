//! The state of one transactional id, and its transitions.
//!
//! `Empty → Ongoing → PrepareCommit | PrepareAbort → CompleteCommit | CompleteAbort → Ongoing → …`

use std::collections::BTreeSet;

use crate::{
    batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID},
    ids::TopicPartition,
    protocol::ErrorCode,
};

/// The last epoch that a producer gets. The one above is kept for the marker that fences it.
pub(super) const EPOCH_MAX: i16 = i16::MAX - 1;

/// Numbered as in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

impl State {
    pub(super) const ALL: [Self; 6] = [
        Self::Empty,
        Self::Ongoing,
        Self::PrepareCommit,
        Self::PrepareAbort,
        Self::CompleteCommit,
        Self::CompleteAbort,
    ];
    /// Kafka's names. It never stores the last two.
    pub(super) const NAMES: [&str; 8] = [
        "Empty",
        "Ongoing",
        "PrepareCommit",
        "PrepareAbort",
        "CompleteCommit",
        "CompleteAbort",
        "Dead",
        "PrepareEpochFence",
    ];

    pub(super) const fn name(self) -> &'static str {
        Self::NAMES[self as usize]
    }

    pub(super) const fn is_prepared(self) -> bool {
        matches!(self, Self::PrepareCommit | Self::PrepareAbort)
    }
}

/// A producer id and epoch.
pub(super) type Producer = (i64, i16);

/// Why a request has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blocked {
    Error(ErrorCode),
    /// It can run once the markers are written.
    Markers,
    /// It can run once there is an unused producer id.
    ProducerId,
}

impl From<ErrorCode> for Blocked {
    fn from(error: ErrorCode) -> Self {
        Self::Error(error)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transaction {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    /// The id whose epochs ran out, to recognise retries.
    pub(super) previous_producer_id: i64,
    /// The id that takes over when the markers are written.
    pub(super) next_producer_id: i64,
    /// The epoch with which InitProducerId may still be retried. Not stored.
    pub(super) last_epoch: i16,
    pub(super) timeout_ms: i32,
    pub(super) state: State,
    pub(super) partitions: BTreeSet<TopicPartition>,
    pub(super) started_ms: i64,
    pub(super) updated_ms: i64,
    /// Whether the transaction follows KIP-890, where each marker bumps the epoch.
    pub(super) is_v2: bool,
}

impl Transaction {
    pub(super) const UNINITIALIZED: Self = Self {
        producer_id: NO_PRODUCER_ID,
        epoch: NO_PRODUCER_EPOCH,
        previous_producer_id: NO_PRODUCER_ID,
        next_producer_id: NO_PRODUCER_ID,
        last_epoch: NO_PRODUCER_EPOCH,
        timeout_ms: 0,
        state: State::Empty,
        partitions: BTreeSet::new(),
        started_ms: -1,
        updated_ms: -1,
        is_v2: false,
    };

    /// Returns the id and epoch for the producer's next request.
    pub(super) const fn producer(&self) -> Producer {
        match self.next_producer_id {
            NO_PRODUCER_ID => (self.producer_id, self.epoch),
            next => (next, 0),
        }
    }

    pub(super) fn estimated_bytes(&self, id: &str) -> usize {
        320 + id.len() + 48 * self.partitions.len()
    }

    pub(super) const fn check(&self, (id, epoch): Producer) -> Result<(), ErrorCode> {
        if id != self.producer_id || id == NO_PRODUCER_ID {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if epoch != self.epoch || epoch > EPOCH_MAX {
            Err(ErrorCode::ProducerFenced)
        } else {
            Ok(())
        }
    }

    /// InitProducerId. `current` is set by a producer that recovers from an error (KIP-360), and not by a new instance.
    /// Kafka accepts any `current` for an unknown id, which lets a fenced producer return once its id has expired.
    pub(super) fn init(
        &mut self,
        current: Option<Producer>,
        timeout_ms: i32,
        is_v2: bool,
        unused_ids: &mut Vec<i64>,
    ) -> Result<(), Blocked> {
        let is_new = self.producer_id == NO_PRODUCER_ID;
        let is_retry = self.state != State::Ongoing
            && current.is_some_and(|current| {
                current == (self.producer_id, self.last_epoch) || self.is_rotated_from(current)
            });
        if !is_retry && current.is_some_and(|current| current != self.producer()) {
            return Err(ErrorCode::ProducerFenced.into());
        }
        if self.state == State::Ongoing {
            self.fence(is_v2, current.is_some());
            return Err(Blocked::Markers);
        }
        if is_new || self.epoch > EPOCH_MAX || (self.epoch == EPOCH_MAX && !is_retry) {
            self.rotate(unused_ids.pop().ok_or(Blocked::ProducerId)?);
        } else if !is_retry {
            self.bump();
        }
        if current.is_none() {
            (self.previous_producer_id, self.last_epoch) = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
        }
        (self.state, self.timeout_ms, self.started_ms) = (State::Empty, timeout_ms, -1);
        Ok(())
    }

    pub(super) fn add(
        &mut self,
        partitions: impl IntoIterator<Item = TopicPartition>,
        is_v2: bool,
        now_ms: i64,
    ) {
        assert!(
            !self.state.is_prepared(),
            "a decided transaction gains no partition"
        );
        if self.state != State::Ongoing {
            (self.state, self.started_ms, self.is_v2) = (State::Ongoing, now_ms, is_v2);
            // The producer has its epoch, so a later InitProducerId with the one before is stale.
            (self.previous_producer_id, self.last_epoch) = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
        }
        self.partitions.extend(partitions);
    }

    /// EndTxn before version 5.
    pub(super) fn end_v1(&mut self, producer: Producer, is_commit: bool) -> Result<(), ErrorCode> {
        self.check(producer)?;
        if self.state != State::Ongoing {
            return self.check_outcome(is_commit);
        }
        self.prepare(is_commit, false);
        Ok(())
    }

    /// EndTxn from version 5. A request with the previous epoch is a retry, and never ends the next transaction.
    pub(super) fn end_v2(
        &mut self,
        producer: Producer,
        is_commit: bool,
        now_ms: i64,
        unused_ids: &mut Vec<i64>,
    ) -> Result<(), Blocked> {
        let is_retry = producer == (self.producer_id, self.epoch.saturating_sub(1))
            || self.is_rotated_from(producer);
        if is_retry
            && self.is_v2
            && matches!(self.state, State::CompleteCommit | State::CompleteAbort)
        {
            self.check_outcome(is_commit)?;
            if self.epoch > EPOCH_MAX {
                // The coordinator's own abort has used the last epoch.
                self.rotate(unused_ids.pop().ok_or(Blocked::ProducerId)?);
            }
            return Ok(());
        }
        self.check(producer)?;
        if self.state != State::Ongoing && is_commit {
            return Err(ErrorCode::InvalidTxnState.into());
        }
        if self.epoch == EPOCH_MAX {
            self.next_producer_id = unused_ids.pop().ok_or(Blocked::ProducerId)?;
        }
        // A producer cannot know whether a write has reached the coordinator, so it may abort nothing.
        if self.state != State::Ongoing {
            self.started_ms = now_ms;
        }
        self.bump();
        self.prepare(is_commit, true);
        Ok(())
    }

    /// Aborts with a higher epoch. If `may_recover`, the producer can obtain that epoch with InitProducerId.
    pub(super) const fn fence(&mut self, is_v2: bool, may_recover: bool) {
        self.bump();
        if !may_recover {
            self.last_epoch = NO_PRODUCER_EPOCH;
        }
        self.prepare(false, is_v2);
    }

    pub(super) const fn prepare(&mut self, is_commit: bool, is_v2: bool) {
        self.state = if is_commit {
            State::PrepareCommit
        } else {
            State::PrepareAbort
        };
        self.is_v2 = is_v2;
    }

    pub(super) fn complete(&mut self) {
        self.state = match self.state {
            State::PrepareCommit => State::CompleteCommit,
            State::PrepareAbort => State::CompleteAbort,
            other => unreachable!("markers were written in state {other:?}"),
        };
        self.partitions.clear();
        if self.next_producer_id != NO_PRODUCER_ID {
            self.rotate(self.next_producer_id);
        }
    }

    const fn check_outcome(&self, is_commit: bool) -> Result<(), ErrorCode> {
        match (self.state, is_commit) {
            (State::CompleteCommit, true) | (State::CompleteAbort, false) => Ok(()),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    const fn bump(&mut self) {
        self.last_epoch = self.epoch;
        self.epoch = self.epoch.saturating_add(1);
    }

    const fn rotate(&mut self, producer_id: i64) {
        self.previous_producer_id = self.producer_id;
        (self.producer_id, self.epoch) = (producer_id, 0);
        (self.next_producer_id, self.last_epoch) = (NO_PRODUCER_ID, NO_PRODUCER_EPOCH);
    }

    fn is_rotated_from(&self, producer: Producer) -> bool {
        self.epoch == 0 && producer.0 >= 0 && producer == (self.previous_producer_id, EPOCH_MAX)
    }
}
