//! The replicas on this broker: their logs, their roles and their replication.
//!
//! [`ReplicaManager`] reconciles the local partitions with the committed metadata, runs the follower fetchers, proposes ISR
//! changes, and serves appends and reads. Its [`LogManager`] owns the files that all logs of the directory share.

mod collisions;
mod configs;
mod event;
mod fetchers;
mod full_disk;
mod handovers;
mod journaling;
mod log_manager;
mod mirroring;
mod reconcile;
mod repair;
mod replay_check;
mod stale;
mod stragglers;
mod throttling;
mod tiering;

use std::collections::VecDeque;

use rand_chacha::ChaCha12Rng;

pub use self::log_manager::ScrubTotals;
pub(crate) use self::{
    event::{Completed, Origin, PartitionChange, ReplicaEvent},
    fetchers::LeaderCall,
    full_disk::DiskSpace,
    log_manager::{LOG_DIR, LogManager, random_id},
    tiering::CoordinatorState,
};
use crate::{
    batch::Batch,
    cluster::Cluster,
    config::{MemoryBudget, broker_keys, topic_keys},
    controller::records::Record,
    deadline::earliest,
    effect::Effect,
    event::Event,
    ids::{Epoch, NodeId, Offset},
    log::{ReadId, ReadOutcome, ReadRequest},
    logdir::{ClosedSizes, LogStarts},
    planted::PlantedSet,
    protocol::health::Condition,
    remote::{StoreRequest, StoreResult},
    replication::{
        AckToken, Acks, AppendRejection, Context, Fetchers, IsrProposals, Outcome, PartitionAction,
        PartitionState, Partitions, ReplicationConfig, SequencedBatch, SlotId, Tiers,
        TopicIdPartition,
    },
    storage::{Completion, FilePath, Owner, RangeError},
    time::{Instant, Timestamp},
};

/// The owner of group commits.
const FLUSHER: Owner = Owner(3);

/// What the replica manager borrows from the broker for one step.
#[derive(Debug)]
pub(crate) struct Env<'a> {
    pub(crate) io: Context<'a>,
    pub(crate) outputs: &'a mut VecDeque<Effect>,
    pub(crate) rng: &'a mut ChaCha12Rng,
    /// `None` until the log directory has an identity.
    pub(crate) cluster: Option<&'a Cluster>,
}

impl<'a> Env<'a> {
    pub(crate) fn emit(&mut self, event: Event) {
        self.outputs.push_back(Effect::Event(event));
    }

    /// Returns the time by which state expires under a broker's setting.
    pub(crate) fn expiry_time(&self) -> Timestamp {
        self.cluster().expiry_time(self.io.now, || false)
    }

    /// Returns the time by which a topic's records expire, or with `is_uploaded` only leave the disk.
    fn retention_time(&self, topic: &str, is_uploaded: bool) -> Timestamp {
        let configs = || self.cluster().image().topic_configs(topic);
        // A cluster-wide default outranks the static ones, so their absence does not matter.
        let has_own_limit = || {
            is_uploaded
                || configs().contains_key(topic_keys::RETENTION_MS.name())
                || (self.cluster().layers().cluster_default())
                    .contains_key(broker_keys::LOG_RETENTION_MS.name())
        };
        self.cluster().expiry_time(self.io.now, has_own_limit)
    }

    pub(crate) const fn cluster(&self) -> &'a Cluster {
        self.cluster
            .expect("replicas exist only after registration")
    }
}

#[derive(Debug)]
pub(crate) struct ReplicaManager {
    node_id: NodeId,
    memory: MemoryBudget,
    partitions: Partitions,
    logs: LogManager,
    /// As last applied to the partitions.
    topic_defaults: configs::TopicDefaults,
    repairs: repair::Repairs,
    stale: stale::StaleDirectories,
    collisions: collisions::Collisions,
    pub(crate) full_disk: full_disk::FullDisk,
    fetchers: Fetchers,
    throttle: throttling::FetchThrottle,
    isr_proposals: IsrProposals,
    tiering: tiering::Tiering,
}

