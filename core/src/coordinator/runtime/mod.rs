//! Runs one [`Shard`] for each partition of an internal topic that this broker leads.
//!
//! Inputs only mark a partition as dirty. [`Runtime::run`] then compares each dirty partition with its replica's current
//! leader epoch, log end and high watermark, so the order in which notifications arrive does not matter.

mod hosted;
mod loader;
mod writer;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    sync::Arc,
};

use self::{
    hosted::{Hosted, OtherShards},
    loader::ReplayBudget,
};
use super::{
    VerificationGuard,
    shard::{Effects, ReplyToken, Shard, ShardContext},
};
use crate::{
    acl::Subject,
    batch::Compression,
    controller::{
        Capability,
        image::{Change, ResourceKind},
    },
    ids::{ConnectionId, Epoch, Offset, Uuid},
    protocol::{ClientId, ErrorCode, RequestBody, ResponseBody},
    replay_check::{Comparison, Files},
    replica_manager::{Completed, Env, Origin, ReplicaManager},
    replication::{Partition, PartitionState, SlotId},
    time::Instant,
};

/// The runtime settings that differ between coordinators.
#[derive(Clone, Copy, Debug)]
pub(super) struct Config {
    pub(super) topic: &'static str,
    pub(super) origin: Origin,
    /// Nothing is loaded or written until the cluster has finalized this.
    pub(super) capability: Capability,
    pub(super) commit_timeout_ms: u64,
    pub(super) load_buffer_bytes: u32,
    /// For a record that fits no batch otherwise.
    pub(super) compression: Compression,
}

/// A request for one shard.
#[derive(Debug)]
pub(super) struct Request {
    pub(super) body: Arc<RequestBody>,
    pub(super) version: i16,
    pub(super) client_id: ClientId,
    pub(super) client: IpAddr,
    pub(super) connection: ConnectionId,
    pub(super) subject: Option<Arc<Subject>>,
    pub(super) guard: Option<VerificationGuard>,
}

/// The load of a shard that started a task.
#[derive(Clone, Copy, Debug)]
pub(super) struct ShardId {
    pub(super) index: i32,
    pub(super) epoch: Epoch,
    load: u64,
    /// The high watermark at that time.
    pub(super) committed: Offset,
}

/// The shard's response, or the runtime's reason for having none.
pub(super) type Reply = (ReplyToken, Result<ResponseBody, ErrorCode>);

/// The state that all shards of a runtime use.
#[derive(Debug)]
struct Resources<Task> {
    config: Config,
    replay_budget: ReplayBudget,
    /// Numbers loads, so that a late read or append result never reaches a later load.
    last_load: u64,
    /// For [`Shard::set_losses`].
    losses: Vec<String>,
    replies: VecDeque<Reply>,
    tasks: VecDeque<(ShardId, Task)>,
}

#[derive(Debug)]
pub(super) struct Runtime<S: Shard> {
    resources: Resources<S::Task>,
    shards: BTreeMap<i32, Box<Hosted<S>>>,
    dirty: BTreeSet<i32>,
    /// The earliest deadline of any shard, cached because the host polls it after every input.
    deadline: Option<Instant>,
    is_stopped: bool,
}

impl<S: Shard> Runtime<S> {
    pub(super) fn new(config: Config) -> Self {
        Self {
            resources: Resources {
                config,
                replay_budget: ReplayBudget::default(),
                last_load: 0,
                losses: Vec::new(),
                replies: VecDeque::new(),
                tasks: VecDeque::new(),
            },
            shards: BTreeMap::new(),
            dirty: BTreeSet::new(),
            deadline: None,
            is_stopped: false,
        }
    }

    pub(super) fn set_losses(&mut self, losses: Vec<String>) {
        self.resources.losses = losses;
    }

    /// Queues a request. Unless it is cancelled, it gets exactly one [`Reply`]. Tokens must increase.
    pub(super) fn submit(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        index: i32,
        token: ReplyToken,
        request: Request,
    ) {
        self.reconcile(replicas, env, index, true);
        self.dirty.insert(index);
        match self.shards.get_mut(&index) {
            Some(shard) => shard.enqueue(token, request, env.io.now.instant),
            None => self
                .resources
                .replies
                .push_back((token, Err(ErrorCode::NotCoordinator))),
        }
    }

