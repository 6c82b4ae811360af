//! Builds DescribeQuorum responses.

use crate::{
    protocol::{
        ErrorCode,
        messages::quorum::{
            describe_quorum_request as wire_request, describe_quorum_response as wire_response,
        },
    },
    raft::{
        description::{QuorumDescription, ReplicaProgress},
        voters::VoterSet,
    },
};

use super::{PARTITION, TOPIC, listeners, only, text, topic};

/// Returns whether a DescribeQuorum request is for the metadata partition.
#[must_use]
pub(crate) fn requests_metadata_quorum(request: &wire_request::DescribeQuorumRequestData) -> bool {
    let partition = only(
        &request.topics,
        |topic| (topic.topic_name.as_str() == TOPIC, &topic.partitions[..]),
        |partition| partition.partition_index,
    );
    partition.is_ok()
}

/// Builds the response to a DescribeQuorum request for any other partition.
#[must_use]
pub(crate) fn unknown_quorum(
    request: &wire_request::DescribeQuorumRequestData,
) -> wire_response::DescribeQuorumResponseData {
    let partition = |partition: &wire_request::PartitionData| {
        wire_response::PartitionData::default()
            .with_partition_index(partition.partition_index)
            .with_error_code(ErrorCode::UnknownTopicOrPartition.code())
            .with_error_message(Some(text(
                "This server does not host this topic-partition.",
            )))
    };
    let topics = request.topics.iter().map(|topic| {
        wire_response::TopicData::default()
            .with_topic_name(topic.topic_name.clone())
            .with_partitions(topic.partitions.iter().map(partition).collect())
    });
    ok_response().with_topics(topics.collect())
}

/// Builds the DescribeQuorum response for the metadata partition. Without a description, it reports that this node is not the
/// leader.
#[must_use]
pub fn describe_quorum_response(
    description: Option<&QuorumDescription>,
    voters: &VoterSet,
    version: i16,
) -> wire_response::DescribeQuorumResponseData {
    let data = ok_response();
    let partition = wire_response::PartitionData::default().with_partition_index(PARTITION);
    let Some(described) = description else {
        let partition = partition
            .with_error_code(ErrorCode::NotLeaderOrFollower.code())
            .with_error_message(Some(text("This node does not lead the quorum.")))
            .with_leader_id(super::NOBODY);
        return data.with_topics(vec![metadata(partition)]);
    };
    let state = |progress: &ReplicaProgress| state(progress, version);
    let partition = partition
        .with_error_message(Some(text("")))
        .with_leader_id(described.leader.0)
        .with_leader_epoch(described.epoch.0)
        .with_high_watermark(described.high_watermark)
        .with_current_voters(described.voters.iter().map(state).collect())
        .with_observers(described.observers.iter().map(state).collect());
    let data = data.with_topics(vec![metadata(partition)]);
    if version < NODES_FROM {
        return data;
    }
    let nodes = voters.iter().map(|voter| {
        let listeners = listeners(&voter.endpoints).map(|(name, host, port)| {
            wire_response::Listener::default()
                .with_name(name)
                .with_host(host)
                .with_port(port)
        });
        wire_response::Node::default()
            .with_node_id(voter.id.0)
            .with_listeners(listeners.collect())
    });
    data.with_nodes(nodes.collect())
}

/// The first version with times of fetches.
const TIMES_FROM: i16 = 1;
/// The first version with directory ids and the nodes' listeners.
const NODES_FROM: i16 = 2;

/// A response without a top-level error. Kafka sends an empty error message, although null is allowed.
fn ok_response() -> wire_response::DescribeQuorumResponseData {
    wire_response::DescribeQuorumResponseData::default().with_error_message(Some(text("")))
}

fn metadata(partition: wire_response::PartitionData) -> wire_response::TopicData {
    wire_response::TopicData::default()
        .with_topic_name(topic())
        .with_partitions(vec![partition])
}

fn state(progress: &ReplicaProgress, version: i16) -> wire_response::ReplicaState {
    let mut state = wire_response::ReplicaState::default()
        .with_replica_id(progress.replica.id.0)
        .with_log_end_offset(progress.log_end);
    if version >= TIMES_FROM {
        state = state
            .with_last_fetch_timestamp(progress.last_fetch.as_millis())
            .with_last_caught_up_timestamp(progress.last_caught_up.as_millis());
    }
    if version >= NODES_FROM {
        state = state.with_replica_directory_id(progress.replica.directory.into());
    }
    state
}
