//! Converts Vote, BeginQuorumEpoch and EndQuorumEpoch messages.

use crate::{
    ids::{Epoch, NodeId},
    protocol::messages::quorum::{
        begin_quorum_epoch_request as begin, begin_quorum_epoch_response as begin_response,
        end_quorum_epoch_request as end, end_quorum_epoch_response as end_response,
        vote_request as vote, vote_response,
    },
    raft::{
        messages::{
            BeginQuorumEpochRequest, EndQuorumEpochRequest, LogPosition, PeerReply, ReplyBody,
            VoteRequest,
        },
        voters::{Endpoint, ReplicaKey},
    },
};

use super::{
    Head, HeadPartition, PARTITION, TOPIC, WireFault, cluster, directory, epoch, epoch_or_none,
    has_top_level_error, listeners, maybe_voter, node, node_or_nobody, only, read_cluster, text,
    topic,
};

// The three APIs have the same fields in unrelated generated types, so macros convert them.
macro_rules! metadata_partition {
    ($data:ident) => {
        only(
            &$data.topics,
            |topic| (topic.topic_name.as_str() == TOPIC, &topic.partitions[..]),
            |partition| partition.partition_index,
        )
    };
}

macro_rules! response_head {
    ($data:ident, $partition:ident) => {
        Head {
            error: $data.error_code,
            partition: $partition.map(|partition| HeadPartition {
                error: partition.error_code,
                leader: partition.leader_id,
                epoch: partition.leader_epoch,
            }),
        }
    };
}

macro_rules! leader_endpoints {
    ($data:ident) => {
        $data
            .leader_endpoints
            .iter()
            .map(|endpoint| Endpoint {
                name: endpoint.name.as_str().to_owned(),
                host: endpoint.host.as_str().to_owned(),
                port: endpoint.port,
            })
            .collect()
    };
}

macro_rules! election_response {
    ($schema:ident::$response:ident, $reply:ident, $leader:ident $(, $granted:ident)?) => {{
        let response = $schema::$response::default();
        if has_top_level_error($reply) {
            return response.with_error_code($reply.error.code());
        }
        let partition = $schema::PartitionData::default()
            .with_partition_index(PARTITION)
            .with_error_code($reply.error.code())
            .with_leader_id(node_or_nobody($reply.leader))
            .with_leader_epoch(epoch_or_none($reply.epoch))
            $(.with_vote_granted($granted))?;
        let data = $schema::TopicData::default()
            .with_topic_name(topic())
            .with_partitions(vec![partition]);
        let endpoint = $leader.map(|(id, at)| {
            $schema::NodeEndpoint::default()
                .with_node_id(id.0)
                .with_host(text(&at.host))
                .with_port(at.port)
        });
        response
            .with_topics(vec![data])
            .with_node_endpoints(endpoint.into_iter().collect())
    }};
}

/// Writes a Vote request.
#[must_use]
pub(crate) fn vote_request(request: &VoteRequest) -> vote::VoteRequestData {
    let partition = vote::PartitionData::default()
        .with_partition_index(PARTITION)
        .with_replica_epoch(request.epoch.0)
        .with_replica_id(request.candidate.id.0)
        .with_replica_directory_id(request.candidate.directory.into())
        .with_voter_directory_id(
            request
                .voter
                .map(|voter| voter.directory)
                .unwrap_or_default()
                .into(),
        )
        .with_last_offset_epoch(request.last.epoch.0)
        .with_last_offset(request.last.end)
        .with_pre_vote(request.is_pre_vote);
    let data = vote::TopicData::default()
        .with_topic_name(topic())
        .with_partitions(vec![partition]);
    vote::VoteRequestData::default()
        .with_cluster_id(cluster(request.cluster_id.as_ref()))
        .with_voter_id(node_or_nobody(request.voter.map(|voter| voter.id)))
        .with_topics(vec![data])
}

/// Reads a Vote request.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_vote_request(data: &vote::VoteRequestData) -> Result<VoteRequest, WireFault> {
    let partition = metadata_partition!(data)?;
    let end = partition.last_offset;
    if end < 0 {
        return Err(WireFault::Field {
            field: "LastOffset",
        });
    }
    Ok(VoteRequest {
        cluster_id: read_cluster(data.cluster_id.as_ref()),
        voter: maybe_voter(data.voter_id, partition.voter_directory_id),
        candidate: ReplicaKey {
            id: node(partition.replica_id, "ReplicaId")?,
            directory: directory(partition.replica_directory_id),
        },
        epoch: epoch(partition.replica_epoch, "ReplicaEpoch")?,
        last: LogPosition {
            epoch: epoch(partition.last_offset_epoch, "LastOffsetEpoch")?,
            end,
        },
        is_pre_vote: partition.pre_vote,
    })
}

/// Writes a Vote response.
#[must_use]
pub(crate) fn vote_response(
    reply: &PeerReply,
    leader: Option<(NodeId, &Endpoint)>,
) -> vote_response::VoteResponseData {
    let granted = reply.body == ReplyBody::Vote { granted: true };
    election_response!(vote_response::VoteResponseData, reply, leader, granted)
}

/// Reads a Vote response.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_vote_response(
    data: &vote_response::VoteResponseData,
) -> Result<PeerReply, WireFault> {
    let partition = metadata_partition!(data).ok();
    let head = response_head!(data, partition);
    let granted = partition.is_some_and(|partition| partition.vote_granted);
    head.read(ReplyBody::Vote { granted })
}