    /// Drops a request whose client is gone. Changes that it has made stay.
    pub(super) fn cancel(&mut self, index: i32, token: ReplyToken) {
        if let Some(shard) = self.shards.get_mut(&index) {
            shard.cancel(token);
        }
        self.resources.replies.retain(|(it, _)| *it != token);
    }

    pub(super) fn active_shards(&self) -> impl Iterator<Item = &S> {
        self.shards.values().filter_map(|shard| shard.active())
    }

    pub(super) fn active_shard(&self, index: i32) -> Option<&S> {
        self.shards.get(&index)?.active()
    }

    pub(super) fn compare_with_replay(
        &self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        files: &mut Files<'_, '_>,
    ) -> Vec<Comparison> {
        let shards = self.shards.values();
        let results = shards.filter_map(|shard| shard.compare_with_replay(replicas, env, files));
        let comparison = |result: Result<(), String>| Comparison {
            machine: self.topic(),
            difference: result.err(),
        };
        results.map(comparison).collect()
    }

    pub(super) fn poll_reply(&mut self) -> Option<Reply> {
        self.resources.replies.pop_front()
    }

    pub(super) const fn topic(&self) -> &'static str {
        self.resources.config.topic
    }

    pub(super) fn poll_task(&mut self) -> Option<(ShardId, S::Task)> {
        self.resources.tasks.pop_front()
    }

    pub(super) fn is_active(&self, id: ShardId) -> bool {
        self.shards
            .get(&id.index)
            .is_some_and(|shard| shard.load() == id.load && shard.is_active())
    }

    /// Passes a task's result to its shard, unless that was unloaded.
    pub(super) fn update(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        id: ShardId,
        change: impl FnOnce(&mut S, &ShardContext<'_>, &mut Effects<S::Task>),
    ) {
        if let Some(shard) = self.shards.get_mut(&id.index)
            && shard.load() == id.load
        {
            shard.update(replicas, env, change);
            self.dirty.insert(id.index);
        }
    }

    /// Returns the partitions that may hold state on this broker.
    pub(super) fn partitions(&mut self, replicas: &ReplicaManager, env: &Env<'_>) -> Vec<i32> {
        for index in self.dirty.clone() {
            self.reconcile(replicas, env, index, false);
        }
        self.shards.keys().copied().collect()
    }

    /// Advances every dirty partition; returns whether there was any.
    pub(super) fn run(&mut self, replicas: &mut ReplicaManager, env: &mut Env<'_>) -> bool {
        if self.dirty.is_empty() {
            return false;
        }
        let running = self.dirty.len() - 1;
        while let Some(index) = self.dirty.pop_first() {
            self.reconcile(replicas, env, index, false);
            let bytes: usize = self.shards.values().map(|shard| shard.bytes()).sum();
            if let Some(shard) = self.shards.get_mut(&index) {
                let bytes = bytes - shard.bytes();
                shard.step(
                    &mut self.resources,
                    replicas,
                    env,
                    OtherShards { bytes, running },
                );
            }
        }
        self.deadline = self
            .shards
            .values()
            .filter_map(|shard| shard.deadline())
            .min();
        true
    }

    /// Unloads a shard whose leader epoch has ended, and creates one for the current epoch.
    fn reconcile(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        index: i32,
        is_requested: bool,
    ) {
        let config = &self.resources.config;
        let image = env.cluster().image();
        let is_enabled = !self.is_stopped && image.supports(config.capability);
        let partitions = replicas.partitions();
        let led = partitions
            .slot(config.topic, index)
            .and_then(|slot| Some((slot, partitions.get(slot)?)))
            .filter(|(_, partition)| is_enabled && is_assigned_leader(partition));
        let leadership = led.map(|(slot, partition)| (slot, partition.assignment().epoch));
        if self.shards.get(&index).map(|shard| shard.leadership()) == leadership {
            return;
        }
        if let Some(mut shard) = self.shards.remove(&index) {
            shard.reject_all(&mut self.resources, ErrorCode::NotCoordinator);
        }
        // A log that was never created has nothing to load, and gets no files until a request needs it.
        if let Some((slot, partition)) = led
            && (is_requested || !partition.log().is_uncreated())
        {
            let shard = Hosted::new(slot, partition, env.io.now.instant);
            self.shards.insert(index, Box::new(shard));
        }
    }

    pub(super) fn on_partition_change(&mut self, replicas: &ReplicaManager, slot: SlotId) {
        match replicas.partitions().get(slot).map(Partition::name) {
            Some(name) if name.topic.as_str() == self.resources.config.topic => {
                self.dirty.insert(name.partition);
            }
            Some(_) => {}
            None => self.dirty.extend(self.shards.keys()),
        }
    }

    pub(super) fn on_completed(&mut self, completed: Completed) {
        match completed {
            Completed::Append(token, result) => {
                let index = token.partition.cast_signed();
                if let (Err(failure), Some(shard)) = (result, self.shards.get_mut(&index)) {
                    shard.on_append_failed(token.request, failure);
                    self.dirty.insert(index);
                }
            }
            Completed::Read(id, result) => {
                if let Some((index, shard)) = self
                    .shards
                    .iter_mut()
                    .find(|(_, shard)| shard.load() == id.0)
                {
                    shard.on_read(result);
                    self.dirty.insert(*index);
                }
            }
            Completed::Lookup(..) => unreachable!("coordinators make no lookups"),
        }
    }

    pub(super) fn has_dirty_shards(&self) -> bool {
        !self.dirty.is_empty()
    }

    /// Handles a change that the replica manager has applied; `None` if the image was replaced.
    pub(super) fn on_metadata(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        change: Option<&Change>,
    ) {
        let topic = self.resources.config.topic;
        let partitions = replicas.partitions();
        let is_own = |id: &Uuid| {
            partitions
                .topic_name(*id)
                .is_some_and(|name| name.as_str() == topic)
        };
        match change {
            // No shard depends on leaders or ISRs, and a failover changes thousands of them.
            Some(
                Change::PartitionChanged {
                    topic_id,
                    partition_id,
                }
                | Change::LeaderElectedUncleanly {
                    topic_id,
                    partition_id,
                },
            ) => return self.dirty.extend(is_own(topic_id).then_some(partition_id)),
            None | Some(Change::FeatureLevel(_)) => {
                let local = partitions.of_topic(topic);
                self.dirty
                    .extend(local.map(|(_, partition)| partition.name().partition));
            }
            Some(Change::TopicRemoved(_)) => {}
            Some(Change::Config(it)) if it.kind == ResourceKind::Broker || it.name == topic => {}
            // One batch may have thousands of these, and shards read them from the image when they need them.
            Some(_) => return,
        }
        for (index, shard) in &mut self.shards {
            shard.update(replicas, env, |shard, context, effects| {
                shard.on_metadata(context, change, effects)
            });
            self.dirty.insert(*index);
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        for (index, shard) in &self.shards {
            if shard.deadline().is_some_and(|deadline| deadline <= now) {
                self.dirty.insert(*index);
            }
        }
    }

    /// Unloads all shards in the next [`Runtime::run`], for good.
    pub(super) fn stop(&mut self) {
        self.is_stopped = true;
        self.dirty.extend(self.shards.keys());
    }
}

/// Returns whether the replica leads, or will once its log is open.
fn is_assigned_leader(partition: &Partition) -> bool {
    let assignment = partition.assignment();
    assignment.leader == Some(assignment.local)
        && !matches!(
            partition.state(),
            PartitionState::Offline(_) | PartitionState::Deleted
        )
}

/// One shard's access to its replica during a step.
struct Replica<'step, 'broker> {
    replicas: &'step mut ReplicaManager,
    env: &'step mut Env<'broker>,
    config: Config,
    slot: SlotId,
    load: u64,
}

impl Replica<'_, '_> {
    fn partition(&self) -> &Partition {
        let partition = self.replicas.partitions().get(self.slot);
        partition.expect("a shard is reconciled with its replica before each step")
    }

    const fn now(&self) -> Instant {
        self.env.io.now.instant
    }
}

#[cfg(test)]
mod shard_id;
