//! Bodies of the records about cluster links. Frozen: a change is a new version beside the old one.

use serde::{Deserialize, Serialize};

use super::AclV1;
use crate::{
    ids::{Epoch, TopicIdPartition, Uuid},
    protocol::private::linking::{CopyState, LinkSpec, OffsetPair, Phase},
};

/// A link's full state. It holds no secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkV1 {
    pub(crate) id: Uuid,
    pub(crate) name: String,
    /// Rises with each command, which fences the proposals from before it.
    pub(crate) version: u32,
    pub(crate) source: String,
    pub(crate) topics: String,
    pub(crate) groups: String,
    pub(crate) cluster_id: Option<String>,
    pub(crate) is_paused: bool,
    pub(crate) phase: Phase,
}

impl LinkV1 {
    pub(crate) fn new(id: Uuid, name: &str, spec: LinkSpec) -> Self {
        Self {
            id,
            name: name.to_owned(),
            version: 0,
            source: spec.source,
            topics: spec.topics,
            groups: spec.groups,
            cluster_id: None,
            is_paused: false,
            phase: Phase::Mirroring,
        }
    }
}

/// The regular expressions for what a link leaves out. An empty one matches no name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkExclusionsV1 {
    pub(crate) link_id: Uuid,
    pub(crate) topics: String,
    pub(crate) groups: String,
}

impl LinkExclusionsV1 {
    /// Returns these exclusions with those that `spec` sets.
    pub(crate) fn with(&self, spec: &LinkSpec) -> Self {
        Self {
            link_id: self.link_id,
            topics: spec.exclude_topics.as_ref().unwrap_or(&self.topics).clone(),
            groups: spec.exclude_groups.as_ref().unwrap_or(&self.groups).clone(),
        }
    }
}

/// Creates an ACL that belongs to a link, until the link is deleted or an [`AclV1`] names the same ACL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkAclV1 {
    pub(crate) link_id: Uuid,
    pub(crate) acl: AclV1,
}

/// What the operator has accepted for a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkConsentV1 {
    pub(crate) link_id: Uuid,
    /// The link may create mirrors that are more open than their source. Each creation and change of the link sets it anew.
    pub(crate) to_weaker_mirrors: bool,
    /// A promotion may complete although mirrors or groups are weaker than at the source. Each promotion sets it anew.
    pub(crate) to_weaker_promotion: bool,
}

/// Whether a mirror gets no more records, because its source restricts access and any client could read them here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorHoldV1 {
    pub(crate) topic_id: Uuid,
    pub(crate) is_held: bool,
}

/// The stored form of a [`Checkpoint`](crate::protocol::private::linking::Checkpoint). Its topic need not have been a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkCheckpointV1 {
    pub(crate) link_id: Uuid,
    pub(crate) topic_id: Uuid,
    pub(crate) partition_id: i32,
    pub(crate) state: CopyState,
    pub(crate) pairs: Vec<OffsetPair>,
}

/// Deletes a link. Its topics keep their mirror records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveLinkV1 {
    pub(crate) id: Uuid,
}

/// The state of a topic that is or was a mirror.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorTopicV1 {
    pub(crate) topic_id: Uuid,
    pub(crate) link_id: Uuid,
    pub(crate) source_id: Uuid,
    pub(crate) phase: Phase,
    /// The first leader epoch of each mirrored partition. Lower ones are the source's.
    pub(crate) first_epochs: Vec<Epoch>,
    /// The first leader epoch in which each is writable; empty before the cutover.
    pub(crate) cutover_epochs: Vec<Epoch>,
}

impl MirrorTopicV1 {
    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicIdPartition> {
        (0..)
            .zip(&self.first_epochs)
            .map(|(index, _)| TopicIdPartition::new(self.topic_id, index))
    }
}
