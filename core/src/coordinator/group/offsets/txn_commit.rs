//! TxnOffsetCommit: an OffsetCommit whose records belong to a transaction.

use crate::{
    batch::{NO_SEQUENCE, ProducerState},
    coordinator::group::{Group, step::Step},
    protocol::{
        ErrorCode,
        messages::{
            OffsetCommitRequestData, TxnOffsetCommitRequestData, TxnOffsetCommitResponseData,
            offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
            txn_offset_commit_response::{
                TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
            },
        },
    },
};

/// The OffsetCommit version that names topics and accepts members of both protocols.
const EQUIVALENT_VERSION: i16 = 9;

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
    let results = super::commit(group, step, EQUIVALENT_VERSION, &plain).topics;
    let mut response = txn_commit_error(request, version, ErrorCode::None);
    let partitions = response
        .topics
        .iter_mut()
        .flat_map(|topic| &mut topic.partitions);
    for (partition, result) in partitions.zip(results.iter().flat_map(|topic| &topic.partitions)) {
        partition.error_code = match ErrorCode::from_code(result.error_code) {
            Some(ErrorCode::GroupIdNotFound | ErrorCode::StaleMemberEpoch) => {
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
        TxnOffsetCommitResponseTopic::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    TxnOffsetCommitResponseData::default().with_topics(topics.collect())
}
