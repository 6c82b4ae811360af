//! The aborted transactions of a log, and Kafka's `.txnindex` format.
//!
//! The format has no checksum, and a missing entry would expose aborted records. Each producer snapshot therefore lists the
//! [`Digest`] of every index file, and is only valid if the files match. Later entries are rebuilt from the log.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::ids::Offset;

const ENTRY_BYTES: usize = 34;
/// A file is rewritten in full, so a segment with more aborts gets additional files.
pub(super) const FILE_BYTES_MAX: u32 = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AbortedTxn {
    pub(crate) producer_id: i64,
    pub(crate) first_offset: Offset,
    /// The offset of the abort marker.
    pub(crate) last_offset: Offset,
    /// No transaction that ends later starts below this offset.
    pub(crate) last_stable_offset: Offset,
}

/// The checksum of the first `entries` entries of the index file with base offset `base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Digest {
    pub(super) base: Offset,
    pub(super) last_offset: Offset,
    pub(super) entries: u16,
    pub(super) crc: u32,
}

/// One `.txnindex` file, never empty.
#[derive(Debug)]
pub(super) struct IndexFile {
    base: Offset,
    entries: Vec<AbortedTxn>,
    crc: u32,
}

impl IndexFile {
    pub(super) fn digest(&self) -> Digest {
        Digest {
            base: self.base,
            last_offset: self.last_offset(),
            entries: u16::try_from(self.entries.len()).expect("a file's size is bounded"),
            crc: self.crc,
        }
    }

    pub(super) fn content(&self) -> Bytes {
        encode(&self.entries).into()
    }

    fn last_offset(&self) -> Offset {
        self.entries
            .last()
            .map_or(self.base, |last| last.last_offset)
    }
}

/// Aborted transactions in the order of their markers.
#[derive(Debug, Default)]
pub(super) struct AbortedIndex {
    files: Vec<IndexFile>,
}

impl AbortedIndex {
    pub(super) fn files(&self) -> &[IndexFile] {
        &self.files
    }

    pub(super) fn has_file(&self, base: Offset) -> bool {
        self.files
            .binary_search_by_key(&base, |file| file.base)
            .is_ok()
    }

    /// Adds a transaction whose marker is in the segment that starts at `segment`.
    pub(super) fn push(&mut self, segment: Offset, aborted: AbortedTxn) {
        let bytes = encode(&[aborted]);
        let base = match self.files.last_mut().filter(|file| file.base >= segment) {
            Some(file) if file.entries.len() < FILE_BYTES_MAX as usize / ENTRY_BYTES => {
                file.crc = crc32c::crc32c_append(file.crc, &bytes);
                return file.entries.push(aborted);
            }
            Some(_) => aborted.last_offset,
            None => segment,
        };
        self.files.push(IndexFile {
            base,
            entries: vec![aborted],
            crc: crc32c::crc32c(&bytes),
        });
    }

    /// Adds the next file; returns false if it does not match its digest.
    pub(super) fn load(&mut self, digest: Digest, content: &[u8]) -> bool {
        let covered = content.get(..usize::from(digest.entries) * ENTRY_BYTES);
        let Some(covered) = covered.filter(|bytes| crc32c::crc32c(bytes) == digest.crc) else {
            return false;
        };
        let (entries, _) = covered.as_chunks::<ENTRY_BYTES>();
        let entries = entries.iter().map(|entry| {
            let mut entry = entry.as_slice();
            entry.advance(2);
            AbortedTxn {
                producer_id: entry.get_i64(),
                first_offset: entry.get_i64(),
                last_offset: entry.get_i64(),
                last_stable_offset: entry.get_i64(),
            }
        });
        self.files.push(IndexFile {
            base: digest.base,
            entries: entries.collect(),
            crc: digest.crc,
        });
        true
    }

    /// Iterates over the transactions whose marker is at or above `offset`.
    pub(super) fn ending_from(&self, offset: Offset) -> impl Iterator<Item = AbortedTxn> {
        let first = self
            .files
            .partition_point(|file| file.last_offset() < offset);
        self.files[first..].iter().flat_map(move |file| {
            let first = file
                .entries
                .partition_point(|entry| entry.last_offset < offset);
            file.entries[first..].iter().copied()
        })
    }

    pub(super) fn overlapping(&self, from: Offset, to: Offset) -> impl Iterator<Item = AbortedTxn> {
        let mut stable = from;
        self.ending_from(from)
            .take_while(move |entry| std::mem::replace(&mut stable, entry.last_stable_offset) < to)
            .filter(move |entry| entry.first_offset < to)
    }

    /// Retains the transactions whose marker is in `from..to`; returns whether any were removed.
    pub(super) fn retain(&mut self, from: Offset, to: Offset) -> bool {
        let mut has_changed = false;
        for file in self
            .files
            .iter_mut()
            .filter(|file| file.base < from || file.last_offset() >= to)
        {
            let before = file.entries.len();
            file.entries
                .retain(|entry| (from..to).contains(&entry.last_offset));
            file.crc = crc32c::crc32c(&encode(&file.entries));
            has_changed |= file.entries.len() < before;
        }
        self.files.retain(|file| !file.entries.is_empty());
        has_changed
    }

    /// Drops whole files only, which keeps the digests of the others valid.
    pub(super) fn drop_files_below(&mut self, offset: Offset) {
        self.files.retain(|file| file.last_offset() >= offset);
    }
}

fn encode(entries: &[AbortedTxn]) -> Vec<u8> {
    let mut out = Vec::with_capacity(entries.len() * ENTRY_BYTES);
    for entry in entries {
        out.put_i16(0);
        out.put_i64(entry.producer_id);
        out.put_i64(entry.first_offset);
        out.put_i64(entry.last_offset);
        out.put_i64(entry.last_stable_offset);
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn aborted_at(marker: Offset) -> AbortedTxn {
        AbortedTxn {
            producer_id: 7,
            first_offset: marker - 1,
            last_offset: marker,
            last_stable_offset: marker + 1,
        }
    }

    /// Returns the base offset and the number of entries of each file.
    fn files(index: &AbortedIndex) -> Vec<(Offset, u16)> {
        let digests = index.files().iter().map(IndexFile::digest);
        digests.map(|it| (it.base, it.entries)).collect()
    }

    #[test]
    fn segment_gets_another_file_before_one_is_too_large_to_load() {
        let mut index = AbortedIndex::default();
        let max = u16::try_from(FILE_BYTES_MAX as usize / ENTRY_BYTES).unwrap();
        for marker in 1..=i64::from(max) + 2 {
            index.push(0, aborted_at(marker));
        }
        assert_eq!(files(&index), [(0, max), (i64::from(max) + 1, 2)]);
    }

    #[test]
    fn removal_reports_a_change_and_leaves_files_that_load() {
        let mut index = AbortedIndex::default();
        for (segment, marker) in [(0, 3), (0, 5), (6, 7), (6, 9)] {
            index.push(segment, aborted_at(marker));
        }
        assert!(!index.retain(3, 10));
        assert!(index.retain(6, 9));
        assert_eq!(files(&index), [(6, 1)]);
        let (digest, mut content) = (index.files[0].digest(), index.files[0].content().to_vec());
        let mut loaded = AbortedIndex::default();
        assert!(loaded.load(digest, &content));
        assert!(loaded.ending_from(0).eq([aborted_at(7)]));
        content[9] ^= 1;
        assert!(!loaded.load(digest, &content));
    }
}
