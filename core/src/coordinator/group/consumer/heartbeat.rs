//! Handles ConsumerGroupHeartbeat: validation, joins, leaves and subscription changes.

use super::{ConsumerGroup, STATIC_LEAVE_EPOCH, admission::Admission};
use crate::{
    coordinator::{
        group::{
            Id,
            identity::{Identity, bounded},
            records::{CurrentAssignment, Key, MemberMetadata, MemberState, Partitions, by_topic},
            responses::{Rejection, text},
            settings::Settings,
            step::Step,
            timers::Timer,
        },
        shard::Caller,
    },
    ids::TopicIdPartition,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            ConsumerGroupHeartbeatRequestData as Request,
            ConsumerGroupHeartbeatResponseData as Response,
            consumer_group_heartbeat_response::{Assignment, TopicPartitions},
        },
    },
};

/// Checks the rules that do not depend on the group.
pub(in crate::coordinator::group) fn validate_heartbeat(
    request: &Request,
    version: i16,
    settings: &Settings,
) -> Result<(), Rejection> {
    ConsumerGroup::check_heartbeat_fields(request, version)?;
    if let Some(name) = &request.server_assignor
        && settings.assignor(name.as_str()).is_none()
    {
        let known: Vec<&str> = settings
            .assignors
            .iter()
            .map(|assignor| assignor.name())
            .collect();
        let message = format!(
            "Assignor {name} is not in group.consumer.assignors ({}).",
            known.join(", ")
        );
        return Err(Rejection::new(ErrorCode::UnsupportedAssignor, message));
    }
    Ok(())
}

impl ConsumerGroup {
    /// Checks the rules that depend on the request alone.
    pub(crate) fn check_heartbeat_fields(request: &Request, version: i16) -> Result<(), Rejection> {
        let blank = |text: &KafkaString| text.as_bytes().iter().all(|byte| *byte <= b' ');
        let epoch = request.member_epoch;
        let joining = epoch == 0;
        let subscribes =
            request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
        let problem = if (version >= 1 || epoch > 0 || epoch == -1) && blank(&request.member_id) {
            "MemberId must not be empty."
        } else if blank(&request.group_id) {
            "GroupId must not be empty."
        } else if request.instance_id.as_ref().is_some_and(blank) {
            "InstanceId must not be empty."
        } else if request.rack_id.as_ref().is_some_and(blank) {
            "RackId must not be empty."
        } else if joining && request.rebalance_timeout_ms == -1 {
            "A joining member must set RebalanceTimeoutMs."
        } else if joining && !request.topic_partitions.as_ref().is_some_and(Vec::is_empty) {
            "A joining member must send an empty TopicPartitions list."
        } else if joining && !subscribes {
            "A joining member must set SubscribedTopicNames or SubscribedTopicRegex."
        } else if epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none() {
            "MemberEpoch -2 requires an InstanceId."
        } else if epoch < STATIC_LEAVE_EPOCH {
            "MemberEpoch must be -2 or greater."
        } else {
            return Ok(());
        };
        Err(Rejection::new(ErrorCode::InvalidRequest, problem))
    }

    pub(crate) fn admit_heartbeat(
        &self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        request: &Request,
    ) -> Result<Admission, Rejection> {
        let identity = Identity::new(&request.member_id, &request.instance_id);
        let members = &self.roster.members;
        if request.member_epoch > 0 {
            let id = identity.find(members, &self.roster.instances)?;
            let member = &members[&id];
            check_epoch(&member.current, request)?;
            if !may_change(&member.metadata, caller, request) {
                return Ok(Admission::unchanged(id));
            }
            return self.admit(
                step,
                id,
                None,
                updated(member.metadata.clone(), caller, request),
            );
        }
        let id = match identity.member {
            "" => Id::from(step.random_uuid().to_string()),
            chosen => Id::from(chosen),
        };
        let owner = identity
            .instance
            .and_then(|name| self.roster.instances.get(name));
        // The same member id is a retry, not a second instance.
        if let Some(owner) = owner
            && *owner != id
            && members[owner].metadata.classic.is_none()
            && members[owner].current.epoch != STATIC_LEAVE_EPOCH
        {
            let message = format!("The instance id is still in use by member {owner}.");
            return Err(Rejection::new(ErrorCode::UnreleasedInstanceId, message));
        }
        let seat = owner.unwrap_or(&id);
        self.check_size(step, seat)?;
        let metadata = members.get(seat).map(|member| member.metadata.clone());
        self.admit(
            step,
            id,
            owner.cloned(),
            updated(metadata.unwrap_or_default(), caller, request),
        )
    }

