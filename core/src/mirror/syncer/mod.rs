//! Syncs one link's topics and groups, and completes its promotions. A command for the link replaces the syncer.
//!
//! Two things go on side by side, since a mirror may take days to reach the ends of a reading:
//!
//! | part | is idle until | runs until | then |
//! | --- | --- | --- | --- |
//! | [survey](super::survey) | the sync interval has passed | it has read the source | its changes are proposed, and the [`promotion`] and the [`late`] checks get its reading |
//! | [`offsets`] | a reading with all topics is there | its offsets are stored, or it is outdated | the age of the offsets is that reading's |

mod cadence;
mod late;
mod obstacles;
mod offsets;
mod promotion;

use std::collections::BTreeMap;

use self::{
    cadence::Cadences,
    offsets::{Ending, PendingOffsets},
    promotion::Promotion,
};
use super::{
    Host,
    notes::Notes,
    survey::{KnownGroups, Reading, Survey},
};
use crate::{
    capacity::Capacity,
    client::source::SourceClient,
    controller::{image::MetadataImage, records::LinkV1},
    ids::{Offset, TopicIdPartition},
    planted::{Planted, PlantedSet},
    protocol::{
        ResponseBody,
        private::linking::{FailureKind, LinkChange, Note, NoteKind, Readings, SyncStatus},
    },
    time::Instant,
};

/// The interval during a promotion.
const HURRIED_MS: u64 = 500;

/// How old the group offsets here are.
#[derive(Clone, Copy, Debug)]
struct Freshness {
    /// When this broker became the syncer. It knows nothing of earlier ones' readings.
    since: Instant,
    readings_begun: u64,
    stored: Option<StoredReading>,
    /// `None` if no offsets are due, because the link has no mirrors.
    age_ms_max: Option<u64>,
}

#[derive(Clone, Copy, Debug)]
struct StoredReading {
    number: u64,
    began: Instant,
    link_version: u32,
}

impl Freshness {
    fn age_ms(self, now: Instant) -> Option<u64> {
        now.since(self.stored?.began).as_millis().try_into().ok()
    }

    /// Describes offsets that are older than their limit.
    fn staleness(self, now: Instant) -> Option<String> {
        let since = self.stored.map_or(self.since, |stored| stored.began);
        if now <= since.plus_millis(self.age_ms_max?) {
            return None;
        }
        // The text becomes a condition, which is logged whenever it changes, so it has the limit and not the age.
        let seconds = self.age_ms_max? / 1_000;
        Some(match self.stored {
            Some(_) => format!("the group offsets here are over {seconds} s old"),
            None => format!("no group offsets have been stored for over {seconds} s"),
        })
    }
}

#[derive(Debug)]
pub(super) struct Syncer {
    survey: Option<Survey>,
    survey_at: Instant,
    groups: KnownGroups,
    cadences: Cadences,
    pending: Option<PendingOffsets>,
    freshness: Freshness,
    promotion: Promotion,
    /// The source's ends of the stopped partitions.
    late_ends: BTreeMap<TopicIdPartition, Offset>,
    /// The findings of the last survey; `None` before the first that read topics or failed.
    surveyed: Option<Notes>,
    /// The findings of the last commits.
    stored: Notes,
    /// The reasons why `pending` has outlasted a survey.
    waiting: Notes,
    changes: Vec<LinkChange>,
}

