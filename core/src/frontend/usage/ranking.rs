//! Counters for the largest of any number of keys, in constant memory.
//!
//! Each row has a weight: its recent traffic. The traffic of keys without a row adds to one shared weight. When that outgrows the
//! lightest row, the key that tipped it over takes the row. A key's chance is thus its share of the traffic, and a heavy key keeps
//! its row once it has it. This is the unbiased Space-Saving algorithm.

use std::collections::BTreeMap;

use crate::protocol::private::{Ranked, Traffic};

const ROWS_MAX: usize = 200;

#[derive(Debug)]
pub(super) struct Ranking<K> {
    rows: Vec<Row<K>>,
    positions: BTreeMap<K, u16>,
    other: Traffic,
    other_weight: u64,
    /// Until the shared weight exceeds this, no row is searched for.
    threshold: u64,
    /// Changes whenever a key gains or loses a row.
    version: u64,
}

#[derive(Debug)]
struct Row<K> {
    key: K,
    weight: u64,
    traffic: Traffic,
}

/// Remembers the row of one key, which saves a lookup for each request.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Handle {
    version: u64,
    row: Option<u16>,
}

impl<K> Default for Ranking<K> {
    fn default() -> Self {
        Self {
            rows: Vec::new(),
            positions: BTreeMap::new(),
            other: Traffic::default(),
            other_weight: 0,
            threshold: 0,
            // A new handle is outdated.
            version: 1,
        }
    }
}

impl<K: Clone + Ord> Ranking<K> {
    /// Returns the counters for traffic of this weight. `handle` must belong to `key`.
    #[inline]
    pub(super) fn count(&mut self, handle: &mut Handle, key: &K, weight: u64) -> &mut Traffic {
        if handle.version != self.version {
            self.look_up(handle, key);
        }
        if handle.row.is_none() {
            self.other_weight += weight;
            if self.other_weight > self.threshold {
                self.admit(key);
                self.look_up(handle, key);
            }
        }

        let Some(row) = handle.row.map(|at| &mut self.rows[usize::from(at)]) else {
            return &mut self.other;
        };
        row.weight += weight;
        &mut row.traffic
    }

    #[cold]
    fn look_up(&self, handle: &mut Handle, key: &K) {
        handle.version = self.version;
        handle.row = self.positions.get(key).copied();
    }

    #[cold]
    fn admit(&mut self, key: &K) {
        let mut at = self.rows.len();
        if at == ROWS_MAX {
            let lightest = (self.rows.iter().enumerate()).min_by_key(|(_, row)| row.weight);
            let (lightest_at, lightest) = lightest.expect("the table is full");

            // The margin keeps two weights that grow alike from causing a search each time.
            self.threshold = lightest.weight + lightest.weight / 8;
            if self.other_weight <= lightest.weight {
                return;
            }
            self.positions.remove(&lightest.key);
            at = lightest_at;
        }

        let row = Row {
            key: key.clone(),
            weight: std::mem::take(&mut self.other_weight),
            traffic: Traffic::default(),
        };
        match self.rows.get_mut(at) {
            Some(replaced) => *replaced = row,
            None => self.rows.push(row),
        }
        self.place(at);
    }

    /// Halves the weights, so that past traffic gives way to current traffic, and forgets the keys that have been idle for hours.
    pub(super) fn decay(&mut self) {
        self.other_weight /= 2;
        self.threshold = 0;

        // From the end, so that the row which fills a gap has had its turn.
        for at in (0..self.rows.len()).rev() {
            self.rows[at].weight /= 2;
            if self.rows[at].weight == 0 {
                self.positions.remove(&self.rows.swap_remove(at).key);
                self.place(at);
            }
        }
    }

    /// Records that the row at this position, if there is one, is new there.
    fn place(&mut self, at: usize) {
        if let Some(row) = self.rows.get(at) {
            let at = u16::try_from(at).expect("there are few rows");
            self.positions.insert(row.key.clone(), at);
        }
        self.version += 1;
    }

    pub(super) fn report<N>(&self, name: impl Fn(&K) -> N) -> Ranked<N> {
        let named = self.positions.iter();
        let named = named.map(|(key, at)| (name(key), self.rows[usize::from(*at)].traffic));
        Ranked {
            named: named.collect(),
            other: self.other,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(ranking: &mut Ranking<u32>, key: u32, bytes: u64) {
        ranking.count(&mut Handle::default(), &key, bytes).bytes_in += bytes;
    }

    #[test]
    fn heavy_key_is_named_among_any_number_of_light_ones() {
        let mut ranking = Ranking::default();
        for key in 1..=100_000 {
            add(&mut ranking, key, 100);
            // It comes only when the table is full, and has a tenth of the traffic.
            if key > 50_000 && key % 10 == 0 {
                add(&mut ranking, 0, 100);
            }
        }

        let report = ranking.report(|key| *key);
        assert_eq!(report.named.len(), ROWS_MAX);
        let largest = report.named.iter().max_by_key(|(_, it)| it.bytes_in);
        assert_eq!(largest.unwrap().0, 0);
        assert!(report.other.bytes_in > 9_000_000);
    }

    #[test]
    fn handle_follows_its_key_when_idle_keys_are_forgotten() {
        let (mut ranking, mut handle) = (Ranking::default(), Handle::default());
        add(&mut ranking, 1, 1);
        ranking.count(&mut handle, &2, 1_000).requests += 1;
        (0..3).for_each(|_| ranking.decay());
        add(&mut ranking, 3, 1);
        ranking.count(&mut handle, &2, 1).requests += 1;

        let named = ranking.report(|key| *key).named;
        let requests = Vec::from_iter(named.iter().map(|(key, it)| (*key, it.requests)));
        assert_eq!(requests, [(2, 2), (3, 0)]);
    }
}
