//! Committed offsets as the records of a backup in the object store.

use bytes::Bytes;

use crate::{
    controller::image::MetadataImage,
    coordinator::group::{
        GroupShard,
        records::{CommittedOffset, Key, Value},
    },
    ids::{Offset, TopicIdPartition},
};

/// Returns the key and the value of each committed offset, in turn.
pub(in crate::coordinator) fn export(shard: &GroupShard) -> Vec<Bytes> {
    let mut fields = Vec::new();
    for (id, group) in shard.groups.iter() {
        for (topic, partitions) in &group.offsets.topics {
            fields.extend(partitions.iter().flat_map(|(index, offset)| {
                [Key::Offset(topic, *index).encode(id), offset.encode()]
            }));
        }
    }
    fields
}

/// An exported offset, adapted to a restored cluster.
#[derive(Debug)]
pub(crate) struct RestoredOffset {
    pub(crate) group: String,
    pub(crate) key: Bytes,
    pub(crate) value: Bytes,
    pub(crate) is_clamped: bool,
}

impl RestoredOffset {
    /// Returns `None` if `image` lacks the partition.
    pub(crate) fn new(
        [key, value]: &[Bytes; 2],
        image: &MetadataImage,
        now_ms: i64,
    ) -> Option<Self> {
        let (group, Key::Offset(topic, index)) = Key::decode(key).ok()?? else {
            return None;
        };
        let old = CommittedOffset::decode(value)
            .ok()
            .filter(|it| !it.is_orphaned(image, topic))?;
        let topic = image
            .topic(topic)
            .filter(|it| it.partition(index).is_some())?;
        let (start, end): (Offset, Offset) = image
            .remote
            .get(TopicIdPartition::new(topic.id(), index))
            .map_or((0, 0), |it| (it.start(), it.end()));
        let offset = if old.offset < 0 {
            old.offset
        } else {
            old.offset.clamp(start, end)
        };
        let is_clamped = offset != old.offset;
        // The group has no members now, so an old timestamp would let the offset expire.
        let new = CommittedOffset {
            offset,
            leader_epoch: -1,
            commit_timestamp: now_ms,
            expire_timestamp: -1,
            ..old
        };
        Some(Self {
            group: group.to_owned(),
            key: key.clone(),
            value: new.encode(),
            is_clamped,
        })
    }
}
