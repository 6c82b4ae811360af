//! The share partitions of one `__share_group_state` partition.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use super::{
    epochs::EpochTail,
    records::{self, NO_LEADER, Snapshot},
    wire::{self, Outcome},
};
use crate::{
    capacity::Capacity,
    config::{Layers, broker_keys},
    controller::image::Change,
    coordinator::{
        fan_out::{Order, Route},
        partition_for,
        shard::{Caller, CorruptRecord, Shard, ShardContext, ShardRecord},
        state_limit,
    },
    event::Event,
    ids::{TopicIdPartition, Uuid},
    planted::{Planted, PlantedSet},
    protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody, private::JobPosition},
    replay_check::StoredState,
    share::{Progress, ShareKey, StateOp, StateResult, UNSET},
    time::Instant,
};

type Effects = crate::coordinator::shard::Effects<std::convert::Infallible>;

/// In a request, an epoch that is not checked.
const ANY_EPOCH: i32 = -1;
/// Bounds the state batches that one response copies.
const RESPONSE_BATCHES_MAX: usize = 500_000;
/// The estimated memory of a snapshot, apart from its group id and its batches.
const SNAPSHOT_BYTES: usize = 512;
/// Bounds the records of one request, each of which repeats the group id.
const REQUEST_BYTES_MAX: usize = 32 << 20;

#[derive(Debug)]
pub(crate) struct StateShard {
    snapshots: BTreeMap<ShareKey, Snapshot>,
    by_topic: BTreeMap<Uuid, BTreeSet<ShareKey>>,
    /// Topics whose state is yet to be removed. Requests for them fail already.
    deleted_topics: BTreeSet<Uuid>,
    /// The estimated memory of the snapshots.
    bytes: usize,
    /// No state is created once this broker's shards have this much.
    max_bytes: usize,
    planted: PlantedSet,
}

impl StateShard {
    pub(super) fn progress(&self) -> impl Iterator<Item = (&ShareKey, &Progress)> {
        self.snapshots
            .iter()
            .map(|(key, snapshot)| (key, &snapshot.progress))
    }

    /// Returns the snapshot itself, unless a bug is planted.
    fn to_store<'a>(&self, snapshot: &'a Snapshot, is_read: bool) -> Cow<'a, Snapshot> {
        let mut stored = Cow::Borrowed(snapshot);
        if is_read && self.planted.has(Planted::SHARE_LEADER_EPOCH_NOT_STORED) {
            stored.to_mut().leader_epoch = NO_LEADER;
        }
        stored
    }

    fn execute(
        &mut self,
        context: &ShardContext<'_>,
        key: ShareKey,
        op: StateOp,
        effects: &mut Effects,
    ) -> Outcome {
        let (topic, index) = (key.partition.topic_id, key.partition.partition);
        if key.group.is_empty() || index < 0 {
            return Err(ErrorCode::InvalidRequest);
        }
        let stored = self.snapshots.get(&key);
        if stored.is_none() && matches!(op, StateOp::Read { .. } | StateOp::Write { .. }) {
            return Err(ErrorCode::InvalidRequest);
        }
        let topic = context.image.topic_by_id(topic);
        let partition = topic
            .and_then(|topic| topic.partition(index))
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        // A new state has no leader epoch of its own that would fence a deposed leader.
        if matches!(op, StateOp::Read { leader_epoch, .. } if (0..partition.leader_epoch.0).contains(&leader_epoch.0))
        {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        let is_read = matches!(op, StateOp::Read { .. });
        let next = match (op, stored) {
            (StateOp::Summarize, _) => return Ok(summary(stored)),
            (StateOp::Initialize { position, .. } | StateOp::Delete(position), Some(stored))
                if is_stale(position, stored) =>
            {
                return Err(ErrorCode::FencedStateEpoch);
            }
            (StateOp::Delete(_), _) => {
                effects.records.push(tombstone(&key));
                self.set(key, None);
                return Ok(StateResult::default());
            }
            (StateOp::Initialize { .. }, None)
                if self.bytes + context.other_shards_bytes >= self.max_bytes =>
            {
                let message = "the share partitions of this broker have reached seedlog.group.state.max.bytes; delete unused groups or raise it";
                warn(&key, message.to_owned(), effects);
                return Err(ErrorCode::GroupMaxSizeReached);
            }
            (
                StateOp::Initialize {
                    state_epoch,
                    start,
                    position,
                },
                _,
            ) => Snapshot {
                position: position.or_else(|| stored?.position),
                ..initialized(stored, state_epoch, start, position)?
            },
            (op, Some(stored)) => updated(stored, op, self.planted)?,
            (op, None) => unreachable!("{op:?} needs a state"),
        };
        // Even an unchanged state is written: only a commit proves that this coordinator has no successor.
        let next = Snapshot {
            number: stored.map_or(0, |it| it.number.wrapping_add(1)),
            ..next
        };
        write(context, &key, &self.to_store(&next, is_read), effects)?;

        let progress = if is_read {
            next.progress.clone()
        } else {
            Progress::default()
        };
        let result = StateResult {
            state_epoch: next.state_epoch,
            progress,
            ..StateResult::default()
        };
        self.set(key, Some(next));
        Ok(result)
    }

    fn set(&mut self, key: ShareKey, snapshot: Option<Snapshot>) {
        let bytes = |snapshot: &Snapshot| {
            SNAPSHOT_BYTES + key.group.len() + size_of_val(snapshot.progress.batches())
        };
        self.bytes += snapshot.as_ref().map_or(0, bytes);
        self.bytes -= self.snapshots.get(&key).map_or(0, bytes);
        let topic = key.partition.topic_id;
        let keys = self.by_topic.entry(topic).or_default();
        if let Some(snapshot) = snapshot {
            keys.insert(key.clone());
            self.snapshots.insert(key, snapshot);
        } else {
            keys.remove(&key);
            self.snapshots.remove(&key);
        }
        if keys.is_empty() {
            self.by_topic.remove(&topic);
        }
    }

    fn find_deleted_topics(&mut self, context: &ShardContext<'_>) {
        let topics = self.by_topic.keys().copied();
        let deleted = topics.filter(|it| context.image.topic_by_id(*it).is_none());
        self.deleted_topics.extend(deleted);
    }

    fn remove_deleted_topics(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        let mut budget = context.share_of(Capacity::GroupWork, self.planted);
        while let Some(topic) = self.deleted_topics.first() {
            let key = self.by_topic.get(topic).and_then(BTreeSet::first);
            match key.cloned() {
                None => drop(self.deleted_topics.pop_first()),
                Some(_) if budget == 0 => return Capacity::GroupWork.mark_full(self.planted),
                Some(key) => {
                    budget -= 1;
                    effects.records.push(tombstone(&key));
                    self.set(key, None);
                }
            }
        }
    }
}