impl ReplicaManager {
    pub(crate) fn new(
        node_id: NodeId,
        root: FilePath,
        memory: MemoryBudget,
        planted: PlantedSet,
    ) -> Self {
        Self {
            node_id,
            memory,
            partitions: Partitions::new(FLUSHER).within(memory, planted),
            logs: LogManager::new(root),
            topic_defaults: configs::TopicDefaults::default(),
            throttle: throttling::FetchThrottle::NEW,
            repairs: repair::Repairs::default(),
            stale: stale::StaleDirectories::default(),
            collisions: collisions::Collisions::default(),
            full_disk: full_disk::FullDisk::default(),
            fetchers: Fetchers::new(ReplicationConfig::default()),
            isr_proposals: IsrProposals::default(),
            tiering: tiering::Tiering::new(),
        }
    }

    pub(crate) const fn partitions(&self) -> &Partitions {
        &self.partitions
    }

    pub(crate) const fn logs(&mut self) -> &mut LogManager {
        &mut self.logs
    }

    pub(crate) fn scrub_totals(&self) -> ScrubTotals {
        self.logs.scrub_totals()
    }

    /// Lends the frontend the tables that its handlers use as [`Origin::Client`].
    pub(crate) const fn for_clients(
        &mut self,
    ) -> (
        &mut Partitions,
        &mut LogStarts<SlotId>,
        &mut ClosedSizes<SlotId>,
    ) {
        let (log_starts, closed_sizes) = self.logs.for_clients();
        (&mut self.partitions, log_starts, closed_sizes)
    }

    /// Starts to open a log, unless it is open; [`PartitionChange::Opened`] follows.
    pub(crate) fn open_log(&mut self, io: &mut Context<'_>, slot: SlotId) {
        self.partitions.open(io, slot);
    }

    /// Appends a coordinator's batch. [`Completed::Append`] follows with the same token.
    pub(crate) fn append(
        &mut self,
        io: &mut Context<'_>,
        (origin, mut token): (Origin, AckToken),
        slot: SlotId,
        batch: Batch,
        acks: Acks,
    ) -> Result<(), AppendRejection> {
        token.request = origin.tag(token.request);
        let batch = SequencedBatch::internal(batch);
        self.partitions
            .append_sequenced(io, slot, batch, acks, token)
    }

    /// Reads from a log; `None` if it is gone. [`Completed::Read`] follows a pending read.
    pub(crate) fn read(
        &mut self,
        io: &mut Context<'_>,
        origin: Origin,
        slot: SlotId,
        mut request: ReadRequest,
    ) -> Option<ReadOutcome> {
        request.id = ReadId(origin.tag(request.id.0));
        self.partitions.read(io, slot, request)
    }

    /// Handles a storage completion. Call [`LogManager::poll_event`] afterwards.
    pub(crate) fn on_completion(&mut self, env: &mut Env<'_>, completion: Completion) {
        (self.full_disk).on_completion(env.io.now.instant, &self.partitions, &completion);
        match completion.id.owner {
            LOG_DIR => self
                .logs
                .on_completion(env, &mut self.partitions, completion),
            FLUSHER => {
                let result = completion.result.map(|_| ());
                if let Err(fault) = self
                    .partitions
                    .on_flushed(&mut env.io, completion.id, result)
                {
                    self.logs.fail(fault);
                }
            }
            owner => {
                if let Some(slot) = SlotId::of(owner) {
                    self.partitions.on_completion(&mut env.io, slot, completion);
                }
            }
        }
    }

    /// Has a log read the batches that a driver could not send.
    pub(crate) fn recheck(&mut self, env: &mut Env<'_>, error: RangeError) {
        if let Some(slot) = SlotId::of(error.log) {
            self.partitions
                .with(&mut env.io, slot, |partition, log, effects| {
                    partition.recheck(log, error.start..error.end, effects);
                });
        }
    }

    pub(crate) fn on_timeout(&mut self, env: &mut Env<'_>) {
        for slot in self.throttle.resumed(env.io.now.instant) {
            self.fetchers.wake(slot);
        }
        self.partitions.on_timeout(&mut env.io);
        self.repairs.on_timeout(env.io.now.instant);
        self.tiering.on_timeout(env, &mut self.partitions);
    }

    /// Runs retention and periodic checkpoints, and retries writes that found the disk full.
    pub(crate) fn run_housekeeping(&mut self, env: &mut Env<'_>) {
        self.logs.on_timeout(env, &mut self.partitions);
        self.review_blocked_replicas(env);
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        earliest!(
            self.partitions.deadline(),
            self.logs.deadline(),
            self.repairs.deadline(),
            self.fetchers.deadline(),
            self.throttle.deadline(),
            self.isr_proposals.deadline(),
            self.tiering.deadline(),
        )
    }

