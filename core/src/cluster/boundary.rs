//! What the cluster's machine is told at its start, and what it tells the broker.

use std::ops::Range;

use super::{ErrandId, ReplyTo, quorum::Asked};
use crate::{
    boundary::BrokerConfig,
    config::StaticConfig,
    controller::{AnyReply, image::Change},
    event::Event,
    ids::{NodeId, Offset, Uuid},
    logdir::files::MetaProperties,
    peer,
    protocol::{ErrorCode, messages::AlterPartitionResponseData},
    raft,
    storage::Owner,
};

/// What the cluster's machine is told once.
#[derive(Debug)]
pub(crate) struct ClusterConfig<'a> {
    pub(crate) broker: &'a BrokerConfig,
    pub(crate) fixed: &'a StaticConfig,
    pub(crate) meta: &'a MetaProperties,
    /// Whether that was drawn in this start and is written nowhere yet.
    pub(crate) is_new: bool,
    /// An entry of the log directory that shows it has been part of a cluster.
    pub(crate) cluster_data: Option<String>,
    pub(crate) incarnation: Uuid,
    /// Seeds the controller's draws: topic ids and placement.
    pub(crate) seed: [u8; 32],
    /// Synced mark of the metadata log.
    pub(crate) recovery_point: Offset,
    /// Broker epoch that the clean-shutdown marker vouches for, -1 without a marker.
    pub(crate) clean_epoch: i64,
    /// Who owns the metadata log's storage operations.
    pub(crate) owner: Owner,
}

/// Something that the broker acts on.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "few are queued at a time")]
pub(crate) enum ClusterEvent {
    /// This node founds the cluster alone: its identity must become durable now, [`Cluster::identity_written`](super::Cluster::identity_written) is told when.
    Founding,
    /// The committed image changed.
    Changed(Change),
    /// The committed image was replaced as a whole.
    Reloaded,
    /// The cluster has an id, which this node does not have on disk yet: [`Cluster::join`](super::Cluster::join) once it has.
    Founded(String),
    /// The metadata read here holds this broker's registration.
    Registered,
    /// This broker is unfenced.
    Unfenced,
    /// The controller lets this broker stop.
    MayStop,
    /// An answer to a request.
    Reply(ReplyTo, AnyReply),
    /// A call to another replica of the quorum.
    CallReplica(NodeId, (raft::CallId, Asked), peer::Call),
    /// A call to the active controller on another node.
    CallController(NodeId, ErrandId, peer::Call),
    /// What became of a proposal of in-sync sets, by its number; nothing is known where there is no answer.
    InSyncSets(u64, Option<AlterPartitionResponseData>),
    /// The outcome of [`Cluster::allocate_producer_ids`](super::Cluster::allocate_producer_ids).
    ProducerIds(Result<Range<i64>, ErrorCode>),
    /// Whether the controller accepted the report of offline replicas.
    ReplicasReported(bool),
    /// The metadata log is closed: all of it is durable.
    Closed,
    /// For people and checkers.
    Told(Event),
    /// This node cannot go on.
    Fatal(String),
}
