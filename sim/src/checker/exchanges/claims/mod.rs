//! What each message says is stored.
//!
//! Produce responses, the fetches of a partition's followers and the proposals of uploads have no row. CommitDurable, MatchSound and
//! RemoteLog compare them with the disks and the object store at each commit. Neither have the schema registry's commands, which
//! travel inside ReadShareGroupState: MemoryReplay and the registry's own checkers cover their ids.

mod coordinators;
mod metadata;

use std::fmt;

use seedlog_core::{
    controller::image::MetadataImage,
    ids::Uuid,
    protocol::{ApiKey, RequestBody, messages as m},
};

use self::coordinators::*;
pub(crate) use self::metadata::MetadataClaim;
use self::metadata::*;
use super::{Exchange, RequestFrame, Row, error_codes::ErrorCodes, find};

const METADATA_TOPIC_ID: Uuid = Uuid(1_u128.to_be_bytes());

#[derive(Debug)]
pub(crate) enum Claim {
    /// The node will not vote for another candidate in this epoch.
    Vote {
        epoch: i32,
        candidate: i32,
    },
    /// The node has the metadata log below this offset.
    MetadataLog(i64),
    Metadata(MetadataClaim),
    /// A coordinator's topic has one of these records, in the partition of `owner`.
    Record {
        topic: &'static str,
        owner: String,
        any_of: Vec<Wanted>,
    },
    /// The sender is still the coordinator of this transactional id: it has committed a record since the request arrived.
    Verification(String),
    /// The coordinator of this epoch has committed a transaction's outcome.
    Decision(m::write_txn_markers_request::WritableTxnMarker),
    Marker {
        directory: String,
        producer_id: i64,
    },
    LogStart {
        topic: String,
        partition: i32,
        offset: i64,
    },
}

/// A record with a key, and a value that fits.
pub(crate) struct Wanted {
    pub(super) what: String,
    pub(super) key: Vec<u8>,
    /// `None` wants a tombstone, or no record at all.
    pub(super) fits: Option<Box<Fits>>,
}

type Fits = dyn Fn(&[u8]) -> Option<bool>;

impl fmt::Debug for Wanted {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.what)
    }
}

#[derive(Debug)]
pub(super) struct Claims {
    /// The committed metadata, for the names and ids of topics.
    image: MetadataImage,
    found: Vec<Claim>,
}

pub(crate) fn claims_of_response(exchange: &Exchange, image: &MetadataImage) -> Vec<Claim> {
    let Some((_, row)) = find(ROWS, exchange.request.api) else {
        return Vec::new();
    };
    let mut claims = Claims {
        image: image.clone(),
        found: Vec::new(),
    };
    row(exchange, &mut claims);
    claims.found
}

/// Returns what a node says with a request to another.
pub(crate) fn claims_of_request(request: &RequestFrame) -> Vec<Claim> {
    use ApiKey::{BeginQuorumEpoch, Fetch, WriteTxnMarkers};
    if !matches!(request.api, BeginQuorumEpoch | Fetch | WriteTxnMarkers) {
        return Vec::new();
    }
    match request.decode() {
        Some(RequestBody::BeginQuorumEpoch(request)) => {
            let partitions = request.topics.iter().flat_map(|it| &it.partitions);
            let own_vote = |it: &m::begin_quorum_epoch_request::PartitionData| Claim::Vote {
                epoch: it.leader_epoch,
                candidate: it.leader_id,
            };
            partitions.map(own_vote).collect()
        }
        Some(RequestBody::Fetch(request)) => {
            let topics = request.topics.iter();
            let metadata = topics.filter(|it| Uuid::from(it.topic_id) == METADATA_TOPIC_ID);
            let partitions = metadata.flat_map(|it| it.partitions.iter());
            partitions
                .map(|it| Claim::MetadataLog(it.fetch_offset))
                .collect()
        }
        Some(RequestBody::WriteTxnMarkers(request)) => {
            request.markers.into_iter().map(Claim::Decision).collect()
        }
        _ => Vec::new(),
    }
}

