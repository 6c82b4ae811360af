//! Guesses from how often a group commits whether a consumer that is none of its members still reads a topic.
//!
//! A consumer that assigns its partitions itself, as Flink's does, joins no group, and may commit only once a minute. Neither the
//! type nor the history of its group shows it, so every group is watched.
//!
//! The group's offsets here store the last [`Sighting`]. A new syncer gets it back when it first stores offsets, which it must do
//! before any promotion completes.

use std::{collections::BTreeMap, ops::Range};

use crate::{
    controller::{Capability, image::MetadataImage},
    ids::{Offset, TopicName},
    mirror::{Host, survey::Reading},
    planted::Planted,
    protocol::private::linking::Sighting,
    time::Instant,
};

/// What one reading shows of a group in a topic.
#[derive(Clone, Debug)]
struct Sample {
    /// Offsets rise, so their sum changes when any does.
    offset_sum: Offset,
    has_members: bool,
    /// From the start of the reading to its end.
    taken: Range<Instant>,
}

#[derive(Clone, Debug)]
struct Commit {
    /// A reading cannot tell the time more exactly.
    made: Range<Instant>,
    had_members: bool,
}

#[derive(Debug)]
struct Cadence {
    sample: Sample,
    watched_since: Instant,
    last_commit: Option<Commit>,
    /// The longest of the recent gaps between commits.
    interval_ms: Option<u32>,
    interval_seen_at: Instant,
}

impl Cadence {
    const fn new(sample: Sample) -> Self {
        Self {
            watched_since: sample.taken.end,
            interval_seen_at: sample.taken.end,
            sample,
            last_commit: None,
            interval_ms: None,
        }
    }

    fn observe(&mut self, sample: Sample) {
        let before = std::mem::replace(&mut self.sample, sample);
        if before.offset_sum == self.sample.offset_sum {
            return;
        }
        let commit = Commit {
            made: before.taken.start..self.sample.taken.end,
            had_members: before.has_members || self.sample.has_members,
        };
        if let Some(earlier) = &self.last_commit {
            // An outage delays the sighting of one commit, and must not make the next look early.
            let shortest_ms = millis(earlier.made.end..commit.made.start);
            let longest_ms = millis(earlier.made.start..commit.made.end);
            let is_regular = earlier.had_members == commit.had_members
                && shortest_ms <= Sighting::INTERVAL_MS_MAX;
            let gap_ms = is_regular.then(|| longest_ms.min(Sighting::INTERVAL_MS_MAX));

            // Several consumers of one group commit in bursts, so a short gap replaces a long one only once that has not recurred.
            let is_in_burst = self
                .interval_ms
                .zip(gap_ms)
                .is_some_and(|(long_ms, gap_ms)| {
                    let until = self.interval_seen_at.plus_millis(2 * u64::from(long_ms));
                    gap_ms < long_ms && commit.made.end < until
                });
            if !is_in_burst {
                (self.interval_ms, self.interval_seen_at) = (gap_ms, commit.made.end);
            }
        }
        self.last_commit = Some(commit);
    }

    fn is_expected(&self, now: Instant) -> bool {
        let commit = self.last_commit.as_ref();
        // Members that have left commit no more.
        let has_left = commit.is_some_and(|commit| commit.had_members) && !self.sample.has_members;
        let since = commit.map_or(self.watched_since, |commit| commit.made.end);
        let is_due = |interval_ms| now < since.plus_millis(u64::from(interval_ms) * 3 / 2);
        !has_left && self.interval_ms.is_some_and(is_due)
    }

    /// Returns `None` if members explain the group's offsets, and otherwise its last commit, if one was seen.
    fn sighting(&self) -> Option<Option<Sighting>> {
        let commit = self.last_commit.as_ref();
        let has_members = commit.map_or(self.sample.has_members, |commit| commit.had_members);
        (!has_members).then(|| {
            commit.map(|_| Sighting {
                interval_ms: self.interval_ms,
            })
        })
    }
}

/// By group and topic, since a consumer that is busy elsewhere must not hold up a topic that it has left.
#[derive(Debug, Default)]
pub(super) struct Cadences(BTreeMap<String, BTreeMap<TopicName, Cadence>>);

