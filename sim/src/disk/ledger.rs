//! Records when each batch in a segment was written and when it became durable.
//!
//! The broker never sees this. Checkers use it as the ground truth for durability.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use super::tree::{InodeId, Tree};
use crate::{batch::BatchHeader, digest::Digest};

/// One batch in a log file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredBatch {
    /// Offset of its first record.
    pub base: i64,
    /// Offset of its last record.
    pub last: i64,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
    /// Position of its first byte.
    pub at: usize,
    /// Position after its last byte.
    pub end: usize,
    /// Digest of its bytes.
    pub digest: u64,
    /// The disk's step at which it was written to the page cache.
    pub written: u64,
    /// The disk's step since which it survives a power loss; `None` while it may not.
    pub durable: Option<u64>,
}

/// Batches of all log files, by file.
#[derive(Clone, Debug, Default)]
pub(super) struct Ledger {
    files: BTreeMap<InodeId, Vec<StoredBatch>>,
    unsynced: BTreeSet<InodeId>,
    /// Files that were corrupted at rest.
    corrupt: BTreeSet<InodeId>,
    /// The digests of corrupted batches. Their CRC may still hold, since it covers neither base offset nor leader epoch.
    altered: BTreeSet<(InodeId, u64)>,
    patches: Patches,
    /// The entries that became durable in the journal since `patches` was set, until their files have the same bytes.
    unwritten: Patches,
}

/// The writes that a replay of the journal would make to each file, with their positions.
pub(super) type Patches = BTreeMap<InodeId, Vec<(usize, Vec<u8>)>>;

impl Ledger {
    pub(super) fn is_log(name: &str) -> bool {
        name.strip_suffix(".log")
            .is_some_and(|stem| stem.len() == 20 && stem.bytes().all(|byte| byte.is_ascii_digit()))
    }

    /// Rescans a segment from position `from`. An unchanged batch keeps its write and fsync steps, since a power loss leaves the
    /// same bytes either way.
    pub(super) fn changed(&mut self, tree: &Tree, id: InodeId, from: usize, step: u64) {
        let Some(content) = tree.file(id) else {
            return;
        };
        if let Some(entries) = self.unwritten.get_mut(&id) {
            entries.retain(|(at, entry)| content.bytes().get(*at..at + entry.len()) != Some(entry));
            if entries.is_empty() {
                self.unwritten.remove(&id);
            }
        }
        let bytes = &*replayed(tree, [&self.patches, &self.unwritten], id);
        self.unsynced.insert(id);
        let batches = self.files.entry(id).or_default();
        let kept = batches.partition_point(|batch| batch.end <= from && batch.end <= bytes.len());
        let before = batches.split_off(kept);
        let is_altered = |digest| self.altered.contains(&(id, digest));
        extend(batches, bytes, 0, step, &is_altered);
        if self.corrupt.contains(&id) {
            // A broker that has not read the corrupt batch appends behind it.
            extend(batches, bytes, from, step, &is_altered);
        }
        for batch in &mut batches[kept..] {
            let old = before.binary_search_by_key(&batch.at, |old| old.at);
            if let Ok(old) = old.map(|at| before[at])
                && (old.end, old.digest) == (batch.end, batch.digest)
            {
                (batch.written, batch.durable) = (old.written, old.durable);
            }
        }
    }

    /// Stamps the batches made durable by an fsync of the file or of an ancestor directory.
    pub(super) fn synced(&mut self, tree: &Tree, id: InodeId, step: u64) {
        let batches = self
            .files
            .get_mut(&id)
            .filter(|batches| batches.last().is_some_and(|batch| batch.durable.is_none()));
        let Some(batches) = batches.filter(|_| tree.inode(id).is_some()) else {
            self.unsynced.remove(&id);
            return;
        };
        if !tree.is_linked_durably(id) {
            return;
        }
        let prefix = tree.file(id).map_or(0, |content| content.synced_prefix());
        for batch in batches.iter_mut().rev() {
            if batch.durable.is_some() {
                break;
            }
            if batch.end <= prefix {
                batch.durable = Some(step);
            }
        }
    }

    /// Adds the batches of a durable journal record to their file's, and stamps them as far as they continue the durable ones.
    pub(super) fn journaled(
        &mut self,
        tree: &Tree,
        id: InodeId,
        (at, batches): (usize, &[u8]),
        step: u64,
    ) {
        let in_file = tree
            .file(id)
            .and_then(|it| it.bytes().get(at..at + batches.len()));
        if in_file != Some(batches) {
            self.unwritten
                .entry(id)
                .or_default()
                .push((at, batches.to_vec()));
            self.changed(tree, id, at, step);
        }

        let Some(stored_batches) = self
            .files
            .get_mut(&id)
            .filter(|_| tree.is_linked_durably(id))
        else {
            return;
        };
        let first = stored_batches.partition_point(|batch| batch.durable.is_some());
        for batch in &mut stored_batches[first..] {
            let copy = batch
                .at
                .checked_sub(at)
                .and_then(|from| batches.get(from..batch.end - at));
            if copy.is_none_or(|copy| Digest::of(copy) != batch.digest) {
                break;
            }
            batch.durable = Some(step);
        }
    }

