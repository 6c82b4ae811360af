//! The table of this broker's partitions: looks them up, routes completions and timers, and runs group commits.

mod opening;
mod reading;
mod remote;
mod stragglers;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use super::{
    AckToken, Acks, AppendRejection, Effects, FetchRejection, FollowerFetch, KnownBroker,
    KnownBrokers, NewPartition, Outcome, Partition, PartitionAction, ReplicationConfig, SlotId,
    Stragglers,
    partition::{
        group_commit::{Durable, GroupCommit},
        tail_caches::TailCaches,
    },
};
use crate::{
    batch::Batch,
    config::MemoryBudget,
    ids::{NodeId, TopicName, TopicPartition, Uuid},
    log::{Log, LogContext, LogEvent},
    planted::{Planted, PlantedSet},
    storage::{Completion, FilePath, OpId, Owner, StorageFault, StorageQueue},
    time::{Instant, Now},
    work::visited,
};

/// The broker's resources that every partition step borrows.
#[derive(Debug)]
pub struct Context<'a> {
    /// The time of the input being handled.
    pub now: Now,
    /// The queue for storage operations.
    pub storage: &'a mut StorageQueue,
    /// The enabled planted bugs.
    pub planted: PlantedSet,
}

#[derive(Debug)]
struct TopicEntry {
    id: Uuid,
    slots: Vec<Option<SlotId>>,
}

/// All partitions of this broker, indexed by slot and by name.
#[derive(Debug)]
pub struct Partitions {
    slots: Vec<Option<Box<Partition>>>,
    topics: BTreeMap<TopicName, TopicEntry>,
    names: BTreeMap<Uuid, TopicName>,
    group_commit: GroupCommit,
    opening: opening::OpenQueue,
    timers: BTreeSet<(Instant, SlotId)>,
    armed: BTreeMap<SlotId, Instant>,
    outcomes: VecDeque<Outcome>,
    synced: BTreeSet<SlotId>,
    actions: VecDeque<(SlotId, PartitionAction)>,
    brokers: KnownBrokers,
    stragglers: Stragglers,
    config: ReplicationConfig,
    tail_caches: TailCaches,
    remote: remote::Remote,
}

impl Partitions {
    /// Makes an empty table whose group commits complete to `flush_owner`.
    #[must_use]
    pub fn new(flush_owner: Owner) -> Self {
        Self {
            slots: Vec::new(),
            topics: BTreeMap::new(),
            names: BTreeMap::new(),
            group_commit: GroupCommit::new(flush_owner),
            opening: opening::OpenQueue::default(),
            timers: BTreeSet::new(),
            armed: BTreeMap::new(),
            outcomes: VecDeque::new(),
            synced: BTreeSet::new(),
            actions: VecDeque::new(),
            brokers: KnownBrokers::default(),
            stragglers: Stragglers::default(),
            config: ReplicationConfig::default(),
            tail_caches: TailCaches::new(MemoryBudget::DEFAULT.tail_caches()),
            remote: remote::Remote::new(),
        }
    }

    pub(crate) const fn within(mut self, memory: MemoryBudget) -> Self {
        self.tail_caches = TailCaches::new(memory.tail_caches());
        self
    }

    /// Sets the broker's settings for replication, before the first partition is added.
    pub const fn configure(&mut self, config: ReplicationConfig) {
        self.config = config;
    }

    /// Adds a partition; its log stays closed until it is used.
    pub fn add(&mut self, new: NewPartition) -> Option<SlotId> {
        let slot = SlotId::new(self.slots.len())?;
        let at = usize::try_from(new.name.partition).ok()?;
        let dir = new.root.join(&new.name.to_string());
        let config = Arc::clone(&new.settings.log);
        let log = Log::new(new.name.clone(), dir, slot.owner(), config, new.hint);
        let topic = new.name.topic.clone();
        let entry = self
            .topics
            .entry(topic.clone())
            .or_insert_with(|| TopicEntry {
                id: new.topic_id,
                slots: Vec::new(),
            });
        if entry.slots.len() <= at {
            entry.slots.resize(at + 1, None);
        }
        entry.slots[at] = Some(slot);
        self.names.insert(new.topic_id, topic);
        let mut partition = Partition::new(
            new.name,
            new.topic_id,
            log,
            new.settings,
            new.assignment,
            new.vouched,
        );
        partition.configure(self.config);
        if partition.must_open() {
            self.actions.push_back((slot, PartitionAction::Open));
        }
        self.slots.push(Some(Box::new(partition)));
        Some(slot)
    }

