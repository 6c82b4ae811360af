//! Reads one remote segment back from the store. Only checksummed content counts: a server may return 200 for anything.
//!
//! | reading | result | next |
//! | --- | --- | --- |
//! | the index | valid | its chunks |
//! | the index | invalid | the index again, until [`CONFIRMATIONS`] reads agree |
//! | the original | an object is missing or corrupt | the repair copy, from its index |
//! | the repair copy | the same | [`Verdict::Lost`] |
//! | any | the request fails | the same object after a pause; [`Verdict::Unknown`] after [`RETRIES_MAX`] retries |
//! | the last chunk | valid, like all others | [`Verdict::Intact`] |
//!
//! The caller submits the reads with [`Proof::read`], and passes every result of the store to [`Proof::on_result`]. It calls
//! [`Proof::on_timeout`] at the deadline.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use bytes::Bytes;

use crate::{
    capacity::Capacity,
    config::skips::merged,
    controller::records::{RemoteLogV1, RemoteSegmentV1},
    ids::Offset,
    planted::PlantedSet,
    remote::{
        Store, StoreError, StoreResult,
        format::{BlockEntry, INDEX_RANGE, Index},
        keys::ObjectName,
    },
    time::Instant,
};

/// A smaller chunk costs no more to read whole than to probe.
const SMALL_CHUNK_BYTES: u64 = 64 << 10;
/// A repair without the index cannot restore the same blocks, so an index is corrupt only if this many reads agree.
const CONFIRMATIONS: usize = 3;
const INDEX_READS_MAX: usize = 8;
/// Among the hundreds of reads of a segment, some fail in the best store. The pause doubles with each retry.
const RETRY_MS: u64 = 100;
const RETRIES_MAX: u32 = 4;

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

/// An object of the segment.
#[derive(Debug)]
enum Object {
    Index,
    Chunk(Chunk),
}

#[derive(Debug)]
struct Read {
    object: Object,
    retries: u32,
}

impl Read {
    const fn of(object: Object) -> Self {
        Self { object, retries: 0 }
    }
}

/// The blocks of one chunk, at least one.
#[derive(Debug)]
struct Chunk {
    blocks: Vec<BlockEntry>,
}

impl Chunk {
    fn first_offset(&self) -> Offset {
        self.blocks[0].chunk
    }

    fn size_bytes(&self) -> u64 {
        let last = self.blocks.last().expect("a chunk has a block");
        u64::from(last.position) + u64::from(last.len)
    }

    fn is_read_whole(&self, depth: Depth) -> bool {
        depth == Depth::Content || self.size_bytes() <= SMALL_CHUNK_BYTES
    }
}

/// What is known of the first upload, once it has turned out to be incomplete.
#[derive(Debug)]
struct Original {
    lost_object: ObjectName,
    index: Option<Index>,
}

#[derive(Debug)]
pub(crate) struct Proof {
    /// The index of the version that is being read: the original, or the repair copy.
    name: ObjectName,
    segment: RemoteSegmentV1,
    depth: Depth,
    index: Option<Index>,
    /// The checksum of each invalid response for the index.
    invalid_indexes: Vec<u32>,
    unread: VecDeque<Read>,
    /// By the id of the request.
    reading: BTreeMap<u64, Read>,
    /// No read starts until then, since the store may have asked for fewer requests.
    paused_until: Option<Instant>,
    has_store_failed: bool,
    /// `Some` while the repair copy is read.
    original: Option<Original>,
    /// The first lost object of the version that is being read.
    lost_object: Option<ObjectName>,
    lost_offsets: Vec<Range<Offset>>,
}

impl Proof {
    pub(crate) fn new(log: &RemoteLogV1, segment: RemoteSegmentV1, depth: Depth) -> Self {
        Self {
            name: ObjectName::index(log, &segment),
            segment,
            depth,
            index: None,
            invalid_indexes: Vec::new(),
            unread: VecDeque::from([Read::of(Object::Index)]),
            reading: BTreeMap::new(),
            paused_until: None,
            has_store_failed: false,
            original: None,
            lost_object: None,
            lost_offsets: Vec::new(),
        }
    }

    pub(crate) fn wants_read(&self) -> bool {
        !self.unread.is_empty() && !self.has_store_failed && self.paused_until.is_none()
    }