    pub(super) fn has_replayed_views(&self) -> bool {
        !self.patches.is_empty()
    }

    /// Iterates over the files that lack batches which the journal has made durable.
    pub(super) fn unwritten(&self) -> impl Iterator<Item = InodeId> + '_ {
        self.unwritten.keys().copied()
    }

    pub(super) fn in_journal(&self, id: InodeId, batch: &StoredBatch) -> Option<&[u8]> {
        let entries = [&self.unwritten, &self.patches].map(|it| it.get(&id));
        (entries.into_iter().flatten().flatten())
            .find_map(|(at, entry)| entry.get(batch.at.checked_sub(*at)?..batch.end - at))
    }

    /// Drops an entry whose record is gone. Returns whether its file lacked it.
    pub(super) fn forget_entry(&mut self, id: InodeId, at: usize) -> bool {
        let entries = self.unwritten.get_mut(&id);
        entries.is_some_and(|it| it.extract_if(.., |entry| entry.0 == at).count() > 0)
    }

    /// Returns the files that had patches before.
    pub(super) fn set_patches(&mut self, patches: Patches) -> Vec<InodeId> {
        let before = [
            std::mem::replace(&mut self.patches, patches),
            std::mem::take(&mut self.unwritten),
        ];
        before.into_iter().flat_map(Patches::into_keys).collect()
    }

    /// Stamps a file's batches after an fsync that lied: the broker may rely on them like on any others.
    pub(super) fn claim_synced(&mut self, id: InodeId, step: u64) {
        let batches = self.files.get_mut(&id).into_iter().flatten().rev();
        for batch in batches.take_while(|batch| batch.durable.is_none()) {
            batch.durable = Some(step);
        }
    }

    /// Stamps the batches that survived a power loss as durable.
    pub(super) fn settle(&mut self, tree: &Tree, step: u64) {
        self.files.retain(|id, _| tree.inode(*id).is_some());
        for (id, batches) in &mut self.files {
            let bytes = &*replayed(tree, [&self.patches, &self.unwritten], *id);
            keep_intact(batches, bytes);
            extend(batches, bytes, 0, step, &|digest| {
                self.altered.contains(&(*id, digest))
            });
            for batch in batches {
                batch.durable.get_or_insert(step);
            }
        }
    }

    /// Drops the batches that corruption destroyed.
    pub(super) fn drop_corrupted(&mut self, tree: &Tree, id: InodeId) {
        if tree.inode(id).is_none() {
            self.files.remove(&id);
        } else if let Some(batches) = self.files.get_mut(&id) {
            self.corrupt.insert(id);
            let bytes = &*replayed(tree, [&self.patches, &self.unwritten], id);
            let altered = |batch: &StoredBatch| {
                Some(Digest::of(bytes.get(batch.at..batch.end)?))
                    .filter(|digest| *digest != batch.digest)
            };
            self.altered
                .extend(batches.iter().find_map(altered).map(|digest| (id, digest)));
            keep_intact(batches, bytes);
        }
    }

    pub(super) fn batches(&self, id: InodeId) -> &[StoredBatch] {
        self.files.get(&id).map_or(&[], Vec::as_slice)
    }

    /// Returns the log files whose last batch may not be durable.
    pub(super) fn unsynced(&self) -> impl Iterator<Item = InodeId> + '_ {
        self.unsynced.iter().copied()
    }
}

/// Returns a file's bytes after the patches that leave no hole.
fn replayed<'a>(tree: &'a Tree, patches: [&Patches; 2], id: InodeId) -> Cow<'a, [u8]> {
    let mut bytes = Cow::Borrowed(tree.file(id).map_or(&[][..], |content| content.bytes()));
    for (at, patch) in patches.iter().filter_map(|it| it.get(&id)).flatten() {
        if *at <= bytes.len() {
            let end = (at + patch.len()).min(bytes.len());
            bytes.to_mut().splice(*at..end, patch.iter().copied());
        }
    }
    bytes
}

/// Reads whole batches after the last known one, but not before position `from`.
fn extend(
    batches: &mut Vec<StoredBatch>,
    bytes: &[u8],
    from: usize,
    step: u64,
    is_altered: &dyn Fn(u64) -> bool,
) {
    let mut at = batches.last().map_or(0, |batch| batch.end).max(from);
    while let Some(header) = BatchHeader::read(&bytes[at.min(bytes.len())..]) {
        let end = at + header.size;
        let digest = Digest::of(&bytes[at..end]);
        // A power loss leaves headers without their records.
        if !BatchHeader::is_intact(&bytes[at..end]) || is_altered(digest) {
            break;
        }
        batches.push(StoredBatch {
            base: header.base,
            last: header.last,
            leader_epoch: header.leader_epoch,
            at,
            end,
            digest,
            written: step,
            durable: None,
        });
        at = end;
    }
}

fn keep_intact(batches: &mut Vec<StoredBatch>, bytes: &[u8]) {
    let intact = batches.iter().position(|stored| {
        bytes
            .get(stored.at..stored.end)
            .is_none_or(|batch| Digest::of(batch) != stored.digest)
    });
    batches.truncate(intact.unwrap_or(batches.len()));
}
