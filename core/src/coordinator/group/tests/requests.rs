//! Requests for group `g` and topic `t`.

use super::*;
use crate::protocol::consumer::{
    self, AssignedPartitions, Assignment, OwnedPartitions, Subscription,
};

pub(super) const SESSION: u64 = 10_000;
pub(super) const REBALANCE: u64 = 30_000;

pub(super) type Join = JoinGroupRequestData;
pub(super) type Sync = SyncGroupRequestData;
pub(super) type Beat = ConsumerGroupHeartbeatRequestData;

pub(super) fn join_with(member: &str, protocols: &[&str], owned: &[i32]) -> Join {
    let subscription = Subscription {
        topics: vec![text("t")],
        owned_partitions: vec![OwnedPartitions {
            topic: text("t"),
            partitions: owned.to_vec(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let protocols = protocols
        .iter()
        .map(|name| join_group_request::JoinGroupRequestProtocol {
            name: text(name),
            metadata: consumer::encode_subscription(3, &subscription).unwrap(),
            ..Default::default()
        });
    Join {
        group_id: text("g"),
        session_timeout_ms: SESSION as i32,
        rebalance_timeout_ms: REBALANCE as i32,
        member_id: text(member),
        protocol_type: text("consumer"),
        protocols: protocols.collect(),
        ..Default::default()
    }
}

pub(super) fn join(member: &str) -> Join {
    join_with(member, &["range"], &[])
}

pub(super) fn static_join(member: &str) -> Join {
    Join {
        group_instance_id: Some(text("i")),
        ..join(member)
    }
}

pub(super) fn sync(member: &str, generation_id: i32, assignments: &[(&str, Vec<i32>)]) -> Sync {
    let assignments = assignments.iter().map(|(member, partitions)| {
        let assigned = AssignedPartitions {
            topic: text("t"),
            partitions: partitions.clone(),
            ..Default::default()
        };
        let assignment = Assignment {
            assigned_partitions: vec![assigned],
            ..Default::default()
        };
        sync_group_request::SyncGroupRequestAssignment {
            member_id: text(member),
            assignment: consumer::encode_assignment(3, &assignment).unwrap(),
            ..Default::default()
        }
    });
    Sync {
        group_id: text("g"),
        generation_id,
        member_id: text(member),
        protocol_type: Some(text("consumer")),
        protocol_name: Some(text("range")),
        assignments: assignments.collect(),
        ..Default::default()
    }
}

pub(super) fn synced(response: &SyncGroupResponseData) -> Result<Vec<i32>, E> {
    if response.error_code != 0 {
        return Err(error(response.error_code));
    }
    let (_, assignment) = consumer::decode_assignment(&response.assignment).unwrap();
    Ok(assignment
        .assigned_partitions
        .into_iter()
        .flat_map(|topic| topic.partitions)
        .collect())
}

/// A heartbeat with every field set.
pub(super) fn beat(member: &str, member_epoch: i32, owned: &[i32]) -> Beat {
    let topic = consumer_group_heartbeat_request::TopicPartitions {
        topic_id: T.into(),
        partitions: owned.to_vec(),
        ..Default::default()
    };
    Beat {
        group_id: text("g"),
        member_id: text(member),
        member_epoch,
        rebalance_timeout_ms: REBALANCE as i32,
        subscribed_topic_names: Some(vec![text("t")]),
        topic_partitions: Some(if owned.is_empty() {
            Vec::new()
        } else {
            vec![topic]
        }),
        ..Default::default()
    }
}

pub(super) fn static_beat(member: &str, epoch: i32) -> Beat {
    Beat {
        instance_id: Some(text("i")),
        ..beat(member, epoch, &[])
    }
}

pub(super) fn regex_beat(member: &str, epoch: i32, regex: &str) -> Beat {
    Beat {
        subscribed_topic_names: Some(Vec::new()),
        subscribed_topic_regex: Some(text(regex)),
        ..beat(member, epoch, &[])
    }
}

pub(super) fn commit(member: &str, epoch: i32, offsets: &[(i32, i64)]) -> OffsetCommitRequestData {
    let partitions = offsets.iter().map(|&(partition_index, committed_offset)| {
        offset_commit_request::OffsetCommitRequestPartition {
            partition_index,
            committed_offset,
            ..Default::default()
        }
    });
    OffsetCommitRequestData {
        group_id: text("g"),
        member_id: text(member),
        generation_id_or_member_epoch: epoch,
        topics: vec![offset_commit_request::OffsetCommitRequestTopic {
            name: text("t"),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    }
}

pub(super) fn fetch(version: i16, partitions: &[i32]) -> OffsetFetchRequestData {
    let partition_indexes = partitions.to_vec();
    if version < 8 {
        let topic = offset_fetch_request::OffsetFetchRequestTopic {
            name: text("t"),
            partition_indexes,
            ..Default::default()
        };
        return OffsetFetchRequestData {
            group_id: text("g"),
            topics: Some(vec![topic]),
            ..Default::default()
        };
    }
    let mut topic = offset_fetch_request::OffsetFetchRequestTopics {
        partition_indexes,
        ..Default::default()
    };
    match version {
        10.. => topic.topic_id = T.into(),
        _ => topic.name = text("t"),
    }
    let group = offset_fetch_request::OffsetFetchRequestGroup {
        group_id: text("g"),
        topics: Some(vec![topic]),
        ..Default::default()
    };
    OffsetFetchRequestData {
        groups: vec![group],
        ..Default::default()
    }
}

impl World {
    /// Forms generation 1 of a classic group whose only member owns all of `t`.
    pub(super) fn first_member(&mut self, request: &Join) -> String {
        let version = if request.group_instance_id.is_some() {
            9
        } else {
            3
        };
        let joined = self.call(version, request);
        let id = joined.member_id.to_string();
        assert_eq!(
            self.sync(&Sync {
                protocol_type: Some(request.protocol_type.clone()),
                ..sync(&id, joined.generation_id, &[(&id, vec![0, 1, 2, 3])])
            }),
            Ok(vec![0, 1, 2, 3])
        );
        id
    }

    pub(super) fn member_id(&mut self) -> String {
        let response = self.call(9, &join(""));
        assert_eq!(error(response.error_code), E::MemberIdRequired);
        response.member_id.to_string()
    }

    #[track_caller]
    pub(super) fn join(&mut self, request: &Join) -> Result<i32, E> {
        let response = self.call(9, request);
        match error(response.error_code) {
            E::None => Ok(response.generation_id),
            error => Err(error),
        }
    }

    #[track_caller]
    pub(super) fn sync(&mut self, request: &Sync) -> Result<Vec<i32>, E> {
        synced(&self.call(5, request))
    }

    pub(super) fn heartbeat(&mut self, member: &str, generation_id: i32) -> E {
        let request = HeartbeatRequestData {
            group_id: text("g"),
            member_id: text(member),
            generation_id,
            ..Default::default()
        };
        error(self.call(4, &request).error_code)
    }

    pub(super) fn leave(&mut self, member: &str) -> E {
        let request = LeaveGroupRequestData {
            group_id: text("g"),
            member_id: text(member),
            ..Default::default()
        };
        error(self.call(2, &request).error_code)
    }

    /// Returns the member's epoch and its partitions of all topics.
    pub(super) fn beat(&mut self, request: &Beat) -> Result<(i32, Vec<i32>), E> {
        let response = self.call(1, request);
        let topics = response.assignment.unwrap_or_default().topic_partitions;
        match error(response.error_code) {
            E::None => Ok((
                response.member_epoch,
                topics
                    .into_iter()
                    .flat_map(|topic| topic.partitions)
                    .collect(),
            )),
            error => Err(error),
        }
    }

    pub(super) fn commit_all(&mut self, version: i16, request: &OffsetCommitRequestData) -> Vec<E> {
        let topics = self.call(version, request).topics.into_iter();
        topics
            .flat_map(|topic| topic.partitions)
            .map(|partition| error(partition.error_code))
            .collect()
    }

    pub(super) fn commit(&mut self, member: &str, epoch: i32, partition: i32, offset: i64) -> E {
        self.commit_all(9, &commit(member, epoch, &[(partition, offset)]))[0]
    }

    pub(super) fn offsets(&mut self) -> Vec<(i32, i64)> {
        let request = OffsetFetchRequestData {
            topics: None,
            ..fetch(7, &[])
        };
        let partitions = self
            .call(7, &request)
            .topics
            .into_iter()
            .flat_map(|topic| topic.partitions);
        partitions
            .map(|partition| (partition.partition_index, partition.committed_offset))
            .collect()
    }

    /// Returns the type and state of the group.
    pub(super) fn state(&mut self) -> String {
        let groups = self.call(5, &ListGroupsRequestData::default()).groups;
        groups.first().map_or_else(
            || "absent".into(),
            |group| format!("{} {}", group.group_type, group.group_state),
        )
    }

    pub(super) fn describe(&mut self, version: i16) -> describe_groups_response::DescribedGroup {
        let request = DescribeGroupsRequestData {
            groups: vec![text("g")],
            ..Default::default()
        };
        self.call(version, &request).groups.remove(0)
    }

    pub(super) fn describe_consumer(&mut self) -> consumer_group_describe_response::DescribedGroup {
        let request = ConsumerGroupDescribeRequestData {
            group_ids: vec![text("g")],
            ..Default::default()
        };
        self.call(1, &request).groups.remove(0)
    }

    pub(super) fn delete_group(&mut self) -> E {
        let request = DeleteGroupsRequestData {
            groups_names: vec![text("g")],
            ..Default::default()
        };
        error(self.call(2, &request).results[0].error_code)
    }
}