/// Writes a BeginQuorumEpoch request.
#[must_use]
pub(crate) fn begin_request(
    request: &BeginQuorumEpochRequest,
) -> begin::BeginQuorumEpochRequestData {
    let partition = begin::PartitionData::default()
        .with_partition_index(PARTITION)
        .with_voter_directory_id(
            request
                .voter
                .map(|voter| voter.directory)
                .unwrap_or_default()
                .into(),
        )
        .with_leader_id(request.leader.0)
        .with_leader_epoch(request.epoch.0);
    let data = begin::TopicData::default()
        .with_topic_name(topic())
        .with_partitions(vec![partition]);
    let endpoints = listeners(&request.endpoints).map(|(name, host, port)| {
        begin::LeaderEndpoint::default()
            .with_name(name)
            .with_host(host)
            .with_port(port)
    });
    begin::BeginQuorumEpochRequestData::default()
        .with_cluster_id(cluster(request.cluster_id.as_ref()))
        .with_voter_id(node_or_nobody(request.voter.map(|voter| voter.id)))
        .with_topics(vec![data])
        .with_leader_endpoints(endpoints.collect())
}

/// Reads a BeginQuorumEpoch request.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_begin_request(
    data: &begin::BeginQuorumEpochRequestData,
) -> Result<BeginQuorumEpochRequest, WireFault> {
    let partition = metadata_partition!(data)?;
    let (leader, epoch) = leader(partition.leader_id, partition.leader_epoch)?;
    Ok(BeginQuorumEpochRequest {
        cluster_id: read_cluster(data.cluster_id.as_ref()),
        voter: maybe_voter(data.voter_id, partition.voter_directory_id),
        leader,
        epoch,
        endpoints: leader_endpoints!(data),
    })
}

fn leader(id: i32, leader_epoch: i32) -> Result<(NodeId, Epoch), WireFault> {
    Ok((node(id, "LeaderId")?, epoch(leader_epoch, "LeaderEpoch")?))
}

/// Writes a BeginQuorumEpoch response.
#[must_use]
pub(crate) fn begin_response(
    reply: &PeerReply,
    leader: Option<(NodeId, &Endpoint)>,
) -> begin_response::BeginQuorumEpochResponseData {
    election_response!(begin_response::BeginQuorumEpochResponseData, reply, leader)
}

/// Reads a BeginQuorumEpoch response.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_begin_response(
    data: &begin_response::BeginQuorumEpochResponseData,
) -> Result<PeerReply, WireFault> {
    let partition = metadata_partition!(data).ok();
    let head = response_head!(data, partition);
    head.read(ReplyBody::BeginQuorumEpoch)
}

/// Writes an EndQuorumEpoch request.
#[must_use]
pub(crate) fn end_request(request: &EndQuorumEpochRequest) -> end::EndQuorumEpochRequestData {
    let candidates = request.preferred.iter().map(|key| {
        end::ReplicaInfo::default()
            .with_candidate_id(key.id.0)
            .with_candidate_directory_id(key.directory.into())
    });
    let partition = end::PartitionData::default()
        .with_partition_index(PARTITION)
        .with_leader_id(request.leader.0)
        .with_leader_epoch(request.epoch.0)
        .with_preferred_candidates(candidates.collect());
    let data = end::TopicData::default()
        .with_topic_name(topic())
        .with_partitions(vec![partition]);
    let endpoints = listeners(&request.endpoints).map(|(name, host, port)| {
        end::LeaderEndpoint::default()
            .with_name(name)
            .with_host(host)
            .with_port(port)
    });
    end::EndQuorumEpochRequestData::default()
        .with_cluster_id(cluster(request.cluster_id.as_ref()))
        .with_topics(vec![data])
        .with_leader_endpoints(endpoints.collect())
}

/// Reads an EndQuorumEpoch request; version 0 names successors without their directories.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_end_request(
    data: &end::EndQuorumEpochRequestData,
) -> Result<EndQuorumEpochRequest, WireFault> {
    let partition = metadata_partition!(data)?;
    let (leader, epoch) = leader(partition.leader_id, partition.leader_epoch)?;
    let candidates = partition.preferred_candidates.iter().map(|candidate| {
        let directory = directory(candidate.candidate_directory_id);
        (candidate.candidate_id, directory)
    });
    let successors = partition
        .preferred_successors
        .iter()
        .map(|id| (*id, crate::ids::Uuid::ZERO));
    let preferred = candidates.chain(successors).map(|(id, directory)| {
        let id = node(id, "CandidateId")?;
        Ok(ReplicaKey { id, directory })
    });
    Ok(EndQuorumEpochRequest {
        cluster_id: read_cluster(data.cluster_id.as_ref()),
        leader,
        epoch,
        preferred: preferred.collect::<Result<_, WireFault>>()?,
        endpoints: leader_endpoints!(data),
    })
}

/// Writes an EndQuorumEpoch response.
#[must_use]
pub(crate) fn end_response(
    reply: &PeerReply,
    leader: Option<(NodeId, &Endpoint)>,
) -> end_response::EndQuorumEpochResponseData {
    election_response!(end_response::EndQuorumEpochResponseData, reply, leader)
}

/// Reads an EndQuorumEpoch response.
///
/// # Errors
/// The message names the wrong partition or has an invalid field.
pub(crate) fn read_end_response(
    data: &end_response::EndQuorumEpochResponseData,
) -> Result<PeerReply, WireFault> {
    let partition = metadata_partition!(data).ok();
    let head = response_head!(data, partition);
    head.read(ReplyBody::EndQuorumEpoch)
}
