//! The leader epoch cache: the start offset of each leader epoch (KIP-101).
//!
//! Epochs and offsets are strictly increasing. The cache must equal the one rebuilt from the batches, plus an entry for
//! the current leader epoch, or for the last epoch of an emptied log. Every truncation and every change of the log
//! start offset therefore trims it, even if no record is removed.

use crate::ids::{Epoch, Offset};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EpochCache {
    entries: Vec<(Epoch, Offset)>,
}

impl EpochCache {
    /// Creates the cache from a parsed checkpoint, whose entries are strictly increasing.
    pub(super) const fn from_entries(entries: Vec<(Epoch, Offset)>) -> Self {
        Self { entries }
    }

    pub(super) fn entries(&self) -> &[(Epoch, Offset)] {
        &self.entries
    }

    pub(super) fn latest(&self) -> Option<Epoch> {
        self.entries.last().map(|(epoch, _)| *epoch)
    }

    /// Records that `epoch` starts at `start`, and removes conflicting entries. Returns whether the cache changed.
    pub(super) fn assign(&mut self, epoch: Epoch, start: Offset) -> bool {
        if epoch.0 < 0 || start < 0 {
            return false;
        }
        if let Some((latest, first)) = self.entries.last()
            && *latest == epoch
            && *first <= start
        {
            return false;
        }
        while self
            .entries
            .last()
            .is_some_and(|(known, first)| *known >= epoch || *first >= start)
        {
            self.entries.pop();
        }
        self.entries.push((epoch, start));
        true
    }

    /// Removes the epochs that start at or above `end`. Returns whether the cache changed.
    pub(super) fn truncate_from_end(&mut self, end: Offset) -> bool {
        let keep = self.entries.partition_point(|(_, start)| *start < end);
        let changed = keep < self.entries.len();
        self.entries.truncate(keep);
        changed
    }

    /// Removes the epochs below `start`, and moves the epoch that contains it to `start`. Returns whether the cache
    /// changed.
    pub(super) fn truncate_from_start(&mut self, start: Offset) -> bool {
        let below = self.entries.partition_point(|(_, first)| *first <= start);
        let Some(last_below) = below.checked_sub(1) else {
            return false;
        };
        if last_below == 0 && self.entries[0].1 == start {
            return false;
        }
        self.entries.drain(..last_below);
        self.entries[0].1 = start;
        true
    }

    pub(super) fn clear(&mut self) {
        self.entries.clear();
    }

    /// Returns the epoch of `offset`; `None` below the first entry.
    pub(super) fn epoch_for(&self, offset: Offset) -> Option<Epoch> {
        let below = self.entries.partition_point(|(_, first)| *first <= offset);
        below.checked_sub(1).map(|at| self.entries[at].0)
    }

    /// Returns the lowest offset to which `other` assigns another epoch. Below its first entry, the cache has no opinion.
    pub(super) fn first_difference(&self, other: &[(Epoch, Offset)]) -> Option<Offset> {
        let start = self.earliest().map_or(0, |(_, start)| start);
        let skipped = other
            .partition_point(|(_, first)| *first <= start)
            .saturating_sub(1);
        let mut other = other[skipped..]
            .iter()
            .map(|&(epoch, first)| (epoch, first.max(start)));
        for &own in &self.entries {
            match other.next() {
                Some(entry) if entry == own => {}
                entry => return Some(entry.map_or(own.1, |(_, first)| first.min(own.1))),
            }
        }
        other.next().map(|(_, first)| first)
    }

    pub(super) fn earliest(&self) -> Option<(Epoch, Offset)> {
        self.entries.first().copied()
    }

