//! Reads the broker's journal to determine which batches it makes durable. It shares no code with the broker.
//!
//! A batch is durable once an fsync covers a record that holds it. While a segment lacks such batches, checkers see
//! the segment as a replay would leave it, for as long as the header on the disk keeps their records live.

use std::{collections::BTreeSet, ops::Range};

use bytes::Buf;
use seedlog_core::{
    ids::Uuid,
    log::partition_metadata,
    storage::{FilePath, LogDirId},
};

use super::{Disk, InodeId, journal_copies::JournalCopy, ledger::Patches};
use crate::batch::BatchHeader;

pub(super) const FILE_NAME: &str = "journal";
const BLOCK: usize = 4096;
const FIRST_RECORD: usize = 2 * BLOCK;
const RECORD_HEADER: usize = 24;

struct Record<'a> {
    salt: u64,
    sequence: u64,
    entries: &'a [u8],
}

struct Entry<'a> {
    topic_id: Uuid,
    directory: &'a str,
    segment: i64,
    at: usize,
    batches: &'a [u8],
}

/// Returns the salt and the first live sequence number.
fn header(block: &[u8]) -> Option<(u64, u64)> {
    let mut fields = block.get(..28)?.strip_prefix(b"SLJRNL01")?;
    let header = (fields.get_u64(), fields.get_u64());
    (fields.get_u32() == crc32c::crc32c(&block[..24])).then_some(header)
}

fn record(bytes: &[u8]) -> Option<Record<'_>> {
    let mut fields = bytes.get(..RECORD_HEADER)?;
    let (crc, size) = (fields.get_u32(), fields.get_u32() as usize);
    let entries = bytes.get(RECORD_HEADER..size)?;
    (crc32c::crc32c(&bytes[4..size]) == crc).then(|| Record {
        salt: fields.get_u64(),
        sequence: fields.get_u64(),
        entries,
    })
}

fn entries(mut rest: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    std::iter::from_fn(move || {
        let topic_id = Uuid(rest.try_get_u128().ok()?.to_be_bytes());
        let len = usize::from(rest.try_get_u16().ok()?);
        let directory = std::str::from_utf8(rest.split_off(..len)?).ok()?;
        let (segment, at) = (rest.try_get_i64().ok()?, rest.try_get_u32().ok()? as usize);
        let len = rest.try_get_u32().ok()? as usize;
        Some(Entry {
            topic_id,
            directory,
            segment,
            at,
            batches: rest.split_off(..len)?,
        })
    })
}

fn last_offset(mut batches: &[u8]) -> i64 {
    let mut last = -1;
    while let Some(header) = BatchHeader::read(batches) {
        (last, batches) = (header.last, &batches[header.size..]);
    }
    last
}

impl Disk {
    fn journal(&self) -> Option<InodeId> {
        self.tree
            .resolve(&FilePath::root(LogDirId(0)).join(FILE_NAME))
    }

    fn segment_of(&self, entry: &Entry<'_>) -> Option<InodeId> {
        let metadata = format!("{}/{}", entry.directory, partition_metadata::FILE_NAME);
        let topic_id = self
            .read_file(&metadata)
            .and_then(partition_metadata::parse);
        let directory = FilePath::root(LogDirId(0)).join(entry.directory);
        let segment = self
            .tree
            .resolve(&directory.join(&format!("{:020}.log", entry.segment)));
        segment.filter(|_| topic_id.is_none_or(|id| id == entry.topic_id))
    }

    /// Returns the salt and the first live sequence number that the page cache shows.
    pub(super) fn journal_header(&self) -> Option<(u64, u64)> {
        let bytes = self.tree.file(self.journal()?)?.bytes();
        bytes.chunks(BLOCK).take(2).find_map(header)
    }

    pub(super) fn on_journal_written(&mut self, bytes: Range<usize>) {
        self.check_journal_copies(&bytes);
        if bytes.start >= FIRST_RECORD {
            self.unsynced_records.push(bytes.start);
        } else if self.ledger.has_replayed_views() {
            self.refresh_replayed_views();
        }
    }

    pub(crate) fn on_journal_corrupted(&mut self) {
        self.journal_copies.forget_live();
        if self.ledger.has_replayed_views() || self.ledger.unwritten().next().is_some() {
            self.refresh_replayed_views();
        }
    }

    fn refresh_replayed_views(&mut self) {
        for id in self.view_replay() {
            self.ledger.changed(&self.tree, id, 0, self.step);
        }
    }

    /// Marks the batches of the records that have become durable.
    pub(super) fn on_journal_synced(&mut self) {
        let journal = self.journal().filter(|id| self.tree.is_linked_durably(*id));
        let Some(content) = journal.and_then(|id| self.tree.file(id)) else {
            return;
        };
        // The fsync that ends a replay also covers the last record of the process before, which it retires.
        let header = self.journal_header();
        let is_live = |record: &Record<'_>| {
            header.is_some_and(|(salt, first)| record.salt == salt && record.sequence >= first)
        };
        for at in std::mem::take(&mut self.unsynced_records) {
            let Some(record) = content.bytes().get(at..).and_then(record).filter(is_live) else {
                continue;
            };
            let bytes: Range<usize> = at..at + RECORD_HEADER + record.entries.len();
            if !content.is_range_synced(bytes.clone()) {
                self.unsynced_records.push(at);
                continue;
            }
            for entry in entries(record.entries) {
                if let Some(id) = self.segment_of(&entry) {
                    self.ledger
                        .journaled(&self.tree, id, (entry.at, entry.batches), self.step);
                    self.journal_copies.add(JournalCopy {
                        record: bytes.clone(),
                        salt: record.salt,
                        sequence: record.sequence,
                        segment: id,
                        bytes: entry.at..entry.at + entry.batches.len(),
                        topic_id: entry.topic_id,
                        directory: entry.directory.to_owned(),
                        last: last_offset(entry.batches),
                    });
                }
            }
        }
    }

    /// Shows checkers each segment as a replay would leave it. Returns the segments that they saw differently before.
    pub(super) fn view_replay(&mut self) -> Vec<InodeId> {
        let patches = self.replay();
        self.ledger.set_patches(patches)
    }

    /// Returns the path of each segment that the journal has live records of, with their size.
    pub(crate) fn journaled(&self) -> BTreeSet<(String, usize)> {
        let patches = self.replay();
        let size = |id| Some(patches.get(&id)?.iter().map(|(_, bytes)| bytes.len()).sum());
        self.files()
            .into_iter()
            .filter_map(|(path, id)| Some((path, size(id)?)))
            .collect()
    }

    fn replay(&self) -> Patches {
        let journal = self.journal().and_then(|id| self.tree.file(id));
        let bytes = journal.map_or(&[][..], |content| content.bytes());
        let mut records = Vec::new();
        if let Some((salt, first)) = bytes.chunks(BLOCK).take(2).find_map(header) {
            let all = (FIRST_RECORD..bytes.len())
                .step_by(BLOCK)
                .filter_map(|at| record(&bytes[at..]));
            records.extend(all.filter(|record| record.salt == salt && record.sequence >= first));
        }
        records.sort_by_key(|record| record.sequence);
        let mut patches = Patches::new();
        for entry in records.iter().flat_map(|record| entries(record.entries)) {
            if let Some(id) = self.segment_of(&entry) {
                patches
                    .entry(id)
                    .or_default()
                    .push((entry.at, entry.batches.to_vec()));
            }
        }
        patches
    }
}