impl Syncer {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            survey: None,
            survey_at: now,
            groups: KnownGroups::default(),
            cadences: Cadences::default(),
            pending: None,
            freshness: Freshness {
                since: now,
                readings_begun: 0,
                stored: None,
                age_ms_max: None,
            },
            promotion: Promotion::default(),
            late_ends: BTreeMap::new(),
            surveyed: None,
            stored: Notes::default(),
            waiting: Notes::default(),
            changes: Vec::new(),
        }
    }

    /// Starts anew, with only the knowledge that a command cannot outdate.
    pub(super) fn succeed(self) -> Self {
        Self {
            groups: self.groups,
            cadences: self.cadences,
            freshness: self.freshness,
            ..Self::new(Instant::ORIGIN)
        }
    }

    /// A partition that has stopped or failed would never reach its end.
    pub(super) fn on_metadata(&mut self, image: &MetadataImage) {
        self.pending.take_if(|pending| {
            let mut keys = pending.reading().ends.keys();
            !keys.all(|key| image.links.is_following(*key))
        });
    }

    pub(super) fn run(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &mut SourceClient,
    ) {
        let ending = self
            .pending
            .as_mut()
            .and_then(|pending| pending.run(host, link));
        if let Some(ending) = ending {
            self.on_offsets_ended(host, link, ending);
        }
        if self.survey.is_none() && self.survey_at <= host.now() {
            let exclusions = host.image().links.exclusions(link.id);
            self.survey = Some(Survey::new(host, client, exclusions, self.groups.clone()));
            self.freshness.readings_begun += 1;
        }
        let Some(survey) = &mut self.survey else {
            return;
        };
        let has_ended = survey.run(host, link, client);
        let changes = survey.take_changes();
        if !changes.is_empty() {
            self.changes = changes;
        }
        if let Some((reading, groups)) = self.survey.take_if(|_| has_ended).map(Survey::finish) {
            self.groups = groups;
            self.on_reading(host, link, reading);
            // The new offsets should not wait for the next tick.
            self.run(host, link, client);
        }
    }

    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        if let Some(pending) = &mut self.pending {
            pending.on_response(call, response);
        }
        if let Some(survey) = &mut self.survey {
            survey.on_call(call, response);
        }
    }

    /// Takes changes until they make about so many metadata records. Those of a promotion stay together.
    pub(super) fn take_changes(&mut self, planted: PlantedSet) -> impl Iterator<Item = LinkChange> {
        let mut records = 0;
        let fits = |change: &&LinkChange| {
            let had_room = !Capacity::MirrorProposals.is_full(planted, records);
            records += match change {
                LinkChange::Topic(topic) => topic.epochs.len() + topic.configs.len(),
                LinkChange::Acls(acls) => acls.changes.len(),
                _ => 0,
            };
            had_room
        };
        let count = self.changes.iter().take_while(fits).count();
        self.changes.drain(..count)
    }

    pub(super) fn late_end(&self, key: TopicIdPartition) -> Option<Offset> {
        self.late_ends.get(&key).copied()
    }

    pub(super) fn status(&self, now: Instant) -> SyncStatus {
        SyncStatus {
            has_surveyed: self.surveyed.is_some(),
            offsets_age_ms: self.freshness.age_ms(now),
            offsets_version: self.freshness.stored.map(|stored| stored.link_version),
            readings: Some(Readings {
                begun: self.freshness.readings_begun,
                stored: self.freshness.stored.map_or(0, |stored| stored.number),
            }),
        }
    }

    /// Returns the findings, most urgent first.
    pub(super) fn notes(&self, now: Instant) -> Vec<Note> {
        let [groups, changes] = self.promotion.obstacles();
        let lists = [&self.stored, groups, changes, &self.waiting];
        let mut notes = Vec::from_iter(self.surveyed.iter().chain(lists).flat_map(Notes::list));
        notes.sort();
        if let Some(mut text) = self.freshness.staleness(now) {
            let causes = [
                NoteKind::Unreachable,
                NoteKind::Waiting,
                NoteKind::NotMirrored,
            ];
            let cause = |kind| notes.iter().find(|note| note.kind == kind);
            if let Some(cause) = causes.into_iter().find_map(cause) {
                text = format!("{text}: {}", cause.text);
            }
            let kind = NoteKind::Stale;
            let position = notes.partition_point(|note| note.kind < kind);
            notes.insert(position, Note { kind, text });
        }
        notes
    }

    fn on_offsets_ended(&mut self, host: &Host<'_, '_>, link: &LinkV1, ending: Ending) {
        let pending = self.pending.take().expect("they were pending");
        let (reading, agreement) = pending.finish();
        // The readings since were not kept.
        if ending == Ending::Outdated || !self.waiting.is_empty() {
            self.survey_at = host.now();
        }
        self.waiting = Notes::default();
        if ending == Ending::Stored {
            if !reading.lacks_groups && !reading.lacks_pending_offsets {
                self.freshness.stored = Some(StoredReading {
                    number: reading.number,
                    began: reading.began,
                    link_version: link.version,
                });
            }
            self.cadences.on_stored(host.image(), &reading);
            self.promotion.on_stored(reading.stamp, agreement);
            self.stored = reading.notes;
        }
    }

    fn on_reading(&mut self, host: &Host<'_, '_>, link: &LinkV1, mut reading: Reading) {
        let (image, mut notes) = (host.image(), std::mem::take(&mut reading.notes));
        // Only one survey runs at a time.
        reading.number = self.freshness.readings_begun;
        self.cadences.on_reading(host, &mut reading);
        self.late_ends = late::review(image, link, &reading, &mut notes);
        let has_mirrors = keep_following(image, link, &mut reading, &mut notes);
        let can_be_stale = has_mirrors && !host.has_planted(Planted::STALE_OFFSETS_ARE_GREEN);
        self.freshness.age_ms_max = can_be_stale.then_some(host.shared.offsets_age_ms_max);
        let mut interval_ms = host.shared.sync_interval_ms;
        if let Some(changes) = self
            .promotion
            .on_reading(host, link, &reading, &self.cadences)
        {
            // The cutover that an earlier reading has allowed may not have been sent yet.
            self.changes.retain(|change| {
                matches!(
                    change,
                    LinkChange::Pin(_)
                        | LinkChange::Topic(_)
                        | LinkChange::Acls(_)
                        | LinkChange::Hold(..)
                )
            });
            self.changes.extend(changes);
            interval_ms = interval_ms.min(HURRIED_MS);
        }
        assert!(
            interval_ms > 0,
            "the settings were read before the first survey"
        );
        self.survey_at = host.now().plus_millis(interval_ms);
        self.pending.take_if(|pending| pending.is_beyond(&reading));
        self.waiting = Notes::default();
        match &self.pending {
            Some(pending) => pending.explain(image, &mut self.waiting),
            None if reading.lacks_topics || link.phase.is_stopped() => {}
            None => self.pending = Some(PendingOffsets::new(reading)),
        }
        // The survey that pins the cluster id reads no topics.
        self.surveyed = Some(notes).filter(|notes| link.cluster_id.is_some() || !notes.is_empty());
    }
}