    /// Returns the largest epoch at or below `epoch` and its end offset, for OffsetForLeaderEpoch. `None` corresponds
    /// to Kafka's undefined epoch and offset.
    pub(super) fn end_of(&self, epoch: Epoch, log_end: Offset) -> Option<(Epoch, Offset)> {
        if epoch.0 < 0 {
            return None;
        }
        if self.latest() == Some(epoch) {
            return Some((epoch, log_end));
        }
        let higher = self.entries.partition_point(|(known, _)| *known <= epoch);
        let (_, end) = self.entries.get(higher)?;
        Some(match higher.checked_sub(1) {
            Some(floor) => (self.entries[floor].0, *end),
            None => (epoch, *end),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cache(entries: &[(i32, i64)]) -> EpochCache {
        let mut cache = EpochCache::default();
        for (epoch, start) in entries {
            cache.assign(Epoch(*epoch), *start);
        }
        cache
    }

    fn entries(cache: &EpochCache) -> Vec<(i32, i64)> {
        let plain = |(epoch, start): &(Epoch, Offset)| (epoch.0, *start);
        cache.entries().iter().map(plain).collect()
    }

    #[test]
    fn epochs_and_offsets_stay_strictly_increasing() {
        let mut cache = cache(&[(0, 0), (2, 10)]);
        assert!(!cache.assign(Epoch(2), 15), "the epoch already began");
        assert!(cache.assign(Epoch(3), 10), "epoch 2 stayed empty");
        assert_eq!(entries(&cache), [(0, 0), (3, 10)]);
        assert!(cache.assign(Epoch(1), 5));
        assert_eq!(entries(&cache), [(0, 0), (1, 5)]);
    }

    #[test]
    fn truncation_trims_entries_even_when_no_record_is_removed() {
        let mut cache = cache(&[(0, 0), (1, 10), (2, 20)]);
        assert!(cache.truncate_from_end(20));
        assert_eq!(entries(&cache), [(0, 0), (1, 10)]);
        assert!(!cache.truncate_from_end(20));
    }

    #[test]
    fn new_log_start_offset_keeps_its_epoch() {
        let mut cache = cache(&[(0, 0), (1, 10), (2, 20)]);
        assert!(cache.truncate_from_start(15));
        assert_eq!(entries(&cache), [(1, 15), (2, 20)]);
        assert!(!cache.truncate_from_start(15));
        assert!(cache.truncate_from_start(20));
        assert_eq!(entries(&cache), [(2, 20)]);
        assert!(!cache.truncate_from_start(3));
    }

    #[test]
    fn end_of_an_epoch_is_the_start_of_the_next_known_one() {
        let cache = cache(&[(1, 10), (4, 20), (6, 30)]);
        assert_eq!(cache.end_of(Epoch(6), 99), Some((Epoch(6), 99)));
        assert_eq!(cache.end_of(Epoch(5), 99), Some((Epoch(4), 30)));
        assert_eq!(cache.end_of(Epoch(1), 99), Some((Epoch(1), 20)));
        assert_eq!(cache.end_of(Epoch(0), 99), Some((Epoch(0), 10)));
        assert_eq!(cache.end_of(Epoch(7), 99), None);
        assert_eq!(cache.end_of(Epoch(-1), 99), None);
    }

    #[test]
    fn epoch_of_an_offset_is_that_of_the_last_start_before_it() {
        let cache = cache(&[(1, 10), (4, 20)]);
        assert_eq!(cache.epoch_for(9), None);
        assert_eq!(cache.epoch_for(10), Some(Epoch(1)));
        assert_eq!(cache.epoch_for(25), Some(Epoch(4)));
    }

    #[test]
    fn unknown_epoch_or_offset_is_ignored_and_an_earlier_epoch_replaces_later_ones() {
        let mut cache = cache(&[(0, 0), (2, 10)]);
        assert!(!cache.assign(Epoch(-1), 20) && !cache.assign(Epoch(3), -1));
        assert!(cache.assign(Epoch(1), 20));
        assert_eq!(entries(&cache), [(0, 0), (1, 20)]);
    }

    #[test]
    fn latest_epoch_can_only_move_to_an_earlier_offset() {
        let mut cache = cache(&[(0, 0), (2, 10)]);
        assert!(!cache.assign(Epoch(2), 10) && cache.assign(Epoch(2), 8));
        assert_eq!(entries(&cache), [(0, 0), (2, 8)]);
        cache.assign(Epoch(3), 12);
        assert!(cache.assign(Epoch(2), 20));
        assert_eq!(entries(&cache), [(0, 0), (2, 20)]);
    }

    #[test]
    fn first_difference_is_the_lowest_own_offset_with_another_epoch() {
        let own = cache(&[(1, 10), (4, 20)]);
        for (other, expected) in [
            (vec![(1, 10), (4, 20)], None),
            (vec![(0, 0), (1, 5), (4, 20)], None),
            (vec![(0, 0), (1, 10), (4, 20)], None),
            (vec![(1, 10), (4, 25)], Some(20)),
            (vec![(1, 10), (4, 15)], Some(15)),
            (vec![(1, 10), (4, 20), (5, 30)], Some(30)),
            (vec![(1, 10)], Some(20)),
            (vec![(0, 0)], Some(10)),
        ] {
            let difference = own.first_difference(cache(&other).entries());
            assert_eq!(difference, expected, "{other:?}");
        }
    }
}
