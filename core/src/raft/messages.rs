//! Defines the requests and responses between quorum replicas.
//!
//! They mirror Kafka's Vote, BeginQuorumEpoch, EndQuorumEpoch, Fetch and FetchSnapshot for the single metadata partition;
//! [`wire`](super::wire) converts them.

use crate::{
    ids::{Epoch, NodeId, Offset},
    protocol::ErrorCode,
    storage::Part,
};

use super::{
    snapshot::SnapshotId,
    voters::{Endpoint, ReplicaKey},
};

/// The correlation id of an outbound request.
///
/// Each incarnation starts at a random id, so that responses to an earlier incarnation match no request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct CallId(pub(crate) u64);

/// The host's id for an inbound request that awaits its response; unique within an incarnation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct PeerTicket(pub(crate) u64);

/// A request will get no response, because the connection broke or could not be established.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkLost;

/// The last entry of a log, by which logs are compared: first the epoch, then the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    /// Epoch of the last entry.
    pub epoch: Epoch,
    /// The offset after it.
    pub end: Offset,
}

/// A request to one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PeerRequest {
    /// Requests a vote or a pre-vote.
    Vote(VoteRequest),
    /// Announces a new leader.
    BeginQuorumEpoch(BeginQuorumEpochRequest),
    /// Announces the leader's resignation.
    EndQuorumEpoch(EndQuorumEpochRequest),
    /// Requests entries from the fetch offset, and guarantees that the sender has fsynced all earlier ones.
    Fetch(FetchLogRequest),
    /// Requests a chunk of a snapshot.
    FetchSnapshot(FetchSnapshotRequest),
}

/// A candidate's request for a vote or a pre-vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct VoteRequest {
    /// The cluster that the candidate belongs to, once it knows.
    pub(crate) cluster_id: Option<String>,
    /// The recipient; its directory id is zero if the candidate does not know it.
    pub(crate) voter: Option<ReplicaKey>,
    /// The replica that requests the vote.
    pub(crate) candidate: ReplicaKey,
    /// The election's epoch; in a pre-vote, the candidate's current epoch.
    pub(crate) epoch: Epoch,
    /// The candidate's last epoch and log end offset.
    pub(crate) last: LogPosition,
    /// A pre-vote is not binding and starts no epoch (KIP-996).
    pub(crate) is_pre_vote: bool,
}

/// A leader's announcement of its epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct BeginQuorumEpochRequest {
    /// The leader's cluster, once it knows.
    pub(crate) cluster_id: Option<String>,
    /// The intended recipient.
    pub(crate) voter: Option<ReplicaKey>,
    /// The new leader's node id.
    pub(crate) leader: NodeId,
    /// The epoch that begins.
    pub(crate) epoch: Epoch,
    /// The leader's listeners.
    pub(crate) endpoints: Vec<Endpoint>,
}

/// A leader's announcement that it has resigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EndQuorumEpochRequest {
    /// The leader's cluster.
    pub(crate) cluster_id: Option<String>,
    /// The resigning leader.
    pub(crate) leader: NodeId,
    /// The epoch that ends.
    pub(crate) epoch: Epoch,
    /// The preferred successors, longest log first.
    pub(crate) preferred: Vec<ReplicaKey>,
    /// Where the leader listens.
    pub(crate) endpoints: Vec<Endpoint>,
}

/// A Fetch request for the metadata log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchLogRequest {
    /// The replica's cluster, once it knows.
    pub cluster_id: Option<String>,
    /// The fetching replica.
    pub replica: ReplicaKey,
    /// The sender's current epoch.
    pub epoch: Epoch,
    /// The last fetched epoch and the fetch offset. The sender has fsynced all earlier entries.
    pub fetch: LogPosition,
    /// The sender's high watermark (KIP-1166). With `None`, a change of the high watermark does not complete the fetch.
    pub high_watermark: Option<Offset>,
    /// How long the leader may delay the response.
    pub max_wait_ms: u64,
    /// The size limit of the response's records.
    pub max_bytes: u32,
}