    pub(crate) const fn added_count(&self) -> usize {
        self.slots.len()
    }

    /// Deletes all partitions of a topic.
    pub fn delete_topic(&mut self, context: &mut Context<'_>, topic: &TopicName) {
        let Some(entry) = self.topics.remove(topic) else {
            return;
        };
        self.names.remove(&entry.id);
        for slot in entry.slots.into_iter().flatten() {
            self.with(context, slot, |partition, log, effects| {
                partition.delete(log, effects)
            });
        }
    }

    /// Deletes one replica and returns its name.
    pub(crate) fn remove(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        to: FilePath,
    ) -> Option<TopicPartition> {
        let name = self.get(slot)?.name().clone();
        let slots = &mut self.topics.get_mut(&name.topic)?.slots;
        slots
            .get_mut(usize::try_from(name.partition).ok()?)?
            .take_if(|listed| *listed == slot)?;
        self.with(context, slot, |partition, log, effects| {
            partition.remove(log, to, effects)
        });
        Some(name)
    }

    /// Appends a checked batch to a partition.
    ///
    /// # Errors
    /// The partition is not writable, or the log rejected the batch.
    pub fn append(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        batch: Batch,
        acks: Acks,
        token: AckToken,
    ) -> Result<(), AppendRejection> {
        self.with(context, slot, |partition, log, effects| {
            partition.append(log, batch, acks, token, effects)
        })
        .unwrap_or(Err(AppendRejection::NotLeader))
    }

    /// Records a follower's validated fetch; `None` if the partition is gone.
    pub fn note_fetch(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        fetch: &FollowerFetch,
    ) -> Option<Result<(), FetchRejection>> {
        let brokers = std::mem::take(&mut self.brokers);
        let noted = self.with(context, slot, |partition, log, effects| {
            partition.note_fetch(log, fetch, &brokers, effects)
        });
        self.brokers = brokers;
        noted
    }

    /// Updates a broker's registration; `None` removes it.
    pub fn set_broker(
        &mut self,
        context: &mut Context<'_>,
        node: NodeId,
        broker: Option<KnownBroker>,
    ) {
        let mut brokers = std::mem::take(&mut self.brokers);
        if brokers.epoch(node) != broker.map(|it| it.epoch) {
            self.stragglers.forget(node, context.now.instant);
        }
        match broker {
            Some(broker) => brokers.set(node, broker),
            None => brokers.remove(node),
        }
        let led = self
            .iter()
            .filter(|(_, partition)| partition.leads_for(node));
        let led: Vec<SlotId> = led.map(|(slot, _)| slot).collect();
        for slot in led {
            self.with(context, slot, |partition, log, effects| {
                partition.on_broker(log, node, &brokers, effects);
            });
        }
        self.brokers = brokers;
    }

    /// Takes the oldest action that a partition has requested.
    pub fn poll_duty(&mut self) -> Option<(SlotId, PartitionAction)> {
        self.actions.pop_front()
    }

