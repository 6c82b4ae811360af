//! The group coordinator: the groups and committed offsets of one `__consumer_offsets` partition.
//!
//! | module | job |
//! | --- | --- |
//! | `classic` | JoinGroup and SyncGroup rebalances, in which a member computes the assignment |
//! | `consumer` | KIP-848, in which the coordinator computes it |
//! | `share` | share groups (KIP-932) |
//! | `membership` | routes a request to the group's protocol, and converts between the two |
//! | `offsets` | commit, fetch, delete and expiry |
//! | `admin` | list, describe and delete |
//! | `records`, `loader` | Kafka's record formats, and rebuilding groups from them |

mod admin;
mod classic;
mod consumer;
mod counts;
mod identity;
mod loader;
mod membership;
pub(super) mod offsets;
pub(super) mod records;
mod responses;
mod settings;
mod share;
mod step;
mod subscriptions;
mod summary;
mod sweeps;
#[cfg(test)]
mod tests;
mod timers;

use std::{collections::BTreeMap, sync::Arc};

use rand_chacha::{ChaCha12Rng, rand_core::SeedableRng};

pub(crate) use self::consumer::Matcher;
pub use self::summary::GroupSummary;
use self::{
    loader::Loader,
    membership::Membership,
    offsets::{Offsets, OpenTransactions, TopicIndex},
    settings::Settings,
    share::PendingResponses,
    step::Step,
    timers::Timers,
};
pub(crate) use self::{offsets::txn_commit_error, responses::error_response as group_error};
pub(super) use self::{settings::compression, share::StateJob};
use super::{
    VerificationGuard,
    fan_out::{self, Route},
    shard::{Caller, CorruptRecord, Shard, ShardContext},
};
use crate::{
    batch::Marker,
    capacity::Capacity,
    config::Layers,
    controller::image::{Change, ResourceKind},
    planted::PlantedSet,
    protocol::{ApiKey, ErrorCode, RequestBody, ResponseBody},
    replay_check::StoredState,
    replication::Partition,
    time::Instant,
};

/// A name or id. Always a copy, so that state never keeps a request frame alive.
type Id = Arc<str>;

type Effects = super::shard::Effects<StateJob>;

/// The estimated memory of a group or member, apart from its strings and lists.
const ENTRY_BYTES: usize = 2048;

#[derive(Debug, Default)]
struct Group {
    membership: Membership,
    offsets: Offsets,
}

impl Group {
    /// Estimates the group's size in constant time. Every record key repeats the group id.
    fn bytes(&self, id: &str) -> usize {
        let (members, bytes) = match &self.membership {
            Membership::Absent => return 0,
            Membership::Classic(group) => (group.len(), group.bytes()),
            Membership::Consumer(group) => (group.len(), group.bytes()),
            Membership::Share(group) => (group.len(), group.bytes()),
        };
        let keys = 1 + members + self.offsets.len();
        ENTRY_BYTES + bytes + self.offsets.bytes() + keys * id.len()
    }

    fn delete(&mut self, step: &mut Step<'_>) {
        self.offsets.purge(step, |_, _| true);
        self.membership.delete(step);
    }
}

/// The state machine of one `__consumer_offsets` partition.
#[derive(Debug)]
pub(crate) struct GroupShard {
    settings: Settings,
    loader: Loader,
    transactions: OpenTransactions,
    groups: BTreeMap<Id, Group>,
    by_topic: TopicIndex,
    /// The sum of [`Group::bytes`].
    bytes: usize,
    timers: Timers,
    pending: PendingResponses,
    next_sweep: Instant,
    /// The last group that an unfinished expiry sweep has visited.
    swept: Option<Id>,
    rng: ChaCha12Rng,
    planted: PlantedSet,
}

