//! The gate of a promotion: it opens only when no group can skip or repeat a record.
//!
//! | the source is | until a reading | then it is |
//! | --- | --- | --- |
//! | unknown | is complete | still |
//! | still | differs from the last in an end or an offset; or is incomplete | still, from now on; unknown |
//! | still for 5 s | finds that the mirrors end where the source does, and each group has the source's offsets here | drained |
//!
//! The cutover is proposed once the source is drained, and no group has been found running there for 5 s. Unless the
//! operator has consented, none of its topics may have been weaker than at the source in that time either.
//!
//! The controller ends it at its deadline, in any state. A source cannot be locked, so the 5 s stand in for that: they outlast
//! the gaps of a producer under load, and of a group that restarts.

use std::collections::BTreeMap;

use super::{cadence::Cadences, obstacles, offsets::Agreement};
use crate::{
    controller::{
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    ids::{Offset, TopicIdPartition, TopicPartition},
    mirror::{
        Host,
        notes::Notes,
        survey::{Reading, SourceEnd},
    },
    protocol::private::linking::{LinkChange, NoteKind, Phase, SyncStamp, exclusion_command},
    time::Instant,
};

const STILL_MS: u64 = 5_000;

/// The source's ends and group offsets of the promoting topics.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct SourceState {
    ends: BTreeMap<TopicIdPartition, SourceEnd>,
    /// By group.
    offsets: BTreeMap<String, BTreeMap<TopicPartition, Offset>>,
}

/// A state that every reading since `first` has found.
#[derive(Debug)]
struct Standstill {
    state: SourceState,
    first: SyncStamp,
    since: Instant,
    /// What the last of those readings that was stored has found here.
    agreement: Agreement,
}

/// When a reading was made.
#[derive(Clone, Copy, Debug)]
struct Moment {
    stamp: SyncStamp,
    began: Instant,
    ended: Instant,
}

#[derive(Debug, PartialEq, Eq)]
enum Gate {
    /// The source has changed since this earlier state.
    Moved(SourceState),
    /// The source has not stood still for long enough.
    Waiting,
    /// It has, but a group is in the way or this cluster differs from it.
    Drained,
    Open,
}

#[derive(Debug, Default)]
pub(super) struct Promotion {
    standstill: Option<Standstill>,
    /// The end of the last reading that found a group or a weakness in the way.
    blocked_at: Option<Instant>,
    /// The groups in the way, and what has changed last.
    groups: Notes,
    changes: Notes,
}

impl Promotion {
    /// Returns `None` if there is no promotion, and otherwise the changes to propose. They cover all promoting topics together,
    /// since one may feed another.
    pub(super) fn on_reading(
        &mut self,
        host: &Host<'_, '_>,
        link: &LinkV1,
        reading: &Reading,
        cadences: &Cadences,
    ) -> Option<Vec<LinkChange>> {
        let image = host.image();
        let topics = image.links.topics_of(link.id);
        let (excluded, topics): (Vec<_>, Vec<_>) = topics
            .filter(|topic| topic.phase == Phase::Promoting)
            .partition(|topic| reading.excluded.contains(&topic.topic_id));
        if topics.is_empty() && excluded.is_empty() && link.phase != Phase::Promoting {
            *self = Self::default();
            return None;
        }
        self.groups = obstacles::groups_in_the_way(host, link, reading, cadences, &topics);
        // The survey's own notes name the weaknesses.
        let is_weaker = !image.links.consent(link.id).to_weaker_promotion
            && (topics
                .iter()
                .filter_map(|it| image.topic_by_id(it.topic_id)))
            .any(|topic| reading.weaknesses.concern(topic.name().as_str()));
        if is_weaker || !self.groups.is_empty() {
            self.blocked_at = Some(host.now());
        }
        let Some(state) = SourceState::of(image, reading, &topics) else {
            self.standstill = None;
            return Some(Vec::new());
        };
        let moment = Moment {
            stamp: reading.stamp,
            began: reading.began,
            ended: host.now(),
        };
        let gate = self.advance(&state, moment);
        match &gate {
            Gate::Moved(old) => self.changes = state.describe_changes(old, image, link),
            // The last change remains the reason until the source has stood still for long enough.
            Gate::Waiting => {}
            Gate::Drained | Gate::Open => self.changes = self.describe_difference(),
        }
        let promoted = topics
            .iter()
            .map(|topic| LinkChange::Promote(topic.topic_id, topic.first_epochs.len()));
        let abandoned = excluded
            .iter()
            .map(|topic| LinkChange::Abandon(topic.topic_id));
        let changes = promoted.chain(abandoned).chain([LinkChange::Finish]);
        Some(changes.filter(|_| gate == Gate::Open).collect())
    }