/// Leaves a reading with only the ends and offsets of the partitions that follow the source. Returns whether there are mirrors.
fn keep_following(
    image: &MetadataImage,
    link: &LinkV1,
    reading: &mut Reading,
    notes: &mut Notes,
) -> bool {
    reading.ends.retain(|key, _| image.links.is_following(*key));
    let mut has_mirrors = false;
    for topic in image.links.topics_of(link.id) {
        if topic.phase.is_stopped() || reading.excluded.contains(&topic.topic_id) {
            continue;
        }
        has_mirrors = true;
        for key in topic
            .partitions()
            .filter(|key| !reading.ends.contains_key(key))
        {
            let rest = match image
                .links
                .partition(key)
                .failure
                .map(|failure| failure.kind)
            {
                // The source itself no longer has what the groups wrote there.
                Some(FailureKind::TopicDeleted | FailureKind::TopicRecreated) => continue,
                _ if image.links.is_following(key) => "has no end offset at the source",
                _ => {
                    "does not follow the source, and may lack a group's output; repair it, fail it over, or exclude it"
                }
            };
            if !std::mem::replace(&mut reading.lacks_topics, true) {
                notes.about(NoteKind::Waiting, image, key, rest);
            }
        }
    }
    reading.offsets.retain(|_, offsets| {
        offsets.retain(|name, _| {
            let topic = image.topic(name.topic.as_str());
            topic.is_some_and(|topic| {
                reading
                    .ends
                    .contains_key(&TopicIdPartition::new(topic.id(), name.partition))
            })
        });
        !offsets.is_empty()
    });
    has_mirrors
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::ORIGIN.plus_millis(1_000 * seconds)
    }

    fn stale_note(syncer: &Syncer, now: Instant) -> Option<String> {
        let notes = syncer.notes(now);
        let stale = notes.into_iter().find(|note| note.kind == NoteKind::Stale);
        stale.map(|note| note.text)
    }

    #[test]
    fn old_offsets_need_attention_and_name_their_cause() {
        let mut syncer = Syncer::new(at(100));
        assert_eq!(stale_note(&syncer, at(200)), None, "nothing follows");
        syncer.freshness.age_ms_max = Some(30_000);
        assert_eq!(stale_note(&syncer, at(130)), None);
        assert_eq!(
            stale_note(&syncer, at(131)).unwrap(),
            "no group offsets have been stored for over 30 s"
        );

        syncer.freshness.stored = Some(StoredReading {
            number: 1,
            began: at(120),
            link_version: 3,
        });
        syncer
            .waiting
            .add(NoteKind::Waiting, "t-0 waits".to_owned());
        assert_eq!(stale_note(&syncer, at(150)), None);
        assert_eq!(
            stale_note(&syncer, at(160)).unwrap(),
            "the group offsets here are over 30 s old: t-0 waits"
        );
    }

    #[test]
    fn command_does_not_make_the_offsets_look_younger() {
        let mut syncer = Syncer::new(at(0));
        syncer.freshness.age_ms_max = Some(30_000);
        syncer.changes.push(LinkChange::Finish);
        let mut successor = syncer.succeed();
        assert!(stale_note(&successor, at(31)).is_some());
        assert_eq!(successor.take_changes(PlantedSet::NONE).count(), 0);
    }
}
