//! Creates and deletes a share group's state at the share coordinators.
//!
//! A topic is recorded before its state is created, and forgotten after its state is deleted, so no failover leaves state behind.
//! A group runs one such job at a time.

use std::collections::{BTreeMap, BTreeSet};

use super::ShareGroup;
use crate::{
    controller::image::TopicImage,
    coordinator::{
        StateOutcome,
        group::{
            Id,
            records::{Key, StateTopic, StateTopics},
            responses::Rejection,
            step::Step,
        },
        shard::ReplyToken,
    },
    ids::{Offset, TopicIdPartition, Uuid},
    protocol::ErrorCode,
    share::{StateOp, UNSET},
    time::Instant,
};

/// The estimated memory of a partition in the group and in its assignment.
const PARTITION_BYTES: usize = 128;
/// The pause after a job has failed.
const RETRY_MS: u64 = 1_000;

pub(super) type Outcomes = BTreeMap<TopicIdPartition, StateOutcome>;

/// Operations on a group's share partitions. The shard gets their outcomes all at once.
#[derive(Debug)]
pub(crate) struct StateJob {
    pub(crate) group: Id,
    pub(crate) ops: Vec<(TopicIdPartition, StateOp)>,
    pub(super) purpose: Purpose,
    /// The request that waits for it.
    pub(super) token: Option<ReplyToken>,
}