impl GroupShard {
    /// Runs `change` on a group. An unknown group is [`Membership::Absent`], and is only kept if
    /// `change` creates it.
    fn update<T>(
        &mut self,
        context: &ShardContext<'_>,
        effects: &mut Effects,
        id: &str,
        change: impl FnOnce(&mut Group, &mut Step<'_>) -> T,
    ) -> T {
        if self.groups.is_empty() {
            self.next_sweep = context.now.instant + self.settings.retention_check_interval;
        }
        let known = self.groups.get_key_value(id);
        let id = known.map_or_else(|| Id::from(id), |(id, _)| id.clone());
        let group = self.groups.entry(id.clone()).or_default();
        let before = group.bytes(&id);
        let mut step = Step {
            subject: None,
            group: &id,
            now: context.now,
            image: context.image,
            topics_version: context.topics_version,
            max_record_bytes: context.max_record_bytes,
            free_bytes: self
                .settings
                .max_state_bytes
                .saturating_sub(self.bytes + context.other_shards_bytes),
            settings: &self.settings,
            planted: self.planted,
            timers: &mut self.timers,
            rng: &mut self.rng,
            effects,
        };
        let result = change(group, &mut step);
        self.bytes = self.bytes - before + group.bytes(&id);
        self.by_topic.update(&id, &mut group.offsets);
        if matches!(group.membership, Membership::Absent) {
            assert_eq!(group.offsets.len(), 0, "offsets without a group");
            self.groups.remove(&id);
        }
        result
    }

    /// Returns the response, or `None` if the group has taken the token.
    fn dispatch(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) -> Result<Option<ResponseBody>, ErrorCode> {
        macro_rules! in_group {
            ($request:ident, $change:expr) => {
                self.update(context, effects, $request.group_id.as_str(), $change)
            };
        }
        Ok(Some(match request {
            RequestBody::JoinGroup(request) => {
                in_group!(request, |group, step| group
                    .membership
                    .join(step, caller, request))?;
                return Ok(None);
            }
            RequestBody::SyncGroup(request) => {
                in_group!(request, |group, step| group
                    .membership
                    .sync(step, caller, request))?;
                return Ok(None);
            }
            RequestBody::Heartbeat(request) => in_group!(request, |group, step| group
                .membership
                .heartbeat(step, request))?
            .into(),
            RequestBody::LeaveGroup(request) => in_group!(request, |group, step| group
                .membership
                .leave(step, caller, request))?
            .into(),
            RequestBody::ConsumerGroupHeartbeat(request) => in_group!(request, |group, step| {
                step.subject = caller.subject.cloned();
                let result = group.membership.consumer_heartbeat(step, caller, request);
                result.unwrap_or_else(Into::into).into()
            }),
            RequestBody::OffsetCommit(request) => in_group!(request, |group, step| {
                offsets::commit(group, step, caller.version, request).into()
            }),
            RequestBody::OffsetDelete(request) => {
                in_group!(request, |group, step| offsets::delete(group, step, request))?.into()
            }
            RequestBody::OffsetFetch(request) => {
                offsets::fetch(self, context.image, caller.version, request).into()
            }
            RequestBody::ListGroups(request) => admin::list(self, context.image, request).into(),
            RequestBody::DescribeGroups(request) => {
                admin::describe_classic(self, caller.version, request).into()
            }
            RequestBody::ConsumerGroupDescribe(request) => {
                admin::describe_consumer(self, context.image, request)?.into()
            }
            RequestBody::DeleteGroups(request) => {
                admin::delete(self, context, effects, caller.token, request).into()
            }
            RequestBody::TxnOffsetCommit(_) | RequestBody::WriteTxnMarkers(_) => {
                self.dispatch_transactional(context, caller, request, effects)
            }
            other => self.dispatch_share(context, caller, other, effects)?,
        }))
    }

    fn dispatch_share(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) -> Result<ResponseBody, ErrorCode> {
        Ok(match request {
            RequestBody::ShareGroupHeartbeat(request) => self.update(
                context,
                effects,
                request.group_id.as_str(),
                |group, step| {
                    group
                        .membership
                        .share_heartbeat(step, caller, request)
                        .unwrap_or_else(Into::into)
                        .into()
                },
            ),
            RequestBody::ShareGroupDescribe(request) => {
                admin::describe_share(self, context.image, request)?.into()
            }
            RequestBody::DescribeShareGroupOffsets(request) => {
                share::offsets::describe(self, context.image, caller, request, effects)?.into()
            }
            RequestBody::AlterShareGroupOffsets(request) => {
                self.pending.check_room()?;
                self.update(
                    context,
                    effects,
                    request.group_id.as_str(),
                    |group, step| {
                        share::offsets::alter(&mut group.membership, step, caller, request).into()
                    },
                )
            }
            RequestBody::DeleteShareGroupOffsets(request) => {
                self.pending.check_room()?;
                self.update(
                    context,
                    effects,
                    request.group_id.as_str(),
                    |group, step| {
                        share::offsets::delete(&mut group.membership, step, caller, request).into()
                    },
                )
            }
            other => unreachable!("{:?} is not a group API", other.api()),
        })
    }

    fn dispatch_transactional(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) -> ResponseBody {
        match request {
            RequestBody::TxnOffsetCommit(request) => {
                let id = request.group_id.as_str();
                let response = self.update(context, effects, id, |group, step| {
                    offsets::txn_commit(group, step, caller.version, request)
                });
                if !effects.records.is_empty() {
                    self.transactions
                        .entry(request.producer_id)
                        .or_default()
                        .insert(id.into());
                }
                response.into()
            }
            RequestBody::WriteTxnMarkers(request) => {
                let marker = Marker::from(&request.markers[0]);
                for id in self
                    .transactions
                    .remove(&marker.producer_id)
                    .unwrap_or_default()
                {
                    self.update(context, effects, &id, |group, _| {
                        group.offsets.end_transaction(marker)
                    });
                }
                effects.marker = Some(marker);
                super::markers_response(request, ErrorCode::None).into()
            }
            other => unreachable!("{:?} is not a group API", other.api()),
        }
    }
}

impl Shard for GroupShard {
    type Task = StateJob;

    fn route(request: &mut RequestBody, version: i16, partitions: i32) -> Route {
        fan_out::route_group(request, version, partitions)
    }

