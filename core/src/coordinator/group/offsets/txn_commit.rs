//! TxnOffsetCommit: an OffsetCommit whose records belong to a transaction.

use crate::{
    batch::{NO_SEQUENCE, ProducerState},
    coordinator::group::{Group, step::Step},
    protocol::{
        ErrorCode, KafkaUuid,
        extended::{HasTopicId, TXN_OFFSETS_BY_ID},
        messages::{
            OffsetCommitRequestData, TxnOffsetCommitRequestData, TxnOffsetCommitResponseData,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
            txn_offset_commit_response::{
                TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
            },
        },
    },
};

/// The OffsetCommit versions that accept members of both protocols.
const COMMIT_BY_NAME: i16 = 9;
const COMMIT_BY_ID: i16 = 10;

pub(in crate::coordinator::group) fn txn_commit(
    group: &mut Group,
    step: &mut Step<'_>,
    version: i16,
    request: &TxnOffsetCommitRequestData,
) -> TxnOffsetCommitResponseData {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitRequestPartition {
                partition_index: partition.partition_index,
                committed_offset: partition.committed_offset,
                committed_leader_epoch: partition.committed_leader_epoch,
                committed_metadata: partition.committed_metadata.clone(),
                ..Default::default()
            });
        OffsetCommitRequestTopic::default()
            .with_topic_id(topic.topic_id())
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let plain = OffsetCommitRequestData {
        generation_id_or_member_epoch: request.generation_id,
        member_id: request.member_id.clone(),
        group_instance_id: request.group_instance_id.clone(),
        retention_time_ms: -1,
        topics: topics.collect(),
        ..Default::default()
    };
    step.effects.producer = Some(ProducerState {
        producer_id: request.producer_id,
        producer_epoch: request.producer_epoch,
        base_sequence: NO_SEQUENCE,
    });
    let by_id = version >= TXN_OFFSETS_BY_ID;
    let equivalent = if by_id { COMMIT_BY_ID } else { COMMIT_BY_NAME };
    let results = super::commit(group, step, equivalent, &plain).topics;
    let mut response = txn_commit_error(request, version, ErrorCode::None);
    let partitions = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    for (partition, result) in partitions.zip(results.iter().flat_map(|topic| &topic.partitions)) {
        partition.error_code = match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch) if !by_id => {
                ErrorCode::IllegalGeneration.code()
            }
            _ => result.error_code,
        };
    }
    response
}

pub(crate) fn txn_commit_error(
    request: &TxnOffsetCommitRequestData,
    version: i16,
    error: ErrorCode,
) -> TxnOffsetCommitResponseData {
    let error = match error {
        // Older clients do not retry this code (KAFKA-7296).
        ErrorCode::CoordinatorLoadInProgress if version < 2 => ErrorCode::CoordinatorNotAvailable,
        _ => error,
    };
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            TxnOffsetCommitResponsePartition::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.code())
        });
        let id = if version >= TXN_OFFSETS_BY_ID {
            topic.topic_id()
        } else {
            KafkaUuid::default()
        };
        TxnOffsetCommitResponseTopic::default()
            .with_topic_id(id)
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponseData::default().with_topics(topics.collect())
}
