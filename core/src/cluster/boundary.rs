//! The cluster module's startup configuration, and the events that it emits to the broker.

use std::ops::Range;

use super::{ControllerRequestId, ReplyTo, quorum::RaftApi};
use crate::{
    boundary::BrokerConfig,
    config::StaticConfig,
    controller::{AnyReply, image::Change},
    event::Event,
    ids::{NodeId, Offset, Uuid},
    logdir::{BootstrapDenial, files::MetaProperties},
    peer,
    protocol::{ErrorCode, messages::AlterPartitionResponseData, private::HandoverRequests},
    raft,
    storage::Owner,
};

#[derive(Debug)]
pub(crate) struct ClusterConfig<'a> {
    pub(crate) broker: &'a BrokerConfig,
    pub(crate) fixed: &'a StaticConfig,
    pub(crate) meta: &'a MetaProperties,
    /// Whether the identity was generated in this start and is not on disk yet.
    pub(crate) is_new: bool,
    /// An entry of the log directory that shows it has been part of a cluster.
    pub(crate) cluster_data: Option<String>,
    pub(crate) bootstrap_denial: Option<BootstrapDenial>,
    pub(crate) incarnation: Uuid,
    /// Seeds the controller's topic ids and replica placement.
    pub(crate) seed: [u8; 32],
    /// The checkpointed flushed offset of the metadata log.
    pub(crate) recovery_point: Offset,
    /// The broker epoch in the clean-shutdown marker; -1 without a marker.
    pub(crate) clean_epoch: i64,
    pub(crate) owner: Owner,
}

/// Something that the broker acts on.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "few are queued at a time")]
pub(crate) enum ClusterEvent {
    /// This node bootstraps as the only voter. The broker must persist its identity, and then call
    /// [`Cluster::identity_written`](super::Cluster::identity_written).
    Bootstrapping,
    /// The committed image changed.
    Changed(Change),
    /// The committed image was replaced as a whole.
    Reloaded,
    /// A committed SCRAM credential of this user was set or deleted.
    Credential(String),
    /// The committed remote log of a partition changed.
    RemoteLog(Uuid, i32),
    /// The committed state of a mirror topic, or of one of its partitions, changed.
    Mirror(Uuid, Option<i32>),
    /// The cluster id is now known. The broker must persist it, and then call [`Cluster::join`](super::Cluster::join).
    Bootstrapped(String),
    /// This broker has replayed its own registration.
    Registered,
    Unfenced,
    /// The controller wants other leaders for these partitions.
    HandOver(HandoverRequests),
    /// The controller has approved the shutdown.
    MayStop,
    /// The controller's response to a request.
    Reply(ReplyTo, AnyReply),
    /// A call to another replica of the quorum.
    CallReplica(NodeId, (raft::CallId, RaftApi), peer::Call),
    /// A call to the active controller on another node.
    CallController(NodeId, ControllerRequestId, peer::Call),
    /// The outcome of an AlterPartition, by proposal number; `None` if it is unknown.
    IsrChange(u64, Option<AlterPartitionResponseData>),
    /// The outcome of [`Cluster::allocate_producer_ids`](super::Cluster::allocate_producer_ids).
    ProducerIds(Result<Range<i64>, ErrorCode>),
    /// Whether the controller accepted the report of offline replicas.
    ReplicasReported(bool),
    /// The metadata log is closed: all of it is durable.
    Closed,
    /// An event for logs and checkers.
    Emit(Event),
    Fatal(String),
}