    /// Handles the partitions' outcomes up to the next one that concerns the broker.
    pub(crate) fn poll_event(&mut self, env: &mut Env<'_>) -> Option<ReplicaEvent> {
        let changed = |slot, change| Some(ReplicaEvent::Partition(slot, change));
        let completed = |origin, result| Some(ReplicaEvent::Completed(origin, result));
        loop {
            match self.partitions.poll_outcome()? {
                Outcome::Acknowledged(token, result) => {
                    let (origin, request) = Origin::untag(token.request);
                    let token = AckToken { request, ..token };
                    return completed(origin, Completed::Append(token, result));
                }
                Outcome::Read(id, result) => {
                    let (origin, id) = Origin::untag(id.0);
                    if origin != Origin::Upload {
                        return completed(origin, Completed::Read(ReadId(id), result));
                    }
                    self.tiering.on_read(ReadId(id), &result);
                }
                Outcome::Lookup(id, result) => {
                    return completed(Origin::Client, Completed::Lookup(id, result));
                }
                Outcome::Opened(slot) => {
                    self.logs.on_opened(slot);
                    self.repairs.review(slot);
                    return changed(slot, PartitionChange::Opened);
                }
                Outcome::Moved(slot) => {
                    self.logs.on_high_watermark_moved();
                    self.tiering.on_high_watermark(slot);
                    self.logs.report_late_start(&self.partitions, slot);
                    return changed(slot, PartitionChange::HighWatermark);
                }
                Outcome::Changed(slot) => {
                    self.tiering.on_role_changed(slot);
                    return changed(slot, PartitionChange::Role);
                }
                Outcome::Closed(slot) => return Some(ReplicaEvent::LogClosed(slot)),
                Outcome::SyncFailed(path, fault) => {
                    return Some(ReplicaEvent::LogDirFailed(path, fault));
                }
                Outcome::RetentionDue(slot, start) => self.on_retention_due(slot, start),
                Outcome::Unlinked(name) => self.logs.on_unlinked(&name),
                Outcome::Foreign(slot, directory) => {
                    self.forget(slot);
                    if !self.yields_to_owner(&directory) {
                        self.logs.on_foreign(env, directory);
                    }
                }
                Outcome::Told(event) => {
                    let elected = match &event {
                        Event::BecameLeader {
                            partition: name, ..
                        } => self.partitions.slot(name.topic.as_str(), name.partition),
                        _ => None,
                    };
                    env.emit(event);
                    if let Some(slot) = elected {
                        self.tiering.on_role_changed(slot);
                        return changed(slot, PartitionChange::BecameLeader);
                    }
                }
            }
        }
    }

    fn on_retention_due(&mut self, slot: SlotId, start: Offset) {
        match self
            .partitions
            .get(slot)
            .filter(|it| Tiers::of(it).needs_proof())
        {
            Some(tiered) => self
                .tiering
                .want_local_start(slot, tiered.assignment().epoch, start),
            None => self.logs.log_starts().want(slot, start),
        }
    }

    /// Returns whether [`Self::truncate_logs`] or [`Self::poll_action`] may find work.
    pub(crate) fn has_actions(&self) -> bool {
        self.partitions.has_actions() || self.logs.has_truncations()
    }

    /// Truncates the logs whose checkpoints allow it; returns whether there were any.
    pub(crate) fn truncate_logs(&mut self, env: &mut Env<'_>) -> bool {
        self.logs.truncate_logs(env, &mut self.partitions)
    }

    /// Performs the partitions' actions up to the next one that concerns the broker. Sets `busy` if there were any.
    pub(crate) fn poll_action(&mut self, busy: &mut bool) -> Option<ReplicaEvent> {
        loop {
            let (slot, action) = self.partitions.poll_duty()?;
            *busy = true;
            let Some(partition) = self.partitions.get(slot) else {
                continue;
            };
            let partition = TopicIdPartition {
                topic_id: partition.topic_id(),
                partition: partition.name().partition,
            };
            match action {
                PartitionAction::Open => self.logs.open_later(slot),
                PartitionAction::Follow { leader } => self.fetchers.follow(slot, partition, leader),
                PartitionAction::Unfollow => {
                    self.fetchers.unfollow(slot);
                    self.logs.cancel_truncation(slot);
                }
                PartitionAction::WakeFetcher => self.fetchers.wake(slot),
                PartitionAction::ProposeIsr(proposal) => {
                    self.isr_proposals.submit(slot, partition, proposal);
                }
                PartitionAction::LowerRecoveryPoint(to) => {
                    self.logs.prepare_truncation(slot, partition, to);
                }
                PartitionAction::KeepLogStart => self.logs.await_log_start(slot),
                PartitionAction::KeepHighWatermark => self.logs.await_high_watermark(slot),
                PartitionAction::Serve => {
                    return Some(ReplicaEvent::Partition(slot, PartitionChange::Grown));
                }
            }
        }
    }

