//! Syncs one link's topics and groups, and completes its promotions. A command for the link replaces the syncer.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Host,
    notes::Notes,
    offsets::PendingOffsets,
    survey::{Reading, Survey},
};
use crate::{
    client::source::SourceClient,
    controller::{
        decide::mirrors::LinkChange,
        image::MetadataImage,
        records::{LinkV1, MirrorTopicV1},
    },
    ids::{Epoch, Offset, TopicPartition, Uuid},
    protocol::{
        ResponseBody,
        linking::{Note, NoteKind, Phase, SyncStamp, SyncStatus},
    },
    time::Instant,
};

/// How long the source must stand still before a promotion.
const DRAINED_MS: u64 = 5_000;
/// The interval during a promotion.
const HURRIED_MS: u64 = 500;

/// The source's ends and group offsets of the promoting topics, which every survey since `first` has found.
#[derive(Debug)]
struct Standstill {
    ends: BTreeMap<(Uuid, i32), (Offset, Epoch)>,
    offsets: BTreeSet<(String, TopicPartition, Offset)>,
    first: SyncStamp,
    since: Instant,
    /// Whether the mirrors and the groups here have been found equal to it.
    is_copied: bool,
}

#[derive(Debug, Default)]
pub(super) struct Syncer {
    survey: Option<Survey>,
    survey_at: Instant,
    groups: BTreeSet<String>,
    pending: Option<PendingOffsets>,
    standstill: Option<Standstill>,
    /// When the stored offsets were read.
    stored_at: Option<Instant>,
    /// The source's ends of the stopped partitions.
    late_ends: BTreeMap<(Uuid, i32), Offset>,
    /// The findings of the last survey, of the last commits, and of the last change of a promoting topic.
    surveyed: Option<Notes>,
    stored: Notes,
    moving: Notes,
    /// The reasons why `pending` has outlasted a survey.
    waiting: Notes,
    pub(super) changes: Vec<LinkChange>,
}

impl Syncer {
    /// Starts anew, with only the knowledge that a command cannot outdate.
    pub(super) fn succeed(self) -> Self {
        Self {
            groups: self.groups,
            stored_at: self.stored_at,
            ..Self::default()
        }
    }

    pub(super) fn on_metadata(&mut self, image: &MetadataImage) {
        self.pending.take_if(|it| {
            !it.reading
                .ends
                .keys()
                .all(|key| image.links.is_following(*key))
        });
    }

    pub(super) fn run(
        &mut self,
        host: &mut Host<'_, '_>,
        link: &LinkV1,
        client: &mut SourceClient,
    ) {
        if self.survey.is_none() && self.survey_at <= host.now() {
            self.survey = Some(Survey::new(host, client, self.groups.clone(), false));
        }
        if let Some(survey) = &mut self.survey {
            let has_ended = survey.run(host, link, client);
            if !survey.changes.is_empty() {
                self.changes = std::mem::take(&mut survey.changes);
            }
            if let Some((reading, groups)) = self.survey.take_if(|_| has_ended).map(Survey::finish)
            {
                self.groups = groups;
                self.on_reading(host, link, reading);
            }
        }
        if let Some(PendingOffsets {
            reading, is_exact, ..
        }) = self.pending.take_if(|it| it.run(host, link))
        {
            if !reading.lacks_groups {
                self.stored_at = Some(reading.began);
            }
            if let Some(standstill) = self
                .standstill
                .as_mut()
                .filter(|it| it.first <= reading.stamp)
            {
                standstill.is_copied = is_exact && !reading.lacks_groups;
            }
            self.stored = reading.notes;
        }
    }

    pub(super) fn on_response(&mut self, call: u64, response: Option<&ResponseBody>) {
        self.pending
            .iter_mut()
            .for_each(|it| it.on_response(call, response));
    }

    pub(super) fn late_end(&self, key: (Uuid, i32)) -> Option<Offset> {
        self.late_ends.get(&key).copied()
    }

    pub(super) fn status(&self, now: Instant) -> SyncStatus {
        SyncStatus {
            has_surveyed: self.surveyed.is_some(),
            offsets_age_ms: self
                .stored_at
                .and_then(|at| now.since(at).as_millis().try_into().ok()),
        }
    }

    pub(super) fn notes(&self) -> Vec<Note> {
        self.surveyed
            .iter()
            .chain([&self.stored, &self.moving])
            .chain(self.pending.as_ref().map(|_| &self.waiting))
            .flat_map(Notes::list)
            .collect()
    }

