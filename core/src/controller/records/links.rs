//! Bodies of the records about cluster links. Frozen: a change is a new version beside the old one.

use serde::{Deserialize, Serialize};

use crate::{
    ids::{Epoch, Offset, Uuid},
    protocol::linking::{CopyState, Cutover, Failure, LinkSpec, OffsetPair, Phase, Skipped},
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

/// The stored form of a [`Checkpoint`](crate::protocol::linking::Checkpoint). Its topic need not have been a mirror.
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
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (Uuid, i32)> {
        (0..)
            .zip(&self.first_epochs)
            .map(|(index, _)| (self.topic_id, index))
    }
}

/// What the leaders of a mirror partition pass on to their successors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorPartitionV1 {
    pub(crate) topic_id: Uuid,
    pub(crate) partition_id: i32,
    /// A proposal must have the next version.
    pub(crate) version: u32,
    /// The latest source epochs. An entry is committed before its first batch is appended.
    pub(crate) epochs: Vec<SourceEpochV1>,
    /// A leader whose log ends below this offset restarts the log here.
    pub(crate) start: Offset,
    pub(crate) skipped: Option<Skipped>,
    /// The default until a leader has followed the source.
    pub(crate) complete: Completeness,
    pub(crate) failure: Option<Failure>,
    pub(crate) cutover: Option<Cutover>,
}

impl MirrorPartitionV1 {
    pub(crate) const EPOCHS_MAX: usize = 64;

    pub(crate) fn source_epoch_at(&self, offset: Offset) -> Option<Epoch> {
        Some(self.epochs.iter().rfind(|it| it.from <= offset)?.epoch)
    }
}

/// A log that reaches `offset` needs no tombstone or marker that the source had before `time_ms`.
///
/// Proposals carry it as a JSON array, so it is encoded as a pair.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "(Offset, i64)", into = "(Offset, i64)")]
pub(crate) struct Completeness {
    pub(crate) offset: Offset,
    pub(crate) time_ms: i64,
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
pub(crate) struct SourceEpochV1 {
    pub(crate) epoch: Epoch,
    /// The epoch began between `from`, where the previous batch ends, and `base`. They differ if compaction left a gap.
    pub(crate) from: Offset,
    pub(crate) base: Offset,
}
