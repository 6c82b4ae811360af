//! Decides whether an acknowledged record may be missing.

use seedlog_core::ids::Epoch;

use super::{ReferenceModel, Write};
use crate::{
    batch::SeenRecord,
    history::{Acks, PartitionRef},
    time::SimTime,
};

/// The reason why an acknowledged record may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AllowedLoss {
    /// It was unsynced at a power loss, and no fsync was guaranteed.
    Unsynced,
    /// It was corrupted at rest, and the broker reports that.
    Corrupted,
    /// Recovery truncated it at a corruption above the checkpointed flushed offset.
    PastCheckpoint,
    /// The disk lied or was replaced, so no guarantee holds.
    Beyond,
    /// Retention or DeleteRecords removed it.
    Trimmed,
    /// Only the leader acknowledged it, and was deposed before the commit, in a run with a fault.
    Failover,
    /// An unclean election removed it, on request or as the topic's config allows.
    Unclean,
}

#[derive(Clone, Copy, Debug)]
struct AckDetails {
    /// When it left the broker.
    at: SimTime,
    /// In which leader epoch, if that is known.
    epoch: Option<Epoch>,
    /// It guarantees fsynced replicas.
    on_disks: bool,
}

impl ReferenceModel {
    /// Whether an allowed loss may have taken something that was written at or after `written`.
    pub(crate) fn may_have_lost(&self, partition_ref: PartitionRef, written: SimTime) -> bool {
        self.partitions[partition_ref.0]
            .losses_of(written, None)
            .next()
            .is_some()
    }

    /// Returns why the record at an offset may be missing though it was acknowledged at `acked`, in `epoch` if that is known.
    pub(crate) fn excuse(
        &self,
        partition_ref: PartitionRef,
        offset: i64,
        acked: SimTime,
        epoch: Option<Epoch>,
    ) -> Option<AllowedLoss> {
        let ack = AckDetails {
            at: acked,
            epoch,
            on_disks: false,
        };
        self.excuse_in(partition_ref, offset, ack)
    }

    /// Like [`Self::excuse`], for a fetched record. A stale replica may still serve records that an unclean election removed.
    #[must_use]
    pub(crate) fn excuse_of_record(
        &self,
        partition_ref: PartitionRef,
        record: &SeenRecord,
        read: SimTime,
    ) -> Option<AllowedLoss> {
        self.excuse(
            partition_ref,
            record.offset,
            read,
            Some(Epoch(record.leader_epoch)),
        )
    }

    /// Like [`Self::excuse`], with the details of the acknowledgement.
    fn excuse_in(
        &self,
        partition_ref: PartitionRef,
        offset: i64,
        ack: AckDetails,
    ) -> Option<AllowedLoss> {
        let state = &self.partitions[partition_ref.0];
        if self.lied.len() >= state.guarantee.min_isr {
            return Some(AllowedLoss::Beyond);
        }
        if offset < state.start {
            return Some(AllowedLoss::Trimmed);
        }
        if self.is_corrupt_everywhere(partition_ref) && self.is_offline(partition_ref) {
            return Some(AllowedLoss::Corrupted);
        }
        let mut past_checkpoint = state.past_checkpoint.iter();
        if past_checkpoint.any(|(at, from)| ack.at <= *at && *from <= offset) {
            return Some(AllowedLoss::PastCheckpoint);
        }
        let mut lost = state.losses_of(ack.at, ack.epoch);
        let loss = lost.find(|loss| (loss.by_disk || !ack.on_disks) && loss.from <= offset)?;
        Some(if loss.is_unclean {
            AllowedLoss::Unclean
        } else {
            AllowedLoss::Unsynced
        })
    }

    /// Returns why a record that only the leader of an epoch acknowledged may be missing.
    #[must_use]
    pub(crate) fn excuse_of_leader(
        &self,
        partition_ref: PartitionRef,
        offset: i64,
        acked: SimTime,
        epoch: Option<Epoch>,
    ) -> Option<AllowedLoss> {
        let ack = AckDetails {
            at: acked,
            epoch,
            on_disks: false,
        };
        self.excuse_of_one(partition_ref, offset, ack)
    }

    fn excuse_of_one(
        &self,
        partition_ref: PartitionRef,
        offset: i64,
        ack: AckDetails,
    ) -> Option<AllowedLoss> {
        let epoch = ack.epoch;
        let excuse = self.excuse_in(partition_ref, offset, ack);
        let state = &self.partitions[partition_ref.0];
        let Some(epoch) =
            epoch.filter(|_| excuse.is_none() && state.guarantee.replication_factor > 1)
        else {
            return excuse;
        };
        // A record that was eventually committed is guaranteed, regardless of `acks`.
        let mut covering = state.replicas.covering(offset).into_iter();
        let is_committed = covering.any(|batch| batch.epoch == epoch.0);
        let is_deposed = state.replicas.newest().is_some_and(|newest| newest > epoch);
        (is_deposed && !is_committed && self.health.has_had_fault())
            .then_some(AllowedLoss::Failover)
    }

    /// Returns why a record of an acknowledged write may be missing.
    #[must_use]
    pub(crate) fn excuse_of(&self, write: &Write, offset: i64) -> Option<AllowedLoss> {
        let (_, at) = write.acked?;
        let ack = AckDetails {
            at,
            epoch: write.acked_in,
            on_disks: write.on_disks,
        };
        if write.acks == Acks::Leader {
            self.excuse_of_one(write.partition_ref, offset, ack)
        } else {
            self.excuse_in(write.partition_ref, offset, ack)
        }
    }

    /// Whether each loss was an unclean election that kept a record of the previous such leader.
    pub(crate) fn has_only_separate_unclean_elections(&self, partition_ref: PartitionRef) -> bool {
        let losses = self.partitions[partition_ref.0]
            .losses
            .since(SimTime::START);
        let epochs: Option<Vec<_>> = losses
            .map(|it| it.epoch.filter(|_| it.is_unclean))
            .collect();
        let has_record = |pair: &[Epoch]| {
            self.committed(partition_ref)
                .iter()
                .any(|it| (pair[0].0..pair[1].0).contains(&it.epoch))
        };
        epochs.is_some_and(|it| it.windows(2).all(has_record))
    }
}
