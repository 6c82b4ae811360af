//! Validates and appends produced batches on the leader.

use super::{Partition, PartitionState, Role};
use crate::{
    batch::{Batch, TimestampType},
    ids::Offset,
    log::{AppendBatch, AppendError, LogContext, Sequenced, unpin_request},
    replication::{Accepted, AckToken, Acks, Effects},
};

/// Why an append is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendRejection {
    /// This broker does not lead the partition.
    NotLeader,
    /// Too few replicas are in sync for acks=-1.
    NotEnoughReplicas,
    /// The log is offline.
    Offline,
    /// The log rejected the batch.
    Log(AppendError),
}

/// Why an accepted append failed later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AppendFailure {
    /// The bytes could not be written; nothing of them is left.
    NotWritten,
    /// No space was left to write them; nothing of them is left.
    NoSpace,
    /// The log went offline; whether the bytes are there is unknown.
    Offline,
    /// This broker no longer leads. The next leader may or may not have the batch.
    NotLeader,
    /// The topic was deleted.
    Deleted,
}

/// A batch that its log's producer state has admitted. The type keeps an unchecked batch out of the log.
#[derive(Debug)]
pub(crate) struct SequencedBatch {
    batch: Batch,
    sequenced: Sequenced,
}

impl SequencedBatch {
    /// `sequenced` must be the result of the log's check in this turn.
    pub(crate) const fn new(batch: Batch, sequenced: Sequenced) -> Self {
        Self { batch, sequenced }
    }

    /// For a marker or a coordinator's batch, which has no sequence to check.
    pub(crate) const fn internal(batch: Batch) -> Self {
        Self::new(batch, Sequenced::Next)
    }
}

/// The Produce response fields of a successful append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Acknowledged {
    /// Offset of the batch's first record.
    pub base_offset: Offset,
    /// The time the broker stamped, -1 with CreateTime.
    pub log_append_time: i64,
    /// The log start offset at the time of the response.
    pub log_start: Offset,
}

impl Partition {
    /// Checks whether the partition accepts an append now.
    ///
    /// # Errors
    /// The log is offline, this broker does not lead or is handing over, or the ISR is too small for `acks`.
    pub fn check_writable(&self, acks: Acks) -> Result<(), AppendRejection> {
        if matches!(self.state, PartitionState::Offline(_)) {
            return Err(AppendRejection::Offline);
        }
        // A clean shutdown guarantees that the log ends where it did when closing began.
        let leadership = self.leadership().filter(|_| !self.is_sealed());
        let leadership = leadership.ok_or(AppendRejection::NotLeader)?;
        if acks == Acks::Leader && self.rejects_leader_acks() {
            return Err(AppendRejection::NotLeader);
        }
        if acks == Acks::All && !leadership.has_min_isr(self.settings.min_insync_replicas)
            || self.is_read_only()
        {
            return Err(AppendRejection::NotEnoughReplicas);
        }
        Ok(())
    }

    /// Returns whether the replication factor is 1. Replicas that a reassignment adds count once it completes.
    pub(in crate::replication) const fn has_one_replica(&self) -> bool {
        self.assignment.replicas.len() == self.assignment.adding + 1
    }

    /// Forgets the idempotent producers whose last append was at or before `cutoff_ms`.
    pub(crate) fn expire_producers(&mut self, cutoff_ms: i64) {
        self.log.expire_producers(cutoff_ms);
    }

    /// Appends a batch and parks its acknowledgement.
    pub(crate) fn append_sequenced(
        &mut self,
        log: &mut LogContext<'_>,
        SequencedBatch { batch, sequenced }: SequencedBatch,
        acks: Acks,
        token: AckToken,
        effects: &mut Effects,
    ) -> Result<(), AppendRejection> {
        let header = batch.header();
        self.check_writable(acks)?;
        debug_assert_eq!(
            self.log.producers().check(header, log.planted),
            Ok(sequenced),
            "the producer state has not changed since the check"
        );

        // With one replica, acks=1 means committed. A move, which the balancer may start, must not weaken that.
        let is_moving = self.assignment.adding > 0 && self.has_one_replica();
        let acks = if acks == Acks::Leader && (is_moving || self.may_be_replaced()) {
            Acks::All
        } else {
            acks
        };
        let Role::Leading(leadership, parked) = &mut self.role else {
            return Err(AppendRejection::NotLeader);
        };

        // A retry is not appended again. It gets the original's offset, once the original satisfies `acks`.
        if let Sequenced::Duplicate(original) = sequenced {
            let accepted = Accepted {
                base_offset: original.base_offset(),
                last_offset: original.last_offset,
                // Kafka returns this under CreateTime too.
                log_append_time: original.timestamp,
            };
            parked.park(acks, accepted, token);
            self.handover.on_accepted(acks, original.last_offset);
            self.settle(log, effects);
            return Ok(());
        }

        let log_append_time = match header.attributes().timestamp_type() {
            TimestampType::LogAppendTime => header.max_timestamp(),
            TimestampType::CreateTime => -1,
        };
        let mut batch = AppendBatch {
            head: *batch.head(),
            body: batch.body().clone(),
        };
        // The request leaves the memory budget with its response, while the tail waits for the followers.
        if acks != Acks::All && leadership.followers().next().is_some() {
            unpin_request(&mut batch.body);
        }
        let appended = self
            .log
            .append(log, batch, leadership.epoch())
            .map_err(AppendRejection::Log)?;

        let accepted = Accepted {
            base_offset: appended.base_offset,
            last_offset: appended.last_offset,
            log_append_time,
        };
        parked.park(acks, accepted, token);
        self.handover.on_accepted(acks, appended.last_offset);
        self.settle(log, effects);
        Ok(())
    }
}
