//! Notices clients that still use a topic at the source after its cutover. A link cannot stop them.

use std::collections::BTreeMap;

use crate::{
    controller::{
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    ids::{Offset, TopicIdPartition},
    mirror::{
        notes::Notes,
        survey::{GroupTopics, Reading},
    },
    protocol::private::linking::{CopyState, NoteKind},
};

/// Notes late records and running groups. Returns the source's ends of the stopped partitions.
pub(super) fn review(
    image: &MetadataImage,
    link: &LinkV1,
    reading: &Reading,
    notes: &mut Notes,
) -> BTreeMap<TopicIdPartition, Offset> {
    let mut ends = BTreeMap::new();
    let stopped = image.links.topics_of(link.id);
    for key in stopped
        .filter(|topic| topic.phase.is_stopped() && !reading.excluded.contains(&topic.topic_id))
        .flat_map(MirrorTopicV1::partitions)
    {
        if let Some((end, cutover)) = reading
            .ends
            .get(&key)
            .zip(image.links.partition(key).cutover)
        {
            ends.insert(key, end.offset);
            note_records(image, link, key, cutover.offset..end.offset, notes);
        }
    }
    for (group, topics) in &reading.running {
        let GroupTopics::Known(topics) = topics else {
            continue;
        };
        if let Some(topic) = topics
            .iter()
            .find(|name| is_watched(image, link, reading, name))
        {
            notes.add(NoteKind::LateWrites, format!(
                "group {group:.300} still reads {topic} at the source after its cutover, so it repeats that work here; stop it there"
            ));
        }
    }
    ends
}

/// `written` are the source's offsets from the cutover offset on.
fn note_records(
    image: &MetadataImage,
    link: &LinkV1,
    key: TopicIdPartition,
    written: std::ops::Range<Offset>,
    notes: &mut Notes,
) {
    let checkpoint = image.links.checkpoint(link.id, key);
    let last = checkpoint.and_then(|checkpoint| checkpoint.pairs.last());
    let from = last.map_or(written.start, |pair| pair.source);
    let state = checkpoint.map_or(CopyState::Idle, |checkpoint| checkpoint.state);
    let name = &link.name;
    match state {
        CopyState::Idle if written.end > from => {
            let which = if from == written.start {
                "its cutover offset"
            } else {
                "offset"
            };
            let rest = format!(
                "has records at the source from {which} {from} on; stop its producers there, and run `seedlog link late-records {name}`"
            );
            notes.about(NoteKind::LateWrites, image, key, &rest);
        }
        CopyState::Copying => {
            let rest = "is being copied back, or that was interrupted, so writes at the source go unnoticed";
            notes.about(NoteKind::Differs, image, key, rest);
        }
        CopyState::Idle | CopyState::Returned => {}
    }
}

/// Returns whether a topic's clients should be here.
fn is_watched(image: &MetadataImage, link: &LinkV1, reading: &Reading, name: &str) -> bool {
    let mirror = image
        .topic(name)
        .and_then(|topic| image.links.topic(topic.id()));
    mirror.is_some_and(|mirror| {
        let checkpoint = image
            .links
            .checkpoint(link.id, TopicIdPartition::new(mirror.topic_id, 0));
        mirror.link_id == link.id
            && mirror.phase.is_stopped()
            && !reading.excluded.contains(&mirror.topic_id)
            && checkpoint.is_none_or(|checkpoint| checkpoint.state != CopyState::Returned)
    })
}
