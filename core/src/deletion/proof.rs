//! Reads one remote segment back from the store. Only checksummed content counts: a server may return 200 for anything.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use bytes::Bytes;

use crate::{
    config::skips::merged,
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::Offset,
    remote::{
        Store, StoreError, StoreResult,
        format::{BlockEntry, INDEX_RANGE, Index},
        keys::ObjectName,
    },
};

/// A smaller chunk costs no more to read whole than to probe.
const SMALL_CHUNK_BYTES: u64 = 64 << 10;
const READS_MAX: usize = 4;
/// A repair without the index cannot restore the same blocks, so an index is corrupt only if this many reads agree.
const CONFIRMATIONS: usize = 3;
const INDEX_READS_MAX: usize = 8;

/// How much is read after the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    /// Every byte, against the index's checksums.
    Content,
    /// The last byte of each chunk.
    Length,
    /// Planted: nothing.
    Index,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Intact,
    /// This object is missing or corrupt, and there is no intact repair copy.
    Lost(ObjectName),
    /// The store failed.
    Unknown,
}

#[derive(Debug)]
pub(crate) struct Proof {
    name: ObjectName,
    segment: RemoteSegmentV1,
    depth: Depth,
    index: Option<Index>,
    /// The checksum of each invalid response for the index.
    invalid: Vec<u32>,
    /// The blocks of each chunk; none stand for the index.
    unread: VecDeque<Vec<BlockEntry>>,
    reading: BTreeMap<u64, Vec<BlockEntry>>,
    failure: Option<Verdict>,
    /// While the repair copy is read: the original's lost object, and its index.
    original: Option<(ObjectName, Option<Index>)>,
    /// The first lost object of the version that is being read.
    lost_object: Option<ObjectName>,
    lost: Vec<Range<Offset>>,
}

impl Proof {
    pub(crate) fn new(log: &RemoteLogV1, segment: RemoteSegmentV1, depth: Depth) -> Self {
        Self {
            name: ObjectName::index(log, &segment),
            segment,
            depth,
            index: None,
            invalid: Vec::new(),
            unread: VecDeque::from([Vec::new()]),
            reading: BTreeMap::new(),
            failure: None,
            original: None,
            lost_object: None,
            lost: Vec::new(),
        }
    }

    /// Returns the index of a lost segment, if it was intact.
    pub(crate) fn index(&self) -> Option<&Index> {
        self.original.as_ref()?.1.as_ref()
    }

    /// Returns the unreadable offsets of a lost segment.
    pub(crate) fn lost_offsets(&self) -> Vec<Range<Offset>> {
        merged(self.lost.clone())
    }

    pub(crate) fn reads(&self) -> usize {
        self.reading.len()
    }

    /// Submits the next read; returns whether there was one.
    pub(crate) fn read(&mut self, store: &mut Store) -> bool {
        let may_read = self.failure.is_none() && self.reading.len() < READS_MAX;
        let Some(blocks) = self.unread.pop_front_if(|_| may_read) else {
            return false;
        };
        let (name, range) = match blocks.last() {
            None => (self.name, INDEX_RANGE),
            Some(last) => {
                let end = end_of(last);
                let from = if self.reads_whole(last) { 0 } else { end - 1 };
                (self.name.chunk(last.chunk), from..end + 1)
            }
        };
        let key = store.keys().expect("the broker has a store").object(name);
        let id = store.read_back(key, range);
        self.reading.insert(id, blocks);
        true
    }

    fn reads_whole(&self, last: &BlockEntry) -> bool {
        self.depth == Depth::Content || end_of(last) <= SMALL_CHUNK_BYTES
    }

    pub(crate) fn on_result(&mut self, id: u64, result: &StoreResult) {
        let Some(blocks) = self.reading.remove(&id) else {
            return;
        };
        self.check(&blocks, result);
        if let (Some(Verdict::Lost(object)), None) = (self.verdict(), &self.original) {
            self.original = Some((object, self.index.take()));
            self.name.attempt = self.segment.repair_copy().attempt;
            (self.failure, self.lost_object, self.invalid) = (None, None, Vec::new());
            self.unread = VecDeque::from([Vec::new()]);
        }
    }