/// A request for one chunk of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct FetchSnapshotRequest {
    /// The replica's cluster, once it knows.
    pub(crate) cluster_id: Option<String>,
    /// The fetching replica.
    pub(crate) replica: ReplicaKey,
    /// The sender's current epoch.
    pub(crate) epoch: Epoch,
    /// The snapshot to read.
    pub(crate) snapshot: SnapshotId,
    /// The byte position to read from.
    pub(crate) position: u64,
    /// The size limit of the chunk.
    pub(crate) max_bytes: u32,
}

/// A response, with the sender's current epoch and leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReply {
    /// The error code, if the request was rejected.
    pub error: ErrorCode,
    /// The sender's epoch; `None` with a top-level error.
    pub epoch: Option<Epoch>,
    /// The leader of that epoch, where the sender knows it.
    pub leader: Option<NodeId>,
    /// The fields specific to the API.
    pub body: ReplyBody,
}

/// The API-specific part of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReplyBody {
    /// To [`PeerRequest::Vote`].
    Vote {
        /// Whether the vote is given, or would be.
        granted: bool,
    },
    /// To [`PeerRequest::BeginQuorumEpoch`].
    BeginQuorumEpoch,
    /// To [`PeerRequest::EndQuorumEpoch`].
    EndQuorumEpoch,
    /// To [`PeerRequest::Fetch`].
    Fetch(FetchLogReply),
    /// To [`PeerRequest::FetchSnapshot`].
    FetchSnapshot(SnapshotPiece),
}

/// The body of a Fetch response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FetchLogReply {
    /// The leader's high watermark, if the response carries one.
    pub high_watermark: Option<Offset>,
    /// The leader's log start.
    pub log_start: Offset,
    /// Records, a diverging epoch or a snapshot id.
    pub news: FetchOutcome,
}

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FetchOutcome {
    /// Whole batches from the fetch offset, possibly none. A received response contains no file ranges.
    Records(Vec<Part>),
    /// The logs diverge: the leader's largest epoch at or below the last fetched epoch, and its end offset.
    Diverging(LogPosition),
    /// The leader's log no longer covers the fetch offset, so the replica must fetch this snapshot.
    Snapshot(SnapshotId),
}

impl Default for FetchOutcome {
    fn default() -> Self {
        Self::Records(Vec::new())
    }
}

/// A chunk of a snapshot: the body of a FetchSnapshot response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPiece {
    /// The snapshot that the chunk belongs to.
    pub snapshot: SnapshotId,
    /// The size of the whole snapshot in bytes.
    pub size: u64,
    /// The byte position of this chunk.
    pub position: u64,
    /// The chunk's data. A received response contains no file ranges.
    pub bytes: Vec<Part>,
}

impl PeerRequest {
    /// Returns the sender's cluster id, if the request has one.
    #[must_use]
    pub(crate) fn cluster_id(&self) -> Option<&str> {
        let cluster_id = match self {
            Self::Vote(request) => &request.cluster_id,
            Self::BeginQuorumEpoch(request) => &request.cluster_id,
            Self::EndQuorumEpoch(request) => &request.cluster_id,
            Self::Fetch(request) => &request.cluster_id,
            Self::FetchSnapshot(request) => &request.cluster_id,
        };
        cluster_id.as_deref()
    }

    /// Returns an empty response body for this request's API.
    #[must_use]
    pub(crate) fn empty_body(&self) -> ReplyBody {
        match self {
            Self::Vote(_) => ReplyBody::Vote { granted: false },
            Self::BeginQuorumEpoch(_) => ReplyBody::BeginQuorumEpoch,
            Self::EndQuorumEpoch(_) => ReplyBody::EndQuorumEpoch,
            Self::Fetch(_) => ReplyBody::Fetch(FetchLogReply::default()),
            Self::FetchSnapshot(request) => ReplyBody::FetchSnapshot(SnapshotPiece {
                snapshot: request.snapshot,
                size: 0,
                position: request.position,
                bytes: Vec::new(),
            }),
        }
    }
}
