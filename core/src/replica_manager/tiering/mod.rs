//! The background work of tiered storage: uploads, remote retention, sweeps and backups.
//!
//! A leader uploads a segment, the controller commits it under the leader's epoch, and only then may local retention delete its
//! records. Objects are deleted only after the committed metadata has dropped them.

mod adoption;
mod backup;
mod leader;
mod probe;
mod sweep;
mod upload;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub(crate) use self::backup::CoordinatorState;
use self::{
    backup::Backups,
    leader::Leader,
    sweep::Sweeper,
    upload::{Progress, Upload},
};
use super::Env;
use crate::{
    config::tiering::{TierConfig, has_store},
    controller::{Capability, image::REMOTE_SEGMENTS_MAX, records::RemoteLogV1},
    ids::{Epoch, Uuid},
    log::{FetchSlice, ReadError, ReadId},
    logdir::LogStarts,
    planted::Planted,
    remote::{StoreOp, StoreResult, keys::Keys},
    replication::{PartitionState, Partitions, RateLimit, SlotId, Throttle, Tiers, tiers},
    time::Instant,
};

const UPLOADS_MAX: usize = 4;
const PROPOSALS_MAX: usize = 500;
const RESEND_MS: u64 = 500;
const NO_STORE: &str =
    "the cluster has tiered topics, but this broker lacks remote.log.storage.system.enable=true";

#[derive(Clone, Copy, Debug, Default)]
struct Settings {
    interval_ms: u64,
    wait_ms: u64,
    rate: Option<RateLimit>,
}

#[derive(Debug)]
pub(crate) struct Tiering {
    settings: Settings,
    /// `None` until the broker has a store or a tiered partition.
    next_tick: Option<Instant>,
    leaders: BTreeMap<SlotId, Leader>,
    to_review: BTreeSet<SlotId>,
    /// Partitions that wait to upload, in turn.
    queue: VecDeque<SlotId>,
    uploads: BTreeMap<SlotId, Upload>,
    throttle: Throttle,
    unsent: BTreeSet<SlotId>,
    /// Proposals that the metadata may not show, and when to check.
    sent: VecDeque<(Instant, Vec<SlotId>)>,
    sweeper: Sweeper,
    backups: Backups,
    probe: probe::Probe,
    /// The partitions that search the store, and the requests that they wait for.
    searches: (BTreeSet<SlotId>, BTreeMap<u64, SlotId>),
    /// A timeout or a result has arrived.
    is_woken: bool,
    is_stopped: bool,
}

impl Tiering {
    pub(super) fn new() -> Self {
        Self {
            settings: Settings::default(),
            next_tick: None,
            leaders: BTreeMap::new(),
            to_review: BTreeSet::new(),
            queue: VecDeque::new(),
            uploads: BTreeMap::new(),
            throttle: Throttle::NEW,
            unsent: BTreeSet::new(),
            sent: VecDeque::new(),
            sweeper: Sweeper::default(),
            backups: Backups::default(),
            probe: probe::Probe::default(),
            searches: Default::default(),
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
            self.tick(env, partitions);
        }
    }

    /// A broker without a store must say so, since it backs up neither metadata nor offsets.
    pub(super) fn on_remote_log(&mut self, env: &Env<'_>) {
        if env.cluster().image().remote.has_segments() {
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
            (partition.topic_id(), partition.name().partition),
            Tiers::of(partition),
        );
        let manifest = env.cluster().image().remote.get(key).cloned();
        if config.is_none() && manifest.is_none() && !before.was_ever_tiered() {
            return;
        }
        let has_moved = manifest
            .as_ref()
            .is_some_and(|it| it.header(key) != before.header());
        partitions.with(&mut env.io, slot, |partition, log, _| {
            tiers::update(partition, config, manifest, log.planted)
        });
        if has_moved && self.leaders.contains_key(&slot) {
            partitions.wake(slot);
            self.sweeper
                .add(partitions.store().keys().map(|keys| keys.partition(key)));
        }
        self.next_tick.get_or_insert(env.io.now.instant);
        self.to_review.insert(slot);
    }

    pub(super) fn on_topic_deleted(
        &mut self,
        env: &Env<'_>,
        partitions: &mut Partitions,
        topic_id: Uuid,
    ) {
        if is_housekeeper(env) && env.cluster().image().remote.is_deleted(topic_id) {
            self.sweeper
                .add(partitions.store().keys().map(|keys| keys.topic(topic_id)));
            self.is_woken = true;
        }
    }

    pub(super) fn on_role_changed(&mut self, slot: SlotId) {
        if self.is_active() {
            self.to_review.insert(slot);
        }
    }