fn write(
    context: &ShardContext<'_>,
    key: &ShareKey,
    snapshot: &Snapshot,
    effects: &mut Effects,
) -> Result<(), ErrorCode> {
    let (encoded_key, value) = (
        records::encode_key(key),
        snapshot.encode(context.now.wall.as_millis()),
    );
    let (bytes, limit) = (encoded_key.len() + value.len(), context.max_record_bytes);
    if bytes > limit {
        let message = format!(
            "cannot write {bytes} bytes: max.message.bytes of __share_group_state allows {limit}"
        );
        warn(key, message, effects);
        return Err(ErrorCode::UnknownServerError);
    }
    effects.records.push(ShardRecord {
        key: encoded_key,
        value: Some(value),
    });
    Ok(())
}

fn warn(key: &ShareKey, message: String, effects: &mut Effects) {
    let group = key.group.to_string();
    effects.events.push(Event::GroupWarning { group, message });
}

fn tombstone(key: &ShareKey) -> ShardRecord {
    ShardRecord {
        key: records::encode_key(key),
        value: None,
    }
}

fn summary(stored: Option<&Snapshot>) -> StateResult {
    let none = Progress::default();
    let progress = stored.map_or(&none, |it| &it.progress);
    StateResult {
        state_epoch: stored.map_or(0, |it| it.state_epoch),
        leader_epoch: stored.map_or(0, |it| it.leader_epoch.max(0)),
        complete_count: progress.complete_count(),
        progress: Progress::at(progress.start()),
    }
}

/// Whether the network has delayed a request past a later job of its group.
fn is_stale(position: Option<JobPosition>, stored: &Snapshot) -> bool {
    position
        .zip(stored.position)
        .is_some_and(|(position, latest)| position.is_before(&latest))
}

/// Kafka replaces the state in any case, so that a delayed duplicate moves a running group. Here it changes nothing.
pub(super) fn initialized(
    stored: Option<&Snapshot>,
    state_epoch: i32,
    start: i64,
    position: Option<JobPosition>,
) -> Result<Snapshot, ErrorCode> {
    // A group's epochs repeat once the offsets topic has lost its last records, so they decide only within one job.
    let is_same_job = |stored: &&Snapshot| {
        position
            .zip(stored.position)
            .is_none_or(|(new, old)| new == old)
    };
    match stored.filter(|it| start == UNSET || is_same_job(it)) {
        Some(stored) if start == UNSET || state_epoch == stored.state_epoch => Ok(stored.clone()),
        Some(stored) if state_epoch != ANY_EPOCH && state_epoch < stored.state_epoch => {
            Err(ErrorCode::FencedStateEpoch)
        }
        _ => Ok(Snapshot {
            number: 0,
            state_epoch,
            leader_epoch: NO_LEADER,
            epochs: EpochTail::default(),
            position: None,
            progress: Progress::at(start.max(UNSET)),
        }),
    }
}

