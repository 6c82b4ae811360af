//! All batches of a partition that were ever seen on a disk, by epoch and offset, whoever cut them off since.

use std::collections::{BTreeMap, BTreeSet};

use super::marks_from;
use crate::{
    digest::Digest,
    disk::{BatchMark, Disk},
};

/// See the module.
#[derive(Clone, Debug, Default)]
pub(super) struct Batches {
    known: BTreeMap<(i64, i32), Known>,
    digests: BTreeSet<u64>,
    /// The digests of the batches that each node appended.
    appended: BTreeSet<(usize, u64)>,
    /// Up to where each disk was looked at.
    looked: BTreeMap<usize, i64>,
    mismatch: Option<String>,
}

#[derive(Clone, Copy, Debug)]
struct Known {
    digest: u64,
    /// Epoch and first offset of the batch before it, if there was one.
    before: Option<(i64, i32)>,
    node: usize,
}

impl Batches {
    /// Looks at what is new on a disk whose log is written up to `end`. Nobody can read a batch above that, and a failed write takes
    /// it back. A corrupt log's offsets and epochs are not the broker's doing.
    pub(super) fn see(
        &mut self,
        node: usize,
        disk: &Disk,
        folder: &str,
        end: i64,
        is_corrupt: bool,
    ) {
        let from = self.looked.get(&node).copied().unwrap_or_default().min(end);
        // One batch more, to know what is before the first new one.
        let marks = marks_from(disk, folder, from.saturating_sub(1));
        let mut before: Option<&BatchMark> = None;
        for mark in &marks {
            if is_corrupt || mark.last >= end {
                self.digests.insert(mark.digest);
            } else if mark.last >= from {
                self.note(node, mark, before);
            }
            before = Some(mark);
        }
        // What has its offsets may still be on its way to the disk, and what follows it in another file may be there first.
        let gap = marks
            .windows(2)
            .find(|pair| pair[0].last + 1 != pair[1].base);
        let last = gap.map_or_else(|| marks.last(), |pair| pair.first());
        let seen = last.map_or(from, |mark| mark.last + 1);
        self.looked.insert(node, seen.min(end));
    }

    fn note(&mut self, node: usize, mark: &BatchMark, before: Option<&BatchMark>) {
        let before = before.filter(|before| before.last + 1 == mark.base);
        let now = Known {
            digest: mark.digest,
            before: before.map(|before| (before.base, before.leader_epoch)),
            node,
        };
        self.digests.insert(mark.digest);
        let known = self
            .known
            .entry((mark.base, mark.leader_epoch))
            .or_insert(now);
        let same_before = known.before == now.before || known.before.is_none() || before.is_none();
        if known.digest != now.digest || !same_before {
            let what = if same_before {
                "differs"
            } else {
                "follows another batch"
            };
            self.mismatch = Some(format!(
                "the batch at offset {} of epoch {} {what} on node {} and node {node}: {known:?}, {now:?}",
                mark.base, mark.leader_epoch, known.node
            ));
        } else if known.before.is_none() {
            known.before = now.before;
        }
    }

    /// A disk changed without its broker: it is looked at anew.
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

    /// Whether a batch was ever seen.
    pub(super) fn has(&self, digest: u64) -> bool {
        self.digests.contains(&digest)
    }

    pub(super) fn mismatch(&self) -> Option<&str> {
        self.mismatch.as_deref()
    }
}
