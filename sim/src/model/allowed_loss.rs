//! Decides whether an acknowledged record may be missing.

use seedlog_core::ids::Epoch;

use super::{ReferenceModel, Write};
use crate::{
    batch::SeenRecord,
    history::{Acks, Place},
    time::SimTime,
};

/// The reason why an acknowledged record may be missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AllowedLoss {
    /// It was unsynced at a power loss, and no fsync was guaranteed.
    Unsynced,
    /// It was corrupted at rest, and the broker reports that.
    Damaged,
    /// Recovery truncated it at a corruption above the checkpointed flushed offset.
    PastMark,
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
    pub(crate) fn may_have_lost(&self, place: Place, written: SimTime) -> bool {
        self.partitions[place.0]
            .losses_of(written, None)
            .next()
            .is_some()
    }

    /// Returns why the record at an offset may be missing though it was acknowledged at `acked`.
    #[must_use]
    pub fn excuse(&self, place: Place, offset: i64, acked: SimTime) -> Option<AllowedLoss> {
        self.excuse_in_epoch(place, offset, acked, None)
    }

    /// Like [`Self::excuse`], with the leader epoch of the acknowledgement if that is known.
    pub(crate) fn excuse_in_epoch(
        &self,
        place: Place,
        offset: i64,
        acked: SimTime,
        epoch: Option<Epoch>,
    ) -> Option<AllowedLoss> {
        let ack = AckDetails {
            at: acked,
            epoch,
            on_disks: false,
        };
        self.excuse_in(place, offset, ack)
    }

    /// Like [`Self::excuse`], for a fetched record. A stale replica may still serve records that an unclean election removed.
    #[must_use]
    pub fn excuse_of_record(
        &self,
        place: Place,
        record: &SeenRecord,
        read: SimTime,
    ) -> Option<AllowedLoss> {
        self.excuse_in_epoch(place, record.offset, read, Some(Epoch(record.leader_epoch)))
    }

    /// Like [`Self::excuse`], with the details of the acknowledgement.
    fn excuse_in(&self, place: Place, offset: i64, ack: AckDetails) -> Option<AllowedLoss> {
        let state = &self.partitions[place.0];
        if self.lied.len() >= state.guarantee.min_isr {
            return Some(AllowedLoss::Beyond);
        }
        if offset < state.start {
            return Some(AllowedLoss::Trimmed);
        }
        if self.is_corrupt_everywhere(place) && self.is_offline(place) {
            return Some(AllowedLoss::Damaged);
        }
        let mut past_checkpoint = state.past_checkpoint.iter();
        if past_checkpoint.any(|(at, from)| ack.at <= *at && *from <= offset) {
            return Some(AllowedLoss::PastMark);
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
    pub fn excuse_of_leader(
        &self,
        place: Place,
        offset: i64,
        acked: SimTime,
        epoch: Option<Epoch>,
    ) -> Option<AllowedLoss> {
        let ack = AckDetails {
            at: acked,
            epoch,
            on_disks: false,
        };
        self.excuse_of_one(place, offset, ack)
    }

    fn excuse_of_one(&self, place: Place, offset: i64, ack: AckDetails) -> Option<AllowedLoss> {
        let epoch = ack.epoch;
        let excuse = self.excuse_in(place, offset, ack);
        let state = &self.partitions[place.0];
        let Some(epoch) = epoch.filter(|_| excuse.is_none() && state.guarantee.copies > 1) else {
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
    pub fn excuse_of(&self, write: &Write, offset: i64) -> Option<AllowedLoss> {
        let (_, at) = write.acked?;
        let ack = AckDetails {
            at,
            epoch: write.acked_in,
            on_disks: write.on_disks,
        };
        if write.acks == Acks::Leader {
            self.excuse_of_one(write.place, offset, ack)
        } else {
            self.excuse_in(write.place, offset, ack)
        }
    }

    /// Whether each loss was an unclean election that kept a record of the previous such leader.
    pub(crate) fn has_only_separate_unclean_elections(&self, place: Place) -> bool {
        let losses = self.partitions[place.0].losses.since(SimTime::START);
        let epochs: Option<Vec<_>> = losses
            .map(|it| it.epoch.filter(|_| it.is_unclean))
            .collect();
        let has_record = |pair: &[Epoch]| {
            self.committed(place)
                .iter()
                .any(|it| (pair[0].0..pair[1].0).contains(&it.epoch))
        };
        epochs.is_some_and(|it| it.windows(2).all(has_record))
    }
}
