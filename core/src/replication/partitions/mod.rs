//! The table of this broker's partitions: looks them up, routes completions and timers, and runs group commits.

mod opening;
mod reading;
mod recovery_memory;
mod remote;
mod scan;
mod stepping;
mod stopping;
mod stragglers;
mod timers;

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use self::recovery_memory::RecoveryMemory;
pub(crate) use self::scan::SlotScan;
use super::{
    AckToken, Acks, AppendRejection, FetchRejection, FollowerFetch, KnownBroker, KnownBrokers,
    NewPartition, Outcome, Partition, PartitionAction, ReplicationConfig, SequencedBatch, SlotId,
    Stragglers, TopicSlots,
    partition::{
        group_commit::{Durable, GroupCommit},
        tail_budget::TailBudget,
    },
};
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    deadline::earliest,
    ids::{NodeId, TopicName, TopicPartition, Uuid},
    index_set::IndexSet,
    log::Log,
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
    slots: TopicSlots,
}

/// All partitions of this broker, indexed by slot and by name.
#[derive(Debug)]
pub struct Partitions {
    slots: Vec<Option<Box<Partition>>>,
    topics: BTreeMap<TopicName, TopicEntry>,
    names: BTreeMap<Uuid, TopicName>,
    group_commit: GroupCommit,
    opening: opening::OpenQueue,
    recovery_memory: RecoveryMemory,
    timers: timers::Timers,
    step: stepping::StepOutput,
    outcomes: VecDeque<Outcome>,
    synced: IndexSet,
    actions: VecDeque<(SlotId, PartitionAction)>,
    brokers: KnownBrokers,
    /// The changed brokers of which some leaders have yet to learn.
    changed_brokers: BTreeMap<NodeId, SlotScan>,
    /// Present once the broker is stopping.
    catch_up: Option<stopping::CatchUp>,
    stragglers: Stragglers,
    config: ReplicationConfig,
    tails: TailBudget,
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
            recovery_memory: RecoveryMemory::new(MemoryBudget::DEFAULT, PlantedSet::NONE),
            timers: timers::Timers::default(),
            step: stepping::StepOutput::default(),
            outcomes: VecDeque::new(),
            synced: IndexSet::default(),
            actions: VecDeque::new(),
            brokers: KnownBrokers::default(),
            changed_brokers: BTreeMap::new(),
            catch_up: None,
            stragglers: Stragglers::default(),
            config: ReplicationConfig::default(),
            tails: TailBudget::new(MemoryBudget::DEFAULT, PlantedSet::NONE),
            remote: remote::Remote::new(MemoryBudget::DEFAULT, PlantedSet::NONE),
        }
    }

    pub(crate) fn within(mut self, memory: MemoryBudget, planted: PlantedSet) -> Self {
        self.recovery_memory = RecoveryMemory::new(memory, planted);
        self.tails = TailBudget::new(memory, planted);
        self.remote = remote::Remote::new(memory, planted);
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
                slots: TopicSlots::default(),
            });
        entry.slots.set(at, Some(slot));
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
        for slot in entry.slots.iter() {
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
        slots.get(name.partition).filter(|listed| *listed == slot)?;
        slots.set(usize::try_from(name.partition).ok()?, None);
        self.with(context, slot, |partition, log, effects| {
            partition.remove(log, to, effects)
        });
        Some(name)
    }

    pub(crate) fn append_sequenced(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        batch: SequencedBatch,
        acks: Acks,
        token: AckToken,
    ) -> Result<(), AppendRejection> {
        self.with(context, slot, |partition, log, effects| {
            partition.append_sequenced(log, batch, acks, token, effects)
        })
        .unwrap_or(Err(AppendRejection::NotLeader))
    }

    /// Records a follower's validated fetch; `None` if the partition is gone.
    pub(crate) fn note_fetch(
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
    pub(crate) fn set_broker(
        &mut self,
        context: &mut Context<'_>,
        node: NodeId,
        broker: Option<KnownBroker>,
    ) {
        if self.brokers.epoch(node) != broker.map(|it| it.epoch) {
            self.stragglers.forget(node, context.now.instant);
        }
        match broker {
            Some(broker) => self.brokers.set(node, broker),
            None => self.brokers.remove(node),
        }
        self.announce_broker(context, node, SlotScan::default());
    }

    /// Tells the next slice of leaders whether a broker may join their ISRs. The others may propose it a moment too long, which the
    /// controller rejects.
    fn announce_broker(&mut self, context: &mut Context<'_>, node: NodeId, mut scan: SlotScan) {
        let brokers = std::mem::take(&mut self.brokers);
        for slot in scan.next_slice(self, context.planted) {
            if self.get(slot).is_some_and(|it| it.leads_for(node)) {
                self.with(context, slot, |partition, log, effects| {
                    partition.on_broker(log, node, &brokers, effects);
                });
            }
        }
        self.brokers = brokers;

        if scan.is_complete(self) {
            self.changed_brokers.remove(&node);
        } else {
            self.changed_brokers.insert(node, scan);
        }
    }

    /// Takes the oldest action that a partition has requested.
    pub(crate) fn poll_duty(&mut self) -> Option<(SlotId, PartitionAction)> {
        self.actions.pop_front()
    }

    /// Routes a completion to the partition that owns it.
    pub fn on_completion(
        &mut self,
        context: &mut Context<'_>,
        slot: SlotId,
        completion: Completion,
    ) {
        self.recovery_memory.on_completion(completion.id);
        self.with(context, slot, |partition, log, effects| {
            partition.on_completion(log, completion, effects);
        });
        self.recovery_memory.admit(context.storage);
    }

    /// Runs the timers of the partitions whose deadline has passed. [`Self::deadline`] stays in the past while some are left.
    pub fn on_timeout(&mut self, context: &mut Context<'_>) {
        self.group_commit.on_timeout(context.now.instant);
        (self.tails).on_timeout(context.storage, &mut self.slots, context.now.instant);
        self.retry_remote_reads(context.now.instant);
        self.end_probations(context);
        self.continue_catch_up(context);
        if let Some((node, scan)) = self.changed_brokers.pop_first() {
            self.announce_broker(context, node, scan);
        }

        let mut count = 0;
        while self
            .timers
            .deadline()
            .is_some_and(|at| at <= context.now.instant)
            && !Capacity::PartitionSlice.is_full(context.planted, count)
            && let Some(slot) = self.timers.pop_due(context.now.instant)
        {
            count += 1;
            self.review_straggler(context, slot);
            self.with(context, slot, |partition, log, effects| {
                partition.on_timeout(log, effects)
            });
        }
    }

    /// Submits a group commit of everything that must be durable, and the segment writes that free memory.
    pub fn flush(&mut self, storage: &mut StorageQueue, now: Instant) {
        self.group_commit
            .submit(storage, &mut self.slots, &mut self.tails, now);
        self.tails.make_room(storage, &mut self.slots, now);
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
    pub(crate) fn drain_synced(&mut self) -> impl Iterator<Item = SlotId> + use<> {
        self.synced.take().into_iter().filter_map(SlotId::new)
    }

    pub(crate) const fn has_synced(&self) -> bool {
        !self.synced.is_empty()
    }

    pub(crate) fn has_outcomes(&self) -> bool {
        !self.outcomes.is_empty()
    }

    pub(crate) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Takes the oldest outcome.
    pub(crate) fn poll_outcome(&mut self) -> Option<Outcome> {
        self.outcomes.pop_front()
    }

    /// Returns a partition.
    #[must_use]
    #[inline]
    pub fn get(&self, slot: SlotId) -> Option<&Partition> {
        self.slots.get(slot.as_usize())?.as_deref()
    }

    /// Returns the number of slots, free ones included. It never falls.
    pub(crate) const fn slot_count(&self) -> usize {
        self.slots.len()
    }

    /// Finds a partition by name.
    #[must_use]
    pub fn slot(&self, topic: &str, partition: i32) -> Option<SlotId> {
        self.topic_slots(topic)?.get(partition)
    }

    /// Finds a topic, for a caller that looks up many of its partitions.
    pub(crate) fn topic_slots(&self, topic: &str) -> Option<&TopicSlots> {
        Some(&self.topics.get(topic)?.slots)
    }

    /// Finds a topic's name by its id.
    #[must_use]
    pub fn topic_name(&self, id: Uuid) -> Option<&TopicName> {
        self.names.get(&id)
    }

    /// Iterates over all topics by name.
    pub fn topics(&self) -> impl Iterator<Item = (&TopicName, Uuid)> {
        self.topics.iter().map(|(name, entry)| (name, entry.id))
    }

    /// Iterates over the partitions of a topic.
    pub fn of_topic(&self, topic: &str) -> impl Iterator<Item = (SlotId, &Partition)> {
        let entry = self.topics.get(topic);
        let slots = entry.into_iter().flat_map(|entry| entry.slots.iter());
        visited(slots).filter_map(|slot| Some((slot, self.get(slot)?)))
    }

    /// Iterates over all partitions in the order of their slots.
    pub fn iter(&self) -> impl Iterator<Item = (SlotId, &Partition)> {
        visited(self.slots.iter())
            .enumerate()
            .filter_map(|(at, partition)| Some((SlotId::new(at)?, partition.as_deref()?)))
    }

    /// Returns whether no group commit is due or under way.
    #[must_use]
    pub(crate) fn is_flushed(&self) -> bool {
        self.group_commit.is_idle()
    }

    /// Returns the earliest deadline of any partition.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        earliest!(
            self.timers.deadline(),
            (!self.changed_brokers.is_empty()).then_some(Instant::ORIGIN),
            self.catch_up_deadline(),
            self.group_commit.deadline(),
            self.tails.deadline(),
            self.remote.deadline(),
            self.stragglers.deadline()
        )
    }
}
