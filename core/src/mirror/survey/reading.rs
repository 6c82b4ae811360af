//! What one survey has found at the source.

use std::collections::{BTreeMap, BTreeSet};

use super::weaknesses::Weaknesses;
use crate::{
    controller::{image::MetadataImage, records::MirrorTopicV1},
    ids::{Epoch, Offset, TopicIdPartition, TopicPartition, Uuid},
    mirror::notes::Notes,
    protocol::private::linking::{Sighting, Skipped, SyncStamp},
    time::Instant,
};

pub(in crate::mirror) type GroupOffsets = BTreeMap<TopicPartition, GroupOffset>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) struct GroupOffset {
    pub(in crate::mirror) offset: Offset,
    pub(in crate::mirror) metadata: String,
}

/// A partition's high watermark at the source, and the leader epoch in which it was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::mirror) struct SourceEnd {
    pub(in crate::mirror) offset: Offset,
    pub(in crate::mirror) epoch: Epoch,
}

/// The topics that a group reads, as far as its subscriptions and its offsets show.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::mirror) enum GroupTopics {
    Known(BTreeSet<String>),
    /// It is in a rebalance, or of a type that the link cannot describe, and has no offsets.
    Unknown,
}

/// The fields of a partition's record that change when its mirror skips offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::mirror) struct Gaps {
    start: Offset,
    skipped: Option<Skipped>,
}

impl Gaps {
    fn of(image: &MetadataImage, key: TopicIdPartition) -> Self {
        let record = image.links.partition(key);
        Self {
            start: record.start,
            skipped: record.skipped,
        }
    }
}

#[derive(Debug, Default)]
pub(in crate::mirror) struct Reading {
    pub(in crate::mirror) stamp: SyncStamp,
    pub(in crate::mirror) began: Instant,
    /// Its place among this syncer's readings, from 1.
    pub(in crate::mirror) number: u64,
    /// By group.
    pub(in crate::mirror) offsets: BTreeMap<String, GroupOffsets>,
    /// The groups with members. Their subscriptions are looked up only during a promotion and after a cutover.
    pub(in crate::mirror) running: BTreeMap<String, GroupTopics>,
    /// The groups that never had a member. Only a planted bug tells them from the others.
    pub(in crate::mirror) simple_groups: BTreeSet<String>,
    /// During a promotion, the topics in which each share group has progress. No link can mirror that.
    pub(in crate::mirror) share_groups: BTreeMap<String, GroupTopics>,
    /// The offsets of the groups that the link neither selects nor excludes.
    pub(in crate::mirror) unmatched: BTreeMap<String, GroupOffsets>,
    /// What to store with `offsets`, and then what is stored. By group and topic id.
    pub(in crate::mirror) sightings: BTreeMap<String, BTreeMap<Uuid, Option<Sighting>>>,
    pub(in crate::mirror) ends: BTreeMap<TopicIdPartition, SourceEnd>,
    /// The link's mirrors that it has excluded since. They still follow the source, but nothing waits for them.
    pub(in crate::mirror) excluded: BTreeSet<Uuid>,
    /// A topic or a partition may be missing from `ends`.
    pub(in crate::mirror) lacks_topics: bool,
    /// A committed offset may be missing from `offsets`, or a group from `running`.
    pub(in crate::mirror) lacks_groups: bool,
    /// An offset of a topic that is not being promoted is missing, because a transaction is about to change it.
    pub(in crate::mirror) lacks_pending_offsets: bool,
    /// A promoting topic differs from the source's in its partitions or configs.
    pub(in crate::mirror) lacks_changes: bool,
    pub(in crate::mirror) weaknesses: Weaknesses,
    pub(in crate::mirror) notes: Notes,
    /// As they were when the reading began; without those that have the default.
    gaps: BTreeMap<TopicIdPartition, Gaps>,
}

impl Reading {
    pub(super) fn begin(image: &MetadataImage, link: Uuid, stamp: SyncStamp, now: Instant) -> Self {
        let mut reading = Self {
            stamp,
            began: now,
            ..Self::default()
        };
        for key in image
            .links
            .topics_of(link)
            .flat_map(MirrorTopicV1::partitions)
        {
            let gaps = Gaps::of(image, key);
            if gaps != Gaps::default() {
                reading.gaps.insert(key, gaps);
            }
        }
        reading
    }

    /// Returns whether a mirror has skipped offsets since the reading began. The source has then deleted records that a group had
    /// not processed when its offsets were read, so those offsets would skip them.
    pub(in crate::mirror) fn predates_gap(&self, image: &MetadataImage) -> bool {
        let known = |key| self.gaps.get(key).copied().unwrap_or_default();
        self.ends
            .keys()
            .any(|key| known(key) != Gaps::of(image, *key))
    }
}