fn updated(stored: &Snapshot, op: StateOp, planted: PlantedSet) -> Result<Snapshot, ErrorCode> {
    match op {
        StateOp::Read { leader_epoch, .. } if leader_epoch.0 == ANY_EPOCH => Ok(stored.clone()),
        StateOp::Read { leader_epoch, .. } if leader_epoch.0 < stored.leader_epoch => {
            Err(ErrorCode::FencedLeaderEpoch)
        }
        StateOp::Read {
            leader_epoch,
            epochs,
        } => {
            let mut next = Snapshot {
                leader_epoch: leader_epoch.0,
                epochs: EpochTail::new(&epochs),
                ..stored.clone()
            };
            if let Some(end) = stored.epochs.divergence(&epochs) {
                next.progress.truncate(end);
            }
            Ok(next)
        }
        // A leader must have read this very state.
        StateOp::Write { leader_epoch, .. }
            if ![ANY_EPOCH, stored.leader_epoch].contains(&leader_epoch.0) =>
        {
            Err(ErrorCode::FencedLeaderEpoch)
        }
        StateOp::Write { state_epoch, .. }
            if ![ANY_EPOCH, stored.state_epoch].contains(&state_epoch) =>
        {
            Err(ErrorCode::FencedStateEpoch)
        }
        StateOp::Write { mut progress, .. } => {
            if planted.has(Planted::SNAPSHOT_DROPS_BATCHES) {
                progress = Progress::at(progress.start());
            }
            Ok(Snapshot {
                progress: stored.progress.merged(&progress),
                epochs: stored.epochs.clone(),
                ..*stored
            })
        }
        other => unreachable!("{other:?} is no update"),
    }
}

impl Shard for StateShard {
    type Task = std::convert::Infallible;

    fn route(request: &mut RequestBody, _version: i16, partitions: i32) -> Route {
        let (group, ops) = wire::operations(request);
        if ops.len().saturating_mul(SNAPSHOT_BYTES + group.len()) > REQUEST_BYTES_MAX {
            return Route::Invalid(ErrorCode::InvalidRequest);
        }
        let shard_of = |group: &str, partition: TopicIdPartition| {
            partition_for(
                &ShareKey {
                    group: group.into(),
                    partition,
                }
                .coordinator_key(),
                partitions,
            )
        };
        Route::Split(wire::split(request, shard_of), Order::default())
    }

    fn merge(whole: &mut ResponseBody, part: ResponseBody) {
        wire::merge(whole, &part);
    }

    fn is_write(api: ApiKey) -> bool {
        api != ApiKey::ReadShareGroupStateSummary
    }

    fn new(layers: Layers<'_>, _seed: [u8; 32], planted: PlantedSet) -> Self {
        Self {
            snapshots: BTreeMap::new(),
            by_topic: BTreeMap::new(),
            deleted_topics: BTreeSet::new(),
            bytes: 0,
            max_bytes: state_limit(&layers, broker_keys::SEEDLOG_GROUP_STATE_MAX_BYTES),
            planted,
        }
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn stored_state(&self, state: &mut StoredState) {
        for (key, snapshot) in &self.snapshots {
            state.add(format_args!("{key:?}"), snapshot);
        }
        state.add("the size", self.bytes);
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        self.set(
            records::decode_key(key)?,
            value.map(Snapshot::decode).transpose()?,
        );
        Ok(())
    }

    fn on_loaded(&mut self, context: &ShardContext<'_>, _: &mut Effects) {
        self.find_deleted_topics(context);
    }

    fn handle(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) {
        let (group, ops) = wire::operations(request);
        let mut batches = 0;
        let mut execute = |partition: TopicIdPartition, op: Option<StateOp>| {
            let key = ShareKey {
                group: group.clone(),
                partition,
            };
            if batches > RESPONSE_BATCHES_MAX {
                return Err(ErrorCode::CoordinatorLoadInProgress);
            }
            batches += self
                .snapshots
                .get(&key)
                .map_or(0, |it| it.progress.batches().len());
            self.execute(context, key, op.ok_or(ErrorCode::InvalidRequest)?, effects)
        };
        let outcomes: Vec<_> = ops
            .into_iter()
            .map(|(partition, op)| (partition, execute(partition, op)))
            .collect();
        effects
            .responses
            .push((caller.token, wire::response(request.api(), &outcomes)));
    }

    fn deadline(&self) -> Option<Instant> {
        (!self.deleted_topics.is_empty()).then_some(Instant::ORIGIN)
    }

    fn on_timeout(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        self.remove_deleted_topics(context, effects);
    }

    fn on_metadata(
        &mut self,
        context: &ShardContext<'_>,
        change: Option<&Change>,
        _: &mut Effects,
    ) {
        if matches!(change, None | Some(Change::Config(_))) {
            self.max_bytes =
                state_limit(&context.layers, broker_keys::SEEDLOG_GROUP_STATE_MAX_BYTES);
        }
        match change {
            None => self.find_deleted_topics(context),
            Some(Change::TopicRemoved(topic)) if self.by_topic.contains_key(&topic.id()) => {
                self.deleted_topics.insert(topic.id());
            }
            Some(_) => {}
        }
    }

    fn error_response(request: &RequestBody, _version: i16, error: ErrorCode) -> ResponseBody {
        wire::error_response(request, error)
    }
}
