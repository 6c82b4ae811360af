//! A partition's log across both tiers.
//!
//! Replication sees only the local log. The leader deletes uploaded segments, and followers follow its local start once they have
//! read those segments back. Clients see the start of the [`Manifest`].

use std::{ops::Range, sync::Arc};

use super::{Partition, Role};
use crate::{
    config::tiering::TierConfig,
    controller::{
        image::{Manifest, forced_recoveries},
        records::{RemoteLogV1, RemoteSegmentV1},
    },
    deletion,
    ids::{Epoch, Offset, TopicIdPartition},
    log::LogContext,
    planted::{Planted, PlantedSet},
    remote::RemoteLogStatus,
    replication::{
        Effects, LeaderOffsetQuery,
        following::{Following, Stage, Truncation},
    },
};

/// The committed metadata about a partition that is or was tiered.
#[derive(Debug)]
pub(super) struct TierState {
    config: Option<TierConfig>,
    manifest: Option<Arc<Manifest>>,
    skips: Vec<Range<Offset>>,
    planted_start: Option<Offset>,
    /// The store was searched in vain for the records below this offset.
    searched_end: Offset,
    /// The last leader epoch in which the store was asked for the producer state.
    producers_epoch: Option<Epoch>,
}

/// Queries that hold for any partition, tiered or not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tiers<'a>(&'a Partition);

impl<'a> Tiers<'a> {
    pub(crate) const fn of(partition: &'a Partition) -> Self {
        Self(partition)
    }

    pub(crate) const fn was_ever_tiered(self) -> bool {
        self.0.tiers.is_some()
    }

    /// Returns `None` unless `remote.storage.enable` is true.
    pub(crate) fn config(self) -> Option<TierConfig> {
        self.0.tiers.as_ref()?.config
    }