    /// Submits the next read; returns whether there was one.
    pub(crate) fn read(&mut self, store: &mut Store, planted: PlantedSet) -> bool {
        let may_read =
            self.wants_read() && !Capacity::ProofReads.is_full(planted, self.reading.len());
        let Some(read) = self.unread.pop_front_if(|_| may_read) else {
            return false;
        };
        let (name, range) = match &read.object {
            Object::Index => (self.name, INDEX_RANGE),
            Object::Chunk(chunk) => {
                let size = chunk.size_bytes();
                let from = if chunk.is_read_whole(self.depth) {
                    0
                } else {
                    size - 1
                };
                // One byte more reveals an object that is too long.
                (self.name.chunk(chunk.first_offset()), from..size + 1)
            }
        };
        let key = store.keys().expect("the broker has a store").object(name);
        self.reading.insert(store.read_back(key, range), read);
        true
    }

    pub(crate) fn on_result(&mut self, now: Instant, id: u64, result: &StoreResult) {
        let Some(read) = self.reading.remove(&id) else {
            return;
        };
        match (&read.object, result) {
            (_, Err(StoreError::Failed(_))) => self.on_failure(now, read),
            (Object::Index, Ok(bytes)) => self.on_index(bytes),
            (Object::Index, Err(StoreError::Missing)) => self.on_index_lost(),
            (Object::Chunk(chunk), result) => self.on_chunk(chunk, result.as_deref().ok()),
        }
        if let (Some(Verdict::Lost(object)), None) = (self.verdict(), &self.original) {
            self.turn_to_repair_copy(object);
        }
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        self.paused_until.take_if(|until| *until <= now);
    }

    /// Planted: no read is retried.
    pub(crate) const fn give_up_if_paused(&mut self) {
        self.has_store_failed |= self.paused_until.is_some();
    }

    pub(crate) const fn deadline(&self) -> Option<Instant> {
        self.paused_until
    }

    /// Returns `None` while reads are left.
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        // After a loss the other chunks are still read, to name all lost offsets.
        let is_done = self.reading.is_empty() && (self.has_store_failed || self.unread.is_empty());
        is_done.then(|| match self.lost_object {
            Some(object) => Verdict::Lost(object),
            None if self.has_store_failed => Verdict::Unknown,
            None => {
                assert!(self.index.is_some(), "an intact segment has a valid index");
                Verdict::Intact
            }
        })
    }

    /// Returns the index of a lost segment, if it was intact.
    pub(crate) fn index(&self) -> Option<&Index> {
        self.original.as_ref()?.index.as_ref()
    }

    /// Returns the unreadable offsets of a lost segment.
    pub(crate) fn lost_offsets(&self) -> Vec<Range<Offset>> {
        merged(self.lost_offsets.clone())
    }

    /// Returns the number of reads in flight.
    pub(crate) fn reads(&self) -> usize {
        self.reading.len()
    }

    fn on_failure(&mut self, now: Instant, mut read: Read) {
        if read.retries == RETRIES_MAX {
            self.has_store_failed = true;
            return;
        }
        let until = now.plus_millis(RETRY_MS << read.retries);
        self.paused_until = self.paused_until.max(Some(until));
        read.retries += 1;
        self.unread.push_front(read);
    }

    fn on_index(&mut self, bytes: &Bytes) {
        self.index = Index::decode(bytes, self.name)
            .filter(|index| index.segment.epoch == self.segment.epoch);
        let Some(index) = &self.index else {
            return self.on_invalid_index(bytes);
        };
        if self.depth != Depth::Index {
            // Readers prefer a repair copy that has an index, so only its losses count.
            self.lost_offsets.clear();
            let chunks = index.blocks.chunk_by(|one, next| one.chunk == next.chunk);
            let object = |blocks: &[BlockEntry]| {
                Object::Chunk(Chunk {
                    blocks: blocks.to_vec(),
                })
            };
            self.unread = chunks.map(object).map(Read::of).collect();
        }
    }

    /// The index may have been corrupted in transit.
    fn on_invalid_index(&mut self, bytes: &Bytes) {
        let crc = crc32c::crc32c(bytes);
        self.invalid_indexes.push(crc);
        let agreeing = self.invalid_indexes.iter().filter(|other| **other == crc);
        if agreeing.count() == CONFIRMATIONS {
            self.on_index_lost();
        } else if self.invalid_indexes.len() < INDEX_READS_MAX {
            self.unread.push_back(Read::of(Object::Index));
        } else {
            self.has_store_failed = true;
        }
    }

    fn on_index_lost(&mut self) {
        self.on_lost(self.name);
        // Most segments have no repair copy, which leaves the original's losses as they are.
        if self.original.is_none() {
            self.lost_offsets.push(self.segment.base..self.segment.end);
        }
    }

    /// `bytes` is `None` for a missing chunk.
    fn on_chunk(&mut self, chunk: &Chunk, bytes: Option<&[u8]>) {
        let is_whole = chunk.is_read_whole(self.depth);
        let is_valid = |block| is_whole && bytes.is_some_and(|bytes| matches(block, bytes));
        let size = bytes.map(|bytes| bytes.len() as u64);
        let is_intact = match is_whole {
            true => size == Some(chunk.size_bytes()) && chunk.blocks.iter().all(is_valid),
            false => size == Some(1),
        };
        if is_intact {
            return;
        }
        self.on_lost(self.name.chunk(chunk.first_offset()));
        let mut start = chunk.first_offset();
        for block in &chunk.blocks {
            if !is_valid(block) {
                self.lost_offsets.push(start..block.end);
            }
            start = block.end;
        }
    }

    /// The operator knows only the original's keys, so its object is named even if the repair copy is lost too.
    fn on_lost(&mut self, object: ObjectName) {
        let original = self.original.as_ref().map(|original| original.lost_object);
        self.lost_object = self.lost_object.or(original).or(Some(object));
    }

    fn turn_to_repair_copy(&mut self, lost_object: ObjectName) {
        assert!(
            self.reading.is_empty(),
            "a late result would count for the copy"
        );
        self.original = Some(Original {
            lost_object,
            index: self.index.take(),
        });
        self.name.attempt = self.segment.repair_copy().attempt;
        self.has_store_failed = false;
        self.lost_object = None;
        self.invalid_indexes.clear();
        self.unread = VecDeque::from([Read::of(Object::Index)]);
    }
}