pub(super) const ROWS: &[Row<Claims>] = &[
    // Partitions and the quorum.
    row!(Vote, vote),
    row!(WriteTxnMarkers, markers),
    row!(DeleteRecords, log_starts),
    // The controller.
    row!(BrokerRegistration, registration),
    row!(BrokerHeartbeat, unfencing),
    row!(UnregisterBroker, unregistration),
    row!(AlterPartition, partition_epochs),
    row!(AllocateProducerIds, producer_id_block),
    row!(CreateTopics, new_topics),
    row!(DeleteTopics, deleted_topics),
    row!(CreatePartitions, new_partitions),
    row!(AlterPartitionReassignments, reassignments),
    row!(ElectLeaders, elections),
    row!(AlterConfigs, replaced_configs),
    row!(IncrementalAlterConfigs, changed_configs),
    row!(CreateAcls, new_acls),
    row!(DeleteAcls, deleted_acls),
    row!(AlterClientQuotas, quotas),
    row!(AlterUserScramCredentials, credentials),
    row!(UpdateFeatures, features),
    row!(AddRaftVoter, added_voter),
    row!(RemoveRaftVoter, removed_voter),
    // Groups. As in Kafka, a classic group stores no JoinGroup or LeaveGroup until its next generation is stable or empty.
    row!(SyncGroup, generation),
    row!(ConsumerGroupHeartbeat, member_epoch),
    row!(OffsetCommit, committed_offsets),
    row!(OffsetFetch, fetched_offsets),
    row!(OffsetDelete, deleted_offsets),
    row!(DeleteGroups, deleted_groups),
    // Transactions.
    row!(InitProducerId, producer),
    row!(AddPartitionsToTxn, added_partitions),
    row!(AddOffsetsToTxn, added_offsets),
    row!(TxnOffsetCommit, pending_offsets),
    row!(EndTxn, outcome),
    // Share groups.
    row!(ShareGroupHeartbeat, share_group_epoch),
    row!(ShareFetch, accepted_with_fetch),
    row!(ShareAcknowledge, accepted),
    row!(AlterShareGroupOffsets, altered_share_offsets),
    row!(DeleteShareGroupOffsets, deleted_share_offsets),
    row!(InitializeShareGroupState, initialized_state),
    row!(ReadShareGroupState, state_leader),
    row!(WriteShareGroupState, written_state),
    row!(DeleteShareGroupState, deleted_state),
];

fn vote(request: &m::VoteRequestData, response: &m::VoteResponseData, claims: &mut Claims) {
    let requested = request.topics.iter().flat_map(|it| &it.partitions);
    let results = response.topics.iter().flat_map(|it| &it.partitions);
    for (requested, result) in requested.zip(results) {
        if result.vote_granted && !requested.pre_vote {
            claims.found.push(Claim::Vote {
                epoch: requested.replica_epoch,
                candidate: requested.replica_id,
            });
        }
    }
}

fn markers(
    _: &m::WriteTxnMarkersRequestData,
    response: &m::WriteTxnMarkersResponseData,
    claims: &mut Claims,
) {
    for marker in &response.markers {
        for topic in &marker.topics {
            for partition in topic.partitions.iter().filter(|it| it.error_code == 0) {
                claims.found.push(Claim::Marker {
                    directory: format!("{}-{}", topic.name.as_str(), partition.partition_index),
                    producer_id: marker.producer_id,
                });
            }
        }
    }
}

fn log_starts(
    _: &m::DeleteRecordsRequestData,
    response: &m::DeleteRecordsResponseData,
    claims: &mut Claims,
) {
    for topic in &response.topics {
        for partition in topic.partitions.iter().filter(|it| it.error_code == 0) {
            claims.found.push(Claim::LogStart {
                topic: topic.name.as_str().to_owned(),
                partition: partition.partition_index,
                offset: partition.low_watermark,
            });
        }
    }
}

fn is_success(response: &impl ErrorCodes) -> bool {
    response.error_codes().is_success()
}
