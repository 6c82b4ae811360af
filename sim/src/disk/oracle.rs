//! The disk oracle: which batches of a log are intact, and which are durable. The injector, the model and the checkers all read it.

use std::ops::Range;

use super::{Disk, InodeId, StoredBatch, ledger::Ledger};

impl Disk {
    /// Returns the log segments in a directory, in order of their names.
    #[must_use]
    pub fn segments(&self, directory: &str) -> Vec<InodeId> {
        self.segments_in(directory).collect()
    }

    pub(crate) fn segments_in(&self, directory: &str) -> impl DoubleEndedIterator<Item = InodeId> {
        let entries = self.tree.directories(directory).flatten();
        entries
            .filter(|(name, _)| Ledger::is_log(name))
            .map(|(_, id)| *id)
    }

    pub(crate) fn names_in(&self, directory: &str) -> impl DoubleEndedIterator<Item = &String> {
        self.tree
            .directories(directory)
            .flat_map(|entries| entries.keys())
    }

    /// Returns the segments from the last non-empty one up to which all batches are known to be durable.
    pub(crate) fn tail_segments(&self, directory: &str) -> Vec<InodeId> {
        let mut tail = Vec::new();
        for entries in self.tree.directories(directory).rev() {
            let own_name = |id: InodeId| {
                let (parent, name) = self.tree.inode(id)?.parent.as_ref()?;
                (std::ptr::eq(self.tree.entries(*parent)?, entries) && Ledger::is_log(name))
                    .then_some(name)
            };
            let oldest_unsynced = self.ledger.unsynced().filter_map(own_name).min();
            for (name, id) in entries
                .iter()
                .rev()
                .filter(|(name, _)| Ledger::is_log(name))
            {
                tail.push(*id);
                if oldest_unsynced.is_none_or(|oldest| name < oldest)
                    && !self.batches(*id).is_empty()
                {
                    break;
                }
            }
        }
        tail.reverse();
        tail
    }
}

/// Returns the batches of a directory that end at or after an offset, in order.
#[must_use]
pub(crate) fn batches_from(disk: &Disk, directory: &str, from: i64) -> Vec<StoredBatch> {
    let mut found = Vec::new();
    for segment in disk.segments_in(directory).rev() {
        let batches = disk.batches(segment);
        let first = batches.partition_point(|batch| batch.last < from);
        found.extend(batches[first..].iter().rev().copied());
        if first > 0 {
            break;
        }
    }
    found.reverse();
    found
}

/// Returns the batches of a directory up to the first hole at or above `start`.
pub(crate) fn intact_prefix(disk: &Disk, directory: &str, start: i64) -> Vec<StoredBatch> {
    let mut next = start;
    let batches = disk.segments_in(directory).flat_map(|id| disk.batches(id));
    let prefix = batches.take_while(|batch| {
        let follows = batch.base <= next;
        next = next.max(batch.last + 1);
        follows
    });
    prefix.copied().collect()
}

/// Returns the end of the [`intact_prefix`], or of its fsynced part.
pub(crate) fn intact_end(disk: &Disk, directory: &str, start: i64, only_durable: bool) -> i64 {
    let log = intact_prefix(disk, directory, start);
    let kept = log
        .iter()
        .take_while(|it| it.durable.is_some() || !only_durable);
    kept.last().map_or(start, |it| start.max(it.last + 1))
}

/// Returns the batches before the first hole. A hole among records that may be deleted, but are not yet, also ends the log.
pub(crate) fn recoverable(disk: &Disk, directory: &str, deletable: Range<i64>) -> Vec<StoredBatch> {
    // Deletion removes whole segments, so an oldest one that lacks its first batch begins with a hole.
    let oldest = disk.segments_in(directory).next();
    let first = oldest
        .and_then(|id| disk.batches(id).first())
        .filter(|batch| batch.at == 0)
        .map_or(0, |batch| batch.base);
    intact_prefix(
        disk,
        directory,
        first.max(deletable.start).min(deletable.end),
    )
}

/// The end offsets of a log's written prefix and fsynced prefix.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SafeEnds {
    /// The end of the records in the page cache.
    pub written: i64,
    /// The end of the fsynced records.
    pub durable: i64,
}

impl SafeEnds {
    /// Returns the end offset that counts under a flush policy.
    #[must_use]
    pub const fn by(self, durable: bool) -> i64 {
        if durable { self.durable } else { self.written }
    }
}

/// Returns the ends of a log without holes. It reads only the unsynced tail, so checkers can call it after every step.
#[must_use]
pub(crate) fn safe_ends(disk: &Disk, directory: &str) -> SafeEnds {
    let mut ends = SafeEnds::default();
    let mut is_durable = true;
    for segment in disk.tail_segments(directory) {
        let batches = disk.batches(segment);
        let Some(last) = batches.last() else { continue };
        // A torn write can zero the last batch's base offset, which no checksum covers.
        let latest = batches.iter().rev().take(2).map(|batch| batch.last + 1);
        ends.written = latest.fold(ends.written, i64::max);
        if !is_durable {
            continue;
        }
        // A file's durable batches are a prefix.
        is_durable = last.durable.is_some();
        let durable = if is_durable {
            batches.len()
        } else {
            batches.partition_point(|batch| batch.durable.is_some())
        };
        if let Some(batch) = durable.checked_sub(1).and_then(|last| batches.get(last)) {
            ends.durable = batch.last + 1;
        }
    }
    ends
}
