//! The application's writes, fetches and commits, as the brokers saw them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    ops::Range,
    sync::Arc,
    time::Duration,
};

use super::{incarnation::Incarnation, judge::Library, limits::Limits};

/// Input ids are this prefix and [`ID_DIGITS`] digits, so that they can be found anywhere in a record.
const ID_PREFIX: &str = "seedlog-";
const ID_DIGITS: usize = 7;
/// The requests of a dead process can arrive this late. Its successor starts later.
pub(crate) const IN_FLIGHT: Duration = Duration::from_millis(150);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Id(pub(crate) u32);

impl Id {
    pub(crate) fn all_in(text: &[u8]) -> impl Iterator<Item = Self> {
        text.windows(ID_PREFIX.len() + ID_DIGITS)
            .filter_map(|window| window.strip_prefix(ID_PREFIX.as_bytes()))
            .filter(|digits| digits.iter().all(u8::is_ascii_digit))
            .map(|digits| {
                Self(
                    digits
                        .iter()
                        .fold(0, |number, digit| number * 10 + u32::from(digit - b'0')),
                )
            })
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{ID_PREFIX}{:0ID_DIGITS$}", self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: Arc<str>,
    pub(crate) index: i32,
}

impl Partition {
    pub(crate) fn is_in(&self, topics: &[String]) -> bool {
        topics.iter().any(|topic| **topic == *self.topic)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// A record's fingerprint.
#[derive(Clone, Debug)]
pub(crate) struct Content {
    /// Covers the key and the value.
    pub(crate) hash: u64,
    pub(crate) key_hash: Option<u64>,
    pub(crate) timestamp: i64,
    /// Each input id once.
    pub(crate) ids: Vec<Id>,
    /// Each further occurrence of an id in the value, sorted.
    repeats: Vec<Id>,
}

impl Content {
    pub(crate) fn new<'a>(
        (key, value): (Option<&'a [u8]>, Option<&'a [u8]>),
        headers: impl Iterator<Item = &'a [u8]>,
        timestamp: i64,
    ) -> Self {
        let mut hasher = DefaultHasher::new();
        key.hash(&mut hasher);
        let key_hash = key.map(|_| hasher.finish());
        value.hash(&mut hasher);
        let ids: BTreeSet<Id> = key
            .into_iter()
            .chain(value)
            .chain(headers)
            .flat_map(Id::all_in)
            .collect();
        let mut in_value = Vec::from_iter(Id::all_in(value.unwrap_or_default()));
        in_value.sort();
        Self {
            repeats: in_value
                .chunk_by(Id::eq)
                .flat_map(|it| &it[1..])
                .copied()
                .collect(),
            hash: hasher.finish(),
            key_hash,
            timestamp,
            ids: ids.into_iter().collect(),
        }
    }

    /// Returns how often the record holds one of its ids.
    pub(crate) fn count(&self, id: Id) -> usize {
        1 + self.repeats.partition_point(|it| *it <= id)
            - self.repeats.partition_point(|it| *it < id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Producer {
    Plain,
    Idempotent,
    Transactional,
}

/// One record of a Produce request. All times count from the start of the run, and instances from 1.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) at: Duration,
    pub(crate) instance: u16,
    pub(crate) broker: i32,
    pub(crate) partition: Partition,
    pub(crate) content: Content,
    pub(crate) producer: Producer,
    pub(crate) acks: i16,
    /// The offset in the response, if the client was sent one without an error.
    pub(crate) acknowledged: Option<i64>,
    /// The error code that the client was sent instead.
    pub(crate) error: Option<i16>,
    /// The producer id and epoch, and how many transactions that producer had ended.
    pub(crate) transaction: Option<(i64, i16, u64)>,
}

/// The offsets that a Fetch response may have covered: its real end can be lower.
#[derive(Clone, Debug)]
pub(crate) struct Fetch {
    pub(crate) at: Duration,
    pub(crate) instance: u16,
    pub(crate) offsets: Range<i64>,
    pub(crate) is_read_committed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitKind {
    Plain,
    Transactional,
    /// In a transaction, without the generation by which the coordinator rejects a former member.
    Unfenced,
    /// A share consumer finished the records from this offset on.
    Share(i64),
}

/// An offset commit that the coordinator accepted.
#[derive(Clone, Debug)]
pub(crate) struct Commit {
    pub(crate) at: Duration,
    pub(crate) instance: u16,
    pub(crate) offset: i64,
    pub(crate) kind: CommitKind,
}

impl Commit {
    pub(crate) const fn covers(&self, offset: i64) -> bool {
        offset < self.offset && !matches!(self.kind, CommitKind::Share(first) if offset < first)
    }

    pub(crate) const fn is_transactional(&self) -> bool {
        matches!(self.kind, CommitKind::Transactional | CommitKind::Unfenced)
    }
}

/// A step of an instance that can explain a violation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Rebalance,
    Abort,
    Sigterm,
    /// The process ended by itself.
    Exit,
}

/// The use of one partition by the application's consumers, in the order of time.
#[derive(Clone, Debug, Default)]
pub(crate) struct Consumption {
    /// The lowest fetch offset, and the latest of each instance.
    pub(crate) start: Option<i64>,
    pub(crate) positions: BTreeMap<u16, i64>,
    pub(crate) fetches: Vec<Fetch>,
    pub(crate) commits: Vec<Commit>,
    /// The latest committed offset of each group.
    pub(crate) groups: BTreeMap<String, i64>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) writes: Vec<Write>,
    pub(crate) consumed: BTreeMap<Partition, Consumption>,
    /// The instances that have sent a request.
    pub(crate) connected: BTreeSet<u16>,
    /// The APIs that they have called.
    pub(crate) apis: BTreeSet<&'static str>,
    /// Whether a consumer has joined a group or looked up its offsets.
    pub(crate) uses_groups: bool,
    /// The time and the instance of each exit or kill.
    pub(crate) restarts: Vec<(Duration, u16)>,
    pub(crate) events: Vec<(Duration, u16, Event)>,
    /// Writes that a fault kept from the broker. Those that it delivered later are in `writes` too.
    pub(crate) held: Vec<Write>,
    pub(crate) incarnations: BTreeMap<u16, Incarnation>,
    pub(crate) share_groups: BTreeSet<String>,
    /// The API in which a share consumer last acknowledged records.
    pub(crate) share_commit_api: Option<&'static str>,
    /// Each group's generations or epochs in which a member got an assignment.
    pub(crate) generations: BTreeSet<(String, i32)>,
    pub(crate) libraries: BTreeSet<Library>,
    pub(crate) limits: Limits,
}

impl History {
    pub(crate) fn has_commits(&self) -> bool {
        self.consumed.values().any(|it| !it.commits.is_empty())
    }

    /// No request shows when a sink that keeps its own offsets has processed what it fetched.
    pub(crate) fn shows_progress(&self) -> bool {
        !self.writes.is_empty() || self.has_commits()
    }

    /// Returns whether the application reads a topic that it writes.
    pub(crate) fn has_stages(&self) -> bool {
        self.writes
            .iter()
            .any(|write| self.consumed.contains_key(&write.partition))
    }

    /// Returns whether a group has committed, or has yet to: it has records, and no new process has resumed at its own offsets.
    pub(crate) fn should_commit(&self) -> bool {
        let has_resumed = |consumption: &Consumption| {
            self.restarts.iter().any(|(at, instance)| {
                let fetches = consumption
                    .fetches_since(*at + IN_FLIGHT)
                    .filter(|it| it.instance == *instance);
                fetches
                    .last()
                    .is_some_and(|it| Some(it.offsets.start) > consumption.start)
            })
        };
        self.has_commits()
            || self.uses_groups
                && self.fetches_since(Duration::ZERO).next().is_some()
                && !self.consumed.values().any(has_resumed)
    }

    /// An application may pick a new group id at each start.
    pub(crate) fn is_abandoned(&self, group: &str) -> bool {
        self.incarnations
            .values()
            .all(|it| !it.groups.contains(group))
            && self.incarnations.values().any(|it| it.last_poll.is_some())
    }

    /// Returns the groups of the processes that run.
    pub(crate) fn live_groups(&self) -> BTreeSet<String> {
        self.incarnations
            .values()
            .flat_map(|it| it.groups.clone())
            .collect()
    }

    /// Returns the partitions whose latest records went to an instance.
    pub(crate) fn owned_by(&self, instance: u16) -> impl Iterator<Item = (&Partition, &Fetch)> {
        let latest = self
            .consumed
            .iter()
            .filter_map(|(partition, it)| Some((partition, it.fetches.last()?)));
        latest.filter(move |(_, fetch)| fetch.instance == instance)
    }

    pub(crate) fn has_event(&self, instance: u16, event: Event, time: Range<Duration>) -> bool {
        self.events
            .iter()
            .any(|it| (it.1, it.2) == (instance, event) && time.contains(&it.0))
    }

    /// Returns the start time of the process that an instance was running at `at`.
    pub(crate) fn started(&self, instance: u16, at: Duration) -> Duration {
        self.restarts
            .iter()
            .rfind(|it| it.1 == instance && it.0 <= at)
            .map_or(Duration::ZERO, |it| it.0)
    }

    pub(crate) fn acknowledged_since(&self, since: Duration) -> impl Iterator<Item = &Write> {
        let recent = self
            .writes
            .iter()
            .rev()
            .take_while(move |write| write.at >= since);
        recent.filter(|write| write.acknowledged.is_some() || write.acks == 0)
    }

    pub(crate) fn commits_since(&self, since: Duration) -> impl Iterator<Item = &Commit> {
        self.consumed
            .values()
            .flat_map(move |partition| partition.commits_since(since))
    }

    pub(crate) fn fetches_since(&self, since: Duration) -> impl Iterator<Item = &Fetch> {
        self.consumed
            .values()
            .flat_map(move |partition| partition.fetches_since(since))
    }

    pub(crate) fn of_topics(&self, topics: &[String]) -> impl Iterator<Item = &Consumption> {
        self.consumed
            .iter()
            .filter(|(partition, _)| partition.is_in(topics))
            .map(|(_, it)| it)
    }

    /// Returns when one of the selected instances last wrote or received a record.
    pub(crate) fn last_activity(&self, selects: impl Fn(u16) -> bool) -> Option<Duration> {
        let write = self.writes.iter().rfind(|write| selects(write.instance));
        let fetches = self
            .consumed
            .values()
            .filter_map(|it| it.fetches.iter().rfind(|fetch| selects(fetch.instance)));
        fetches
            .map(|fetch| fetch.at)
            .chain(write.map(|write| write.at))
            .max()
    }

    /// Returns a key function under which the duplicates of a record are equal.
    ///
    /// Some clients give each retry a new timestamp. The timestamp therefore counts only for content whose first write was
    /// acknowledged, which the application may write again on purpose.
    pub(crate) fn identity(
        &self,
    ) -> impl Fn(&Partition, &Content) -> (Partition, u64, Option<i64>) {
        let mut is_acknowledged = BTreeMap::new();
        for write in &self.writes {
            is_acknowledged
                .entry((write.partition.clone(), write.content.hash))
                .or_insert_with(|| write.acknowledged.is_some());
        }
        move |partition, content| {
            let has_timestamp =
                is_acknowledged.get(&(partition.clone(), content.hash)) != Some(&false);
            (
                partition.clone(),
                content.hash,
                has_timestamp.then_some(content.timestamp),
            )
        }
    }

    pub(crate) fn has_restarted(&self, instance: u16, time: Range<Duration>) -> bool {
        self.restarts
            .iter()
            .any(|(at, number)| *number == instance && time.contains(at))
    }

    pub(crate) fn is_transactional(&self) -> bool {
        self.writes
            .iter()
            .any(|write| write.producer == Producer::Transactional)
    }

    pub(crate) fn topics(&self) -> BTreeSet<Arc<str>> {
        let partitions = self
            .writes
            .iter()
            .map(|write| &write.partition)
            .chain(self.consumed.keys());
        partitions
            .map(|partition| Arc::clone(&partition.topic))
            .collect()
    }
}

impl Consumption {
    pub(crate) fn commits_since(&self, since: Duration) -> impl Iterator<Item = &Commit> {
        self.commits
            .iter()
            .rev()
            .take_while(move |commit| commit.at >= since)
    }

    pub(crate) fn fetches_since(&self, since: Duration) -> impl Iterator<Item = &Fetch> {
        self.fetches
            .iter()
            .rev()
            .take_while(move |fetch| fetch.at >= since)
    }

    pub(crate) fn fetched_end(&self) -> i64 {
        self.fetches
            .last()
            .map(|it| it.offsets.end)
            .or(self.start)
            .unwrap_or(0)
    }

    pub(crate) fn highest_commit(&self) -> Option<i64> {
        self.commits.iter().map(|commit| commit.offset).max()
    }

    /// Returns a test for whether one of the selected responses covered an offset.
    pub(crate) fn fetched(&self, selects: impl Fn(&Fetch) -> bool) -> impl Fn(i64) -> bool {
        let mut ranges: Vec<Range<i64>> = self
            .fetches
            .iter()
            .filter(|it| selects(it))
            .map(|it| it.offsets.clone())
            .collect();
        ranges.sort_by_key(|range| range.start);
        // With the highest end so far in each range, the last that starts at or before an offset decides.
        for index in 1..ranges.len() {
            ranges[index].end = ranges[index].end.max(ranges[index - 1].end);
        }
        move |offset| {
            ranges[..ranges.partition_point(|range| range.start <= offset)]
                .last()
                .is_some_and(|range| offset < range.end)
        }
    }

    /// Returns whether a consumer without any committed offset went on behind a record that nobody had fetched.
    pub(crate) fn started_behind(&self, offset: i64) -> bool {
        self.commits.is_empty()
            && self.fetches.iter().any(|it| it.offsets.start > offset)
            && !self.fetches.iter().any(|it| it.offsets.contains(&offset))
    }

    pub(crate) fn has_commit(&self, kind: CommitKind) -> bool {
        self.commits.iter().any(|commit| commit.kind == kind)
    }
}