    fn on_reading(&mut self, host: &Host<'_, '_>, link: &LinkV1, mut reading: Reading) {
        let (image, mut notes) = (host.image(), std::mem::take(&mut reading.notes));
        self.late_ends.clear();
        for key in image
            .links
            .topics_of(link.id)
            .flat_map(MirrorTopicV1::partitions)
        {
            if image.links.is_following(key) {
                if !reading.ends.contains_key(&key)
                    && !std::mem::replace(&mut reading.lacks_topics, true)
                {
                    notes.about(
                        NoteKind::Waiting,
                        image,
                        key,
                        "has no end offset at the source",
                    );
                }
            } else if let Some(((end, _), cutover)) = reading
                .ends
                .remove(&key)
                .zip(image.links.partition(key).cutover)
            {
                self.late_ends.insert(key, end);
                if end > cutover.offset {
                    notes.about(
                        NoteKind::LateWrites,
                        image,
                        key,
                        &format!(
                            "has records at the source from its cutover offset {} on",
                            cutover.offset
                        ),
                    );
                }
            }
        }
        reading.offsets.retain(|_, offsets| {
            offsets.retain(|name, _| {
                image
                    .topic(name.topic.as_str())
                    .is_some_and(|it| reading.ends.contains_key(&(it.id(), name.partition)))
            });
            !offsets.is_empty()
        });
        let is_promoting = self.promote(host, link, &reading);
        let interval_ms = host.shared.sync_interval_ms;
        self.survey_at = host.now().plus_millis(if is_promoting {
            interval_ms.min(HURRIED_MS)
        } else {
            interval_ms
        });
        // The source may have lost a tail, which the mirrors would wait for in vain.
        self.pending.take_if(|old| {
            old.reading
                .ends
                .iter()
                .any(|(key, was)| reading.ends.get(key).is_some_and(|is| is.0 < was.0))
        });
        self.waiting = Notes::default();
        match &self.pending {
            Some(pending) => pending.explain(image, &mut self.waiting),
            None => {
                self.pending = (!reading.lacks_topics && !link.phase.is_stopped())
                    .then(|| PendingOffsets::new(reading))
            }
        }
        // The survey that pins the cluster id reads no topics.
        self.surveyed = Some(notes).filter(|it| link.cluster_id.is_some() || !it.list().is_empty());
    }

    /// Proposes the cutover of all promoting topics together, since one may feed another. Returns whether there is a promotion.
    fn promote(&mut self, host: &Host<'_, '_>, link: &LinkV1, reading: &Reading) -> bool {
        let (image, old) = (host.image(), self.standstill.take());
        let topics = Vec::from_iter(
            image
                .links
                .topics_of(link.id)
                .filter(|it| it.phase == Phase::Promoting),
        );
        if topics.is_empty() && link.phase != Phase::Promoting {
            self.moving = Notes::default();
            return false;
        }
        let ends: Option<BTreeMap<_, _>> = topics
            .iter()
            .flat_map(|it| it.partitions())
            .map(|key| Some((key, *reading.ends.get(&key)?)))
            .collect();
        let Some(ends) = ends
            .filter(|_| !(reading.lacks_topics || reading.lacks_groups || reading.lacks_changes))
        else {
            return true;
        };
        let offsets = BTreeSet::from_iter(reading.offsets.iter().flat_map(|(group, offsets)| {
            let promoting = offsets.iter().filter(|(name, _)| {
                image.mirror_phase(name.topic.as_str()) == Some(Phase::Promoting)
            });
            promoting.map(|(name, (offset, _))| (group.clone(), name.clone(), *offset))
        }));
        let new = Standstill {
            ends,
            offsets,
            first: reading.stamp,
            since: host.now(),
            is_copied: false,
        };
        let standstill = self.standstill.insert(match old {
            Some(old) if (&old.ends, &old.offsets) == (&new.ends, &new.offsets) => old,
            Some(old) => {
                self.moving = new.differences(&old, image);
                new
            }
            None => new,
        });
        if standstill.since.plus_millis(DRAINED_MS) <= reading.began {
            self.moving = Notes::default();
            if standstill.is_copied {
                let promotions = topics
                    .iter()
                    .map(|it| LinkChange::Promote(it.topic_id, it.first_epochs.len()));
                self.changes = promotions.chain([LinkChange::Finish]).collect();
            }
        }
        true
    }
}

impl Standstill {
    fn differences(&self, old: &Self, image: &MetadataImage) -> Notes {
        let mut notes = Notes::default();
        for (key, _) in self
            .ends
            .iter()
            .filter(|(key, it)| old.ends.get(key).is_some_and(|was| was.0 != it.0))
        {
            notes.about(NoteKind::Waiting, image, *key, "still grows at the source");
        }
        for (group, ..) in self.offsets.difference(&old.offsets) {
            notes.add(
                NoteKind::Waiting,
                format!("group {group} still commits at the source"),
            );
        }
        notes
    }
}
