//! Groups, as the admin client describes them.

use std::collections::BTreeSet;

use crate::ids::{NodeId, Offset, TopicPartition};

/// A listed group. A field is empty if the broker is too old to report it.
#[derive(Clone, Debug, PartialEq, Eq)]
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
pub struct ShareOffset {
    /// All records below this offset are complete.
    pub start_offset: Offset,
    /// The offsets from there on that are not complete; `None` if the partition's leader did not respond.
    pub lag: Option<i64>,
}
