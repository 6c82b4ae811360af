//! The background work of tiered storage: uploads, remote retention, sweeps and backups.
//!
//! A leader uploads a segment, the controller commits it under the leader's epoch, and each replica reads it back before it deletes
//! those records. Objects are deleted only after the committed metadata has dropped them.

mod access;
mod adoption;
mod audit;
mod backup;
mod checks;
mod leader;
mod leading;
#[cfg(test)]
mod model;
mod producer_state;
mod proposals;
mod retained;
mod reviews;
mod settings;
mod sweep;
mod upload;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
};

pub(crate) use self::backup::CoordinatorState;
use self::{
    access::Access, adoption::Searches, backup::Backups, checks::Checks, leader::Leader,
    leading::Uploads, producer_state::ProducerDownloads, proposals::Proposals, reviews::Reviews,
    settings::Settings, sweep::Sweeper, upload::Upload,
};
use super::Env;
use crate::{
    config::{
        skips,
        tiering::{TierConfig, has_store},
    },
    controller::{Capability, records::Record},
    deletion::Permission,
    ids::{Epoch, Offset, TopicIdPartition, Uuid},
    log::{FetchSlice, ReadError, ReadId},
    logdir::LogStarts,
    protocol::health::Condition,
    remote::{StoreResult, keys::Keys},
    replication::{Partitions, SlotId, Tiers},
    time::Instant,
};

const NO_STORE: &str =
    "the cluster has tiered topics, but this broker lacks remote.log.storage.system.enable=true";

#[derive(Debug)]
pub(crate) struct Tiering {
    settings: Settings,
    /// `None` until the broker has a store or a tiered partition.
    next_tick: Option<Instant>,
    /// The replicas that are tiered, or once were.
    replicas: BTreeSet<SlotId>,
    leaders: BTreeMap<SlotId, Leader>,
    to_review: Reviews,
    uploads: Uploads,
    proposals: Proposals,
    sweeper: Sweeper,
    backups: Backups,
    access: Access,
    checks: Checks,
    searches: Searches,
    producers: ProducerDownloads,
    /// A timeout or a result has arrived.
    is_woken: bool,
    is_stopped: bool,
}

impl Tiering {
    pub(super) fn new() -> Self {
        Self {
            settings: Settings::default(),
            next_tick: None,
            replicas: BTreeSet::new(),
            leaders: BTreeMap::new(),
            to_review: Reviews::default(),
            uploads: Uploads::NEW,
            proposals: Proposals::default(),
            sweeper: Sweeper::default(),
            backups: Backups::default(),
            access: Access::default(),
            checks: Checks::default(),
            searches: Searches::default(),
            producers: ProducerDownloads::default(),
            is_woken: false,
            is_stopped: false,
        }
    }

    pub(super) fn start(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        self.on_remote_log(env);
        let cluster = env.cluster();
        if let Some(id) = cluster
            .image()
            .cluster_id()
            .filter(|_| has_store(&cluster.layers()))
        {
            partitions.store().enable(Keys::new(id));
            self.access.start(env);
            self.tick(env, partitions);
        }
    }

    /// A broker without a store must say so, since it backs up neither metadata nor offsets. A controller needs none.
    pub(super) fn on_remote_log(&mut self, env: &Env<'_>) {
        if env.cluster().image().remote.has_segments() && env.cluster().broker_epoch().is_some() {
            self.next_tick.get_or_insert(env.io.now.instant);
        }
    }

    pub(super) const fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(crate) const fn is_active(&self) -> bool {
        self.next_tick.is_some() && !self.is_stopped
    }

    /// Gives a partition its config and its committed remote log.
    pub(super) fn update(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        slot: SlotId,
        config: Option<TierConfig>,
    ) {
        let Some(partition) = partitions.get(slot) else {
            return;
        };
        let (key, before) = (
            TopicIdPartition::new(partition.topic_id(), partition.name().partition),
            Tiers::of(partition),
        );
        let manifest = env.cluster().image().remote.get(key).cloned();
        if config.is_none() && manifest.is_none() && !before.was_ever_tiered() {
            return;
        }
        let skips = skips::of_partition(
            env.cluster()
                .image()
                .topic_configs(partition.name().topic.as_str()),
            key.partition,
        );
        let has_moved = manifest
            .as_ref()
            .is_some_and(|it| it.header(key) != before.header());
        partitions.with(&mut env.io, slot, |partition, log, _| {
            partition.update_tiers(config, manifest, skips, log.planted)
        });
        if has_moved && self.leaders.contains_key(&slot) {
            partitions.wake(slot);
            if !env.cluster().image().supports(Capability::ManifestBackups) {
                self.sweeper
                    .add(partitions.store().keys().map(|keys| keys.partition(key)));
            }
        }
        self.next_tick.get_or_insert(env.io.now.instant);
        self.replicas.insert(slot);
        self.to_review.insert(slot);
    }

