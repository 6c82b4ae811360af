//! Converts Fetch messages for the metadata log.
//!
//! The leader uses the hot path's structs, in which records are slots. The follower uses the wire crate's.

use crate::{
    ids::{NodeId, Offset, Uuid},
    protocol::{
        EpochEndOffset, FetchPartitionResponse, FetchRecords, FetchRequest, FetchResponse,
        FetchTopicResponse, LeaderIdAndEpoch, NodeEndpoint, SmallArray,
        SnapshotId as WireSnapshotId,
        messages::{FetchRequestData, FetchResponseData, wire},
    },
    raft::{
        messages::{
            FetchLogReply, FetchLogRequest, FetchOutcome, LogPosition, PeerReply, ReplyBody,
        },
        snapshot::SnapshotId,
        voters::{Endpoint, ReplicaKey},
    },
    storage::Part,
};

use super::{
    Head, HeadPartition, PARTITION, TOPIC, WireFault, cluster, directory, epoch, epoch_or_none,
    has_top_level_error, node_or_nobody, only, read_cluster, text,
};

/// The high watermark of a sender that does not know the field (KIP-1166).
const UNKNOWN: i64 = i64::MAX;
const NONE: i64 = -1;

/// Writes a fetch.
#[must_use]
pub fn fetch_request(request: &FetchLogRequest) -> FetchRequestData {
    let last_epoch = if request.fetch.end == 0 {
        -1
    } else {
        request.fetch.epoch.0
    };
    let max_bytes = i32::try_from(request.max_bytes).unwrap_or(i32::MAX);
    let partition = wire::fetch_request::FetchPartition::default()
        .with_partition(PARTITION)
        .with_current_leader_epoch(request.epoch.0)
        .with_fetch_offset(request.fetch.end)
        .with_last_fetched_epoch(last_epoch)
        .with_partition_max_bytes(max_bytes)
        .with_replica_directory_id(request.replica.directory.into())
        .with_high_watermark(request.high_watermark.unwrap_or(UNKNOWN));
    let topic = wire::fetch_request::FetchTopic::default()
        .with_topic_id(Uuid::METADATA_TOPIC.into())
        .with_partitions(vec![partition]);
    let replica =
        wire::fetch_request::ReplicaState::default().with_replica_id(request.replica.id.0);
    FetchRequestData::default()
        .with_cluster_id(cluster(request.cluster_id.as_ref()))
        .with_replica_state(replica)
        .with_max_wait_ms(i32::try_from(request.max_wait_ms).unwrap_or(i32::MAX))
        .with_max_bytes(max_bytes)
        .with_topics(vec![topic])
}

/// Reads a fetch.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_fetch_request(request: &FetchRequest) -> Result<FetchLogRequest, WireFault> {
    let metadata = Uuid::METADATA_TOPIC.into();
    let partition = only(
        &request.topics[..],
        |topic| {
            let is_metadata = topic.topic_id == metadata || topic.topic.as_str() == TOPIC;
            (is_metadata, &topic.partitions[..])
        },
        |partition| partition.partition,
    )?;
    let end = partition.fetch_offset;
    if end < 0 {
        return Err(WireFault::Field {
            field: "FetchOffset",
        });
    }
    let last_epoch = partition.last_fetched_epoch.max(0);
    let bytes = partition.partition_max_bytes.min(request.max_bytes);
    let known = partition.high_watermark;
    Ok(FetchLogRequest {
        cluster_id: read_cluster(request.cluster_id.as_ref()),
        replica: ReplicaKey {
            // An admin tool has no replica id, and fetches like an observer.
            id: NodeId(request.replica_id),
            directory: directory(partition.replica_directory_id),
        },
        epoch: epoch(partition.current_leader_epoch, "CurrentLeaderEpoch")?,
        fetch: LogPosition {
            epoch: epoch(last_epoch, "LastFetchedEpoch")?,
            end,
        },
        high_watermark: (known != UNKNOWN).then_some(known.max(NONE)),
        max_wait_ms: u64::try_from(request.max_wait_ms).unwrap_or(0),
        max_bytes: u32::try_from(bytes).unwrap_or(0),
    })
}