    pub(crate) fn manifest(self) -> &'a Manifest {
        self.0
            .tiers
            .as_ref()
            .and_then(|it| it.manifest.as_deref())
            .unwrap_or(Manifest::EMPTY)
    }

    /// Returns the end of the range around an offset that consumers may skip if it is lost.
    pub(crate) fn skip_end(self, offset: Offset) -> Option<Offset> {
        Some(
            self.0
                .tiers
                .as_ref()?
                .skips
                .iter()
                .find(|it| it.contains(&offset))?
                .end,
        )
    }

    pub(crate) fn has_manifest(self) -> bool {
        self.0
            .tiers
            .as_ref()
            .is_some_and(|it| it.manifest.is_some())
    }

    pub(crate) fn header(self) -> RemoteLogV1 {
        self.manifest().header(TopicIdPartition::new(
            self.0.topic_id,
            self.0.name.partition,
        ))
    }

    /// Returns whether records may be in the remote tier only.
    pub(crate) fn is_tiered(self) -> bool {
        self.config().is_some() || self.has_segments()
    }

    pub(crate) fn uploads(self) -> bool {
        self.config().is_some_and(|it| !it.is_copy_disabled)
    }

    fn has_segments(self) -> bool {
        self.manifest().last().is_some()
    }

    /// Returns whether a forced quorum may have lost the commits of the records below the local start.
    pub(crate) fn has_unlisted_uploads(self) -> bool {
        let searched_end = self.0.tiers.as_ref().map_or(0, |it| it.searched_end);
        forced_recoveries(self.0.assignment.epoch) > 0
            && self.uploads()
            && self.manifest().end().max(searched_end) < self.0.log.start()
    }

    /// Returns whether the only in-sync log was restarted after the remote records, and knows nothing of their producers. A
    /// restored cluster does not wait for them.
    fn lacks_producers(self) -> bool {
        let Partition {
            log,
            assignment,
            tiers,
            ..
        } = self.0;
        tiers
            .as_ref()
            .is_some_and(|it| it.producers_epoch != Some(assignment.epoch))
            && assignment.isr.len() == 1
            && log.needs_producers()
            && log.has_begun_no_epoch()
            && self.manifest().last().is_some_and(|it| {
                it.end == log.start()
                    && forced_recoveries(it.upload_epoch) == forced_recoveries(assignment.epoch)
            })
    }

    pub(crate) fn awaits_producers(self) -> bool {
        matches!(&self.0.role, Role::Following(it) if it.stage == Stage::LoadingProducers)
            && !self.0.is_sealed()
    }

    /// Returns the log start offset of both tiers.
    pub(crate) fn start(self) -> Offset {
        let Some(state) = &self.0.tiers else {
            return self.0.log.start();
        };
        // A follower can learn its leader's local start before the upload that allowed it.
        if self.has_segments()
            || self.has_unlisted_uploads()
            || self.uploads() && self.0.leadership().is_none()
        {
            state
                .planted_start
                .unwrap_or_else(|| self.manifest().start())
        } else {
            self.manifest().start().max(self.0.log.start())
        }
    }

    pub(crate) fn is_remote(self, offset: Offset) -> bool {
        offset < self.0.log.start() && offset >= self.start()
    }

    /// Returns the first offset that awaits its upload.
    pub(crate) fn pending_start(self) -> Offset {
        self.manifest().end().max(self.0.log.start())
    }

    /// Returns a lower bound on the size of the batches that await their upload.
    pub(crate) fn pending_bytes(self) -> u64 {
        let mut segments = self.0.log.segments_from(self.pending_start());
        let Some((base, size)) = segments.next() else {
            return 0;
        };
        let overlapping = || self.manifest().segments_from(base);
        let uploaded: u64 = overlapping().map(|it| it.bytes).sum();
        // The size of the part that has left the remote log is unknown.
        let is_known = overlapping()
            .next()
            .map_or_else(|| self.pending_start(), |it| it.base)
            <= base;
        size.saturating_sub(uploaded) * u64::from(is_known)
            + segments.map(|(_, size)| size).sum::<u64>()
    }

    /// Returns the offset below which local retention may delete.
    pub(super) fn deletable_end(self) -> Offset {
        let remote = self.needs_proof().then(|| self.manifest());
        deletion::retention_end(self.0.leadership().is_some(), self.0.high_watermark, remote)
    }

    /// Returns whether a new local start leaves records that must be in the store.
    pub(crate) fn needs_proof(self) -> bool {
        self.uploads() || self.has_segments()
    }

    /// Returns whether the manifest has this very segment.
    pub(crate) fn lists(self, segment: &RemoteSegmentV1) -> bool {
        self.manifest().segments_from(segment.base).next() == Some(*segment)
    }

    /// Returns whether the local log has all that is left of a remote segment.
    pub(crate) fn can_upload_again(self, segment: &RemoteSegmentV1) -> bool {
        self.lists(segment)
            && self.0.log.start() <= segment.base.max(self.manifest().start())
            && segment.end <= self.0.high_watermark
            && self.divergence().is_none_or(|at| at >= segment.end)
    }

    pub(crate) fn epoch_at(self, offset: Offset) -> Option<Epoch> {
        let remote = self
            .manifest()
            .segments_from(offset)
            .next()
            .map(|it| it.epoch);
        remote.or_else(|| Some(self.0.log.epoch_at(offset)?.0))
    }

    /// As [`Log::epoch_end`](crate::log::Log::epoch_end), with the epochs of remote records.
    pub(crate) fn epoch_end(self, epoch: Epoch) -> Option<(Epoch, Offset)> {
        let (log, manifest) = (&self.0.log, self.manifest());
        if let Some(end) = log.source_epoch_end(epoch) {
            return Some(end);
        }
        let local = log.epoch_end(epoch)?;
        if log
            .epoch_entries()
            .first()
            .is_some_and(|(first, _)| *first <= epoch)
        {
            return Some(local);
        }

        Some((
            manifest.floor_epoch(epoch).unwrap_or(epoch),
            manifest
                .matching(0, |it| it.epoch > epoch)
                .next()
                .map_or(local.1, |it| it.base.max(self.start())),
        ))
    }

    /// Returns the first offset at which the local log has another record than the remote one.
    pub(super) fn divergence(self) -> Option<Offset> {
        let log = &self.0.log;
        let overlapping = self.manifest().segments_from(log.start());
        overlapping
            .map(|it| (it, it.base.max(log.start())))
            .take_while(|(_, from)| *from < log.end())
            .find_map(|(segment, from)| {
                let (epoch, end) = log.epoch_at(from)?;
                Some(if epoch == segment.epoch { end } else { from })
                    .filter(|at| *at < segment.end.min(log.end()))
            })
    }

    pub(crate) fn status(self) -> Option<RemoteLogStatus> {
        self.is_tiered().then(|| {
            let pending_records =
                u64::try_from(self.0.high_watermark - self.pending_start()).unwrap_or(0);
            let mut status = RemoteLogStatus::default();
            status.local_start = self.0.log.start();
            status.bytes = self.manifest().bytes();
            status.lag_records = pending_records * u64::from(self.uploads());
            status.lag_bytes = self.pending_bytes() * u64::from(self.uploads());
            status
        })
    }
}

