//! Bodies of the records about tiered storage. Frozen: a change is a new version beside the old one.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, Offset, TopicIdPartition, Uuid};

/// A change of a partition's remote log. The fields apply in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteLogV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// How often tiering was turned off. A higher value drops all segments.
    pub generation: u32,
    /// A new last segment, or a longer version of the last one.
    pub segment: Option<RemoteSegmentV1>,
    /// The log start offset, which only rises. Segments that end at or below it are dropped.
    pub start: Offset,
}

impl RemoteLogV1 {
    pub(crate) const fn key(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic_id, self.partition_id)
    }
}

/// Uploaded batches of one leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteSegmentV1 {
    /// The first offset.
    pub base: Offset,
    /// The offset after the last.
    pub end: Offset,
    /// The leader epoch of its batches.
    pub epoch: Epoch,
    /// The epoch of the leader that uploaded it.
    pub upload_epoch: Epoch,
    /// Makes its keys unique. A leader counts its uploads from a random number.
    pub attempt: u64,
    /// The size of its batches.
    pub bytes: u64,
    /// The largest record timestamp, or -1.
    pub max_timestamp: i64,
    /// When its last upload started, in milliseconds since the Unix epoch.
    pub uploaded_ms: i64,
}

impl RemoteSegmentV1 {
    /// Returns the segment under the keys of its *repair copy*, which a repair writes if it cannot restore the original's blocks.
    /// Each length has its own keys, and the copy of a copy is the original.
    pub(crate) const fn repair_copy(self) -> Self {
        let length = self.end.abs_diff(self.base) % u32::MAX as u64 + 1;
        Self {
            attempt: self.attempt ^ (length << u32::BITS),
            ..self
        }
    }

    /// Returns whether a base offset and an attempt name this segment or a repair copy of it, at any length.
    pub(crate) const fn is_named(&self, base: Offset, attempt: u64) -> bool {
        self.base == base && (self.attempt ^ attempt).trailing_zeros() >= u32::BITS
    }
}

/// A page of a manifest. Only snapshots and backups have this record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteSegmentsV1 {
    /// The topic.
    pub topic_id: Uuid,
    /// The partition index.
    pub partition_id: i32,
    /// Each segment as its differences from the one before it.
    pub packed: Bytes,
}

impl RemoteSegmentsV1 {
    pub(crate) const fn key(&self) -> TopicIdPartition {
        TopicIdPartition::new(self.topic_id, self.partition_id)
    }
}

/// A deleted topic whose objects may be deleted. Only snapshots have this record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RemoteTombstoneV1 {
    /// The topic.
    pub topic_id: Uuid,
}

/// The cluster's claim to its objects, which a broker then writes to the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StoreClaimV1 {
    /// Its number, which only rises.
    pub sequence: u64,
    /// A random number that changes when no running broker has the previous claim. It tells a cluster from its copies.
    pub token: u64,
}
