//! Tracks each node's metadata log and the committed prefix by reading the disks.

use std::{collections::BTreeMap, fmt};

use super::NodeChange;
use crate::{
    disk::{Disk, StoredBatch},
    model::{METADATA_DIRECTORY, batches_from},
    node::Probe,
};

/// A batch of the metadata log on one disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Held {
    pub(super) base: i64,
    pub(super) last: i64,
    pub(super) epoch: i32,
    pub(super) is_durable: bool,
    digest: u64,
}

impl fmt::Display for Held {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (last, epoch) = (self.last, self.epoch);
        write!(out, "the entry of epoch {epoch} at offset {last}")
    }
}

impl Held {
    const fn of(batch: &StoredBatch) -> Self {
        Self {
            base: batch.base,
            last: batch.last,
            epoch: batch.leader_epoch,
            is_durable: batch.durable.is_some(),
            digest: batch.digest,
        }
    }

    /// Whether it is the same entry, byte for byte.
    pub(super) const fn is(&self, other: &Self) -> bool {
        self.base == other.base && self.digest == other.digest
    }
}

#[derive(Debug, Default)]
struct Log {
    batches: Vec<Held>,
    /// The log end offset and flushed offset at the last read.
    looked: Option<(i64, i64)>,
    /// The last high watermark reported.
    committed: i64,
    /// The end of its latest snapshot, which holds the entries below. A paused leader may count them after they were trimmed.
    snapshot_end: i64,
}

impl Log {
    fn read(&mut self, disk: &Disk) {
        let durable = self.batches.iter().take_while(|held| held.is_durable);
        self.batches.truncate(durable.count());
        loop {
            let last = self.batches.last().copied();
            let batches = batches_from(disk, METADATA_DIRECTORY, last.map_or(0, |held| held.base));
            let mut batches = batches.iter().map(Held::of);
            match last {
                Some(last) if !batches.next().is_some_and(|batch| batch.is(&last)) => {
                    self.batches.pop();
                }
                _ => {
                    self.batches.extend(batches);
                    return;
                }
            }
        }
    }

    fn at(&self, base: i64) -> Option<&Held> {
        let at = self.batches.partition_point(|held| held.base < base);
        self.batches.get(at).filter(|held| held.base == base)
    }
}

#[derive(Debug, Default)]
pub(super) struct MetadataLogs {
    logs: BTreeMap<usize, Log>,
}

impl MetadataLogs {
    /// Applies a probe; returns the old and new high watermark if it advanced.
    pub(super) fn see(&mut self, node: usize, probe: &Probe, disk: &Disk) -> Option<(i64, i64)> {
        let log = self.logs.entry(node).or_default();
        let ends = (probe.quorum.log_end, probe.quorum.flushed);
        let (before, now) = (log.committed, probe.committed_metadata);
        log.committed = now;
        log.snapshot_end = probe.quorum.snapshot.unwrap_or(log.snapshot_end);
        if now != before || log.looked != Some(ends) {
            log.looked = Some(ends);
            log.read(disk);
        }
        (now > before).then_some((before, now))
    }

    /// Applies a node change. A process that dies mid-step may have acknowledged an fsync that no probe showed, so its disk is
    /// reread.
    pub(super) fn change(&mut self, node: usize, change: &NodeChange<'_>, disk: &Disk) {
        if let Some(log) = self.logs.get_mut(&node)
            && change.ends_process()
        {
            log.read(disk);
        }
        if let Some(log) = self.logs.get_mut(&node)
            && (change.resets_voter() || matches!(change, NodeChange::Restored { .. }))
        {
            log.snapshot_end = 0;
        }
        // The leader may still count an in-flight fetch from a replaced disk, so the old log is retained until a new one exists.
        if matches!(change, NodeChange::Started | NodeChange::LostPower { .. })
            && let Some(log) = self.logs.get_mut(&node)
        {
            log.committed = 0;
            log.looked = None;
        }
    }

    /// Returns a node's batches that lie within `from..until`.
    pub(super) fn between(&self, node: usize, from: i64, until: i64) -> &[Held] {
        let Some(log) = self.logs.get(&node) else {
            return &[];
        };
        let first = log.batches.partition_point(|held| held.base < from);
        let end = log.batches.partition_point(|held| held.last < until);
        log.batches.get(first..end).unwrap_or_default()
    }

    /// Returns the nodes that hold a batch durably.
    pub(super) fn holders(&self, batch: &Held) -> Vec<usize> {
        let holds = |log: &Log| {
            log.at(batch.base)
                .map_or(batch.last < log.snapshot_end, |own| {
                    own.is(batch) && own.is_durable
                })
        };
        self.logs
            .iter()
            .filter(|(_, log)| holds(log))
            .map(|(node, _)| *node)
            .collect()
    }

    pub(super) fn holds(&self, node: usize, batch: &Held) -> bool {
        self.logs.get(&node).is_some_and(|log| {
            log.at(batch.base)
                .map_or(batch.last < log.snapshot_end, |own| own.is(batch))
        })
    }
}

/// The committed metadata log, as first reported by any node.
#[derive(Debug, Default)]
pub(super) struct Committed {
    batches: Vec<Held>,
}

impl Committed {
    /// Adds a node's committed batches; returns the first conflict with an earlier commit.
    pub(super) fn add(&mut self, own: &[Held]) -> Option<(Held, Held)> {
        for held in own {
            let at = self.batches.partition_point(|known| known.last < held.base);
            match self.batches.get(at) {
                Some(known) if !known.is(held) => return Some((*held, *known)),
                Some(_) => {}
                None => self.batches.push(*held),
            }
        }
        None
    }

    pub(super) fn from(&self, offset: i64) -> &[Held] {
        let first = self.batches.partition_point(|held| held.last < offset);
        self.batches.get(first..).unwrap_or_default()
    }
}