    pub(super) fn on_topic_deleted(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
        topic_id: Uuid,
    ) {
        if is_housekeeper(env) && env.cluster().image().remote.is_deleted(topic_id) {
            self.sweeper.add(
                partitions
                    .store()
                    .keys()
                    .into_iter()
                    .flat_map(|keys| [keys.topic(topic_id), keys.backups()]),
            );
            self.is_woken = true;
        }
    }

    /// Takes a local start that retention or the leader asks for.
    pub(super) fn want_local_start(&mut self, slot: SlotId, epoch: Epoch, start: Offset) {
        if self.checks.want(slot, epoch, start) {
            self.to_review.insert(slot);
        }
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.replicas.remove(&slot);
        self.checks.forget(slot);
        self.end_leadership(slot);
    }

    pub(super) fn on_role_changed(&mut self, slot: SlotId) {
        if self.is_active() {
            self.to_review.insert(slot);
        }
    }

    pub(super) fn on_high_watermark(&mut self, slot: SlotId) {
        match self.leaders.get(&slot).map(Leader::is_waiting) {
            Some(true) => self.to_review.insert(slot),
            Some(false) => self.to_review.at_next_tick(slot),
            None => {}
        }
    }

    pub(crate) fn on_read(&mut self, id: ReadId, result: &Result<FetchSlice, ReadError>) {
        self.uploads
            .running
            .values_mut()
            .for_each(|upload| upload.on_read(id, result));
        self.checks.on_read(id, result);
        self.is_woken = true;
    }

    pub(super) fn on_result(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
        id: u64,
        result: &StoreResult,
    ) {
        let now = env.io.now.instant;
        let Some(id) = partitions.store().resolve(id, result) else {
            return;
        };
        partitions.on_store_result(now, id, result);
        self.access.on_result(env, partitions.store(), id, result);
        self.checks.on_result(now, id, result);
        self.checks.audit.take_suspect(partitions);
        let found = (self.searches).on_result(partitions.store(), &mut self.leaders, id, result);
        self.to_review.extend(found);
        self.uploads
            .running
            .values_mut()
            .for_each(|upload| upload.on_result(now, id, result));
        (self.sweeper).on_result(env, &mut self.backups, partitions.store(), id, result);
        if let Some(keys) = partitions.store().keys() {
            self.sweeper
                .add(self.backups.on_result(env, keys, id, result));
        }
        self.is_woken = true;
    }

    pub(super) fn on_timeout(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        if self.is_active() && self.next_tick <= Some(now) {
            self.tick(env, partitions);
        }
        self.is_woken |= self.deadline().is_some_and(|at| at <= now);
        self.uploads
            .running
            .values_mut()
            .for_each(|upload| upload.on_timeout(now));
        self.checks.on_timeout(now);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let tick = self.next_tick.filter(|_| !self.is_stopped)?;
        let uploads = self.uploads.running.values().filter_map(Upload::deadline);
        Some(
            uploads
                .chain(self.proposals.deadline())
                .chain(self.checks.deadline())
                .chain(self.producers.deadline())
                .fold(tick, Instant::min),
        )
    }

    /// Does the pending work; returns whether there was any.
    pub(super) fn run(
        &mut self,
        env: &mut Env<'_>,
        (partitions, log_starts): (&mut Partitions, &mut LogStarts<SlotId>),
        state: CoordinatorState<'_>,
    ) -> bool {
        while let Some((slot, epoch, offset)) = partitions.poll_remote_deletion() {
            self.review(env, partitions, log_starts, slot);
            if let Some(leader) = self.leaders.get_mut(&slot).filter(|it| it.epoch() == epoch) {
                leader.delete_before(offset);
            }
            self.to_review.insert(slot);
        }
        self.is_woken |= self.access.on_metadata(env);
        if !std::mem::take(&mut self.is_woken) && self.to_review.is_empty() {
            return false;
        }
        while let Some(slots) = self.proposals.pop_unconfirmed(env.io.now.instant) {
            self.to_review.extend(slots);
        }
        while let Some(slot) = self.to_review.pop_first() {
            self.review(env, partitions, log_starts, slot);
        }
        let permission = self.access.run(env, partitions.store());
        if permission == Permission::Upload {
            self.start_uploads(env, partitions);
        }
        if permission != Permission::Read {
            self.backups.run(env, partitions, state);
            if !self.access.has_reader() {
                self.sweeper.run(partitions.store(), env.io.planted);
            }
            let leaders = |from| Some(*self.leaders.range((from, Bound::Unbounded)).next()?.0);
            self.checks.start(env, partitions, leaders);
        }
        self.searches
            .run(partitions.store(), &mut self.leaders, env.io.planted);
        self.producers.run(env, partitions);
        self.advance_checks(env, partitions, log_starts);
        self.advance_uploads(env, partitions);
        while let Some(event) = partitions.store().poll_failure() {
            env.emit(event);
        }
        (self.access).update_conditions(env, partitions.store(), &mut self.checks.losses);
        true
    }

