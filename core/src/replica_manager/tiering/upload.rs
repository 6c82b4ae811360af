//! One upload: reads verified batches from the local log, stores them in chunks, and then stores their index and reads it back.

use std::collections::VecDeque;

use bytes::Bytes;
use rand::Rng;

use crate::{
    capacity::Capacity,
    controller::{
        Capability,
        records::{RemoteLogV1, RemoteSegmentV1},
    },
    ids::Offset,
    log::{
        FetchSlice, Log, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest,
        tiering::max_timestamp,
    },
    planted::Planted,
    remote::{
        Store, StoreError, StoreOp, StoreResult,
        format::{BLOCKS_MAX, Block, BlockEntry, INDEX_RANGE, Index, PRODUCERS_MAX, length},
        keys::{Keys, ObjectName},
    },
    replica_manager::{Env, Origin},
    replication::{ByteRateLimiter, Partitions, RateLimit, SlotId, Tiers},
    time::Instant,
};

const BLOCKS_PER_CHUNK: usize = 4;
const RETRY_MS: u64 = 100;
const RETRIES_MAX: u32 = 4;

pub(super) enum Progress {
    Running,
    Done(Box<Index>),
    Failed,
}

/// A retry has the same key and content, so it does not matter which try lands.
#[derive(Debug)]
struct Put {
    op: StoreOp,
    id: u64,
    failures: u32,
    retry_at: Option<Instant>,
}

#[derive(Debug)]
enum Step {
    Ready,
    /// Ends with a timeout, which lets the event loop serve requests between two blocks.
    Paused(Instant),
    Reading(ReadId),
    Read(Result<FetchSlice, ReadError>),
    StoringChunks,
    StoringIndex,
    ReadingIndex(u64),
    /// With whether the store returned the index.
    Stored(bool),
}

/// A committed segment that is uploaded again.
#[derive(Debug)]
struct Original {
    segment: RemoteSegmentV1,
    /// The blocks that are left, if the index has survived. With the same blocks, each key gets its earlier content.
    layout: VecDeque<BlockEntry>,
    /// The batches of the next block, which may span local segments, and the offset after them.
    partial: (Vec<Bytes>, Offset),
}

#[derive(Debug)]
pub(super) struct Upload {
    slot: SlotId,
    keys: Keys,
    index: Index,
    end: Offset,
    step: Step,
    /// The header and the batches of each block of the next chunk.
    chunk: Vec<[Bytes; 2]>,
    puts: Vec<Put>,
    failed_bytes: u64,
    original: Option<Original>,
}

impl Upload {
    pub(super) const fn new(slot: SlotId, keys: Keys, index: Index, end: Offset) -> Self {
        Self {
            slot,
            keys,
            index,
            end,
            step: Step::Ready,
            chunk: Vec::new(),
            puts: Vec::new(),
            failed_bytes: 0,
            original: None,
        }
    }

    /// Uploads the local records of a committed segment from `from` on. An earlier PUT may still land, so other blocks than the
    /// original's get the keys of the repair copy. They are as full as possible, and thus the same on every replica.
    pub(super) fn again(
        slot: SlotId,
        keys: Keys,
        (log, segment): (RemoteLogV1, RemoteSegmentV1),
        from: Offset,
        index: Option<&Index>,
        may_copy: bool,
    ) -> Self {
        let index = index.filter(|it| !may_copy || it.blocks[0].chunk == from);
        let target = match index {
            None if may_copy => segment.repair_copy(),
            _ => segment,
        };
        let blocks = index.iter().flat_map(|it| &it.blocks);
        let original = Original {
            segment,
            layout: blocks.filter(|it| it.end > from).copied().collect(),
            partial: (Vec::new(), from),
        };
        let index = Index {
            log,
            segment: RemoteSegmentV1 {
                end: from,
                ..target
            },
            blocks: Vec::new(),
            producers: index.map(|it| it.producers.clone()).unwrap_or_default(),
        };
        Self {
            original: Some(original),
            ..Self::new(slot, keys, index, segment.end)
        }
    }