    fn check(&mut self, blocks: &[BlockEntry], result: &StoreResult) {
        let is_intact = match (result, blocks.last()) {
            (Err(StoreError::Failed(_)), _) => {
                self.failure.get_or_insert(Verdict::Unknown);
                return;
            }
            (Err(StoreError::Missing), _) => false,
            (Ok(bytes), None) => self.on_index(bytes) || self.doubts(bytes),
            (Ok(bytes), Some(last)) if self.reads_whole(last) => {
                bytes.len() as u64 == end_of(last) && blocks.iter().all(|it| matches(it, bytes))
            }
            (Ok(bytes), Some(_)) => bytes.len() == 1,
        };
        if !is_intact {
            let chunk = blocks.last().map(|it| self.name.chunk(it.chunk));
            let object = self.original.as_ref().map(|it| it.0).or(chunk);
            self.lost_object
                .get_or_insert_with(|| object.unwrap_or(self.name));
            if blocks.is_empty() && self.original.is_none() {
                self.lost.push(self.segment.base..self.segment.end);
            }
            let is_whole = blocks.last().is_some_and(|it| self.reads_whole(it));
            let mut start = blocks.first().map_or(0, |it| it.chunk);
            for block in blocks {
                let offsets = std::mem::replace(&mut start, block.end)..block.end;
                if !(is_whole && result.as_ref().is_ok_and(|it| matches(block, it))) {
                    self.lost.push(offsets);
                }
            }
        }
    }

    fn on_index(&mut self, bytes: &Bytes) -> bool {
        self.index =
            Index::decode(bytes, self.name).filter(|it| it.segment.epoch == self.segment.epoch);
        if let Some(index) = self.index.as_ref().filter(|_| self.depth != Depth::Index) {
            let chunks = index.blocks.chunk_by(|a, b| a.chunk == b.chunk);
            // Readers prefer a repair copy that has an index.
            self.lost.clear();
            self.unread = chunks.map(<[BlockEntry]>::to_vec).collect();
        }
        self.index.is_some()
    }

    /// Returns whether an invalid index may have been corrupted in transit, and if so reads it again or gives up.
    fn doubts(&mut self, bytes: &Bytes) -> bool {
        let crc = crc32c::crc32c(bytes);
        self.invalid.push(crc);
        if self.invalid.iter().filter(|it| **it == crc).count() == CONFIRMATIONS {
            return false;
        }
        if self.invalid.len() < INDEX_READS_MAX {
            self.unread.push_back(Vec::new());
        } else {
            self.failure = Some(Verdict::Unknown);
        }
        true
    }

    /// Returns `None` while reads are left.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        let intact = || self.unread.is_empty().then_some(Verdict::Intact);
        let verdict = self.failure.clone().or_else(intact);
        let verdict = verdict.map(|it| self.lost_object.map_or(it, Verdict::Lost));
        verdict.filter(|_| self.reading.is_empty())
    }
}

fn end_of(block: &BlockEntry) -> u64 {
    u64::from(block.position) + u64::from(block.len)
}

fn matches(block: &BlockEntry, chunk: &[u8]) -> bool {
    let bytes = chunk.get(block.position as usize..);
    let bytes = bytes.and_then(|it| it.get(..block.len as usize));
    bytes.is_some_and(|it| crc32c::crc32c(it) == block.crc)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the verdict after the index was read with a flipped bit at each position, or intact for `None`.
    fn verdict_after(flips: &[Option<usize>]) -> Option<Verdict> {
        let index = crate::remote::tests::index(0..10, 2, 7);
        let mut proof = Proof::new(&index.log, index.segment, Depth::Index);
        for flip in flips {
            assert_eq!(proof.verdict(), None);
            let mut bytes = index.encode().to_vec();
            flip.iter().for_each(|at| bytes[*at] ^= 1);
            proof.reading.insert(1, proof.unread.pop_front().unwrap());
            proof.on_result(1, &Ok(bytes.into()));
        }
        if proof.original.is_some() {
            proof.reading.insert(1, proof.unread.pop_front().unwrap());
            proof.on_result(1, &Err(StoreError::Missing));
        }
        proof.verdict()
    }

    #[test]
    fn index_is_corrupt_only_if_three_reads_agree() {
        let transient = [Some(3), Some(3), Some(4), None];
        assert_eq!(verdict_after(&transient), Some(Verdict::Intact));
        let at_rest = verdict_after(&[Some(3), Some(4), Some(3), Some(3)]);
        assert!(matches!(at_rest, Some(Verdict::Lost(_))), "{at_rest:?}");
        let unstable: Vec<_> = (0..INDEX_READS_MAX).map(Some).collect();
        assert_eq!(verdict_after(&unstable), Some(Verdict::Unknown));
    }
}