impl Partition {
    pub(crate) fn update_tiers(
        &mut self,
        config: Option<TierConfig>,
        manifest: Option<Arc<Manifest>>,
        skips: Vec<Range<Offset>>,
        planted: PlantedSet,
    ) {
        let regressed = manifest.as_ref().filter(|it| {
            planted.has(Planted::UPLOAD_UNDOES_DELETION) && it.end() > Tiers(self).manifest().end()
        });
        let searched_end = self.tiers.as_ref().map_or(0, |it| it.searched_end);
        let producers_epoch = self.tiers.as_ref().and_then(|it| it.producers_epoch);
        let planted_start = regressed.and_then(|it| Some(it.segments().next()?.base));
        self.tiers = (config.is_some() || manifest.is_some()).then(|| {
            Box::new(TierState {
                config,
                manifest,
                skips,
                planted_start,
                searched_end,
                producers_epoch,
            })
        });
    }

    /// Starts to lead. A replica that lacks uploaded records first restarts its log after them, so not even an unclean election
    /// loses one. For that truncation, and until it has their producer state, it takes the follower's role without fetching.
    /// A mirror whose source has deleted the next records restarts in the same way.
    pub(super) fn lead_tiers(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        let (tiers, assignment) = (Tiers(self), &self.assignment);
        let mirror_start = self.log.mirror_history().map_or(0, |it| it.start);
        let end = tiers.manifest().end().max(mirror_start);
        let is_whole = end <= self.log.end() && tiers.divergence().is_none();
        if is_whole && !tiers.lacks_producers() || log.planted.has(Planted::REMOTE_LOG_IGNORED) {
            self.lead(log, effects);
        } else if !self.is_sealed() {
            self.role = Role::Following(Following::new(assignment.local, assignment.epoch));
            if is_whole {
                self.set_stage(Stage::LoadingProducers);
                effects.changed = true;
            } else {
                self.request_truncation(log, Truncation::restart_at(end), effects);
            }
        }
    }

    /// Takes the producer state of the last upload, for which a new leader has waited.
    pub(crate) fn on_remote_producers(
        &mut self,
        log: &mut LogContext<'_>,
        producers: &[u8],
        effects: &mut Effects,
    ) {
        assert!(Tiers(self).awaits_producers());
        if let Some(state) = &mut self.tiers {
            state.producers_epoch = Some(self.assignment.epoch);
        }
        self.set_stage(Stage::SavingProducers);
        self.log.import_producers(log, producers);
        self.settle(log, effects);
    }

    /// Continues a follower whose log was emptied.
    pub(super) fn advance_tiers(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        let Role::Following(following) = &mut self.role else {
            return;
        };
        if self.tiers.is_none() && following.leader != self.assignment.local {
            return;
        }
        let (local, assignment) = (&self.log, &self.assignment);
        if following.stage == Stage::SavingProducers && local.has_saved_producers() {
            following.stage = Stage::Fetching;
        }
        if following.stage != Stage::Fetching {
            return;
        }

        if following.leader == assignment.local {
            if following.retry_at.is_none() {
                self.role = Role::Idle;
                self.take_role(log, effects);
            }
            return;
        }

        // The first fetched record ends the chance to import, so this does not wait for a pause to end. Nor does it trust the ISR
        // after a truncation, since this broker may not know yet that it has left it.
        let may_lack_producers =
            following.has_truncated || !assignment.isr.contains(&assignment.local);
        if may_lack_producers && !following.has_producers && local.needs_producers() {
            following.stage = Stage::LeaderStart;
        }
    }

    /// Takes the producer state that came with the leader's local start, before [`Partition::on_leader_offset`].
    pub(crate) fn on_leader_producers(
        &mut self,
        log: &mut LogContext<'_>,
        query: LeaderOffsetQuery,
        (leader_start, producers): (Offset, &[u8]),
        effects: &mut Effects,
    ) {
        let is_ready = self.tiers.is_some() && self.log.is_appendable() && !self.is_sealed();
        if let Role::Following(following) = &mut self.role
            && (following.epoch, following.stage) == (query.leader_epoch, Stage::LeaderStart)
            && is_ready
            && !following.has_producers
            && (0..=self.log.end()).contains(&leader_start)
        {
            (following.stage, following.has_producers) = (Stage::SavingProducers, true);
            self.log.import_producers(log, producers);
            self.settle(log, effects);
        }
    }

    pub(crate) fn end_remote_search(&mut self) {
        if let Some(state) = &mut self.tiers {
            state.searched_end = self.log.start();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::replication::tests::Follower;

    #[test]
    fn paused_restart_of_a_leader_is_not_repeated_before_its_time() {
        Follower::new(0).act(|partition, log, effects| {
            let mut following = Following::new(partition.assignment.local, Epoch(5));
            let retry_at = Some(log.now.instant.plus_millis(100));
            following.retry_at = retry_at;
            partition.role = Role::Following(following);
            partition.advance_tiers(log, effects);
            assert!(matches!(&partition.role, Role::Following(it) if it.retry_at == retry_at));
        });
    }
}