    /// Takes the result of storing a reading's offsets.
    pub(super) fn on_stored(&mut self, stamp: SyncStamp, agreement: Agreement) {
        // An earlier reading had other ends or offsets.
        if let Some(standstill) = self
            .standstill
            .as_mut()
            .filter(|still| still.first <= stamp)
        {
            standstill.agreement = agreement;
        }
    }

    pub(super) const fn obstacles(&self) -> [&Notes; 2] {
        [&self.groups, &self.changes]
    }

    /// The notes of the offsets usually say more, but not if a mirror ends beyond its source.
    fn describe_difference(&self) -> Notes {
        let (mut notes, standstill) = (Notes::default(), self.standstill.as_ref());
        if standstill.is_some_and(|still| still.agreement == Agreement::Differs) {
            let text = "the source stands still, but the ends or the group offsets here do not equal its own yet";
            notes.add(NoteKind::Waiting, text.to_owned());
        }
        notes
    }

    fn advance(&mut self, state: &SourceState, moment: Moment) -> Gate {
        let Some(standstill) = self
            .standstill
            .as_ref()
            .filter(|still| still.state == *state)
        else {
            let old = self.standstill.replace(Standstill {
                state: state.clone(),
                first: moment.stamp,
                since: moment.ended,
                agreement: Agreement::Differs,
            });
            return old.map_or(Gate::Waiting, |old| Gate::Moved(old.state));
        };
        assert!(
            standstill.first < moment.stamp,
            "stamps rise with each survey"
        );
        // From the end of the first reading to the start of this one, so that slow readings do not shorten it.
        let is_recent = |time: Instant| moment.began < time.plus_millis(STILL_MS);
        if is_recent(standstill.since) {
            Gate::Waiting
        } else if self.blocked_at.is_some_and(is_recent)
            || standstill.agreement == Agreement::Differs
        {
            Gate::Drained
        } else {
            Gate::Open
        }
    }
}

impl SourceState {
    /// Returns `None` if the reading may lack a part of it.
    fn of(image: &MetadataImage, reading: &Reading, topics: &[&MirrorTopicV1]) -> Option<Self> {
        if reading.lacks_topics || reading.lacks_groups || reading.lacks_changes {
            return None;
        }
        let mut state = Self::default();
        for key in topics.iter().flat_map(|topic| topic.partitions()) {
            state.ends.insert(key, *reading.ends.get(&key)?);
        }
        for (group, offsets) in &reading.offsets {
            for (name, committed) in offsets {
                let topic = image.topic(name.topic.as_str());
                if topic.is_some_and(|topic| {
                    state
                        .ends
                        .contains_key(&TopicIdPartition::new(topic.id(), name.partition))
                }) {
                    let offsets = state.offsets.entry(group.clone()).or_default();
                    offsets.insert(name.clone(), committed.offset);
                }
            }
        }
        Some(state)
    }

