//! The requests of an [`ExtendedAdmin`](super::ExtendedAdmin) and their responses.

use std::collections::{BTreeMap, BTreeSet};

use super::{RawRequest, RawResponse};
use crate::{
    client::{CallId, RequestError},
    ids::{NodeId, Offset, TopicPartition},
    protocol::{
        ErrorCode, VersionRange,
        balancing::{BalanceCommand, BalanceReport},
    },
};

/// An operation on groups or feature levels.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminRequest {
    /// Lists the groups of all coordinators.
    ListGroups,
    /// Describes a classic or KIP-848 group. Fails with GROUP_ID_NOT_FOUND if there is none.
    DescribeGroup {
        /// The group id.
        group: String,
    },
    /// Fetches all committed offsets of a group.
    FetchOffsets {
        /// The group id.
        group: String,
    },
    /// Sets committed offsets of a group that has no members.
    CommitOffsets {
        /// The group id.
        group: String,
        /// The new offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Deletes a group that has no members, with its offsets.
    DeleteGroup {
        /// The group id.
        group: String,
    },
    /// Describes a share group. Fails with GROUP_ID_NOT_FOUND if there is none.
    DescribeShareGroup {
        /// The group id.
        group: String,
    },
    /// Fetches all start offsets of a share group.
    FetchShareOffsets {
        /// The group id.
        group: String,
    },
    /// Sets start offsets of a share group that has no members.
    AlterShareOffsets {
        /// The group id.
        group: String,
        /// The new start offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Sends a command to the controller's balancer.
    Balance(BalanceCommand),
    /// Fetches the feature levels from every live broker.
    DescribeFeatures,
    /// Raises finalized feature levels.
    UpdateFeatures {
        /// The new level of each feature.
        levels: BTreeMap<String, i16>,
        /// Only checks whether the update would succeed.
        validate_only: bool,
    },
    /// Sends any request. It is repeated only if its response is lost.
    Raw(RawRequest),
}

/// The result of an [`AdminRequest`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AdminResponse {
    /// For `ListGroups`, by group id.
    Groups(BTreeMap<String, GroupListing>),
    /// For `DescribeGroup` and `DescribeShareGroup`.
    Group(GroupDescription),
    /// For `FetchOffsets`.
    Offsets(BTreeMap<TopicPartition, Offset>),
    /// For `CommitOffsets` and `AlterShareOffsets`: the error code of each partition.
    Committed(BTreeMap<TopicPartition, ErrorCode>),
    /// For `FetchShareOffsets`.
    ShareOffsets(BTreeMap<TopicPartition, ShareOffset>),
    /// For `Balance`.
    Balance(BalanceReport),
    /// For `DescribeFeatures`.
    Features(BTreeMap<NodeId, BrokerFeatures>),
    /// For `DeleteGroup` and `UpdateFeatures`.
    Done,
    /// For `Raw`.
    Raw(RawResponse),
}

/// A listed group. A field is empty if the broker is too old to report it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupListing {
    /// `classic`, `consumer` for a KIP-848 group, or `share`.
    pub group_type: String,
    /// The embedded protocol, such as `consumer` or `connect`; empty if the group only stores offsets.
    pub protocol_type: String,
    /// The state, such as `Stable` or `Empty`.
    pub state: String,
}

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupDescription {
    /// `classic`, `consumer` for a KIP-848 group, or `share`.
    pub group_type: String,
    /// The state, such as `Stable` or `Empty`.
    pub state: String,
    /// The assignor; empty if none is selected.
    pub assignor: String,
    /// The broker that coordinates the group.
    pub coordinator: NodeId,
    /// The members.
    pub members: Vec<MemberDescription>,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberDescription {
    /// The member id.
    pub member_id: String,
    /// The `group.instance.id` of a static member.
    pub instance_id: Option<String>,
    /// The `client.id`.
    pub client_id: String,
    /// The address that the member connected from.
    pub host: String,
    /// The assigned partitions; empty unless the group uses the consumer protocol.
    pub partitions: BTreeSet<TopicPartition>,
}

/// The position of a share group on a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShareOffset {
    /// All records below this offset are complete.
    pub start_offset: Offset,
    /// The offsets from there on that are not complete; `None` if the partition's leader did not respond.
    pub lag: Option<i64>,
}

/// The feature levels that one broker reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BrokerFeatures {
    /// The levels that the broker's release supports.
    pub supported: BTreeMap<String, VersionRange>,
    /// The levels in effect in the cluster.
    pub finalized: BTreeMap<String, i16>,
    /// The version of `finalized`: the broker with the highest has the newest view.
    pub epoch: i64,
}

/// The completion of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AdminCompletion {
    /// The completed call.
    pub id: CallId,
    /// The response or the final error.
    pub result: Result<AdminResponse, RequestError>,
    /// The number of attempts with an unknown outcome. If there were any, the call may have taken effect despite an error.
    pub repeats: u32,
}
