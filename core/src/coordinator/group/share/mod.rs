//! Share groups (KIP-932): membership and assignment. Partition leaders hand out the records.
//!
//! Several members may have the same partition, so nothing is revoked: a member gets its new assignment with its next heartbeat.
//!
//! | module | job |
//! | --- | --- |
//! | `assignor` | the assignment |
//! | `jobs` | creates and deletes the group's state at the share coordinators |
//! | `offsets` | the APIs that describe, alter and delete start offsets |
//! | `pending` | responses that wait for jobs |

mod assignor;
mod jobs;
pub(super) mod offsets;
mod pending;

pub(crate) use self::jobs::StateJob;
use std::collections::BTreeMap;

use self::jobs::{Jobs, Purpose};
pub(super) use self::pending::PendingResponses;
use super::{
    ENTRY_BYTES, Id,
    counts::Counts,
    identity::bounded,
    membership::Membership,
    records::{Key, Partitions, ShareEpoch, ShareMember, StateTopics, by_topic},
    responses::{Rejection, text},
    settings::Settings,
    step::Step,
    subscriptions::{SharedTopics, Subscriptions},
    timers::Timer,
};
use crate::{
    controller::image::MetadataImage,
    coordinator::shard::Caller,
    ids::TopicIdPartition,
    planted::Planted,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            ShareGroupHeartbeatRequestData as Request, ShareGroupHeartbeatResponseData as Response,
            share_group_describe_response as described,
            share_group_heartbeat_response as heartbeat,
        },
    },
    share::is_valid_member_id,
    time::Instant,
};

const ASSIGNOR: &str = "simple";
const LEAVE_EPOCH: i32 = -1;
/// The heartbeat interval while an assignment is about to change. With Kafka's, a new group idles for five seconds.
const PENDING_INTERVAL_MS: i32 = 100;

/// The last stored value of each key of a group.
#[derive(Debug, Default)]
pub(super) struct ShareRecords {
    pub(super) epoch: Option<ShareEpoch>,
    pub(super) members: BTreeMap<Id, ShareMember>,
    pub(super) topics: Option<StateTopics>,
}

impl ShareRecords {
    pub(super) fn is_empty(&self) -> bool {
        self.epoch.is_none() && self.members.is_empty() && self.topics.is_none()
    }
}

#[derive(Debug, Default)]
struct Member {
    metadata: ShareMember,
    /// The epochs of its last two responses with different epochs; `None` before this coordinator has responded.
    epochs: Option<[i32; 2]>,
    assignment: Partitions,
    has_new_assignment: bool,
}

#[derive(Debug)]
pub(super) struct ShareGroup {
    epoch: i32,
    members: BTreeMap<Id, Member>,
    subscribed: Counts<Id>,
    subscriptions: Subscriptions,
    member_bytes: usize,
    assignment_epoch: i32,
    assigned_at: Option<Instant>,
    jobs: Jobs,
}

impl Default for ShareGroup {
    /// Epochs start at 1, because a member sends 0 to join.
    fn default() -> Self {
        Self {
            epoch: 1,
            members: BTreeMap::new(),
            subscribed: Counts::default(),
            subscriptions: Subscriptions::default(),
            member_bytes: 0,
            assignment_epoch: 1,
            assigned_at: None,
            jobs: Jobs::default(),
        }
    }
}

/// Checks the rules that depend on the request alone.
pub(super) fn check_heartbeat_fields(request: &Request) -> Result<(), Rejection> {
    let blank = |text: &KafkaString| text.as_bytes().iter().all(|byte| *byte <= b' ');
    let problem = if !is_valid_member_id(request.member_id.as_str()) || blank(&request.member_id) {
        "MemberId must have 1 to 36 characters."
    } else if blank(&request.group_id) {
        "GroupId must not be empty."
    } else if request.rack_id.as_ref().is_some_and(blank) {
        "RackId must not be empty."
    } else if request.member_epoch == 0
        && request
            .subscribed_topic_names
            .as_ref()
            .is_none_or(Vec::is_empty)
    {
        "A joining member must set SubscribedTopicNames."
    } else if request.member_epoch < LEAVE_EPOCH {
        "MemberEpoch must be -1 or greater."
    } else {
        return Ok(());
    };
    Err(Rejection::new(ErrorCode::InvalidRequest, problem))
}

