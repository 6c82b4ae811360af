//! Opens a partition's log and restores its high watermark.

use super::{Partition, PartitionAction, PartitionState};
use crate::{
    event::OfflineReason,
    ids::Uuid,
    log::{Integrity, LogContext, Replicas},
    planted::Planted,
    replication::{Effects, ForeignDirectory, TopicIdPartition},
    storage::{FaultKind, StorageFault},
};

impl Partition {
    pub(crate) const fn integrity(&mut self) -> &mut Integrity {
        &mut self.log.integrity
    }

    /// Starts to open the log if it is closed.
    pub fn open(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.request_open() {
            self.start_recovery(log, effects);
        }
    }

    /// Takes a new replica offline because its directory is another's. As after an I/O error, no repair sets it aside.
    pub(crate) fn deny_directory(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        assert!(self.log.is_uncreated(), "the log has touched no directory");
        let fault = StorageFault::new(FaultKind::Denied);
        self.state = PartitionState::Offline(OfflineReason::Fault(fault));
        self.resign_if_offline(log.now.instant, effects);
        effects.opened = true;
    }

    /// Marks a closed partition as opening. If it returns true, [`Self::start_recovery`] must follow.
    pub(in crate::replication) fn request_open(&mut self) -> bool {
        let is_closed = self.state == PartitionState::Closed;
        if is_closed {
            self.state = PartitionState::Opening;
        }
        is_closed
    }

    /// Undoes [`Self::request_open`] before the recovery has started.
    pub(in crate::replication) fn cancel_open(&mut self) {
        if self.state == PartitionState::Opening {
            self.state = PartitionState::Closed;
        }
    }

    /// Returns false if the partition was deleted or went offline since the request.
    pub(in crate::replication) fn start_recovery(
        &mut self,
        log: &mut LogContext<'_>,
        effects: &mut Effects,
    ) -> bool {
        let is_opening = self.state == PartitionState::Opening;
        if is_opening {
            self.log.integrity.replicas = Some(Replicas::of(self.assignment.replicas.len()));
            self.log.open_in_epoch(log, self.assignment.epoch);
            self.settle(log, effects);
        }
        is_opening
    }

    pub(super) fn on_opened(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if self.state != PartitionState::Opening {
            return;
        }
        self.state = PartitionState::Open;
        effects.opened = true;
        if log.planted.has(Planted::WIPED_REPLICA_ACKS_EARLY)
            && self.log.end() == 0
            && self.assignment.partition_epoch > 0
        {
            self.flush.skip_fsync();
        }

        // Records below the checkpointed high watermark are still committed, if the log has them. A batch with a corrupt epoch
        // diverges from every leader, so it must not count: its truncation would be rejected forever.
        let checkpointed = self.checkpoints.high_watermark();
        let undisputed_end = self.log.undisputed_end();
        self.high_watermark = checkpointed
            .min(self.log.readable_end())
            .min(undisputed_end)
            .max(self.log.start());
        if checkpointed > self.log.end() {
            self.guard.on_opened_short(self.high_watermark);
        }
        self.log.settle_below(self.high_watermark);
        let integrity = &mut self.log.integrity;
        if std::mem::take(&mut integrity.is_start_unverified)
            && integrity.writes_checksums
            && self.log.start() > 0
        {
            effects.actions.push(PartitionAction::KeepLogStart);
        }
        self.lower_watermark_to(undisputed_end, effects);
        self.take_role(log, effects);
    }

    pub(super) fn on_foreign(
        &mut self,
        owner: Option<Uuid>,
        is_empty: bool,
        effects: &mut Effects,
    ) {
        self.state = PartitionState::Deleted;
        effects.opened = true;
        effects.gone = true;
        effects.foreign = Some(ForeignDirectory {
            name: self.name.clone(),
            wanted_by: TopicIdPartition {
                topic_id: self.topic_id,
                partition: self.name.partition,
            },
            owner,
            is_empty,
        });
    }
}
