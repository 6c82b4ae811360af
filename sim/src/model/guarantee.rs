//! The guarantee of a partition, and the fault budget within which it holds.
//!
//! A committed record is guaranteed while one of the replicas that acknowledged it still has it, and at most one disk has lost
//! it after an fsync.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::Epoch;

use crate::time::SimTime;

/// The settings that determine a partition's durability guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guarantee {
    /// Whether replicas fsync before they acknowledge.
    pub durable: bool,
    /// The replication factor.
    pub replication_factor: usize,
    /// `min.insync.replicas`.
    pub min_isr: usize,
    /// `unclean.leader.election.enable`.
    pub unclean: bool,
}

impl Guarantee {
    /// The guarantee of a single replica.
    #[must_use]
    pub const fn single(durable: bool) -> Self {
        Self {
            durable,
            replication_factor: 1,
            min_isr: 1,
            unclean: false,
        }
    }
}

/// The records from an offset on, which are no longer guaranteed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Loss {
    pub(super) at: SimTime,
    pub(super) from: i64,
    /// It includes fsynced records.
    pub(super) by_disk: bool,
    /// The first leader epoch that need not have the records. Replicas in older epochs may still serve them.
    pub(super) epoch: Option<Epoch>,
    /// An unclean election that was requested or configured caused it, and no fault.
    pub(super) is_unclean: bool,
}

/// A range of offsets that one replica lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Gap {
    from: i64,
    to: i64,
    /// The disk was wiped or corrupted, so fsynced records are lost too.
    by_disk: bool,
}

/// A partition's unrepaired gaps and allowed losses.
#[derive(Clone, Debug, Default)]
pub(super) struct Losses {
    /// No disk fault allows a loss.
    pub(super) is_strict: bool,
    gaps: BTreeMap<usize, Gap>,
    lost: Vec<Loss>,
}

impl Losses {
    pub(super) fn open_gap(&mut self, node: usize, (from, to): (i64, i64), by_disk: bool) {
        let gap = self.gaps.entry(node).or_insert(Gap { from, to, by_disk });
        gap.from = gap.from.min(from);
        gap.to = gap.to.max(to);
        gap.by_disk |= by_disk;
    }

    /// Returns the offset from which the gaps exceed the budget; with `by_disk`, the budget of records that were fsynced.
    pub(super) fn beyond_budget(
        &self,
        holders: &[usize],
        corrupt: &BTreeSet<usize>,
        by_disk: bool,
    ) -> Option<i64> {
        let keeps = |node: &usize| {
            let gap = self.gaps.get(node).filter(|gap| gap.by_disk || !by_disk);
            gap.map_or(i64::MAX, |gap| gap.from)
        };
        // A corrupt replica cannot serve its intact prefix to the others.
        let intact = holders.iter().filter(|node| !corrupt.contains(node));
        let kept = intact
            .map(keeps)
            .max()
            .or_else(|| self.gaps.keys().map(keeps).min());
        let disks = self.gaps.values().filter(|gap| gap.by_disk);
        let mut disks: Vec<i64> = disks.map(|gap| gap.from).collect();
        disks.sort_unstable();
        kept.into_iter()
            .chain(disks.get(1).copied())
            .min()
            .filter(|from| *from < i64::MAX)
    }

    pub(super) fn allow(&mut self, loss: Loss) {
        self.lost.push(loss);
    }

    /// Returns the first offset that a node lost and did not get again.
    pub(super) fn gap(&self, node: usize) -> Option<i64> {
        self.gaps.get(&node).map(|gap| gap.from)
    }

    /// A node restarts: it cannot have lost offsets that no replica had yet.
    pub(super) fn bound(&mut self, node: usize, end: i64) {
        if let Some(gap) = self.gaps.get_mut(&node).filter(|gap| gap.from < end) {
            gap.to = gap.to.min(end);
        }
    }

    /// A node has everything below an offset again.
    pub(super) fn regain(&mut self, node: usize, below: i64) {
        let Some(gap) = self.gaps.get_mut(&node) else {
            return;
        };
        gap.from = gap.from.max(below);
        if gap.from >= gap.to {
            self.gaps.remove(&node);
        }
    }

    /// Returns the allowed losses at or after a time.
    pub(super) fn since(&self, since: SimTime) -> impl Iterator<Item = &Loss> {
        self.lost.iter().filter(move |loss| loss.at >= since)
    }
}