impl Membership {
    pub(super) fn share_heartbeat(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &Request,
    ) -> Result<Response, Rejection> {
        Settings::require_share_groups(step.image)?;
        check_heartbeat_fields(request)?;
        self.with_share_group(step, request.member_epoch == 0, |group, step| {
            group.heartbeat(step, caller, request)
        })
    }

    /// Runs `change` on a share group. A new group is only kept if that succeeds.
    fn with_share_group<T>(
        &mut self,
        step: &mut Step<'_>,
        may_create: bool,
        change: impl FnOnce(&mut ShareGroup, &mut Step<'_>) -> Result<T, Rejection>,
    ) -> Result<T, Rejection> {
        match self {
            Self::Share(group) => change(group, step),
            Self::Absent if may_create => {
                step.check_room(ENTRY_BYTES + step.group.len())?;
                step.check_record_size(step.group.len())?;
                let mut group = ShareGroup::default();
                let result = change(&mut group, step)?;
                *self = Self::Share(group.into());
                Ok(result)
            }
            Self::Absent => Err(Rejection::not_found(step.group)),
            Self::Classic(_) | Self::Consumer(_) => Err(Rejection::wrong_type(step.group, "share")),
        }
    }
}

impl ShareGroup {
    pub(super) fn restore(step: &mut Step<'_>, records: ShareRecords) -> Self {
        let mut group = Self {
            epoch: records.epoch.map_or(1, |epoch| epoch.0),
            jobs: Jobs::restore(records.topics.unwrap_or_default()),
            ..Self::default()
        };
        for (id, metadata) in records.members {
            group.set_metadata(&id, metadata);
            renew_session(step, id);
        }
        group.assign(step.image);
        group
    }

    /// Leaves out the assignment and the members' epochs. No member owns a partition, so a load may assign anew.
    pub(super) fn stored_state(&self) -> impl std::fmt::Debug {
        let members = self.members.iter().map(|(id, it)| (id, &it.metadata));
        (self.epoch, Vec::from_iter(members), self.jobs.topics())
    }

    pub(super) fn len(&self) -> usize {
        self.members.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.member_bytes + self.jobs.bytes()
    }

    pub(super) fn state_name(&self) -> &'static str {
        if self.is_empty() { "Empty" } else { "Stable" }
    }

    /// The group must be empty, and its state deleted.
    pub(super) fn delete(self, step: &mut Step<'_>) {
        assert!(self.is_empty(), "a share group is never converted");
        step.tombstone(Key::ShareTopics);
        step.tombstone(Key::ShareEpoch);
    }

    fn heartbeat(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &Request,
    ) -> Result<Response, Rejection> {
        let id = self.admit(step, request)?;
        let mut response = Response {
            member_id: Some(text(&id)),
            member_epoch: request.member_epoch,
            ..Default::default()
        };
        if request.member_epoch == LEAVE_EPOCH {
            self.remove_member(step, &id, "member left");
            return Ok(response);
        }
        self.update_metadata(step, &id, caller, request)?;
        self.sync_topics(step);
        let interval_ms = step
            .setting(&step.settings.share.assignment_interval)
            .unsigned_abs();
        let is_due = self
            .assigned_at
            .is_none_or(|at| at.plus_millis(interval_ms.into()) <= step.now.instant);
        if self.assignment_epoch < self.epoch && is_due {
            self.assign(step.image);
            // An assignment without partitions must not delay the first real one.
            self.assigned_at = (!self.jobs.is_initializing()).then_some(step.now.instant);
            step.assigned(self.epoch, self.len(), ASSIGNOR);
        }
        response.heartbeat_interval_ms = step.setting(&step.settings.share.heartbeat_interval);
        if self.assignment_epoch < self.epoch || self.jobs.is_initializing() {
            response.heartbeat_interval_ms =
                response.heartbeat_interval_ms.min(PENDING_INTERVAL_MS);
        }
        let member = self.members.get_mut(&id).expect("the member was added");
        response.member_epoch = self.assignment_epoch;
        let missed_response = member
            .epochs
            .is_none_or(|[_, latest]| latest != request.member_epoch);
        if member
            .epochs
            .is_none_or(|[_, latest]| latest != self.assignment_epoch)
        {
            member.epochs = Some([request.member_epoch, self.assignment_epoch]);
        }
        if std::mem::take(&mut member.has_new_assignment)
            || missed_response
            || request.subscribed_topic_names.is_some()
        {
            let topics = by_topic(&member.assignment).into_iter();
            let topics = topics.map(|(id, partitions)| {
                heartbeat::TopicPartitions::default()
                    .with_topic_id(id.into())
                    .with_partitions(partitions)
            });
            response.assignment = Some(
                heartbeat::Assignment::default()
                    .with_topic_partitions(topics.collect())
                    .into(),
            );
        }
        renew_session(step, id);
        step.effects.is_committed |= step.planted.has(Planted::SHARE_EPOCH_BEFORE_COMMIT);
        Ok(response)
    }

