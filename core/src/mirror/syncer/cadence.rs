//! Guesses whether a group without members still runs, from how often it commits.
//!
//! A consumer that assigns its partitions itself, as Flink's does, joins no group, and may commit only once a minute.

use crate::{ids::Offset, mirror::survey::Reading, sorted::SortedMap, time::Instant};

/// A longer pause is no cadence.
const INTERVAL_MS_MAX: u64 = 300_000;

#[derive(Clone, Copy, Debug)]
struct Cadence {
    /// Offsets rise, so their sum changes when any does.
    offset_sum: Offset,
    /// When a change was last seen; `None` before the first.
    changed_at: Option<Instant>,
    /// Until when the next commit may still come.
    expected_until: Option<Instant>,
}

impl Cadence {
    fn observe(&mut self, now: Instant, offset_sum: Offset) {
        if std::mem::replace(&mut self.offset_sum, offset_sum) != offset_sum {
            let interval = self
                .changed_at
                .replace(now)
                .map(|earlier| now.since(earlier));
            let interval_ms =
                interval.and_then(|interval| u64::try_from(interval.as_millis()).ok());
            self.expected_until = interval_ms
                .filter(|interval_ms| *interval_ms <= INTERVAL_MS_MAX)
                .map(|interval_ms| now.plus_millis(interval_ms + interval_ms / 2));
        }
    }
}

/// By group.
#[derive(Debug, Default)]
pub(super) struct Cadences(SortedMap<String, Cadence>);

impl Cadences {
    pub(super) fn on_reading(&mut self, reading: &Reading) {
        let mut old = std::mem::take(&mut self.0);
        for group in &reading.simple_groups {
            let Some(offsets) = reading.offsets.get(group) else {
                continue;
            };
            let offsets = offsets.values();
            let offset_sum = offsets.fold(0, |sum: Offset, one| sum.wrapping_add(one.offset));
            let mut cadence = old.remove(group).unwrap_or(Cadence {
                offset_sum,
                changed_at: None,
                expected_until: None,
            });
            cadence.observe(reading.began, offset_sum);
            self.0.insert(group.clone(), cadence);
        }
        // The reading may have missed the others.
        if reading.lacks_groups {
            self.0.append(&mut old);
        }
    }

    /// Returns the groups that have committed regularly, and whose next commit is not overdue.
    pub(super) fn expected(&self, now: Instant) -> impl Iterator<Item = &str> {
        let groups = self.0.iter();
        let expected = groups.filter(move |(_, cadence)| Some(now) < cadence.expected_until);
        expected.map(|(group, _)| group.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn at(seconds: u64) -> Instant {
        Instant::ORIGIN.plus_millis(1_000 * seconds)
    }

    #[test]
    fn next_commit_is_expected_for_one_and_a_half_intervals() {
        let mut cadence = Cadence {
            offset_sum: 0,
            changed_at: None,
            expected_until: None,
        };
        cadence.observe(at(10), 1);
        assert_eq!(cadence.expected_until, None, "one commit is no cadence");
        cadence.observe(at(70), 2);
        cadence.observe(at(100), 2);
        assert_eq!(cadence.expected_until, Some(at(160)));
        cadence.observe(at(1_000), 3);
        assert_eq!(cadence.expected_until, None);
    }
}
