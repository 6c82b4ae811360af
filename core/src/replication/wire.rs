//! Converts between this module's types and Kafka's Fetch, ListOffsets and AlterPartition messages.

use std::collections::BTreeMap;

use super::{
    AlterPartitionCall, EpochEnd, FetchedPartition, LeaderOffset, LeaderOffsetRequest,
    PartitionAltered, ReplicaFetchRequest, ReplicaFetchResponse, TopicIdPartition,
};
use crate::{
    ids::{Epoch, NodeId, Offset, TopicName, Uuid},
    log::Removals,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            AlterPartitionRequestData, AlterPartitionResponseData, FetchRequestData,
            FetchResponseData, ListOffsetsPartition, ListOffsetsRequestData,
            ListOffsetsResponseData, ListOffsetsTopic, alter_partition_request,
            wire::{fetch_request, fetch_response},
        },
        private::RemovalOffset,
    },
};

/// The version of Fetch that followers send.
pub const FETCH: i16 = 18;
/// The version of ListOffsets that followers send.
pub(crate) const LIST_OFFSETS: i16 = 11;

/// ListOffsets' timestamp for the log end.
const LATEST: i64 = -1;
/// ListOffsets' timestamp for the log start.
const EARLIEST_LOCAL: i64 = -4;
const UNKNOWN: i32 = -1;

/// A follower's identity and fetch size limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The follower's broker id.
    pub node: NodeId,
    /// The broker epoch, which fences fetches from earlier incarnations (KIP-903).
    pub broker_epoch: i64,
    /// Its log directory (KIP-858).
    pub directory: Uuid,
    /// `replica.fetch.max.bytes`.
    pub partition_bytes_max: i32,
    /// `replica.fetch.response.max.bytes`.
    pub response_bytes_max: i32,
    /// `replica.fetch.min.bytes`.
    pub response_bytes_min: i32,
}

/// Builds a Fetch request.
#[must_use]
pub fn fetch_request(follower: &Follower, request: &ReplicaFetchRequest) -> FetchRequestData {
    let mut topics: BTreeMap<Uuid, Vec<fetch_request::FetchPartition>> = BTreeMap::new();
    for want in &request.wanted {
        let position = &want.position;
        let partition = fetch_request::FetchPartition::default()
            .with_partition(want.partition.partition)
            .with_current_leader_epoch(position.leader_epoch.0)
            .with_fetch_offset(position.offset)
            .with_last_fetched_epoch(position.last_fetched_epoch.map_or(UNKNOWN, |epoch| epoch.0))
            .with_log_start_offset(position.log_start)
            .with_partition_max_bytes(follower.partition_bytes_max)
            .with_replica_directory_id(follower.directory.into())
            .with_high_watermark(position.high_watermark);
        topics
            .entry(want.partition.topic_id)
            .or_default()
            .push(partition);
    }
    let mut forgotten: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    for partition in &request.forgotten {
        forgotten
            .entry(partition.topic_id)
            .or_default()
            .push(partition.partition);
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        fetch_request::FetchTopic::default()
            .with_topic_id(topic_id.into())
            .with_partitions(partitions)
    });
    let forgotten = forgotten.into_iter().map(|(topic_id, partitions)| {
        fetch_request::ForgottenTopic::default()
            .with_topic_id(topic_id.into())
            .with_partitions(partitions)
    });
    let replica = fetch_request::ReplicaState::default()
        .with_replica_id(follower.node.0)
        .with_replica_epoch(follower.broker_epoch);
    FetchRequestData::default()
        .with_replica_state(replica)
        .with_max_wait_ms(i32::try_from(request.max_wait_ms).unwrap_or(i32::MAX))
        .with_min_bytes(follower.response_bytes_min)
        .with_max_bytes(follower.response_bytes_max)
        .with_session_id(request.session_id)
        .with_session_epoch(request.session_epoch)
        .with_topics(topics.collect())
        .with_forgotten_topics_data(forgotten.collect())
}

/// Converts a Fetch response.
#[must_use]
pub fn fetch_response(response: FetchResponseData) -> ReplicaFetchResponse {
    let mut partitions = Vec::new();
    for topic in response.responses {
        let topic_id = Uuid::from(topic.topic_id);
        for partition in topic.partitions {
            let key = TopicIdPartition {
                topic_id,
                partition: partition.partition_index,
            };
            partitions.push((key, fetched(partition)));
        }
    }
    ReplicaFetchResponse {
        error: code(response.error_code),
        session_id: response.session_id,
        partitions,
    }
}

/// Reads the removal offsets of the partitions that were fetched from below them.
pub(crate) fn removals(response: &FetchResponseData) -> BTreeMap<TopicIdPartition, Removals> {
    let mut removals = BTreeMap::new();
    for topic in &response.responses {
        for partition in &topic.partitions {
            let Some(RemovalOffset { end, swaps }) = RemovalOffset::read(partition) else {
                continue;
            };
            let key = TopicIdPartition {
                topic_id: Uuid::from(topic.topic_id),
                partition: partition.partition_index,
            };
            removals.insert(key, Removals { end, swaps });
        }
    }
    removals
}

fn fetched(partition: fetch_response::PartitionData) -> FetchedPartition {
    let diverging = &partition.diverging_epoch;
    let parts_at = (diverging.epoch >= 0 || diverging.end_offset >= 0).then_some(EpochEnd {
        epoch: Epoch(diverging.epoch),
        end_offset: diverging.end_offset,
    });
    FetchedPartition {
        error: code(partition.error_code),
        high_watermark: partition.high_watermark,
        log_start: partition.log_start_offset,
        diverging: parts_at,
        records: partition.records.unwrap_or_default(),
    }
}

/// An unknown error code is treated as retriable.
fn code(code: i16) -> ErrorCode {
    ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError)
}

