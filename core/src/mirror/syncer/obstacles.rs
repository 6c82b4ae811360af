//! Finds the source's groups that would skip or repeat records after a promotion. Only an exclusion exempts a group.
//!
//! | in a promoting topic, a group has | it is in the way until |
//! | --- | --- |
//! | a member, which has read beyond its last commit | the member leaves |
//! | regular commits, and records left | its next commit is overdue |
//! | offsets that the link does not mirror | the link selects it |
//! | the progress of a share group, which no link can mirror | it is deleted |

use std::collections::BTreeMap;

use super::cadence::Cadences;
use crate::{
    controller::records::{LinkV1, MirrorTopicV1},
    ids::{TopicIdPartition, TopicPartition, Uuid},
    mirror::{
        Host,
        notes::Notes,
        survey::{GroupTopics, Reading},
    },
    planted::Planted,
    protocol::private::linking::{NoteKind, exclusion_command, inclusion_command},
};

/// The ids of the promoting topics, by name.
struct Promoting<'image>(BTreeMap<&'image str, Uuid>);

impl Promoting<'_> {
    fn first_of<'topics>(&self, topics: &'topics GroupTopics) -> Option<&'topics str> {
        match topics {
            GroupTopics::Known(topics) => {
                let mut topics = topics.iter().map(String::as_str);
                topics.find(|topic| self.0.contains_key(topic))
            }
            GroupTopics::Unknown => Some("one of the topics, perhaps,"),
        }
    }

    fn key_of(&self, name: &TopicPartition) -> Option<TopicIdPartition> {
        let id = self.0.get(name.topic.as_str())?;
        Some(TopicIdPartition::new(*id, name.partition))
    }
}

pub(super) fn groups_in_the_way(
    host: &Host<'_, '_>,
    link: &LinkV1,
    reading: &Reading,
    cadences: &Cadences,
    topics: &[&MirrorTopicV1],
) -> Notes {
    let (image, mut notes) = (host.image(), Notes::default());
    if topics.is_empty() {
        return notes;
    }
    let mut promoting = Promoting(BTreeMap::new());
    for topic in (topics.iter()).filter_map(|topic| image.topic_by_id(topic.topic_id)) {
        promoting.0.insert(topic.name().as_str(), topic.id());
    }
    let excluded = image.links.exclusions(link.id).groups;
    let exclude = |group| exclusion_command(&link.name, "groups", &excluded, group);
    let read_by_members = |group| promoting.first_of(reading.running.get(group)?);

    for group in reading.running.keys() {
        if let Some(topic) = read_by_members(group)
            && !host.has_planted(Planted::PROMOTION_IGNORES_MEMBERS)
        {
            notes.add(NoteKind::Waiting, format!(
                "group {group:.300} still reads {topic} at the source; stop its consumers there, or leave it behind with `{}`",
                exclude(group)
            ));
        }
    }
    for (group, offsets) in &reading.offsets {
        // A group that has committed the end of each partition can repeat nothing, whether it runs or not.
        let lagging = offsets.iter().find(|(name, committed)| {
            let end = promoting
                .key_of(name)
                .and_then(|key| reading.ends.get(&key));
            end.is_some_and(|end| committed.offset < end.offset)
                && cadences.is_expected(group, &name.topic, reading.began)
        });
        if let Some((name, _)) = lagging.filter(|_| read_by_members(group).is_none()) {
            notes.add(NoteKind::Waiting, format!(
                "group {group:.300} commits regularly without members that subscribe to the topic, and may still read {name} at the source; \
                 stop it and wait until its next commit is overdue, or leave it behind with `{}`",
                exclude(group)
            ));
        }
    }
    note_unmatched(link, &excluded, reading, &promoting, &mut notes);
    for (group, topics) in &reading.share_groups {
        if let Some(topic) = promoting.first_of(topics) {
            notes.add(NoteKind::Conflict, format!(
                "share group {group:.300} would lose its progress in {}; let it finish its records, then run `{}`",
                topic.trim_end_matches(','),
                exclude(group)
            ));
        }
    }
    notes
}

fn note_unmatched(
    link: &LinkV1,
    excluded: &str,
    reading: &Reading,
    promoting: &Promoting<'_>,
    notes: &mut Notes,
) {
    let in_the_way = Vec::from_iter(reading.unmatched.iter().filter_map(|(group, offsets)| {
        let name = offsets
            .keys()
            .find(|name| promoting.key_of(name).is_some())?;
        Some((group, name))
    }));

    // Each of the commands below replaces the whole setting, and so undoes the one before.
    if in_the_way.len() > 1 {
        notes.add(NoteKind::Conflict, format!(
            "{} groups that --groups does not match are in the way, and the command for one undoes that for another; mirror all groups with \
             `seedlog link alter {} --groups='.*'`, and name those to leave behind in one --exclude-groups='A|B'",
            in_the_way.len(),
            link.name
        ));
    }
    for (group, name) in in_the_way {
        notes.add(NoteKind::Conflict, format!(
            "group {group:.300} does not match --groups, so its offset in {name} is not mirrored; stop its consumers and mirror it with `{}`, or leave it behind with `{}`",
            inclusion_command(&link.name, &link.groups, group),
            exclusion_command(&link.name, "groups", excluded, group)
        ));
    }
}
