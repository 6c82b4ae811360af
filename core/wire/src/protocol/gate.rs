//! Down-converts responses by resetting the fields that an older version lacks.
//!
//! Handlers fill responses for the newest version, but the wire crate rejects a non-ignorable field that is set in a version
//! without it.

use kacrab_protocol::KafkaUuid;

use super::messages::{
    ApiVersionsResponseData, DescribeClusterResponseData, DescribeGroupsResponseData,
    DescribeQuorumResponseData, DescribeShareGroupOffsetsResponseData, ElectLeadersResponseData,
    FindCoordinatorResponseData, JoinGroupResponseData, LeaveGroupResponseData,
    ListOffsetsResponseData, MetadataResponseData, OffsetFetchResponseData,
    ReadShareGroupStateSummaryResponseData, ShareAcknowledgeResponseData,
    offset_fetch_response::{OffsetFetchResponsePartition, OffsetFetchResponseTopic},
};

/// Kafka's value for authorized operations that were not requested.
const OPERATIONS_UNKNOWN: i32 = i32::MIN;
/// Kafka's endpoint type of brokers.
const ENDPOINT_BROKERS: i8 = 1;

pub(super) fn list_offsets(response: &mut ListOffsetsResponseData, version: i16) {
    if version < 4 {
        for partition in response
            .topics
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions)
        {
            partition.leader_epoch = -1;
        }
    }
}

pub(super) fn metadata(response: &mut MetadataResponseData, version: i16) {
    if !(8..=10).contains(&version) {
        response.cluster_authorized_operations = OPERATIONS_UNKNOWN;
    }
    if version < 8 {
        for topic in &mut response.topics {
            topic.topic_authorized_operations = OPERATIONS_UNKNOWN;
        }
    }
}

pub(super) fn api_versions(response: &mut ApiVersionsResponseData, version: i16) {
    if version < 4 {
        // Older readers fail on a range that starts at 0 (KAFKA-17011), so Kafka leaves the
        // feature out.
        response
            .supported_features
            .retain(|feature| feature.min_version != 0);
    }
}

pub(super) fn describe_cluster(response: &mut DescribeClusterResponseData, version: i16) {
    if version < 1 {
        response.endpoint_type = ENDPOINT_BROKERS;
    }
    if version < 2 {
        for broker in &mut response.brokers {
            broker.is_fenced = false;
        }
    }
}

pub(super) fn find_coordinator(response: &mut FindCoordinatorResponseData, version: i16) {
    if version < 4
        && let Some(first) = response.coordinators.drain(..).next()
    {
        response.error_code = first.error_code;
        response.error_message = first.error_message;
        response.node_id = first.node_id;
        response.host = first.host;
        response.port = first.port;
    }
}

pub(super) fn elect_leaders(response: &mut ElectLeadersResponseData, version: i16) {
    if version < 1 {
        response.error_code = 0;
    }
}

pub(super) fn describe_quorum(response: &mut DescribeQuorumResponseData, version: i16) {
    if version >= 2 {
        return;
    }
    response.error_message = None;
    response.nodes.clear();
    let partitions = response.topics.iter_mut();
    for partition in partitions.flat_map(|topic| &mut topic.partitions) {
        partition.error_message = None;
        let voters = partition.current_voters.iter_mut();
        for replica in voters.chain(&mut partition.observers) {
            replica.replica_directory_id = KafkaUuid::ZERO;
            if version < 1 {
                replica.last_fetch_timestamp = -1;
                replica.last_caught_up_timestamp = -1;
            }
        }
    }
}

pub(super) fn offset_fetch(response: &mut OffsetFetchResponseData, version: i16) {
    if version >= 8 {
        return;
    }
    let Some(group) = response.groups.drain(..).next() else {
        return;
    };
    response.error_code = group.error_code;
    // Version 1 has no top-level error: each partition carries it.
    let group_error = (version < 2 && group.error_code != 0).then_some(group.error_code);
    for topic in group.topics {
        let partitions = topic.partitions.into_iter().map(|partition| {
            OffsetFetchResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_committed_offset(partition.committed_offset)
                .with_committed_leader_epoch(partition.committed_leader_epoch)
                .with_metadata(partition.metadata)
                .with_error_code(group_error.unwrap_or(partition.error_code))
        });
        let topic = OffsetFetchResponseTopic::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect());
        response.topics.push(topic);
    }
}

pub(super) fn join_group(response: &mut JoinGroupResponseData, version: i16) {
    if version < 7 {
        response.protocol_name.get_or_insert_default();
    } else {
        response.protocol_name.take_if(|name| name.is_empty());
    }
    if version < 9 {
        response.skip_assignment = false;
    }
}

pub(super) fn leave_group(response: &mut LeaveGroupResponseData, version: i16) {
    if version < 3
        && let Some(member) = response.members.drain(..).next()
        && response.error_code == 0
    {
        response.error_code = member.error_code;
    }
}

pub(super) fn describe_groups(response: &mut DescribeGroupsResponseData, version: i16) {
    for group in &mut response.groups {
        if version < 3 {
            group.authorized_operations = OPERATIONS_UNKNOWN;
        }
        if version < 6 {
            group.error_message = None;
        }
    }
}

pub(super) const fn share_acknowledge(response: &mut ShareAcknowledgeResponseData, version: i16) {
    if version < 2 {
        response.acquisition_lock_timeout_ms = 0;
    }
}

pub(super) fn share_state_summary(
    response: &mut ReadShareGroupStateSummaryResponseData,
    version: i16,
) {
    if version < 1 {
        let partitions = response
            .results
            .iter_mut()
            .flat_map(|topic| &mut topic.partitions);
        partitions.for_each(|partition| partition.delivery_complete_count = -1);
    }
}

pub(super) fn share_offsets(response: &mut DescribeShareGroupOffsetsResponseData, version: i16) {
    if version < 1 {
        let topics = response
            .groups
            .iter_mut()
            .flat_map(|group| &mut group.topics);
        topics
            .flat_map(|topic| &mut topic.partitions)
            .for_each(|partition| partition.lag = -1);
    }
}