    fn advance_checks(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        log_starts: &mut LogStarts<SlotId>,
    ) {
        let ended = self
            .checks
            .advance(env, partitions, &self.leaders, log_starts);
        self.to_review.extend(ended);
        while let Some((slot, segment)) = self.checks.poll_rewritten() {
            if self
                .uploads
                .running
                .get(&slot)
                .is_some_and(|it| it.extends(&segment))
            {
                self.uploads.running.remove(&slot);
            }
            if let Some(leader) = self.leaders.get_mut(&slot) {
                leader.stop_extending(&segment);
            }
        }
    }

    pub(super) fn take_conditions(&mut self) -> Option<Vec<Condition>> {
        self.access.take_conditions()
    }

    fn tick(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let (now, settings) = (env.io.now.instant, Settings::read(&env.cluster().layers()));
        self.settings = settings;
        (self.next_tick, self.is_woken) = (Some(now.plus_millis(settings.interval_ms)), true);
        partitions.configure_remote(now, settings.fetch_rate, settings.lookup_timeout_ms);
        for slot in self.to_review.tick(env.io.now.wall) {
            self.leaders
                .get_mut(slot)
                .into_iter()
                .for_each(Leader::tick);
        }
        self.to_review.extend(self.checks.due());
        let is_enabled = env.cluster().image().supports(Capability::TieredStorage);
        (self.access).tick(is_enabled.then_some(settings.interval_ms));
        match partitions.store().keys().cloned() {
            Some(keys) if is_enabled => {
                let full = is_housekeeper(env).then_some((&keys, settings.sweep_interval_ms));
                self.sweeper.tick(now, full);
                self.backups.tick(is_housekeeper(env), partitions);
                self.checks.audit.begin(env.rng, partitions, &self.leaders);
                self.checks.tick(partitions, settings.audit_requests);
            }
            None if env.cluster().image().remote.has_segments()
                || (self
                    .replicas
                    .iter()
                    .filter_map(|slot| partitions.get(*slot)))
                .any(|it| Tiers::of(it).is_tiered()) =>
            {
                partitions
                    .store()
                    .fail(now, "settings", NO_STORE.to_owned())
            }
            _ => {}
        }
        let is_uploading = !self.uploads.running.is_empty();
        if let Some(event) =
            partitions
                .store()
                .check_recovery(now, settings.interval_ms, is_uploading)
        {
            env.emit(event);
        }
    }

    pub(crate) fn has_proposals(&self) -> bool {
        !self.proposals.is_empty() || self.access.has_claim()
    }

    pub(super) fn take_proposals(
        &mut self,
        env: &Env<'_>,
        partitions: &Partitions,
    ) -> Vec<(Epoch, Record)> {
        let mut changes = self.proposals.take(env, partitions, &self.leaders);
        changes.extend(self.access.take_claim().map(|it| (Epoch(0), it.into())));
        changes
    }
}

/// The active broker with the lowest id does the work that belongs to no partition. Two that both do it cause no harm.
fn is_housekeeper(env: &Env<'_>) -> bool {
    let cluster = env.cluster();
    cluster
        .image()
        .brokers()
        .values()
        .find(|it| it.is_active())
        .is_some_and(|it| it.id == cluster.node_id())
}

/// Runs a test's step on a broker that has no metadata.
#[cfg(test)]
fn without_metadata<T>(step: impl FnOnce(&Env<'_>) -> T) -> T {
    let now = crate::time::Now {
        instant: Instant::ORIGIN,
        wall: Default::default(),
    };
    let io = crate::replication::Context {
        now,
        storage: &mut Default::default(),
        planted: crate::planted::PlantedSet::NONE,
    };
    step(&Env {
        io,
        outputs: &mut Default::default(),
        rng: &mut rand::SeedableRng::seed_from_u64(0),
        cluster: None,
    })
}
