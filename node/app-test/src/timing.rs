//! What a quiet application does, and how often. The faults scale their waits to it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
    time::Duration,
};

use super::history::{History, Id, Partition};

/// Requests within this time may belong to one turn of a timer.
const TURN: Duration = Duration::from_secs(1);
/// Fewer records say more about latency than about work.
const SAMPLE_MIN: u32 = 5;

#[derive(Clone, Debug, Default)]
pub(crate) struct Timing {
    pub(crate) commit_interval: Option<Duration>,
    pub(crate) write_interval: Option<Duration>,
    /// An upper bound on an instance's time per input record.
    pub(crate) work: Option<Duration>,
    /// The records per second of each topic that was written more than once.
    pub(crate) topics: BTreeMap<Arc<str>, f64>,
    /// The ids that give every instance a backlog of a few seconds.
    pub(crate) burst: u32,
    /// The time of all instances and stages together for one id of a backlog.
    pub(crate) time_per_id: Duration,
    /// The ids of the largest long backlog so far.
    pub(crate) backlog: u32,
    /// The input did not supply a long backlog in the time for which fetches were held.
    pub(crate) is_input_slow: bool,
}

impl Timing {
    pub(crate) fn between(history: &History, since: Duration, now: Duration) -> Self {
        let writes = || history.acknowledged_since(since);
        let mut counts: BTreeMap<_, u32> = BTreeMap::new();
        writes().for_each(|it| *counts.entry(Arc::clone(&it.partition.topic)).or_default() += 1);
        let topics = counts.into_iter().filter(|(_, count)| *count > 1);
        Self {
            commit_interval: interval(history.commits_since(since).map(|it| (it.instance, it.at))),
            write_interval: interval(writes().map(|it| (it.instance, it.at))),
            topics: topics
                .map(|(topic, count)| (topic, f64::from(count) / (now - since).as_secs_f64()))
                .collect(),
            ..Self::default()
        }
    }

    /// Returns the longer of the two intervals.
    pub(crate) fn period(&self) -> Duration {
        self.commit_interval
            .max(self.write_interval)
            .unwrap_or_default()
    }
}

impl fmt::Display for Timing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [commits, writes] = [
            ("commits", self.commit_interval),
            ("writes", self.write_interval),
        ]
        .map(|(what, interval)| {
            interval.map_or_else(
                || format!("no regular {what}"),
                |it| format!("{what} within {:.1} s", it.as_secs_f64().max(0.1)),
            )
        });
        write!(f, "{commits}, {writes}")?;
        self.work.map_or(Ok(()), |it| {
            write!(
                f,
                ", at most {:.1} ms per record",
                (it.as_secs_f64() * 1e3).max(0.1)
            )
        })
    }
}

/// Returns the longest pause of an instance, once one has shown more than a turn.
fn interval(events: impl Iterator<Item = (u16, Duration)>) -> Option<Duration> {
    let events = Vec::from_iter(BTreeSet::from_iter(events));
    let instances = events
        .chunk_by(|a, b| a.0 == b.0)
        .filter(|it| it[it.len() - 1].1 - it[0].1 >= TURN);
    instances
        .flat_map(|it| it.windows(2).map(|pair| pair[1].1 - pair[0].1))
        .max()
}

/// The start of a burst of input.
pub(crate) struct Burst {
    pub(crate) at: Duration,
    pub(crate) last_id: Id,
    pub(crate) ends: BTreeMap<Partition, i64>,
}

impl Burst {
    /// Returns the least time per record that an instance has shown. Writes decide, because a commit may precede its work.
    pub(crate) fn work(&self, history: &History) -> Option<Duration> {
        let mut ids = BTreeSet::new();
        let writes = history
            .writes
            .iter()
            .filter(|it| it.at >= self.at)
            .map(|it| {
                let new = it
                    .content
                    .ids
                    .iter()
                    .filter(|id| **id > self.last_id && ids.insert(**id));
                (it.at, it.instance, new.count() as i64)
            });
        let commits = self.ends.iter().flat_map(|(partition, end)| {
            let commits = history
                .consumed
                .get(partition)
                .into_iter()
                .flat_map(|it| &it.commits);
            commits.scan(*end, |end, it| {
                let before = std::mem::replace(end, it.offset.max(*end));
                Some((it.at, it.instance, *end - before))
            })
        });
        self.least_time(writes.collect())
            .or_else(|| self.least_time(commits.collect()))
    }

    /// Each step has its time, its instance and the records that it finished.
    fn least_time(&self, mut steps: Vec<(Duration, u16, i64)>) -> Option<Duration> {
        steps.sort();
        let mut totals: BTreeMap<u16, u32> = BTreeMap::new();
        let times = steps.into_iter().filter_map(|(at, instance, records)| {
            let total = totals.entry(instance).or_default();
            *total = total.checked_add(records.try_into().ok()?)?;
            (*total >= SAMPLE_MIN).then(|| at.saturating_sub(self.at) / *total)
        });
        times.min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interval_needs_two_turns_of_one_instance() {
        let of = |events: &[(u16, u64)]| {
            interval(events.iter().map(|it| (it.0, Duration::from_millis(it.1))))
        };
        assert_eq!(of(&[(1, 0), (1, 5), (2, 7_000), (2, 7_005)]), None);
        assert_eq!(
            of(&[(1, 0), (1, 5), (2, 7_000), (1, 20_005)]),
            Some(Duration::from_secs(20))
        );
    }
}