    /// Heartbeats rarely write, so a stable group keeps running while the ISR is too small.
    fn is_write(api: ApiKey) -> bool {
        matches!(
            api,
            ApiKey::JoinGroup
                | ApiKey::SyncGroup
                | ApiKey::LeaveGroup
                | ApiKey::OffsetCommit
                | ApiKey::OffsetDelete
                | ApiKey::DeleteGroups
                | ApiKey::AlterShareGroupOffsets
                | ApiKey::DeleteShareGroupOffsets
                | ApiKey::TxnOffsetCommit
                | ApiKey::WriteTxnMarkers
        )
    }

    fn admit(
        request: &RequestBody,
        guard: Option<VerificationGuard>,
        partition: &Partition,
        planted: PlantedSet,
    ) -> Result<(), ErrorCode> {
        super::guard::check_producer(request, guard, partition, planted)
    }

    fn new(layers: Layers<'_>, seed: [u8; 32], planted: PlantedSet) -> Self {
        Self {
            settings: Settings::read(layers),
            loader: Loader::default(),
            transactions: OpenTransactions::new(),
            groups: BTreeMap::new(),
            by_topic: TopicIndex::default(),
            bytes: 0,
            timers: Timers::default(),
            pending: PendingResponses::default(),
            next_sweep: Instant::NEVER,
            swept: None,
            rng: ChaCha12Rng::from_seed(seed),
            planted,
        }
    }

    fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<(), CorruptRecord> {
        self.loader.replay(key, value, self.planted)
    }

    fn replay_transactional(
        &mut self,
        producer_id: i64,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), CorruptRecord> {
        let id = self.loader.replay_pending(producer_id, key, value)?;
        self.transactions.entry(producer_id).or_default().insert(id);
        Ok(())
    }

    fn replay_marker(&mut self, marker: Marker) {
        for id in self
            .transactions
            .remove(&marker.producer_id)
            .unwrap_or_default()
        {
            self.loader.replay_marker(&id, marker);
        }
    }

    fn on_loaded(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        for (id, stored) in std::mem::take(&mut self.loader).into_groups() {
            self.update(context, effects, &id, |group, step| {
                *group = stored.restore(step)
            });
        }
    }

    fn handle(
        &mut self,
        context: &ShardContext<'_>,
        caller: &Caller<'_>,
        request: &RequestBody,
        effects: &mut Effects,
    ) {
        let response = self
            .dispatch(context, caller, request, effects)
            .unwrap_or_else(|error| Some(Self::error_response(request, caller.version, error)));
        if let Some(response) = response {
            let now = context.now.instant;
            self.pending.respond(now, caller.token, response, effects);
        }
    }

    fn bytes(&self) -> usize {
        self.bytes
    }

    fn stored_state(&self, state: &mut StoredState) {
        for (id, group) in &self.groups {
            group.offsets.stored_state(id, state);
            let name = format_args!("group {id}");
            match &group.membership {
                Membership::Absent => unreachable!("an absent group is not kept"),
                Membership::Classic(group) => group.stored_state(name, state),
                Membership::Consumer(group) => state.add(name, group.stored_state()),
                Membership::Share(group) => state.add(name, group.stored_state()),
            }
        }
    }

    fn deadline(&self) -> Option<Instant> {
        let sweep = (!self.groups.is_empty()).then_some(self.next_sweep);
        let deletion = self.by_topic.has_deletions().then_some(Instant::ORIGIN);
        let deadlines = [self.timers.next(), sweep, deletion, self.pending.deadline()];
        deadlines.into_iter().flatten().min()
    }

    fn on_timeout(&mut self, context: &ShardContext<'_>, effects: &mut Effects) {
        for _ in 0..context.share_of(Capacity::GroupWork, self.planted) {
            let Some((id, timer)) = self.timers.pop_due(context.now.instant) else {
                break;
            };
            self.update(context, effects, &id, |group, step| {
                group.membership.on_timer(step, &timer)
            });
        }
        if self
            .timers
            .next()
            .is_some_and(|at| at <= context.now.instant)
        {
            Capacity::GroupWork.mark_full(self.planted);
        }
        self.pending.expire(context.now.instant, effects);
        self.forget_topics(context, effects);
        if self.next_sweep <= context.now.instant {
            self.sweep(context, effects);
        }
    }

    fn on_metadata(
        &mut self,
        context: &ShardContext<'_>,
        change: Option<&Change>,
        _: &mut Effects,
    ) {
        match change {
            None => self.settings = Settings::read(context.layers),
            Some(Change::TopicRemoved(topic)) => self.by_topic.on_deleted(topic.name().as_str()),
            Some(Change::Config(resource)) if resource.kind == ResourceKind::Broker => {
                self.settings = Settings::read(context.layers);
            }
            Some(_) => {}
        }
    }

    fn error_response(request: &RequestBody, version: i16, error: ErrorCode) -> ResponseBody {
        responses::error_response(request, version, error)
    }
}