fn matches(block: &BlockEntry, chunk: &[u8]) -> bool {
    let bytes = chunk.get(block.position as usize..);
    let bytes = bytes.and_then(|rest| rest.get(..block.len as usize));
    bytes.is_some_and(|bytes| crc32c::crc32c(bytes) == block.crc)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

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
            proof.on_result(Instant::ORIGIN, 1, &Ok(bytes.into()));
        }
        if proof.original.is_some() {
            proof.reading.insert(1, proof.unread.pop_front().unwrap());
            proof.on_result(Instant::ORIGIN, 1, &Err(StoreError::Missing));
        }
        proof.verdict()
    }

    #[test]
    fn failed_read_is_retried_alone_after_a_growing_pause() {
        let index = crate::remote::tests::index(0..10, 2, 7);
        let mut proof = Proof::new(&index.log, index.segment, Depth::Content);
        let (mut store, mut now) = (Store::default(), Instant::ORIGIN);
        store.enable(crate::remote::keys::Keys::new("c"));
        assert!(proof.read(&mut store, PlantedSet::NONE));
        let id = store.poll_request().unwrap().id;
        proof.on_result(now, id, &Ok(index.encode()));
        let mut pauses = Vec::new();
        let mut keys = BTreeSet::new();
        while proof.verdict().is_none() {
            assert!(proof.read(&mut store, PlantedSet::NONE));
            let request = store.poll_request().unwrap();
            keys.insert(request.op.describe().1.to_owned());
            proof.on_result(
                now,
                request.id,
                &Err(StoreError::Failed("SlowDown".to_owned())),
            );
            assert!(!proof.read(&mut store, PlantedSet::NONE));
            if let Some(deadline) = proof.deadline() {
                pauses.push(deadline.since(now).as_millis());
                now = deadline;
                proof.on_timeout(now);
            }
        }
        assert_eq!((pauses, keys.len()), (vec![100, 200, 400, 800], 1));
        assert_eq!(proof.verdict(), Some(Verdict::Unknown));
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

    #[test]
    fn index_with_another_leader_epoch_proves_nothing() {
        let index = crate::remote::tests::index(0..10, 2, 7);
        let mut segment = index.segment;
        segment.epoch.0 += 1;
        let mut proof = Proof::new(&index.log, segment, Depth::Index);
        proof.reading.insert(1, proof.unread.pop_front().unwrap());
        proof.on_result(Instant::ORIGIN, 1, &Ok(index.encode()));
        assert_eq!(proof.verdict(), None);
    }
}