    /// Runs a step of one partition and collects its effects.
    pub fn with<R>(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        step: impl FnOnce(&mut Partition, &mut LogContext<'_>, &mut Effects) -> R,
    ) -> Option<R> {
        let index = slot.index()?;
        let partition = self.slots.get_mut(index)?.as_mut()?;
        let mut effects = Effects::default();
        let mut events: Vec<LogEvent> = Vec::new();
        let mut log = LogContext {
            now: context.now,
            storage: context.storage,
            events: &mut events,
            planted: context.planted,
        };
        let cached = partition.log().tail_cache_bytes();
        self.group_commit.before_step(partition);
        let result = step(partition, &mut log, &mut effects);
        self.tail_caches.update(partition, cached, effects.gone);
        self.group_commit.after_step(slot, partition, effects.dirty);
        let review_at = stragglers::review_at(&self.stragglers, partition);
        let deadline = partition.deadline().into_iter().chain(review_at).min();
        if effects.unlinked {
            let free = self
                .group_commit
                .on_unlinked(slot, partition.name().clone());
            self.outcomes.extend(free.map(Outcome::Unlinked));
        }
        if let Some(directory) = effects.foreign.take() {
            let entry = self.topics.get_mut(&directory.name.topic);
            let at = usize::try_from(directory.name.partition).ok();
            if let Some(listed) = entry.and_then(|entry| entry.slots.get_mut(at?)) {
                *listed = None;
            }
            self.outcomes.push_back(Outcome::Foreign(slot, directory));
        }
        if effects.gone {
            self.slots[index] = None;
        }
        let has_opened = effects.opened;
        effects
            .lookups
            .retain(|(id, found)| !self.on_local_lookup(context.now.instant, (slot, *id), *found));
        self.absorb(slot, effects, deadline);
        if has_opened {
            self.on_recovery_ended(context, slot);
        }
        Some(result)
    }

    fn absorb(&mut self, slot: SlotId, effects: Effects, deadline: Option<Instant>) {
        let outcomes = &mut self.outcomes;
        // Nearly all of these are empty, and a loop skips that case in far less code than `extend`.
        for event in effects.events {
            outcomes.push_back(Outcome::Told(event));
        }
        for (token, ack) in effects.acknowledged {
            outcomes.push_back(Outcome::Acknowledged(token, ack));
        }
        for (id, read) in effects.reads {
            outcomes.push_back(Outcome::Read(id, read));
        }
        for (id, found) in effects.lookups {
            outcomes.push_back(Outcome::Lookup(id, found));
        }
        for action in effects.actions {
            self.actions.push_back((slot, action));
        }
        if effects.opened {
            outcomes.push_back(Outcome::Opened(slot));
        }
        if effects.moved {
            outcomes.push_back(Outcome::Moved(slot));
        }
        if effects.changed {
            outcomes.push_back(Outcome::Changed(slot));
        }
        if let Some(start) = effects.retention {
            outcomes.push_back(Outcome::RetentionDue(slot, start));
        }
        if effects.closed {
            outcomes.push_back(Outcome::Closed(slot));
        }
        if let Some((path, fault)) = effects.sync_failed {
            outcomes.push_back(Outcome::SyncFailed(path, fault));
        }
        if effects.synced {
            self.synced.insert(slot);
        }
        let armed = self.armed.get(&slot).copied();
        if armed != deadline {
            if let Some(old) = armed {
                self.timers.remove(&(old, slot));
                self.armed.remove(&slot);
            }
            if let Some(new) = deadline.filter(|_| !effects.gone) {
                self.timers.insert((new, slot));
                self.armed.insert(slot, new);
            }
        }
    }

    /// Routes a completion to the partition that owns it.
    pub fn on_completion(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        completion: Completion,
    ) {
        self.with(context, slot, |partition, log, effects| {
            partition.on_completion(log, completion, effects);
        });
    }

    /// Runs the timers of every partition whose deadline has passed.
    pub fn on_timeout(&mut self, context: &mut Context<'_>) {
        self.group_commit.on_timeout(context.now.instant);
        self.retry_lookups(context.now.instant);
        self.end_probations(context);
        while let Some((deadline, slot)) = self.timers.first().copied() {
            if deadline > context.now.instant {
                break;
            }
            self.timers.remove(&(deadline, slot));
            self.armed.remove(&slot);
            self.review_straggler(context, slot);
            self.with(context, slot, |partition, log, effects| {
                partition.on_timeout(log, effects)
            });
        }
    }

    /// Submits a group commit of everything that was written and must be durable.
    pub fn flush(&mut self, storage: &mut StorageQueue) {
        let released = self.group_commit.submit(storage, &mut self.slots);
        self.tail_caches.release(released);
    }

    /// Handles the completion of a group commit.
    ///
    /// # Errors
    /// A failed fsync is fatal for the log directory: its dirty pages are gone (catalogue B43).
    pub fn on_flushed(
        &mut self,
        context: &mut Context<'_>,
        op: OpId,
        result: Result<(), StorageFault>,
    ) -> Result<(), StorageFault> {
        let (io, retries) = (
            (&mut *context.storage, context.now.instant),
            context.planted.has(Planted::FSYNC_RETRIED),
        );
        match self
            .group_commit
            .on_completion(io, &mut self.slots, (op, result), retries)?
        {
            Durable::InPlace(flushes) => {
                for (slot, flush) in flushes {
                    self.with(context, slot, |partition, log, effects| {
                        partition.on_flushed(log, flush, effects);
                    });
                }
            }
            Durable::Journaled(commits) => {
                for (slot, commit) in commits {
                    self.with(context, slot, |partition, log, effects| {
                        GroupCommit::on_journaled(partition, log, commit, effects);
                    });
                }
            }
            Durable::Unlinked(names) => self
                .outcomes
                .extend(names.into_iter().map(Outcome::Unlinked)),
            Durable::Nothing => {}
        }
        Ok(())
    }

    pub(crate) const fn group_commit(&mut self) -> &mut GroupCommit {
        &mut self.group_commit
    }

    /// Includes a partition in the next group commit, regardless of its flush policy.
    pub fn mark_dirty(&mut self, slot: SlotId) {
        self.group_commit.fsync_in_place(slot);
    }

    /// Takes the partitions whose flushed offset has advanced since the last call.
    pub fn take_synced(&mut self) -> BTreeSet<SlotId> {
        std::mem::take(&mut self.synced)
    }

    /// Takes the oldest outcome.
    pub fn poll_outcome(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    /// Returns a partition.
    #[must_use]
    pub fn get(&self, slot: SlotId) -> Option<&Partition> {
        self.slots.get(slot.index()?)?.as_deref()
    }

    /// Finds a partition by name.
    #[must_use]
    pub fn slot(&self, topic: &str, partition: i32) -> Option<SlotId> {
        let entry = self.topics.get(topic)?;
        *entry.slots.get(usize::try_from(partition).ok()?)?
    }

    /// Finds a topic's name by its id.
    #[must_use]
    pub fn topic_name(&self, id: Uuid) -> Option<&TopicName> {
        self.names.get(&id)
    }

    /// Iterates over all topics by name.
    pub fn topics(&self) -> impl Iterator<Item = (&TopicName, Uuid)> {
        visited(self.topics.iter()).map(|(name, entry)| (name, entry.id))
    }

    /// Iterates over the partitions of a topic.
    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = (SlotId, &Partition)> {
        let entry = self.topics.get(topic);
        let slots = entry.into_iter().flat_map(|entry| &entry.slots);
        slots
            .flatten()
            .filter_map(|slot| Some((*slot, self.get(*slot)?)))
    }

    /// Iterates over all partitions in the order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (SlotId, &Partition)> {
        visited(self.slots.iter())
            .enumerate()
            .filter_map(|(at, partition)| Some((SlotId::new(at)?, partition.as_deref()?)))
    }

    /// Returns whether no group commit is due or under way.
    #[must_use]
    pub fn is_flushed(&self) -> bool {
        self.group_commit.is_idle()
    }

    /// Returns the earliest deadline of any partition.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let first = self.timers.first().map(|(deadline, _)| *deadline);
        first
            .into_iter()
            .chain(self.group_commit.deadline())
            .chain(self.remote.deadline())
            .chain(self.stragglers.deadline())
            .min()
    }
}
