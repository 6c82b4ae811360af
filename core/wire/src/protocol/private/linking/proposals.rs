//! The changes of mirror topics that brokers propose to the controller.
//!
//! [`MirrorPartitionV1`] is also the body of a metadata record, so its fields are frozen.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Cutover, Failure, Skipped, json_payload};
use crate::ids::{Epoch, Offset, Uuid};

/// One broker's proposals. Their carrier has no directories, and its broker epoch fences them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorProposals(pub Vec<Proposal>);

json_payload!(MirrorProposals);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Proposal {
    /// From the syncing broker, for a link by its id and version.
    Link(Uuid, u32, LinkChange),
    /// From the leader of this epoch.
    Partition(Epoch, MirrorPartitionV1),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkChange {
    Pin(String),
    Topic(SourceTopic),
    /// A topic with this many partitions is drained.
    Promote(Uuid, usize),
    /// A promotion goes on without this topic, which the link excludes. Sent only from feature level 7 on.
    Abandon(Uuid),
    /// All topics are promoted.
    Finish,
    /// Sent only from feature level 9 on.
    Acls(AclChanges),
    /// Whether a mirror gets no more records, because it is open to all. Sent only from feature level 9 on.
    Hold(Uuid, bool),
}

/// The ACLs to add to one resource, and those to remove from it. The codes are those of Kafka's ACL APIs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChanges {
    pub resource_type: i8,
    pub pattern_type: i8,
    pub name: String,
    pub changes: Vec<AclChange>,
}

impl AclChanges {
    /// Takes a resource type, a pattern type and a name. Returns `None` if nothing changes.
    pub fn new(
        (resource_type, pattern_type, name): (i8, i8, &str),
        changes: Vec<AclChange>,
    ) -> Option<Self> {
        (!changes.is_empty()).then(|| Self {
            resource_type,
            pattern_type,
            name: name.to_owned(),
            changes,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AclChange {
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission_type: i8,
    pub is_present: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    pub id: Uuid,
    /// The leader epoch of each partition.
    pub epochs: Vec<Epoch>,
    pub configs: BTreeMap<String, String>,
    /// The id of an unused topic here that the mirror may replace.
    #[serde(default)]
    pub replaces: Option<Uuid>,
    /// The least replication factor of a new mirror, as far as there are brokers.
    #[serde(default)]
    pub replicas: usize,
    /// The least `min.insync.replicas` of the mirror.
    #[serde(default)]
    pub min_isr: usize,
}

/// What the leaders of a mirror partition pass on to their successors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPartitionV1 {
    pub topic_id: Uuid,
    pub partition_id: i32,
    /// A proposal must have the next version.
    pub version: u32,
    /// The latest source epochs. An entry is committed before its first batch is appended.
    pub epochs: Vec<SourceEpochV1>,
    /// A leader whose log ends below this offset restarts the log here.
    pub start: Offset,
    pub skipped: Option<Skipped>,
    /// The default until a leader has followed the source.
    pub complete: Completeness,
    pub failure: Option<Failure>,
    pub cutover: Option<Cutover>,
}

impl MirrorPartitionV1 {
    pub const EPOCHS_MAX: usize = 64;

    pub fn source_epoch_at(&self, offset: Offset) -> Option<Epoch> {
        Some(self.epochs.iter().rfind(|it| it.from <= offset)?.epoch)
    }
}

/// A log that reaches `offset` needs no tombstone or marker that the source had before `time_ms`.
///
/// Proposals carry it as a JSON array, so it is encoded as a pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(Offset, i64)", into = "(Offset, i64)")]
pub struct Completeness {
    pub offset: Offset,
    pub time_ms: i64,
}

impl From<(Offset, i64)> for Completeness {
    fn from((offset, time_ms): (Offset, i64)) -> Self {
        Self { offset, time_ms }
    }
}

impl From<Completeness> for (Offset, i64) {
    fn from(complete: Completeness) -> Self {
        (complete.offset, complete.time_ms)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceEpochV1 {
    pub epoch: Epoch,
    /// The epoch began between `from`, where the previous batch ends, and `base`. They differ if compaction left a gap.
    pub from: Offset,
    pub base: Offset,
}
