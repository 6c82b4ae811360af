//! One upload: reads verified batches from the local log, stores them in chunks, and then stores their index.

use bytes::Bytes;
use rand::Rng;

use crate::{
    ids::Offset,
    log::{FetchSlice, Log, ReadError, ReadId, ReadOutcome, ReadRequest, tiering::max_timestamp},
    remote::{
        Store, StoreOp,
        format::{BLOCKS_MAX, Block, BlockEntry, Index, length},
        keys::{Keys, ObjectName},
    },
    replica_manager::{Env, Origin},
    replication::{Partitions, RateLimit, SlotId, Throttle, Tiers},
    storage::Part,
    time::Instant,
};

/// The default `max.partition.fetch.bytes`, so that a fetch takes one block.
const BLOCK_BYTES: u32 = 1 << 20;
const BLOCKS_PER_CHUNK: usize = 4;
/// No upload reads on while the broker has this much in flight.
const PUT_BYTES_MAX: usize = 16 << 20;
const RETRY_MS: u64 = 100;
const RETRIES_MAX: u32 = 4;

pub(super) enum Progress {
    Running,
    Done(Index),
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
        }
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

    pub(super) fn on_result(&mut self, now: Instant, id: u64, is_ok: bool) {
        self.puts.retain(|it| it.id != id || !is_ok);
        if let Some(put) = self.puts.iter_mut().find(|it| it.id == id) {
            put.retry_at = Some(now.plus_millis(RETRY_MS << put.failures));
            put.failures += 1;
            self.failed_bytes += self.index.segment.bytes;
        }
    }

    pub(super) fn take_failed_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.failed_bytes)
    }

    pub(super) fn advance(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        mut throttle: Option<(&mut Throttle, RateLimit)>,
    ) -> Progress {
        let now = env.io.now.instant;
        if !self.is_wanted(partitions) || self.puts.iter().any(|it| it.failures > RETRIES_MAX) {
            return Progress::Failed;
        }
        for put in &mut self.puts {
            if put.retry_at.take_if(|at| *at <= now).is_some() {
                put.id = partitions.store().submit(put.op.clone());
            }
        }
        if matches!(self.step, Step::Ready)
            && partitions.store().put_bytes() < PUT_BYTES_MAX
            && self.puts.iter().all(|it| it.failures == 0)
        {
            self.step = match throttle
                .as_mut()
                .map(|(throttle, rate)| throttle.credit(now, *rate))
            {
                Some(Err(until)) => Step::Paused(until),
                _ => self.read(env, partitions),
            };
        }
        match std::mem::replace(&mut self.step, Step::Paused(now)) {
            Step::Read(Ok(slice)) if slice.size > 0 => {
                if let Some((throttle, rate)) = throttle {
                    throttle.charge(now, rate, slice.size);
                }
                let chunk = self.add_block(
                    partitions
                        .get(self.slot)
                        .expect("the upload is wanted")
                        .log(),
                    &slice,
                );
                let is_last =
                    self.index.segment.end >= self.end || self.index.blocks.len() == BLOCKS_MAX;
                if is_last || self.chunk.len() == BLOCKS_PER_CHUNK {
                    let parts = std::mem::take(&mut self.chunk).into_flattened();
                    self.put(partitions.store(), self.index.name().chunk(chunk), parts);
                }
                if is_last {
                    self.step = Step::StoringChunks;
                }
            }
            Step::Read(_) => return Progress::Failed,
            Step::StoringChunks if self.puts.is_empty() => {
                self.put(
                    partitions.store(),
                    self.index.name(),
                    vec![self.index.encode()],
                );
                self.step = Step::StoringIndex;
            }
            Step::StoringIndex if self.puts.is_empty() => {
                return Progress::Done(self.index.clone());
            }
            step => self.step = step,
        }
        Progress::Running
    }

    /// The log has the aborted transactions only from its start on.
    fn is_wanted(&self, partitions: &Partitions) -> bool {
        let segment = &self.index.segment;
        partitions.get(self.slot).is_some_and(|it| {
            it.leader_epoch() == Some(segment.upload_epoch)
                && Tiers::of(it).uploads()
                && Tiers::of(it).pending_start() <= segment.end
        })
    }

    fn read(&self, env: &mut Env<'_>, partitions: &mut Partitions) -> Step {
        // An abandoned upload of the partition may still have a read in flight.
        let id = env.rng.next_u64() >> 8;
        let request = ReadRequest {
            offset: self.index.segment.end,
            max_bytes: env
                .io
                .planted
                .small_limit()
                .map_or(BLOCK_BYTES, |it| u32::from(it) << 10),
            min_one_batch: true,
            limit: self.end,
            // With nothing settled, the log returns verified bytes and never a file range.
            settled: 0,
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
    fn add_block(&mut self, log: &Log, slice: &FetchSlice) -> Offset {
        let parts = slice.parts.iter().map(|part| match part {
            Part::Bytes(bytes) => bytes.clone(),
            Part::File(_) => unreachable!("unsettled records are returned as bytes"),
        });
        let batches = match &parts.collect::<Vec<Bytes>>()[..] {
            [only] => only.clone(),
            parts => parts.concat().into(),
        };
        let Index {
            segment, blocks, ..
        } = &mut self.index;
        let header = Block::header(
            log.aborted_transactions(segment.end, slice.next_offset),
            batches.len(),
        );
        let previous = blocks.last().filter(|_| !self.chunk.is_empty());
        let entry = BlockEntry {
            end: slice.next_offset,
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
