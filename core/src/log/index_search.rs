//! Binary search over an index file with bounded reads, instead of mapping or caching the file.

use crate::{capacity::Capacity, planted::PlantedSet};

/// A search for the last entry whose key is at most the target, and for the entry after it.
#[derive(Clone, Debug)]
pub(super) struct IndexSearch<E> {
    target: i64,
    /// Entries below this index are at most the target.
    low: u32,
    /// Entries at or above this index exceed the target.
    high: u32,
    /// The entry before `low`, once seen.
    floor: Option<E>,
    /// The entry at `high`, once seen.
    ceiling: Option<E>,
    planted: PlantedSet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SearchStep {
    /// Read `count` entries starting at index `first`, and pass them to [`IndexSearch::feed`].
    Read {
        first: u32,
        count: u32,
    },
    Done,
}

impl<E: Copy> IndexSearch<E> {
    pub(super) const fn new(target: i64, entries: u32, planted: PlantedSet) -> Self {
        Self {
            target,
            low: 0,
            high: entries,
            floor: None,
            ceiling: None,
            planted,
        }
    }

    /// Restricts a new search to `count` entries from index `first` on.
    pub(super) fn within(mut self, first: u32, count: u32) -> Self {
        self.low = first.min(self.high);
        self.high = self.high.min(self.low.saturating_add(count));
        self
    }

    /// Returns how many entries are known to be at or below the target.
    pub(super) const fn entries_below(&self) -> u32 {
        self.low
    }

    pub(super) fn step(&self) -> SearchStep {
        let remaining = self.high - self.low;
        if remaining == 0 {
            return SearchStep::Done;
        }
        let block = Capacity::IndexSearchEntries.size_u32(self.planted);
        if remaining <= block {
            return SearchStep::Read {
                first: self.low,
                count: remaining,
            };
        }
        Capacity::IndexSearchEntries.mark_full(self.planted);
        SearchStep::Read {
            first: self.low + (remaining - block) / 2,
            count: block,
        }
    }

    /// Narrows the search with the requested entries. Returns false if they are incomplete or unsorted.
    pub(super) fn feed(&mut self, entries: &[E], key: impl Fn(&E) -> i64) -> bool {
        let SearchStep::Read { first, count } = self.step() else {
            return false;
        };
        let sorted = entries
            .windows(2)
            .all(|pair| matches!(pair, [a, b] if key(a) < key(b)));
        if !sorted || u32::try_from(entries.len()) != Ok(count) {
            return false;
        }
        let within = entries.partition_point(|entry| key(entry) <= self.target);
        let Ok(below) = u32::try_from(within) else {
            return false;
        };
        if let Some(last_below) = within.checked_sub(1) {
            self.low = first + below;
            self.floor = Some(entries[last_below]);
        }
        if let Some(above) = entries.get(within) {
            self.high = first + below;
            self.ceiling = Some(*above);
        }
        true
    }

    /// Returns the last entry at or below the target.
    pub(super) const fn floor(&self) -> Option<E> {
        self.floor
    }

    /// Returns the first entry above the target.
    pub(super) const fn ceiling(&self) -> Option<E> {
        self.ceiling
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(keys: &[i64], target: i64) -> (Option<i64>, Option<i64>, u32) {
        let mut search =
            IndexSearch::new(target, u32::try_from(keys.len()).unwrap(), PlantedSet::NONE);
        let mut reads = 0;
        while let SearchStep::Read { first, count } = search.step() {
            let first = usize::try_from(first).unwrap();
            let count = usize::try_from(count).unwrap();
            assert!(search.feed(&keys[first..first + count], |key| *key));
            reads += 1;
        }
        (search.floor(), search.ceiling(), reads)
    }

    #[test]
    fn search_finds_floor_and_ceiling_in_few_reads() {
        let keys: Vec<i64> = (0..100_000).map(|at| at * 10).collect();
        for target in [-1, 0, 5, 10, 4_999, 500_000, 999_989, 999_990, 2_000_000] {
            let floor = keys.iter().rev().find(|key| **key <= target).copied();
            let ceiling = keys.iter().find(|key| **key > target).copied();
            let (found_floor, found_ceiling, reads) = search(&keys, target);
            assert_eq!((found_floor, found_ceiling), (floor, ceiling), "{target}");
            assert!(reads <= 10, "{reads} reads");
        }
        assert_eq!(search(&[], 5), (None, None, 0));
        assert_eq!(search(&[7], 5), (None, Some(7), 1));
    }

    #[test]
    fn unsorted_entries_are_rejected() {
        let mut search = IndexSearch::new(5, 3, PlantedSet::NONE);
        assert!(!search.feed(&[1, 3, 2], |key| *key));
        assert!(!search.feed(&[1, 3], |key| *key), "fewer than requested");
    }
}