    pub(super) const fn extends(&self, segment: &RemoteSegmentV1) -> bool {
        self.index.segment.attempt == segment.attempt
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let pause = match self.step {
            Step::Paused(until) => Some(until),
            _ => None,
        };
        self.puts
            .iter()
            .filter_map(|it| it.retry_at)
            .chain(pause)
            .min()
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        if matches!(self.step, Step::Paused(until) if until <= now) {
            self.step = Step::Ready;
        }
    }

    pub(super) fn on_read(&mut self, id: ReadId, result: &Result<FetchSlice, ReadError>) {
        if matches!(self.step, Step::Reading(awaited) if awaited == id) {
            self.step = Step::Read(result.clone());
        }
    }

    pub(super) fn on_result(&mut self, now: Instant, id: u64, result: &StoreResult) {
        if matches!(self.step, Step::ReadingIndex(awaited) if awaited == id) {
            self.step = match result {
                // The store is real enough to fail, and the segment is read back before its records leave a disk.
                Err(StoreError::Failed(_)) => Step::Stored(true),
                _ => Step::Stored(result.as_ref().is_ok_and(|it| self.is_own_index(it))),
            };
        }
        self.puts.retain(|it| it.id != id || result.is_err());
        if let Some(put) = self.puts.iter_mut().find(|it| it.id == id) {
            put.retry_at = Some(now.plus_millis(RETRY_MS << put.failures));
            put.failures += 1;
            self.failed_bytes += self.index.segment.bytes;
        }
    }

    /// Another replica's repair may have other producer state, which is as valid.
    fn is_own_index(&self, object: &Bytes) -> bool {
        Index::decode(object, self.index.name())
            .is_some_and(|it| it.record() == self.index.record() && it.blocks == self.index.blocks)
    }