impl Cadences {
    /// Takes the reading's offsets, and gives it the sightings to store with them.
    pub(super) fn on_reading(&mut self, host: &Host<'_, '_>, reading: &mut Reading) {
        let (image, mut old) = (host.image(), std::mem::take(&mut self.0));
        // An operator may select an unmatched group just before the promotion.
        for (group, offsets) in reading.offsets.iter().chain(&reading.unmatched) {
            if host.has_planted(Planted::ONLY_SIMPLE_GROUPS_ARE_WATCHED)
                && !reading.simple_groups.contains(group)
            {
                continue;
            }
            let mut sums = BTreeMap::<&TopicName, Offset>::new();
            for (name, committed) in offsets {
                let sum = sums.entry(&name.topic).or_default();
                *sum = sum.wrapping_add(committed.offset);
            }
            let mut known = old.remove(group).unwrap_or_default();
            let cadences = self.0.entry(group.clone()).or_default();
            for (topic, offset_sum) in sums {
                let sample = Sample {
                    offset_sum,
                    has_members: reading.running.contains_key(group),
                    taken: reading.began..host.now(),
                };
                let mut cadence = known
                    .remove(topic)
                    .unwrap_or_else(|| Cadence::new(sample.clone()));
                cadence.observe(sample);
                if image.supports(Capability::LinkSightings)
                    && reading.offsets.contains_key(group)
                    && let Some(mirror) = image.topic(topic.as_str())
                    && let Some(sighting) = cadence.sighting()
                {
                    let sightings = reading.sightings.entry(group.clone()).or_default();
                    sightings.insert(mirror.id(), sighting);
                }
                cadences.insert(topic.clone(), cadence);
            }
            // A transaction hides the offsets that it is about to change.
            if reading.lacks_groups || reading.lacks_pending_offsets {
                cadences.append(&mut known);
            }
        }
        // The reading may have missed the others.
        if reading.lacks_groups {
            self.0.append(&mut old);
        }
    }

    /// Takes the intervals that are stored with a reading's offsets, where this syncer has measured none.
    pub(super) fn on_stored(&mut self, image: &MetadataImage, reading: &Reading) {
        for (group, sightings) in &reading.sightings {
            let cadences = self.0.get_mut(group).into_iter();
            for (topic, cadence) in cadences.flat_map(BTreeMap::iter_mut) {
                let mirror = image.topic(topic.as_str());
                let stored = mirror.and_then(|mirror| (*sightings.get(&mirror.id())?)?.interval_ms);
                if cadence.interval_ms.is_none() {
                    (cadence.interval_ms, cadence.interval_seen_at) = (stored, reading.began);
                }
            }
        }
    }

    /// Returns whether a group has committed regularly in a topic, and its next commit is not overdue.
    pub(super) fn is_expected(&self, group: &str, topic: &TopicName, now: Instant) -> bool {
        let cadence = self.0.get(group).and_then(|topics| topics.get(topic));
        cadence.is_some_and(|cadence| cadence.is_expected(now))
    }
}

fn millis(span: Range<Instant>) -> u32 {
    let length = span.end.since(span.start);
    length.as_millis().try_into().unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::ORIGIN.plus_millis(1_000 * seconds)
    }

    /// Takes the time of each reading, its offset and whether the group has members.
    fn cadence(readings: &[(u64, Offset, bool)]) -> Cadence {
        let sample = |&(seconds, offset_sum, has_members): &(u64, Offset, bool)| Sample {
            offset_sum,
            has_members,
            taken: at(seconds)..at(seconds),
        };
        let mut cadence = Cadence::new(sample(&readings[0]));
        for reading in readings {
            cadence.observe(sample(reading));
        }
        cadence
    }

    #[test]
    fn next_commit_is_expected_for_one_and_a_half_intervals() {
        let once = [(10, 0, false), (11, 1, false)];
        assert!(!cadence(&once).is_expected(at(12)), "one is no cadence");
        let twice = cadence(&[once[0], once[1], (69, 1, false), (70, 2, false)]);
        assert!(twice.is_expected(at(159)) && !twice.is_expected(at(160)));
        let seldom = cadence(&[once[0], once[1], (999, 1, false), (1_000, 2, false)]);
        assert!(!seldom.is_expected(at(1_001)));
    }

    #[test]
    fn burst_of_commits_does_not_shorten_the_interval_until_the_pauses_end() {
        let until = |end: u64, commits: fn(u64) -> bool| {
            let offset = |time| (0..=time).filter(|it| commits(*it)).count() as Offset;
            cadence(&Vec::from_iter(
                (0..=end).map(|time| (time, offset(time), false)),
            ))
        };
        let pairs = until(103, |time| [0, 2].contains(&(time % 20)));
        assert!(pairs.is_expected(at(121)));
        let hastened = until(100, |time| time % 20 == 0 || time > 40);
        assert!(!hastened.is_expected(at(105)));
    }

    #[test]
    fn late_sighting_does_not_shorten_the_interval() {
        let cadence = cadence(&[(0, 0, false), (14, 1, false), (16, 2, false)]);
        assert!(cadence.is_expected(at(39)));
    }

    #[test]
    fn commits_of_members_count_only_while_there_are_members() {
        let running = [(0, 0, true), (5, 1, true), (10, 2, true)];
        assert!(cadence(&running).is_expected(at(11)));
        for last in [2, 3] {
            let left = [&running[..], &[(11, last, false)]].concat();
            assert!(!cadence(&left).is_expected(at(12)));
        }
    }

    #[test]
    fn member_that_comes_and_goes_hides_no_other_consumer() {
        let regular = [(0, 0, false), (1, 1, false), (20, 2, false)];
        let visited = [&regular[..], &[(21, 2, true), (22, 2, false)]].concat();
        assert!(cadence(&visited).is_expected(at(40)));
    }
}