    pub(crate) fn heartbeat(
        &mut self,
        step: &mut Step<'_>,
        caller: &Caller<'_>,
        admission: Admission,
        request: &Request,
    ) -> Result<Response, Rejection> {
        let id = admission.id.clone();
        let owned: Option<Partitions> = reported(request).map(|partitions| {
            partitions
                .filter(|partition| self.roster.owned.get(partition) > 0)
                .collect()
        });
        let rejoined = self
            .roster
            .members
            .get(&id)
            .filter(|_| request.member_epoch == 0);
        let before: Vec<TopicIdPartition> = rejoined
            .iter()
            .flat_map(|it| it.current.owned())
            .copied()
            .collect();
        let changed = self.advance(step, admission, owned.as_ref())?;
        self.fence_if_released(step, &id, &before);
        // A client sends every field when it joins and after it has missed a response.
        let full_request = request.rebalance_timeout_ms != -1
            && owned.is_some()
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some());
        // The last assignment may have answered a late request on a connection that the client had given up. The member's epoch does
        // not show that, and nobody would ever consume the partitions that it missed.
        let connection = Some(caller.connection);
        let may_have_missed = self.roster.members[&id].assignment_sent_on != connection;
        if may_have_missed {
            self.roster
                .update(&id, |member| member.assignment_sent_on = connection);
        }
        let sends_assignment = changed || full_request || may_have_missed;
        let current = &self.roster.members[&id].current;
        Ok(Response {
            member_id: Some(text(&id)),
            member_epoch: current.epoch,
            heartbeat_interval_ms: step.setting(&step.settings.consumer.heartbeat_interval),
            assignment: sends_assignment.then(|| assignment(current).into()),
            ..Default::default()
        })
    }

    /// A join may be a late copy of an earlier one. If it has released partitions, the client may still consume them, so its earlier
    /// epochs become invalid. Kafka accepts them, and the client never learns that it shared those partitions.
    fn fence_if_released(&mut self, step: &mut Step<'_>, id: &Id, before: &[TopicIdPartition]) {
        let assigned = &self.roster.members[id].current.assigned;
        if before.iter().all(|it| assigned.contains_key(it)) {
            return;
        }
        self.roster.update(id, |member| {
            let current = &mut member.current;
            current.previous_epoch = 0;
            current
                .assigned
                .values_mut()
                .for_each(|since| *since = current.epoch);
            step.write(Key::CurrentAssignment(id), current);
        });
    }

    pub(crate) fn leave(
        &mut self,
        step: &mut Step<'_>,
        request: &Request,
    ) -> Result<Response, Rejection> {
        let identity = Identity::new(&request.member_id, &request.instance_id);
        let id = identity.find(&self.roster.members, &self.roster.instances)?;
        if request.member_epoch == STATIC_LEAVE_EPOCH {
            // The partitions wait for the instance's next member until the session expires.
            self.roster.update(&id, |member| {
                let current = &mut member.current;
                current.epoch = STATIC_LEAVE_EPOCH;
                current.state = MemberState::Stable;
                current.revoking.clear();
                current.assigned.values_mut().for_each(|since| *since = 0);
                step.write(Key::CurrentAssignment(&id), current);
            });
            step.cancel_timer(Timer::Rebalance(id));
        } else {
            self.remove_members(step, [&id], "member left");
        }
        Ok(Response {
            member_id: Some(request.member_id.clone()),
            member_epoch: request.member_epoch,
            ..Default::default()
        })
    }
}

/// Returns the partitions that the member says it owns.
fn reported(request: &Request) -> Option<impl Iterator<Item = TopicIdPartition>> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(topics.flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| TopicIdPartition::new(topic.topic_id.into(), *index))
    }))
}

fn check_epoch(current: &CurrentAssignment, request: &Request) -> Result<(), Rejection> {
    let epoch = request.member_epoch;
    let missed_response = epoch < current.epoch
        && epoch == current.previous_epoch
        && reported(request).is_some_and(|mut owned| {
            owned.all(|partition| current.assigned.contains_key(&partition))
        });
    if epoch == current.epoch || missed_response {
        return Ok(());
    }
    let message = format!(
        "The member sent epoch {epoch}, but its epoch is {}. It must release its partitions and rejoin.",
        current.epoch
    );
    Err(Rejection::new(ErrorCode::FencedMemberEpoch, message))
}

/// Lets a plain heartbeat skip the copy and comparison of its subscription.
fn may_change(metadata: &MemberMetadata, caller: &Caller<'_>, request: &Request) -> bool {
    request.rack_id.is_some()
        || request.rebalance_timeout_ms != -1
        || request.server_assignor.is_some()
        || request.subscribed_topic_names.is_some()
        || request.subscribed_topic_regex.is_some()
        || metadata.classic.is_some()
        || *metadata.client_id != *caller.client_id
        || *metadata.client_host != *caller.client_host
}

/// Applies the fields that the request sets. A null field keeps its value.
fn updated(old: MemberMetadata, caller: &Caller<'_>, request: &Request) -> MemberMetadata {
    let id = |text: &KafkaString| Id::from(text.as_str());
    let topics = request.subscribed_topic_names.as_ref();
    MemberMetadata {
        instance_id: request.instance_id.as_ref().map(id).or(old.instance_id),
        rack_id: request.rack_id.as_ref().map(id).or(old.rack_id),
        client_id: bounded(caller.client_id).into(),
        client_host: caller.client_host.into(),
        topics: topics.map_or(old.topics, |names| names.iter().map(id).collect()),
        regex: request
            .subscribed_topic_regex
            .as_ref()
            .map_or(old.regex, id),
        rebalance_timeout_ms: match request.rebalance_timeout_ms {
            -1 => old.rebalance_timeout_ms,
            timeout => timeout,
        },
        assignor: request.server_assignor.as_ref().map(id).or(old.assignor),
        classic: None,
    }
}

fn assignment(current: &CurrentAssignment) -> Assignment {
    let topics = by_topic(current.assigned.keys()).into_iter();
    let topics = topics.map(|(id, partitions)| TopicPartitions {
        topic_id: id.into(),
        partitions,
        ..Default::default()
    });
    Assignment {
        topic_partitions: topics.collect(),
        ..Default::default()
    }
}
