//! Defines the settings and identity of a quorum replica.

use bytes::Bytes;

use crate::{
    ids::NodeId,
    logdir::BootstrapDenial,
    planted::PlantedSet,
    storage::{LogDirId, Owner, StorageQueue},
    time::Now,
};

use super::voters::{Endpoint, ReplicaKey, VoterSet};

/// The current time and the storage queue, passed to every method that may do I/O.
#[derive(Debug)]
pub(crate) struct RaftContext<'a> {
    /// The monotonic and the wall clock.
    pub(crate) now: Now,
    /// The queue for file operations.
    pub(crate) storage: &'a mut StorageQueue,
    /// Historical bugs switched on; always none in a release.
    pub(crate) planted: PlantedSet,
}

/// The identity of this replica. Votes are bound to it, so it must be durable (`meta.properties`) before the replica starts. Only
/// a sole voter may start with a [new](RaftConfig::is_new_identity) identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LocalReplica {
    /// The node and its metadata directory.
    pub(crate) key: ReplicaKey,
    /// Where that directory is (`metadata.log.dir`).
    pub(crate) log_dir: LogDirId,
    /// The owner of this replica's file operations. The host routes its completions to
    /// [`Raft::on_completion`](super::Raft::on_completion).
    pub(crate) owner: Owner,
}

/// Validates a metadata record; those on disk are checked before any election. The error explains why the record does not belong
/// to `cluster_id`.
pub(crate) type RecordCheck = fn(cluster_id: &str, record: &[u8]) -> Result<(), String>;

/// The settings, by Kafka's names where it has them.
#[derive(Clone, Debug)]
pub(crate) struct RaftConfig {
    /// The cluster that the log must belong to. A new node has `None` until [`Raft::join_cluster`](super::Raft::join_cluster).
    pub(crate) cluster_id: Option<String>,
    /// Seeds the draws of election timeouts; no two nodes may share it.
    pub(crate) seed: [u8; 32],
    /// Rejects a log that belongs to another cluster.
    pub(crate) check_record: RecordCheck,
    /// `controller.quorum.voters`: the voter set until the log contains one.
    pub(crate) voters: VoterSet,
    /// The first metadata records of a new cluster, committed by its first leader. If empty, a sole voter becomes leader
    /// immediately and its host appends them.
    pub(crate) bootstrap_records: Vec<Bytes>,
    /// The identity was generated in this start and is not on disk yet. A sole voter requests the write with
    /// [`RaftEvent::Bootstrapping`](super::RaftEvent::Bootstrapping), and rejects a directory that was already in use.
    pub(crate) is_new_identity: bool,
    /// The metadata log's entry in `recovery-point-offset-checkpoint`, or 0. Corruption below it is never treated as a torn tail.
    pub(crate) recovery_point: i64,
    /// The clean-shutdown marker was found: the log ends at its recovery point.
    pub(crate) clean: bool,
    /// `metadata.log.segment.bytes`.
    pub(crate) segment_bytes: u32,
    /// `metadata.log.segment.ms`.
    pub(crate) segment_ms: i64,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub(crate) max_record_bytes_between_snapshots: u64,
    /// `metadata.log.max.snapshot.interval.ms`; 0 makes no snapshot because of time.
    pub(crate) max_snapshot_interval_ms: u64,
    /// `metadata.max.retention.bytes`; negative keeps any size.
    pub(crate) max_retention_bytes: i64,
    /// `metadata.max.retention.ms`; negative keeps for ever.
    pub(crate) max_retention_ms: i64,
    /// `controller.quorum.election.timeout.ms`: a voter without a leader stands for election after one to two of these.
    pub(crate) election_timeout_ms: u64,
    /// `controller.quorum.election.backoff.max.ms`: the longest pause after a lost election.
    pub(crate) election_backoff_max_ms: u64,
    /// `controller.quorum.fetch.timeout.ms`: how long a follower waits for a Fetch response. A leader waits 1.5 times as long for
    /// fetches from a majority.
    pub(crate) fetch_timeout_ms: u64,
    /// `controller.quorum.request.timeout.ms`: how long a request waits for its response.
    pub(crate) request_timeout_ms: u64,
    /// `controller.quorum.retry.backoff.ms`: the delay before a failed request is retried.
    pub(crate) retry_backoff_ms: u64,
}

impl RaftConfig {
    /// Makes the settings with Kafka's defaults.
    #[must_use]
    pub(crate) const fn new(
        cluster_id: String,
        check_record: RecordCheck,
        voters: VoterSet,
    ) -> Self {
        Self {
            cluster_id: Some(cluster_id),
            seed: [0; 32],
            check_record,
            voters,
            bootstrap_records: Vec::new(),
            is_new_identity: false,
            recovery_point: 0,
            clean: false,
            segment_bytes: 1024 * 1024 * 1024,
            segment_ms: 7 * 24 * 60 * 60 * 1000,
            max_record_bytes_between_snapshots: 20 * 1024 * 1024,
            max_snapshot_interval_ms: 60 * 60 * 1000,
            max_retention_bytes: 100 * 1024 * 1024,
            max_retention_ms: 7 * 24 * 60 * 60 * 1000,
            election_timeout_ms: 1_000,
            election_backoff_max_ms: 1_000,
            fetch_timeout_ms: 2_000,
            request_timeout_ms: 2_000,
            retry_backoff_ms: 20,
        }
    }
}

/// Settings beyond those of the public [`RaftConfig`].
#[derive(Debug, Default)]
pub(crate) struct PeerSettings {
    /// This node's controller listeners.
    pub(crate) endpoints: Vec<Endpoint>,
    /// Placeholder ids, all negative, under which the host dials `controller.quorum.bootstrap.servers`.
    pub(crate) bootstrap_servers: Vec<NodeId>,
    /// The bootstrap servers that must confirm an empty log before this node bootstraps a cluster.
    pub(crate) witnesses: Vec<NodeId>,
    /// `controller.quorum.fetch.snapshot.max.bytes`.
    pub(crate) snapshot_chunk_bytes: Option<u32>,
    /// An entry of the log directory that shows it has been part of a cluster. Such a node never helps to bootstrap one.
    pub(crate) cluster_data: Option<String>,
    /// A corrupt log was set aside, which explains an empty one. Until it has fetched the voters, this node is no candidate.
    pub(crate) was_reset: bool,
    /// Why this node is no candidate in a bootstrap election. It may still vote in one.
    pub(crate) bootstrap_denial: Option<BootstrapDenial>,
}