/// Builds a ListOffsets request for one partition.
#[must_use]
pub(crate) fn offset_request(
    follower: &Follower,
    topic: &TopicName,
    request: &LeaderOffsetRequest,
) -> ListOffsetsRequestData {
    let timestamp = match request.question.which {
        LeaderOffset::End => LATEST,
        LeaderOffset::Start => EARLIEST_LOCAL,
    };
    let partition = ListOffsetsPartition {
        partition_index: request.partition.partition,
        current_leader_epoch: request.question.leader_epoch.0,
        timestamp,
        ..ListOffsetsPartition::default()
    };
    let topic = ListOffsetsTopic {
        name: KafkaString::from(topic.as_str().to_owned()),
        partitions: vec![partition],
        ..ListOffsetsTopic::default()
    };
    ListOffsetsRequestData {
        replica_id: follower.node.0,
        topics: vec![topic],
        ..ListOffsetsRequestData::default()
    }
}

/// Returns the offset in a ListOffsets response for one partition.
///
/// # Errors
/// The leader's error code.
pub(crate) fn offset_response(response: &ListOffsetsResponseData) -> Result<Offset, ErrorCode> {
    let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let partition = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
    match code(partition.error_code) {
        ErrorCode::None => Ok(partition.offset),
        error => Err(error),
    }
}

/// Builds an AlterPartition request.
#[must_use]
pub(crate) fn alter_request(
    node: NodeId,
    broker_epoch: i64,
    request: &AlterPartitionCall,
) -> AlterPartitionRequestData {
    let mut topics: BTreeMap<Uuid, Vec<alter_partition_request::PartitionData>> = BTreeMap::new();
    for alteration in &request.alterations {
        let proposal = &alteration.proposal;
        let member = |member: &super::IsrMember| {
            alter_partition_request::BrokerState::default()
                .with_broker_id(member.node.0)
                .with_broker_epoch(member.broker_epoch)
        };
        let partition = alter_partition_request::PartitionData::default()
            .with_partition_index(alteration.partition.partition)
            .with_leader_epoch(proposal.id.leader_epoch.0)
            .with_partition_epoch(proposal.partition_epoch)
            .with_new_isr_with_epochs(proposal.isr.iter().map(member).collect());
        topics
            .entry(alteration.partition.topic_id)
            .or_default()
            .push(partition);
    }
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        alter_partition_request::TopicData::default()
            .with_topic_id(topic_id.into())
            .with_partitions(partitions)
    });
    AlterPartitionRequestData::default()
        .with_broker_id(node.0)
        .with_broker_epoch(broker_epoch)
        .with_topics(topics.collect())
}

/// Converts an AlterPartition response.
///
/// # Errors
/// The top-level error code.
pub(crate) fn alter_response(
    response: &AlterPartitionResponseData,
) -> Result<Vec<PartitionAltered>, ErrorCode> {
    let whole = code(response.error_code);
    if whole != ErrorCode::None {
        return Err(whole);
    }
    let altered = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| PartitionAltered {
            partition: TopicIdPartition {
                topic_id: Uuid::from(topic.topic_id),
                partition: partition.partition_index,
            },
            error: code(partition.error_code),
            leader_epoch: Epoch(partition.leader_epoch),
            partition_epoch: partition.partition_epoch,
        })
    });
    Ok(altered.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_diverging_epoch_is_passed_on_so_that_its_records_are_not_appended() {
        for (epoch, end_offset) in [(3, -1), (-1, 3)] {
            let mut partition = fetch_response::PartitionData::default();
            let diverging = &mut partition.diverging_epoch;
            (diverging.epoch, diverging.end_offset) = (epoch, end_offset);
            assert!(fetched(partition).diverging.is_some());
        }
    }

    #[test]
    fn diverging_epoch_is_absent_only_if_both_of_its_fields_are() {
        for (epoch, end_offset, diverges) in [(0, -1, true), (-1, 0, true), (-1, -1, false)] {
            let mut partition = fetch_response::PartitionData::default();
            let diverging = &mut partition.diverging_epoch;
            (diverging.epoch, diverging.end_offset) = (epoch, end_offset);
            let topic =
                fetch_response::FetchableTopicResponse::default().with_partitions(vec![partition]);
            let response = fetch_response(FetchResponseData::default().with_responses(vec![topic]));
            assert_eq!(response.partitions[0].1.diverging.is_some(), diverges);
        }
    }

    #[test]
    fn forgotten_partitions_are_grouped_by_topic() {
        let follower = Follower {
            node: NodeId(1),
            broker_epoch: 1,
            directory: Uuid::ZERO,
            partition_bytes_max: 1,
            response_bytes_max: 1,
            response_bytes_min: 1,
        };
        let forgotten = [(1, 0), (2, 5), (1, 3)];
        let request = ReplicaFetchRequest {
            number: 1,
            session_id: 1,
            session_epoch: 1,
            max_wait_ms: 1,
            wanted: Vec::new(),
            forgotten: forgotten
                .map(|(id, index)| TopicIdPartition::new(Uuid([id; 16]), index))
                .into(),
        };
        let topics = fetch_request(&follower, &request).forgotten_topics_data;
        let topics = topics
            .into_iter()
            .map(|it| (Uuid::from(it.topic_id).0[0], it.partitions));
        assert_eq!(Vec::from_iter(topics), [(1, vec![0, 3]), (2, vec![5])]);
    }

    #[test]
    fn alter_partition_fails_as_a_whole_with_a_top_level_error() {
        let response =
            |code| alter_response(&AlterPartitionResponseData::default().with_error_code(code));
        assert_eq!(response(0), Ok(Vec::new()));
        assert_eq!(response(41), Err(ErrorCode::NotController));
    }
}