#[derive(Debug)]
pub(super) enum Purpose {
    Initialize,
    DeleteTopics,
    DeleteGroup,
    /// Reads the start offsets for the group at this position of a response.
    Summarize(usize),
    /// Reads the end offsets for that group. Has each partition's start offset plus its complete records.
    ListEnds(usize, BTreeMap<TopicIdPartition, Offset>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Running {
    #[default]
    Nothing,
    ForMembers,
    /// Members may not join meanwhile.
    ForAdmin,
}

#[derive(Debug, Default)]
pub(super) struct Jobs {
    topics: StateTopics,
    bytes: usize,
    running: Running,
    /// Set while the last job has failed.
    retry_at: Option<Instant>,
    /// The topics version at which all subscribed partitions had state.
    checked: Option<u64>,
    /// Each topic's partition count when this coordinator recorded the topic.
    first_counts: BTreeMap<Uuid, i32>,
}

impl Jobs {
    pub(super) fn restore(topics: StateTopics) -> Self {
        Self {
            bytes: estimated_bytes(&topics),
            topics,
            ..Self::default()
        }
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether partitions are likely to become assignable in a moment.
    pub(super) fn is_initializing(&self) -> bool {
        self.running == Running::ForMembers && self.retry_at.is_none()
    }

    pub(super) const fn recheck(&mut self) {
        self.checked = None;
    }

    pub(super) const fn topics(&self) -> &StateTopics {
        &self.topics
    }

    pub(super) fn topic_ids(&self) -> impl Iterator<Item = Uuid> {
        self.topics.keys().copied()
    }

    pub(super) fn has_topic(&self, id: Uuid) -> bool {
        self.topics.contains_key(&id)
    }

    pub(super) fn initialized(&self, id: Uuid) -> impl Iterator<Item = TopicIdPartition> {
        let topic = self.topics.get(&id).into_iter();
        topic.flat_map(move |topic| {
            topic
                .initialized
                .iter()
                .map(move |index| TopicIdPartition::new(id, *index))
        })
    }

    pub(super) fn is_initialized(
        &self,
        TopicIdPartition {
            topic_id: id,
            partition: index,
        }: TopicIdPartition,
    ) -> bool {
        self.topics
            .get(&id)
            .is_some_and(|topic| topic.initialized.contains(&index))
    }

    pub(super) fn check_joinable(&self) -> Result<(), Rejection> {
        if self.running == Running::ForAdmin {
            Err(busy())
        } else {
            Ok(())
        }
    }

    /// A partition that was added after the group took up its topic starts at 0: `latest` would skip the records written before
    /// the first fetch. After a failover, the highest partition with state stands in for the topic's first count.
    fn initial_start(
        &self,
        TopicIdPartition {
            topic_id: id,
            partition: index,
        }: TopicIdPartition,
    ) -> Offset {
        let known = || Some(self.topics.get(&id)?.initialized.last()? + 1);
        match self.first_counts.get(&id).copied().or_else(known) {
            Some(count) if index >= count => 0,
            _ => UNSET,
        }
    }

    fn store(&mut self, step: &mut Step<'_>) {
        self.first_counts
            .retain(|id, _| self.topics.contains_key(id));
        self.bytes = estimated_bytes(&self.topics);
        step.write(Key::ShareTopics, &self.topics);
    }

    /// Returns whether any topic was deleted. The share coordinators drop its state themselves.
    fn forget_deleted_topics(&mut self, step: &mut Step<'_>) -> bool {
        let before = self.topics.len();
        self.topics
            .retain(|id, _| step.image.topic_by_id(*id).is_some());
        if self.topics.len() < before {
            self.store(step);
        }
        self.topics.len() < before
    }

    fn start(
        &mut self,
        step: &mut Step<'_>,
        purpose: Purpose,
        token: Option<ReplyToken>,
        ops: Vec<(TopicIdPartition, StateOp)>,
    ) {
        assert_eq!(self.running, Running::Nothing, "one job at a time");
        self.running = if token.is_some() {
            Running::ForAdmin
        } else {
            Running::ForMembers
        };
        step.effects.tasks.push(StateJob {
            group: step.group.clone(),
            ops,
            purpose,
            token,
        });
    }

    fn initialize(
        &mut self,
        step: &mut Step<'_>,
        state_epoch: i32,
        starts: BTreeMap<TopicIdPartition, Offset>,
        token: Option<ReplyToken>,
    ) {
        let before = self.topics.len();
        for topic in starts
            .keys()
            .filter_map(|TopicIdPartition { topic_id: id, .. }| step.image.topic_by_id(*id))
        {
            let new = || StateTopic {
                name: topic.name().as_str().into(),
                ..StateTopic::default()
            };
            if !self.has_topic(topic.id()) {
                self.first_counts
                    .insert(topic.id(), topic.partition_count());
            }
            self.topics.entry(topic.id()).or_insert_with(new);
        }
        if self.topics.len() > before {
            self.store(step);
        }
        let ops = starts.into_iter().map(|(partition, start)| {
            (
                partition,
                StateOp::Initialize {
                    state_epoch,
                    start,
                    position: None,
                },
            )
        });
        self.start(step, Purpose::Initialize, token, ops.collect());
    }

    /// Checks that the group and its record have room for more partitions.
    fn check_room(
        &self,
        step: &mut Step<'_>,
        starts: &BTreeMap<TopicIdPartition, Offset>,
    ) -> Result<(), Rejection> {
        let new = starts
            .keys()
            .filter(|partition| !self.is_initialized(**partition))
            .count();
        step.check_room(new * PARTITION_BYTES)?;
        let ids: BTreeSet<Uuid> = starts
            .keys()
            .map(|TopicIdPartition { topic_id: id, .. }| *id)
            .chain(self.topic_ids())
            .collect();
        let topics = ids.into_iter().filter_map(|id| step.image.topic_by_id(id));
        let bytes: usize = topics
            .map(|topic| 24 + topic.name().as_str().len() + 4 * topic.partitions().len())
            .sum();
        step.check_record_size(step.group.len() + bytes)
    }

    /// Deletes the state of `ids` and of earlier deletions that have failed. Returns whether there is any.
    fn delete(
        &mut self,
        step: &mut Step<'_>,
        ids: &BTreeSet<Uuid>,
        purpose: Purpose,
        token: Option<ReplyToken>,
    ) -> bool {
        let mut ops = Vec::new();
        for (id, topic) in self
            .topics
            .iter_mut()
            .filter(|(id, topic)| topic.is_deleting || ids.contains(id))
        {
            (topic.is_deleting, topic.initialized) = (true, BTreeSet::new());
            let partitions = step
                .image
                .topic_by_id(*id)
                .into_iter()
                .flat_map(|topic| partitions_of(topic));
            ops.extend(partitions.map(|partition| (partition, StateOp::Delete(None))));
        }
        if ops.is_empty() {
            return false;
        }
        self.store(step);
        self.start(step, purpose, token, ops);
        true
    }

    fn resume_deletion(&mut self, step: &mut Step<'_>) -> bool {
        self.delete(step, &BTreeSet::new(), Purpose::DeleteTopics, None)
    }
}

impl ShareGroup {
    /// Starts to create the state that the subscribed topics lack.
    pub(super) fn sync_topics(&mut self, step: &mut Step<'_>) {
        let jobs = &mut self.jobs;
        let is_waiting = jobs.running != Running::Nothing
            || jobs.retry_at.is_some_and(|at| step.now.instant < at);
        if is_waiting || jobs.checked == Some(step.topics_version) {
            return;
        }
        if jobs.forget_deleted_topics(step) {
            self.bump_epoch(step, "subscribed topics changed", None);
        }
        let jobs = &mut self.jobs;
        if jobs.resume_deletion(step) {
            return;
        }
        let topics = self
            .subscribed
            .keys()
            .filter_map(|name| step.image.topic(name));
        let missing = topics
            .flat_map(|topic| partitions_of(topic))
            .filter(|partition| !jobs.is_initialized(*partition));
        let starts: BTreeMap<TopicIdPartition, Offset> = missing
            .map(|partition| (partition, jobs.initial_start(partition)))
            .collect();
        if starts.is_empty() {
            jobs.checked = Some(step.topics_version);
        } else if jobs.check_room(step, &starts).is_ok() {
            jobs.initialize(step, self.epoch, starts, None);
        } else {
            jobs.retry_at = Some(step.now.instant.plus_millis(RETRY_MS));
        }
    }

    /// Checks that an administrator may change the state.
    pub(super) fn check_idle(&mut self, step: &mut Step<'_>) -> Result<(), Rejection> {
        if !self.is_empty() {
            return Err(Rejection::new(
                ErrorCode::NonEmptyGroup,
                "The group is not empty.",
            ));
        }
        if self.jobs.running != Running::Nothing {
            return Err(busy());
        }
        self.jobs.forget_deleted_topics(step);
        Ok(())
    }

    pub(super) fn alter_offsets(
        &mut self,
        step: &mut Step<'_>,
        starts: BTreeMap<TopicIdPartition, Offset>,
        token: ReplyToken,
    ) -> Result<(), Rejection> {
        self.check_idle(step)?;
        if self.jobs.resume_deletion(step) {
            return Err(busy());
        }
        self.jobs.check_room(step, &starts)?;
        // The higher state epoch fences the leaders.
        self.bump_epoch(step, "start offsets altered", None);
        if !starts.is_empty() {
            self.jobs.initialize(step, self.epoch, starts, Some(token));
        }
        Ok(())
    }

    /// Must follow [`Self::check_idle`].
    pub(super) fn delete_offsets(
        &mut self,
        step: &mut Step<'_>,
        topics: &BTreeSet<Uuid>,
        token: ReplyToken,
    ) {
        self.jobs
            .delete(step, topics, Purpose::DeleteTopics, Some(token));
    }

    /// Starts to delete all state; returns whether there is any.
    pub(crate) fn delete_state(
        &mut self,
        step: &mut Step<'_>,
        token: ReplyToken,
    ) -> Result<bool, Rejection> {
        self.check_idle(step)?;
        let all = self.jobs.topic_ids().collect();
        Ok(self
            .jobs
            .delete(step, &all, Purpose::DeleteGroup, Some(token)))
    }

    /// Records the outcomes of a job that creates or deletes state.
    pub(super) fn finish_job(
        &mut self,
        step: &mut Step<'_>,
        purpose: &Purpose,
        outcomes: &Outcomes,
    ) {
        let jobs = &mut self.jobs;
        let failed: BTreeMap<Uuid, ErrorCode> = outcomes
            .iter()
            .filter_map(|(TopicIdPartition { topic_id: id, .. }, outcome)| {
                Some((*id, *outcome.as_ref().err()?))
            })
            .collect();
        if let Some(error) = failed.values().next() {
            step.warn(format!(
                "cannot update the group's state in __share_group_state: {}",
                error.name()
            ));
        }
        jobs.retry_at = (!failed.is_empty()).then(|| step.now.instant.plus_millis(RETRY_MS));
        (jobs.running, jobs.checked) = (Running::Nothing, None);
        let mut has_changed = false;
        for TopicIdPartition {
            topic_id: id,
            partition: index,
        } in outcomes
            .iter()
            .filter(|(_, outcome)| outcome.is_ok())
            .map(|(partition, _)| partition)
        {
            has_changed |= match purpose {
                Purpose::Initialize => jobs
                    .topics
                    .get_mut(id)
                    .is_some_and(|topic| topic.initialized.insert(*index)),
                _ => !failed.contains_key(id) && jobs.topics.remove(id).is_some(),
            };
        }
        if has_changed {
            jobs.store(step);
            if !self.is_empty() {
                self.bump_epoch(step, "partitions became assignable", None);
            }
        }
    }
}

fn busy() -> Rejection {
    Rejection::new(
        ErrorCode::CoordinatorLoadInProgress,
        "The group's start offsets are being changed.",
    )
}

fn partitions_of(topic: &TopicImage) -> impl Iterator<Item = TopicIdPartition> {
    (0..topic.partition_count()).map(|index| TopicIdPartition::new(topic.id(), index))
}

fn estimated_bytes(topics: &StateTopics) -> usize {
    let bytes =
        |topic: &StateTopic| topic.name.len() + (1 + topic.initialized.len()) * PARTITION_BYTES;
    topics.values().map(bytes).sum()
}