    /// Submits the checkpoints and the group commit that this turn made necessary.
    pub(crate) fn end_turn(&mut self, env: &mut Env<'_>) {
        self.logs.checkpoint_stale_names(env, &self.partitions);
        while let Some(TopicIdPartition {
            topic_id,
            partition: partition_id,
        }) = self.logs.pop_unblocked()
        {
            self.add_partition(env, topic_id, partition_id, Provenance::Created);
        }
        self.add_waiting_replicas(env);
        self.logs.end_turn(env, &mut self.partitions);
        self.flush(env);
    }

    pub(crate) fn flush(&mut self, env: &mut Env<'_>) {
        self.partitions.flush(env.io.storage, env.io.now.instant);
    }

    /// Prepares the closing of all logs: no more are opened, and the journal is emptied.
    pub(crate) fn begin_closing(&mut self) {
        self.partitions.group_commit().close();
        self.partitions.cancel_queued_opens();
        self.tiering.stop();
    }

    /// Returns whether a log is open or opening, so that a clean shutdown must close it.
    pub(crate) fn must_close(&self, slot: SlotId) -> bool {
        self.partitions.get(slot).is_some_and(|partition| {
            matches!(
                partition.state(),
                PartitionState::Open | PartitionState::Opening
            )
        })
    }

    /// Closes a log if it is open; [`ReplicaEvent::LogClosed`] follows.
    pub(crate) fn close_log(&mut self, env: &mut Env<'_>, slot: SlotId) {
        self.partitions
            .with(&mut env.io, slot, |partition, log, effects| {
                partition.close(log, effects);
            });
    }

    pub(crate) fn write_final_checkpoints(&mut self, env: &mut Env<'_>, all_closed: bool) -> bool {
        self.logs
            .write_final_checkpoints(env, &self.partitions, all_closed)
    }

    pub(crate) fn mark_clean(&mut self, env: &mut Env<'_>) -> bool {
        self.logs.mark_clean(env, &self.partitions)
    }

    pub(crate) const fn has_tiering(&self) -> bool {
        self.tiering.is_active()
    }

    /// Returns whether there was work, and the changes of remote logs to propose to the controller.
    pub(crate) fn run_tiering(
        &mut self,
        env: &mut Env<'_>,
        state: CoordinatorState<'_>,
    ) -> (bool, Option<Vec<(Epoch, Record)>>) {
        let busy = self
            .tiering
            .run(env, (&mut self.partitions, self.logs.log_starts()), state);
        if !self.tiering.has_proposals() || env.cluster().is_proposing_remote_logs() {
            return (busy, None);
        }
        let changes = self.tiering.take_proposals(env, &self.partitions);
        (true, Some(changes).filter(|it| !it.is_empty()))
    }

    /// Returns the conditions of tiered storage, if they have changed.
    pub(crate) fn take_store_conditions(&mut self) -> Option<Vec<Condition>> {
        self.tiering.take_conditions()
    }

    pub(crate) fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.partitions.store().poll_request()
    }

    pub(crate) fn on_store_result(&mut self, env: &Env<'_>, id: u64, result: &StoreResult) {
        self.tiering
            .on_result(env, &mut self.partitions, id, result);
    }

    /// Drops all pending work for a partition that is gone.
    fn forget(&mut self, slot: SlotId) {
        self.logs.forget(slot);
        self.collisions.forget(slot);
        self.throttle.forget(slot);
        self.repairs.forget(slot);
        self.tiering.forget(slot);
        self.fetchers.unfollow(slot);
        self.isr_proposals.withdraw(slot);
    }
}

/// How a partition comes to this broker, which decides whether its log needs recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Provenance {
    /// Created while this broker runs.
    Created,
    /// In the metadata at a start after a clean shutdown.
    CleanStart,
    /// In the metadata at a start after a crash.
    UncleanStart,
}
