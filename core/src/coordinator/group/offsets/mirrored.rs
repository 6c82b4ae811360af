//! The offsets that a cluster link copies from its source. They yield to anything that the group does here.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    CommittedOffset, Offsets,
    commit::{Entry, commit_error, metadata, store},
};
use crate::{
    controller::image::MetadataImage,
    coordinator::group::{Group, Membership, Step, records::Mirrored},
    ids::{TopicIdPartition, Uuid},
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{OffsetCommitRequestData, OffsetCommitResponseData},
        private::{
            Carrier,
            linking::{OffsetConflict, OffsetConflicts, Sighting, Sightings, SyncStamp},
        },
    },
};

/// Stands for a gap between two commits that no syncer has measured.
const ASSUMED_INTERVAL_MS: u32 = 60_000;

/// Responds with NON_EMPTY_GROUP if an offset was left out because the group is in use here, and attaches those that differ.
pub(super) fn commit(
    group: &mut Group,
    step: &mut Step<'_>,
    stamp: SyncStamp,
    request: &OffsetCommitRequestData,
) -> OffsetCommitResponseData {
    let image = step.image;
    let yields = !step.planted.has(Planted::LINK_REWINDS_MOVED_GROUP);
    let has_members =
        matches!(group.membership, Membership::Share(_)) || !group.membership.is_empty() && yields;
    let (mut entries, mut conflicts) = (Vec::<Entry<'_>>::new(), Vec::new());
    let mut code = ErrorCode::None;
    for requested in &request.topics {
        let topic_id = requested.topic_id.into();
        for row in &requested.partitions {
            let index = row.partition_index;
            let Some(topic) = image.topic_by_id(topic_id).filter(|topic| {
                topic.partition(index).is_some()
                    && image
                        .links
                        .is_following(TopicIdPartition::new(topic_id, index))
            }) else {
                return commit_error(request, ErrorCode::UnknownTopicId);
            };
            let name = topic.name().as_str();
            let old = group
                .offsets
                .get(name, index)
                .filter(|old| !old.is_orphaned(image, name));
            let is_own = old.is_some_and(|old| old.mirrored.is_none())
                || group.offsets.is_pending(name, index);
            if has_members || is_own && yields {
                code = ErrorCode::NonEmptyGroup;
                let (here, source) = (old.map(|old| old.offset), row.committed_offset);
                conflicts.extend((here != Some(source)).then_some(OffsetConflict {
                    topic_id,
                    partition: index,
                    here,
                    source,
                }));
            } else if old.is_none_or(|old| {
                // A delayed commit of an earlier reading must not take the offset back.
                old.stamp() < Some(stamp)
                    && (old.offset, &*old.metadata) != (row.committed_offset, metadata(row))
            }) {
                entries.push((topic, row));
            }
        }
    }
    let sightings = sightings(&group.offsets, step, stamp, request, &entries);
    let mirrored = |topic_id| {
        let sighting = sightings.get(&topic_id).copied().flatten();
        Some(Mirrored { stamp, sighting })
    };
    let stored = store(group, step, -1, &mirrored, &entries);
    commit_error(request, stored.err().unwrap_or(code))
        .with_payload(&OffsetConflicts(conflicts))
        .with_payload(&Sightings(Vec::from_iter(sightings)))
}

/// Returns the last sighting in each topic that the request has one for, once `entries` are stored.
///
/// The syncer may be new, and then knows neither the earlier commits nor that these offsets are a new one.
fn sightings(
    offsets: &Offsets,
    step: &Step<'_>,
    stamp: SyncStamp,
    request: &OffsetCommitRequestData,
    entries: &[Entry<'_>],
) -> BTreeMap<Uuid, Option<Sighting>> {
    let mut moved = BTreeSet::new();
    for (topic, row) in entries {
        let old = offsets.get(topic.name().as_str(), row.partition_index);
        if old.is_none_or(|old| old.offset != row.committed_offset) {
            moved.insert(topic.id());
        }
    }
    let mut sightings = BTreeMap::new();
    for (topic_id, seen) in request.payload::<Sightings>().unwrap_or_default().0 {
        let topic = step.image.topic_by_id(topic_id);
        let partitions = topic.and_then(|topic| offsets.topics.get(topic.name().as_str()));
        let latest = (partitions.into_iter().flat_map(BTreeMap::values))
            .filter(|offset| offset.topic_id == topic_id)
            .max_by_key(|offset| offset.stamp());
        // The offsets of one reading may take several requests.
        let is_new =
            moved.contains(&topic_id) && latest.and_then(CommittedOffset::stamp) < Some(stamp);
        let sighting = match is_new {
            true => next_sighting(latest, seen),
            false => latest.and_then(CommittedOffset::sighting),
        };
        sightings.insert(topic_id, sighting);
    }
    sightings
}

/// Fills in what the syncer has not `seen` of a commit that follows the `latest` stored one.
fn next_sighting(latest: Option<&CommittedOffset>, seen: Option<Sighting>) -> Option<Sighting> {
    let Some(latest) = latest else {
        return seen;
    };

    // Only a wall clock could measure a gap that spans a restart, and a wrong one would let a promotion pass a running consumer.
    let earlier = latest.sighting();
    let stored_ms = earlier.map(|it| it.interval_ms.unwrap_or(ASSUMED_INTERVAL_MS));
    Some(Sighting {
        interval_ms: seen.and_then(|seen| seen.interval_ms).or(stored_ms),
    })
}

impl CommittedOffset {
    fn stamp(&self) -> Option<SyncStamp> {
        Some(self.mirrored.as_ref()?.stamp)
    }

    fn sighting(&self) -> Option<Sighting> {
        self.mirrored.as_ref()?.sighting
    }
}

impl Offsets {
    /// Returns whether a link has stored one of these offsets, in a partition that still follows its source.
    pub(in crate::coordinator::group) fn follow(&self, image: &MetadataImage, link: Uuid) -> bool {
        let mut offsets = self.topics.values().flatten();
        offsets.any(|(index, offset)| {
            let mirror = image.links.topic(offset.topic_id);
            offset.mirrored.is_some()
                && mirror.is_some_and(|mirror| mirror.link_id == link)
                && image
                    .links
                    .is_following(TopicIdPartition::new(offset.topic_id, *index))
        })
    }
}

/// Returns the time from which an offset's retention counts. For a mirrored one, that is the cutover.
pub(super) fn retained_since(image: &MetadataImage, offset: &CommittedOffset) -> i64 {
    if offset.mirrored.is_none() {
        return offset.commit_timestamp;
    }
    image
        .links
        .partition(TopicIdPartition::new(offset.topic_id, 0))
        .cutover
        .map_or(i64::MAX, |it| it.time_ms.max(offset.commit_timestamp))
}