    fn describe_changes(&self, old: &Self, image: &MetadataImage, link: &LinkV1) -> Notes {
        let (mut notes, excluded) = (Notes::default(), image.links.exclusions(link.id));
        for (key, end) in &self.ends {
            let was = old.ends.get(key);
            if was.is_some_and(|was| was.offset != end.offset)
                && let Some(topic) = image.topic_by_id(key.topic_id)
            {
                let name = topic.name().as_str();
                let exclude = exclusion_command(&link.name, "topics", &excluded.topics, name);
                let rest = format!(
                    "still grows at the source; stop its producers, or give up its last records with `{exclude}`"
                );
                notes.about(NoteKind::Waiting, image, *key, &rest);
            } else if was != Some(end) {
                let rest =
                    "is new at the source, or has a new leader there, which starts the wait over";
                notes.about(NoteKind::Waiting, image, *key, rest);
            }
        }
        for (group, offsets) in &self.offsets {
            if old.offsets.get(group) != Some(offsets) {
                let text =
                    format!("group {group:.300} still commits at the source; stop its consumers");
                notes.add(NoteKind::Waiting, text);
            }
        }
        for group in (old.offsets.keys()).filter(|group| !self.offsets.contains_key(*group)) {
            let text = format!(
                "group {group:.300} has lost its offsets at the source, which starts the wait over"
            );
            notes.add(NoteKind::Waiting, text);
        }
        notes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Epoch, Uuid};

    fn state(end: Offset, committed: Offset) -> SourceState {
        let end = SourceEnd {
            offset: end,
            epoch: Epoch(0),
        };
        let offsets = BTreeMap::from([(TopicPartition::new("t", 0), committed)]);
        SourceState {
            ends: BTreeMap::from([(TopicIdPartition::new(Uuid::ZERO, 0), end)]),
            offsets: BTreeMap::from([("g".to_owned(), offsets)]),
        }
    }

    /// A reading that takes 100 ms.
    fn moment(began_ms: u64) -> Moment {
        Moment {
            stamp: SyncStamp {
                generation: 1,
                round: began_ms.cast_signed(),
            },
            began: Instant::ORIGIN.plus_millis(began_ms),
            ended: Instant::ORIGIN.plus_millis(began_ms + 100),
        }
    }

    #[test]
    fn gate_opens_after_five_still_seconds_between_two_readings() {
        let mut promotion = Promotion::default();
        assert_eq!(promotion.advance(&state(9, 5), moment(0)), Gate::Waiting);
        promotion.on_stored(moment(0).stamp, Agreement::Equal);
        assert_eq!(
            promotion.advance(&state(9, 5), moment(5_099)),
            Gate::Waiting
        );
        assert_eq!(promotion.advance(&state(9, 5), moment(5_100)), Gate::Open);
    }

    #[test]
    fn group_must_have_been_gone_for_five_seconds_too() {
        let mut promotion = Promotion::default();
        promotion.advance(&state(9, 5), moment(0));
        promotion.on_stored(moment(0).stamp, Agreement::Equal);
        promotion.blocked_at = Some(moment(9_000).ended);
        assert_eq!(
            promotion.advance(&state(9, 5), moment(9_000)),
            Gate::Drained
        );
        assert_eq!(
            promotion.advance(&state(9, 5), moment(14_099)),
            Gate::Drained
        );
        assert_eq!(promotion.advance(&state(9, 5), moment(14_100)), Gate::Open);
    }

    #[test]
    fn new_record_or_commit_starts_the_wait_over() {
        for moved in [state(10, 5), state(9, 6)] {
            let mut promotion = Promotion::default();
            promotion.advance(&state(9, 5), moment(0));
            promotion.on_stored(moment(0).stamp, Agreement::Equal);
            let gate = promotion.advance(&moved, moment(6_000));
            assert_eq!(gate, Gate::Moved(state(9, 5)));
            assert_eq!(promotion.advance(&moved, moment(7_000)), Gate::Waiting);
        }
    }

    #[test]
    fn only_the_latest_result_of_a_reading_within_the_standstill_counts() {
        let mut promotion = Promotion::default();
        promotion.advance(&state(9, 5), moment(1_000));
        promotion.on_stored(moment(0).stamp, Agreement::Equal);
        assert_eq!(
            promotion.advance(&state(9, 5), moment(7_000)),
            Gate::Drained
        );
        promotion.on_stored(moment(7_000).stamp, Agreement::Equal);
        assert_eq!(promotion.advance(&state(9, 5), moment(7_500)), Gate::Open);
        // The group has committed here meanwhile.
        promotion.on_stored(moment(7_500).stamp, Agreement::Differs);
        assert_eq!(
            promotion.advance(&state(9, 5), moment(8_000)),
            Gate::Drained
        );
    }
}