/// Builds a Fetch response whose records are slot 0, and returns the parts that fill the slot.
#[must_use]
pub fn fetch_response(
    reply: &PeerReply,
    leader: Option<(NodeId, &Endpoint)>,
) -> (FetchResponse, Vec<Part>) {
    if has_top_level_error(reply) {
        let response = FetchResponse {
            error_code: reply.error,
            ..FetchResponse::default()
        };
        return (response, Vec::new());
    }
    let empty = FetchLogReply::default();
    let body = match &reply.body {
        ReplyBody::Fetch(body) => body,
        ReplyBody::Vote { .. }
        | ReplyBody::BeginQuorumEpoch
        | ReplyBody::EndQuorumEpoch
        | ReplyBody::FetchSnapshot(_) => &empty,
    };
    // An error response reveals no log offsets.
    let high_watermark = body.high_watermark.filter(|_| !reply.error.is_error());
    let mut partition = FetchPartitionResponse {
        partition_index: PARTITION,
        error_code: reply.error,
        high_watermark: high_watermark.unwrap_or(NONE),
        aborted_transactions: Some(Vec::new()),
        log_start_offset: body.log_start,
        current_leader: LeaderIdAndEpoch {
            leader_id: node_or_nobody(reply.leader),
            leader_epoch: epoch_or_none(reply.epoch),
        },
        ..FetchPartitionResponse::default()
    };
    let mut parts = Vec::new();
    match &body.news {
        FetchOutcome::Records(records) => {
            parts.clone_from(records);
            let len = parts.iter().map(Part::len).sum();
            partition.records = Some(FetchRecords { slot: 0, len });
        }
        FetchOutcome::Diverging(own) => {
            partition.diverging_epoch = EpochEndOffset {
                epoch: own.epoch.0,
                end_offset: own.end,
            };
        }
        FetchOutcome::Snapshot(id) => {
            partition.snapshot_id = WireSnapshotId {
                end_offset: id.end_offset,
                epoch: id.epoch.0,
            };
        }
    }
    let topic = FetchTopicResponse {
        topic: super::topic(),
        topic_id: Uuid::METADATA_TOPIC.into(),
        partitions: SmallArray::from(vec![partition]),
    };
    let endpoint = leader.map(|(id, at)| NodeEndpoint {
        node_id: id.0,
        host: text(&at.host),
        port: i32::from(at.port),
        rack: None,
    });
    let response = FetchResponse {
        topics: SmallArray::from(vec![topic]),
        node_endpoints: endpoint.into_iter().collect(),
        ..FetchResponse::default()
    };
    (response, parts)
}

/// Reads a Fetch response.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_fetch_response(data: &FetchResponseData) -> Result<PeerReply, WireFault> {
    let metadata = Uuid::METADATA_TOPIC.into();
    let partition = only(
        &data.responses,
        |topic| {
            let is_metadata = topic.topic_id == metadata || topic.topic.as_str() == TOPIC;
            (is_metadata, &topic.partitions[..])
        },
        |partition| partition.partition_index,
    )
    .ok();
    let head = Head {
        error: data.error_code,
        partition: partition.map(|partition| HeadPartition {
            error: partition.error_code,
            leader: partition.current_leader.leader_id,
            epoch: partition.current_leader.leader_epoch,
        }),
    };
    let body = match partition {
        Some(partition) => body(partition)?,
        None => FetchLogReply::default(),
    };
    head.read(ReplyBody::Fetch(body))
}

fn body(partition: &wire::fetch_response::PartitionData) -> Result<FetchLogReply, WireFault> {
    let diverging = &partition.diverging_epoch;
    let snapshot = &partition.snapshot_id;
    let outcome = if diverging.epoch >= 0 && diverging.end_offset >= 0 {
        FetchOutcome::Diverging(LogPosition {
            epoch: epoch(diverging.epoch, "DivergingEpoch")?,
            end: diverging.end_offset,
        })
    } else if snapshot.epoch >= 0 && snapshot.end_offset >= 0 {
        FetchOutcome::Snapshot(SnapshotId {
            end_offset: snapshot.end_offset,
            epoch: epoch(snapshot.epoch, "SnapshotId")?,
        })
    } else {
        let records = partition.records.iter().filter(|bytes| !bytes.is_empty());
        FetchOutcome::Records(records.map(|bytes| Part::Bytes(bytes.clone())).collect())
    };
    let known: Offset = partition.high_watermark;
    Ok(FetchLogReply {
        high_watermark: (known >= 0).then_some(known),
        log_start: partition.log_start_offset.max(0),
        news: outcome,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const OTHER: Uuid = Uuid([5; 16]);

    #[test]
    fn response_counts_only_for_the_metadata_topic_and_names_a_snapshot_only_with_its_epoch() {
        let read = |id: Uuid| {
            let mut partition = wire::fetch_response::PartitionData::default();
            (
                partition.snapshot_id.end_offset,
                partition.snapshot_id.epoch,
            ) = (5, -1);
            let topic = wire::fetch_response::FetchableTopicResponse::default()
                .with_topic_id(id.into())
                .with_partitions(vec![partition]);
            let response = FetchResponseData::default().with_responses(vec![topic]);
            read_fetch_response(&response).map(|reply| reply.body)
        };
        assert!(read(OTHER).is_err());
        let Ok(ReplyBody::Fetch(reply)) = read(Uuid::METADATA_TOPIC) else {
            panic!("the response is valid");
        };
        assert_eq!(reply.news, FetchOutcome::default());
    }
}