    pub(super) fn on_high_watermark(&mut self, slot: SlotId) {
        if self.leaders.get(&slot).is_some_and(Leader::is_waiting) {
            self.to_review.insert(slot);
        }
    }

    pub(crate) fn on_read(&mut self, id: ReadId, result: &Result<FetchSlice, ReadError>) {
        self.uploads
            .values_mut()
            .for_each(|upload| upload.on_read(id, result));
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
        partitions.on_store_result(now, id, result);
        self.probe.on_result(now, partitions.store(), id, result);
        if let Some((slot, keys)) = self.searches.1.remove(&id).zip(partitions.store().keys())
            && let Some(adoption) = self
                .leaders
                .get_mut(&slot)
                .and_then(|it| it.adoption.as_mut())
            && adoption.on_result(keys, id, result)
        {
            self.to_review.insert(slot);
        }
        self.uploads
            .values_mut()
            .for_each(|upload| upload.on_result(now, id, result.is_ok()));
        self.sweeper
            .on_result(env.cluster().image(), partitions.store(), id, result);
        self.sweeper.add(self.backups.on_result(id, result.is_ok()));
        self.is_woken = true;
    }

    pub(super) fn on_timeout(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let now = env.io.now.instant;
        if self.is_active() && self.next_tick <= Some(now) {
            self.tick(env, partitions);
        }
        self.is_woken |= self.deadline().is_some_and(|at| at <= now);
        self.uploads
            .values_mut()
            .for_each(|upload| upload.on_timeout(now));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let tick = self.next_tick.filter(|_| !self.is_stopped)?;
        let uploads = self.uploads.values().filter_map(Upload::deadline);
        Some(
            uploads
                .chain(self.sent.front().map(|it| it.0))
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
        if !std::mem::take(&mut self.is_woken) && self.to_review.is_empty() {
            return false;
        }
        let now = env.io.now.instant;

        while let Some((_, slots)) = self.sent.pop_front_if(|(at, _)| *at <= now) {
            self.to_review.extend(slots);
        }
        while let Some(slot) = self.to_review.pop_first() {
            self.review(env, partitions, log_starts, slot);
        }
        if partitions.store().is_verified() {
            self.start_uploads(env, partitions);
        }
        self.run_searches(partitions);
        self.advance_uploads(env, partitions);
        self.backups.run(env, partitions, state);
        self.sweeper.run(partitions.store());
        while let Some(event) = partitions.store().poll_failure() {
            env.emit(event);
        }
        true
    }

    fn tick(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        let (now, layers) = (env.io.now.instant, env.cluster().layers());
        let number = |name: &str| {
            layers
                .broker_number(name)
                .expect("the setting has a default")
        };
        let rate = |name| {
            Some(RateLimit {
                bytes_per_second: number(name),
                is_balancer: false,
            })
            .filter(|it| it.bytes_per_second < i64::MAX)
        };
        let wait_ms = number("seedlog.remote.upload.max.wait.ms").unsigned_abs();
        let interval_ms = number("remote.log.manager.task.interval.ms")
            .unsigned_abs()
            .min(wait_ms / 4);
        self.settings = Settings {
            interval_ms,
            wait_ms,
            rate: rate("remote.log.manager.copy.max.bytes.per.second"),
        };
        (self.next_tick, self.is_woken) = (Some(now.plus_millis(interval_ms)), true);
        partitions.configure_remote(
            now,
            rate("remote.log.manager.fetch.max.bytes.per.second"),
            number("remote.list.offsets.request.timeout.ms").unsigned_abs(),
        );
        let tiered: Vec<SlotId> = partitions
            .iter()
            .filter(|(_, it)| Tiers::of(it).is_tiered())
            .map(|(slot, _)| slot)
            .collect();
        self.leaders.values_mut().for_each(Leader::tick);
        self.to_review.extend(&tiered);
        match partitions.store().keys() {
            Some(keys) if env.cluster().image().supports(Capability::TieredStorage) => {
                let interval_ms = number("seedlog.remote.sweep.interval.ms").unsigned_abs();
                self.sweeper
                    .tick(now, is_housekeeper(env).then_some((keys, interval_ms)));
                self.backups.tick(is_housekeeper(env), partitions);
                self.probe.tick(env.cluster().image(), partitions.store());
            }
            None if !tiered.is_empty() || env.cluster().image().remote.has_segments() => partitions
                .store()
                .fail(now, "settings", NO_STORE.to_owned()),
            _ => {}
        }
        if let Some(event) = partitions.store().check_recovery(now) {
            env.emit(event);
        }
    }

    fn review(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        log_starts: &mut LogStarts<SlotId>,
        slot: SlotId,
    ) {
        let partition = partitions
            .get(slot)
            .filter(|it| Tiers::of(it).was_ever_tiered());
        let epoch = partition.and_then(|it| it.leader_epoch());
        if self
            .leaders
            .get(&slot)
            .is_some_and(|it| Some(it.epoch()) != epoch)
        {
            self.leaders.remove(&slot);
            self.uploads.remove(&slot);
        }
        let Some(partition) = partition else { return };
        if partition.state() == PartitionState::Closed && !partition.log().is_uncreated() {
            partitions.open(&mut env.io, slot);
            return;
        }
        let Some(leadership) = partition.leadership() else {
            return;
        };
        let leader = self
            .leaders
            .entry(slot)
            .or_insert_with(|| Leader::new(partition, leadership, env.io.planted));
        leader.review(&env.io, partition, self.settings);
        let start = Tiers::of(partition)
            .manifest()
            .start()
            .min(partition.high_watermark());
        if start > partition.log().start() {
            log_starts.want(slot, start);
        }
        if !self.uploads.contains_key(&slot) && leader.enqueue(partition) {
            self.queue.push_back(slot);
        }
        let proposal = leader.proposal(partition);
        let doomed = proposal.map(|it| leader::planted_deletions(partition, &it, env.io.planted));
        self.unsent.extend(proposal.map(|_| slot));
        let is_search_over = leader.adoptable(partition) == Some(None);
        self.searches
            .0
            .extend(leader.adoption.as_ref().map(|_| slot));
        if leader.needs_flush(partition) {
            partitions.mark_dirty(slot);
        }
        if is_search_over {
            partitions.with(&mut env.io, slot, |partition, _, _| {
                tiers::end_search(partition)
            });
        }
        for name in doomed.into_iter().flatten() {
            if let Some(key) = partitions.store().keys().map(|keys| keys.object(name)) {
                partitions.store().submit(StoreOp::Delete { key });
            }
        }
    }

    fn run_searches(&mut self, partitions: &mut Partitions) {
        let (waiting, requests) = &mut self.searches;
        while requests.len() < UPLOADS_MAX
            && let Some(slot) = waiting.pop_first()
        {
            let id = self
                .leaders
                .get_mut(&slot)
                .and_then(|it| it.adoption.as_mut()?.submit(partitions.store()));
            requests.extend(id.map(|id| (id, slot)));
        }
    }

    fn start_uploads(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        if env.cluster().image().remote.is_full() {
            let message = format!(
                "uploads wait at the limit of {REMOTE_SEGMENTS_MAX} remote segments; lower the retention, and raise segment.bytes"
            );
            return partitions
                .store()
                .fail(env.io.now.instant, "limit", message);
        }
        while self.uploads.len() < env.io.planted.limit(UPLOADS_MAX)
            && let Some(slot) = self.queue.pop_front()
        {
            if let Some(keys) = partitions.store().keys().cloned()
                && let Some((leader, partition)) =
                    self.leaders.get_mut(&slot).zip(partitions.get(slot))
                && !self.uploads.contains_key(&slot)
                && let Some((index, end)) = leader.begin_upload(env, partition)
            {
                self.uploads
                    .insert(slot, Upload::new(slot, keys, index, end));
            }
        }
    }

    fn advance_uploads(&mut self, env: &mut Env<'_>, partitions: &mut Partitions) {
        self.uploads.retain(|slot, upload| {
            let leader = self
                .leaders
                .get_mut(slot)
                .expect("an upload ends with its leader");
            let throttle = self.settings.rate.map(|rate| (&mut self.throttle, rate));
            let progress = upload.advance(env, partitions, throttle);
            let failed_bytes = upload.take_failed_bytes();
            leader.count_bytes(failed_bytes * u64::from(env.io.planted.has(Planted::B191)));
            match progress {
                Progress::Running => return true,
                Progress::Done(index) => leader.on_uploaded(index),
                Progress::Failed => leader.back_off(),
            }
            self.to_review.insert(*slot);
            false
        });
    }

    pub(crate) fn has_proposals(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub(super) fn take_proposals(
        &mut self,
        env: &Env<'_>,
        partitions: &Partitions,
    ) -> Vec<(Epoch, RemoteLogV1)> {
        let slots: Vec<SlotId> = std::iter::from_fn(|| self.unsent.pop_first())
            .take(env.io.planted.limit(PROPOSALS_MAX))
            .collect();
        let proposal = |slot: &SlotId| {
            let leader = self.leaders.get(slot)?;
            Some((leader.epoch(), leader.proposal(partitions.get(*slot)?)?))
        };
        let proposals = slots.iter().filter_map(proposal).collect();
        self.sent
            .push_back((env.io.now.instant.plus_millis(RESEND_MS), slots));
        proposals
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