    pub(super) fn take_failed_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.failed_bytes)
    }

    pub(super) fn advance(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        mut throttle: Option<(&mut ByteRateLimiter, RateLimit)>,
    ) -> Progress {
        let now = env.io.now.instant;
        if !self.is_wanted(partitions) || self.puts.iter().any(|it| it.failures > RETRIES_MAX) {
            return Progress::Failed;
        }

        // A retry repeats the same key and bytes, so a late copy of the first attempt does no harm.
        for put in &mut self.puts {
            if put.retry_at.take_if(|at| *at <= now).is_some() {
                put.id = partitions.store().submit(put.op.clone());
            }
        }

        // Nothing more is read while a PUT is failing, which bounds the memory of a stuck upload.
        if matches!(self.step, Step::Ready)
            && self.puts.iter().all(|it| it.failures == 0)
            && !Capacity::PutBytes.is_full(env.io.planted, partitions.store().put_bytes())
        {
            self.step = match throttle
                .as_mut()
                .map(|(throttle, rate)| throttle.credit(now, *rate))
            {
                Some(Err(until)) => Step::Paused(until),
                _ => self.read(env, partitions),
            };
        }

        // The index goes last: its presence tells a restore that the chunks were stored.
        match std::mem::replace(&mut self.step, Step::Paused(now)) {
            Step::Read(Ok(slice)) if slice.size > 0 || self.filled_bytes() > 0 => {
                debug_assert!(
                    slice.next_offset <= self.end,
                    "an upload reads only committed records"
                );
                if let Some((throttle, rate)) = throttle {
                    throttle.charge(now, rate, slice.size);
                }
                if slice.next_offset < self.end {
                    Capacity::RemoteBlockBytes.mark_if_batches_fill(env.io.planted, slice.size);
                }
                self.on_slice(partitions, &slice);
            }
            Step::Read(_) => return Progress::Failed,
            Step::StoringChunks if self.puts.is_empty() => {
                if let Some(original) = &self.original {
                    if self.index.segment.end != original.segment.end {
                        return Progress::Failed;
                    }
                    self.index.segment = RemoteSegmentV1 {
                        attempt: self.index.segment.attempt,
                        ..original.segment
                    };
                }
                self.put_index(env, partitions);
            }
            Step::StoringIndex if self.puts.is_empty() => {
                let key = self.keys.object(self.index.name());
                let id = partitions.store().read_back(key, INDEX_RANGE);
                self.step = Step::ReadingIndex(id);
            }
            Step::Stored(is_kept) => {
                return self.finish(
                    now,
                    partitions.store(),
                    is_kept || env.io.planted.has(Planted::STATUS_CODE_IS_PROOF),
                );
            }
            step => self.step = step,
        }
        Progress::Running
    }

    fn put_index(&mut self, env: &Env<'_>, partitions: &mut Partitions) {
        if self.index.producers.is_empty()
            && env.cluster().image().supports(Capability::RemoteProducers)
        {
            let partition = partitions.get(self.slot).expect("the upload is wanted");
            self.index.producers = partition
                .log()
                .export_producers_below(self.index.segment.end, PRODUCERS_MAX);
        }
        let object = self.index.encode();
        // The leader keeps the index, to extend it.
        self.index.producers = Bytes::new();
        self.put(partitions.store(), self.index.name(), vec![object]);
        self.step = Step::StoringIndex;
    }

    fn finish(&self, now: Instant, store: &mut Store, is_kept: bool) -> Progress {
        if is_kept {
            store.clear_failure("read-back");
            return Progress::Done(Box::new(self.index.clone()));
        }
        let key = self.keys.object(self.index.name());
        let message = format!("the store acknowledged {key} but does not return it");
        store.fail(now, "read-back", message);
        Progress::Failed
    }

    fn on_slice(&mut self, partitions: &mut Partitions, slice: &FetchSlice) {
        let mut batches = slice.contiguous().clone();
        let mut end = slice.next_offset;
        let mut ends_chunk = self.chunk.len() + 1 == BLOCKS_PER_CHUNK;
        if let Some(Original {
            layout, partial, ..
        }) = &mut self.original
        {
            if slice.size > 0 {
                partial.0.push(batches);
                partial.1 = end;
                if end < layout.front().map_or(self.end, |it| it.end) {
                    return;
                }
            }
            end = partial.1;
            batches = std::mem::take(&mut partial.0).concat().into();
            layout.pop_front();
            ends_chunk = layout.front().map_or(ends_chunk, |it| it.position == 0);
        }
        let log = partitions
            .get(self.slot)
            .expect("the upload is wanted")
            .log();
        let chunk = self.add_block(log, batches, end);
        let is_last = self.index.segment.end >= self.end || self.index.blocks.len() == BLOCKS_MAX;
        if is_last || ends_chunk {
            let parts = std::mem::take(&mut self.chunk).into_flattened();
            self.put(partitions.store(), self.index.name().chunk(chunk), parts);
        }
        if is_last {
            self.step = Step::StoringChunks;
        }
    }

    /// Returns the size so far of a repair's block that has no given end.
    fn filled_bytes(&self) -> u32 {
        let original = self.original.as_ref().filter(|it| it.layout.is_empty());
        original.map_or(0, |it| length(it.partial.0.iter().map(Bytes::len).sum()))
    }

    /// The log has the aborted transactions only from its start on.
    fn is_wanted(&self, partitions: &Partitions) -> bool {
        let segment = &self.index.segment;
        partitions
            .get(self.slot)
            .is_some_and(|it| match &self.original {
                Some(original) => {
                    Tiers::of(it).can_upload_again(&original.segment)
                        && it.log().start() <= segment.end
                }
                None => {
                    it.leader_epoch() == Some(segment.upload_epoch)
                        && Tiers::of(it).uploads()
                        && Tiers::of(it).pending_start() <= segment.end
                }
            })
    }

    fn read(&self, env: &mut Env<'_>, partitions: &mut Partitions) -> Step {
        // An abandoned upload of the partition may still have a read in flight.
        let id = env.rng.next_u64() >> 8;
        let original = self.original.as_ref();
        let block = original.and_then(|it| it.layout.front());
        let request = ReadRequest {
            offset: original.map_or(self.index.segment.end, |it| it.partial.1),
            max_bytes: length(Capacity::RemoteBlockBytes.size(env.io.planted))
                .saturating_sub(self.filled_bytes()),
            min_one_batch: self.filled_bytes() == 0,
            limit: block.map_or(self.end, |it| it.end),
            form: ReadForm::Bytes,
            id: ReadId(Origin::Upload.tag(id)),
        };
        match partitions
            .read(&mut env.io, self.slot, request)
            .expect("the upload is wanted")
        {
            ReadOutcome::Pending => Step::Reading(ReadId(id)),
            ReadOutcome::Ready(slice) => Step::Read(Ok(slice)),
            ReadOutcome::Failed(error) => Step::Read(Err(error)),
        }
    }

    /// Returns the first offset of the block's chunk.
    fn add_block(&mut self, log: &Log, batches: Bytes, end: Offset) -> Offset {
        let Index {
            segment, blocks, ..
        } = &mut self.index;
        let header = Block::header(log.aborted_transactions(segment.end, end), batches.len());
        let previous = blocks.last().filter(|_| !self.chunk.is_empty());
        let entry = BlockEntry {
            end,
            max_timestamp: max_timestamp(&batches),
            chunk: previous.map_or(segment.end, |it| it.chunk),
            position: previous.map_or(0, |it| it.position + it.len),
            len: length(header.len() + batches.len()),
            crc: crc32c::crc32c_append(crc32c::crc32c(&header), &batches),
        };
        segment.end = entry.end;
        segment.bytes += batches.len() as u64;
        segment.max_timestamp = segment.max_timestamp.max(entry.max_timestamp);
        blocks.push(entry);
        self.chunk.push([header, batches]);
        entry.chunk
    }

    fn put(&mut self, store: &mut Store, name: ObjectName, parts: Vec<Bytes>) {
        let op = StoreOp::Put {
            key: self.keys.object(name),
            parts,
        };
        self.puts.push(Put {
            id: store.submit(op.clone()),
            op,
            failures: 0,
            retry_at: None,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::{BatchBuilder, Compression, NewRecord};

    #[test]
    fn upload_extends_only_the_segment_of_its_own_attempt() {
        let index = |attempt| crate::remote::tests::index(0..1, 0, attempt);
        let slot = SlotId::of(crate::storage::Owner(64)).unwrap();
        let upload = Upload::new(slot, Keys::new("c"), index(1), 2);
        assert!(upload.extends(&index(1).segment) && !upload.extends(&index(2).segment));
    }

    #[test]
    fn upload_ends_with_its_leader_epoch() {
        let leader = crate::replication::tests::Follower::new(4)
            .tiered(None)
            .elected(7);
        let (partitions, slot) = leader.slot();
        for (epoch, is_wanted) in [(7, true), (6, false)] {
            let index = crate::remote::tests::index(0..1, epoch, 1);
            let upload = Upload::new(slot, Keys::new("c"), index, 2);
            assert_eq!(upload.is_wanted(partitions), is_wanted);
        }
    }

    #[test]
    fn block_of_late_records_does_not_age_its_segment() {
        let follower = crate::replication::tests::Follower::new(4);
        let index = crate::remote::tests::index(0..1, 0, 1);
        let newest = index.segment.max_timestamp;
        let mut upload = Upload::new(follower.slot().1, Keys::new("c"), index, 2);
        let mut late = BatchBuilder::new(Compression::None);
        late.append(&NewRecord::new(newest - 1, None, None))
            .unwrap();
        upload.add_block(follower.partition().log(), late.build().unwrap(), 2);
        assert_eq!(upload.index.segment.max_timestamp, newest);
    }
}
