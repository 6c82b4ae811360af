//! Records every batch of a partition ever seen on a disk, by epoch and offset, including truncated ones.

use std::collections::{BTreeMap, BTreeSet};

use super::batches_from;
use crate::{
    digest::Digest,
    disk::{Disk, StoredBatch},
};

#[derive(Clone, Debug, Default)]
pub(super) struct Batches {
    known: BTreeMap<(i64, i32), Known>,
    digests: BTreeSet<u64>,
    /// The digests of the batches that each node appended.
    appended: BTreeSet<(usize, u64)>,
    /// The offset up to which each disk was scanned.
    looked: BTreeMap<usize, i64>,
    mismatch: Option<String>,
    mismatch_offset: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    digest: u64,
    /// Epoch and first offset of the batch before it, if there was one.
    before: Option<(i64, i32)>,
    node: usize,
}

impl Batches {
    /// Scans a disk's new batches up to the written offset `end`. Later batches are unreadable, and a failed write rolls them
    /// back. The broker is not responsible for a corrupt log's offsets and epochs.
    pub(super) fn see(
        &mut self,
        node: usize,
        disk: &Disk,
        directory: &str,
        end: i64,
        is_corrupt: bool,
    ) {
        let from = self.looked.get(&node).copied().unwrap_or_default().min(end);
        // Include the predecessor of the first new batch.
        let batches = batches_from(disk, directory, from.saturating_sub(1));
        let mut before: Option<&StoredBatch> = None;
        for batch in &batches {
            if is_corrupt || batch.last >= end {
                self.digests.insert(batch.digest);
            } else if batch.last >= from {
                self.note(node, batch, before);
            }
            before = Some(batch);
        }
        // A batch's write may still be in flight when a later batch has already reached the next segment.
        let gap = batches
            .windows(2)
            .find(|pair| pair[0].last + 1 != pair[1].base);
        let last = gap.map_or_else(|| batches.last(), |pair| pair.first());
        let seen = last.map_or(from, |batch| batch.last + 1);
        self.looked.insert(node, seen.min(end));
    }

    fn note(&mut self, node: usize, batch: &StoredBatch, before: Option<&StoredBatch>) {
        let before = before.filter(|before| before.last + 1 == batch.base);
        let now = Known {
            digest: batch.digest,
            before: before.map(|before| (before.base, before.leader_epoch)),
            node,
        };
        self.digests.insert(batch.digest);
        let known = self
            .known
            .entry((batch.base, batch.leader_epoch))
            .or_insert(now);
        let same_before = known.before == now.before || known.before.is_none() || before.is_none();
        if known.digest != now.digest || !same_before {
            let what = if same_before {
                "differs"
            } else {
                "follows another batch"
            };
            self.mismatch_offset = Some(batch.base);
            self.mismatch = Some(format!(
                "the batch at offset {} of epoch {} {what} on node {} and node {node}: {known:?}, {now:?}",
                batch.base, batch.leader_epoch, known.node
            ));
        } else if known.before.is_none() {
            known.before = now.before;
        }
    }

    /// Forces a rescan of a disk that a fault changed.
    pub(super) fn forget(&mut self, node: usize) {
        self.looked.remove(&node);
    }

    /// A broker submits a write. It may reach only the journal, and its segment in a replay.
    pub(super) fn see_append(&mut self, node: usize, batch: &[u8]) {
        self.appended.insert((node, Digest::of(batch)));
    }

    pub(super) fn was_appended(&self, node: usize, digest: u64) -> bool {
        self.appended.contains(&(node, digest))
    }

    pub(super) fn has(&self, digest: u64) -> bool {
        self.digests.contains(&digest)
    }

    pub(super) fn mismatch(&self) -> Option<&str> {
        self.mismatch.as_deref()
    }

    pub(super) const fn mismatch_offset(&self) -> Option<i64> {
        self.mismatch_offset
    }
}
