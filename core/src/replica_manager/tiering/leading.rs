//! Reviews the partitions that this broker leads, and runs their uploads.

use std::collections::{BTreeMap, VecDeque};

use super::{
    Env, Leader, Reviews, Tiering, leader,
    upload::{Progress, Upload},
};
use crate::{
    capacity::Capacity,
    controller::{Capability, image::remote_segments_max},
    deletion::expiry_ms,
    logdir::LogStarts,
    planted::Planted,
    remote::StoreOp,
    replication::{ByteRateLimiter, Partition, PartitionState, Partitions, SlotId, Tiers},
};

#[derive(Debug)]
pub(super) struct Uploads {
    /// Partitions that wait to upload, in turn.
    queue: VecDeque<SlotId>,
    pub(super) running: BTreeMap<SlotId, Upload>,
    throttle: ByteRateLimiter,
}

impl Uploads {
    pub(super) const NEW: Self = Self {
        queue: VecDeque::new(),
        running: BTreeMap::new(),
        throttle: ByteRateLimiter::NEW,
    };
}

impl Tiering {
    pub(super) fn end_leadership(&mut self, slot: SlotId) {
        if let Some(leader) = self.leaders.remove(&slot) {
            self.backups.forget(leader.partition);
            self.uploads.running.remove(&slot);
            self.to_review.at_expiry(slot, None);
        }
    }

    pub(super) fn review(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        log_starts: &mut LogStarts<SlotId>,
        slot: SlotId,
    ) {
        if let Some(partition) = partitions.get(slot) {
            self.checks.review(env, (slot, partition), log_starts);
        }
        let partition = partitions
            .get(slot)
            .filter(|it| Tiers::of(it).was_ever_tiered());
        let epoch = partition.and_then(|it| it.leader_epoch());
        let leader = self.leaders.get(&slot);
        if leader.is_some_and(|it| Some(it.epoch()) != epoch) {
            self.end_leadership(slot);
        }
        let Some(partition) = partition else { return };
        // A restored partition has remote records, and no files yet.
        let has_records =
            !partition.log().is_uncreated() || Tiers::of(partition).manifest().len() > 0;
        if partition.state() == PartitionState::Closed && has_records {
            partitions.open(&mut env.io, slot);
            self.to_review.at_next_tick(slot);
            return;
        }
        if Tiers::of(partition).awaits_producers() {
            self.producers.add(env.io.now.instant, slot);
        }
        self.review_leader(env, partitions, log_starts, slot);
    }

    fn review_leader(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        log_starts: &mut LogStarts<SlotId>,
        slot: SlotId,
    ) {
        let Some((partition, leadership)) = partitions
            .get(slot)
            .and_then(|it| Some((it, it.leadership()?)))
        else {
            return;
        };
        let leader = self
            .leaders
            .entry(slot)
            .or_insert_with(|| Leader::new(partition, leadership, env.io.planted));

        let is_ticked = leader.is_ticked();
        leader.review(env, partition, self.settings);
        plan_next_review(
            &mut self.to_review,
            (slot, partition),
            is_ticked && leader.is_idle(partition),
        );

        if env.cluster().image().supports(Capability::ManifestBackups) {
            self.backups
                .on_manifest(leader.partition, Tiers::of(partition).manifest());
        }

        // Local records below the committed start are deleted already as far as clients can tell.
        let start = Tiers::of(partition)
            .manifest()
            .start()
            .min(partition.high_watermark());
        if start > partition.log().start() {
            log_starts.want(slot, start);
        }

        if !self.uploads.running.contains_key(&slot) && leader.enqueue(partition) {
            self.uploads.queue.push_back(slot);
        }

        let proposal = leader.proposal(partition);
        let doomed = proposal.map(|it| leader::planted_deletions(partition, &it, env.io.planted));
        if proposal.is_some() {
            self.proposals.add(slot);
        }
        let is_search_over = leader.adoptable(partition) == Some(None);
        if leader.adoption.is_some() {
            self.searches.add(slot);
        }

        // These need the partitions mutably, so they come after all decisions.
        if leader.needs_flush(partition) {
            partitions.mark_dirty(slot);
        }
        if is_search_over {
            partitions.with(&mut env.io, slot, |partition, _, _| {
                partition.end_remote_search()
            });
        }
        for name in doomed.into_iter().flatten() {
            if let Some(key) = partitions.store().keys().map(|keys| keys.object(name)) {
                partitions.store().submit(StoreOp::Delete { key });
            }
        }
    }

    pub(super) fn start_uploads(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let limit = remote_segments_max(env.cluster().image());
        if env.cluster().image().remote.segment_count() >= limit {
            let message = format!(
                "uploads wait at the limit of {limit} remote segments; lower the retention, and raise segment.bytes"
            );
            return partitions
                .store()
                .fail(env.io.now.instant, "limit", message);
        }
        while !self.uploads.queue.is_empty()
            && !Capacity::Uploads.is_full(env.io.planted, self.uploads.running.len())
            && let Some(at) = self.uploads.queue.iter().position(|slot| {
                let leader = self.leaders.get(slot).filter(|_| {
                    partitions
                        .get(*slot)
                        .is_some_and(|it| Tiers::of(it).uploads())
                });
                leader.is_none_or(|it| self.backups.covers(it.partition))
            })
            && let Some(slot) = self.uploads.queue.remove(at)
        {
            if let Some(keys) = partitions.store().keys().cloned()
                && let Some((leader, partition)) =
                    self.leaders.get_mut(&slot).zip(partitions.get(slot))
                && !self.uploads.running.contains_key(&slot)
                && let Some((index, end)) = leader.begin_upload(env, partition)
            {
                self.uploads
                    .running
                    .insert(slot, Upload::new(slot, keys, index, end));
            }
        }
    }

    pub(super) fn advance_uploads(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        self.uploads.running.retain(|slot, upload| {
            let leader = self
                .leaders
                .get_mut(slot)
                .expect("an upload ends with its leader");
            let throttle = self
                .settings
                .copy_rate
                .map(|rate| (&mut self.uploads.throttle, rate));
            let progress = upload.advance(env, partitions, throttle);
            let failed_bytes = upload.take_failed_bytes();
            leader.count_bytes(
                failed_bytes * u64::from(env.io.planted.has(Planted::FAILED_UPLOADS_COUNTED)),
            );
            match progress {
                Progress::Running => return true,
                Progress::Done(index) => leader.on_uploaded(*index),
                Progress::Failed => leader.back_off(),
            }
            self.to_review.insert(*slot);
            false
        });
    }
}

fn plan_next_review(reviews: &mut Reviews, (slot, partition): (SlotId, &Partition), is_idle: bool) {
    if !is_idle {
        return reviews.at_next_tick(slot);
    }
    let tiers = Tiers::of(partition);
    let config = tiers
        .config()
        .filter(|_| partition.settings().log.cleanup_policy.delete);
    reviews.at_expiry(
        slot,
        config.and_then(|it| expiry_ms(&tiers.manifest().segments().next()?, it)),
    );
}