    /// Returns the member's id, unless the heartbeat is rejected.
    fn admit(&self, step: &Step<'_>, request: &Request) -> Result<Id, Rejection> {
        let (id, epoch, max_size) = (
            request.member_id.as_str(),
            request.member_epoch,
            step.settings.share.max_size,
        );
        match self.members.get_key_value(id) {
            Some((id, member)) => {
                if epoch > 0
                    && !step.planted.has(Planted::SHARE_HEARTBEAT_IGNORES_EPOCH)
                    && member
                        .epochs
                        .map_or(epoch > self.epoch, |known| !known.contains(&epoch))
                {
                    let message =
                        format!("The member sent the unknown epoch {epoch}. It must rejoin.");
                    return Err(Rejection::new(ErrorCode::FencedMemberEpoch, message));
                }
                Ok(id.clone())
            }
            None if epoch != 0 => Err(Rejection::new(
                ErrorCode::UnknownMemberId,
                format!("Member {id} is not in the group."),
            )),
            None if self.len() >= max_size => {
                let message =
                    format!("The group has reached group.share.max.size ({max_size} members).");
                Err(Rejection::new(ErrorCode::GroupMaxSizeReached, message))
            }
            None => self.jobs.check_joinable().map(|()| id.into()),
        }
    }

    fn update_metadata(
        &mut self,
        step: &mut Step<'_>,
        id: &Id,
        caller: &Caller<'_>,
        request: &Request,
    ) -> Result<(), Rejection> {
        let old = self.members.get(id).map(|member| &member.metadata);
        let is_same_client = old.is_some_and(|old| {
            *old.client_id == *caller.client_id && *old.client_host == *caller.client_host
        });
        if is_same_client && request.rack_id.is_none() && request.subscribed_topic_names.is_none() {
            return Ok(());
        }
        let name = |text: &KafkaString| Id::from(text.as_str());
        let topics = request
            .subscribed_topic_names
            .as_ref()
            .map(|names| names.iter().map(name).collect());
        let metadata = ShareMember {
            rack_id: request
                .rack_id
                .as_ref()
                .map(name)
                .or_else(|| old?.rack_id.clone()),
            client_id: bounded(caller.client_id).into(),
            client_host: caller.client_host.into(),
            topics: topics
                .or_else(|| Some(old?.topics.clone()))
                .unwrap_or_default(),
        };
        if old == Some(&metadata) {
            return Ok(());
        }
        step.check_room(
            metadata
                .bytes()
                .saturating_sub(old.map_or(0, ShareMember::bytes)),
        )?;
        let record = step.record(Key::ShareMember(id), &metadata)?;
        match old {
            None => self.bump_epoch(step, "member joined", Some(id)),
            Some(old) if old.topics != metadata.topics => {
                self.bump_epoch(step, "subscription changed", Some(id))
            }
            Some(_) => {}
        }
        step.append([record]);
        self.set_metadata(id, metadata);
        self.jobs.recheck();
        Ok(())
    }

    fn set_metadata(&mut self, id: &Id, metadata: ShareMember) {
        self.subscribed.add(&metadata.topics);
        self.member_bytes += metadata.bytes();
        if let Some(Member { metadata: old, .. }) = self.members.get(id) {
            self.subscribed.remove(&old.topics);
            self.subscriptions.remove(id, &old.topics, "");
            self.member_bytes -= old.bytes();
        }
        self.subscriptions.add(id, &metadata.topics, "");
        self.members.entry(id.clone()).or_default().metadata = metadata;
    }

    pub(super) fn remove_member(&mut self, step: &mut Step<'_>, id: &Id, reason: &'static str) {
        let member = self.members.remove(id).expect("the member exists");
        self.subscribed.remove(&member.metadata.topics);
        self.subscriptions.remove(id, &member.metadata.topics, "");
        self.member_bytes -= member.metadata.bytes();
        step.tombstone(Key::ShareMember(id));
        step.cancel_timer(Timer::Session(id.clone()));
        self.bump_epoch(step, reason, Some(id));
        self.assigned_at.take_if(|_| self.members.is_empty());
    }

    fn bump_epoch(&mut self, step: &mut Step<'_>, reason: &'static str, member: Option<&str>) {
        self.epoch = self.epoch.saturating_add(1);
        step.write(Key::ShareEpoch, &ShareEpoch(self.epoch));
        let known = member.and_then(|id| self.members.get(id));
        let client = known.map(|it| (&*it.metadata.client_id, &*it.metadata.client_host));
        step.rebalance_started(self.epoch, reason, member, client);
    }

    /// Assigns the topics that have the same subscribers together.
    fn assign(&mut self, image: &MetadataImage) {
        let members: Vec<&Member> = self.members.values().collect();
        let mut assignments = vec![Partitions::new(); members.len()];
        let shared = (self.subscriptions).shared_topics(self.members.keys(), |_| None);
        for SharedTopics { subscribers, names } in shared {
            let ids = names
                .iter()
                .filter_map(|name| Some(image.topic(name)?.id()));
            let partitions: Vec<TopicIdPartition> =
                ids.flat_map(|id| self.jobs.initialized(id)).collect();
            let previous: Vec<&Partitions> = subscribers
                .iter()
                .map(|at| &members[*at].assignment)
                .collect();
            for (at, part) in subscribers
                .into_iter()
                .zip(assignor::assign(&partitions, &previous))
            {
                assignments[at].extend(part);
            }
        }
        for (member, assignment) in self.members.values_mut().zip(assignments) {
            member.has_new_assignment |= member.assignment != assignment;
            member.assignment = assignment;
        }
        self.assignment_epoch = self.epoch;
    }

    pub(super) fn describe(&self, image: &MetadataImage) -> described::DescribedGroup {
        let members = self.members.iter().map(|(id, member)| {
            let topics = by_topic(&member.assignment)
                .into_iter()
                .filter_map(|(id, partitions)| {
                    let topic_name = text(image.topic_by_id(id)?.name().as_str());
                    Some(described::TopicPartitions {
                        topic_id: id.into(),
                        topic_name,
                        partitions,
                        ..Default::default()
                    })
                });
            let metadata = &member.metadata;
            described::Member {
                member_id: text(id),
                rack_id: metadata.rack_id.as_deref().map(text),
                member_epoch: member
                    .epochs
                    .map_or(self.assignment_epoch, |[_, latest]| latest),
                client_id: text(&metadata.client_id),
                client_host: text(&metadata.client_host),
                subscribed_topic_names: metadata.topics.iter().map(|name| text(name)).collect(),
                assignment: described::Assignment::default()
                    .with_topic_partitions(topics.collect()),
                ..Default::default()
            }
        });
        described::DescribedGroup {
            group_state: text(self.state_name()),
            group_epoch: self.epoch,
            assignment_epoch: if self.members.is_empty() {
                self.epoch
            } else {
                self.assignment_epoch
            },
            assignor_name: text(ASSIGNOR),
            members: members.collect(),
            ..Default::default()
        }
    }
}

fn renew_session(step: &mut Step<'_>, id: Id) {
    let timeout_ms = step.setting(&step.settings.share.session_timeout);
    step.set_timer(Timer::Session(id), timeout_ms);
}
