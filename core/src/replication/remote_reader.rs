//! Reads and lookups in the remote tier.
//!
//! A reader holds a block and its index until it has read the block to its end.

use std::{ops::Range, sync::Arc};

use bytes::Bytes;

use super::{ByteRateLimiter, Partition, RateLimit, Tiers};
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    controller::records::RemoteSegmentV1,
    ids::Offset,
    log::{AbortedTxn, FetchSlice, FoundOffset, ReadRequest, tiering},
    planted::{Planted, PlantedSet},
    remote::{
        Store, StoreResult,
        cache::{Cache, CacheKey, Miss, RETRY_MS, Urgency},
        format::{Block, BlockEntry, INDEX_RANGE, Index},
        keys::ObjectName,
    },
    time::Instant,
};

/// A reader knows that a block is lost only while it knows that there is no repair copy.
const LOST_INDEX_MS: u64 = 2_000;
/// Each block that is read to its end starts this many downloads ahead. The window so doubles with each round trip, and a reader
/// that leaves or is very slow wastes no more than this multiple of what it has read.
const READ_AHEAD_STARTS: usize = 2;
/// How many missing blocks one round of a fetch may wait for. A slow consumer of many partitions would not get to more before they
/// are evicted.
pub(crate) const MISSING_BLOCKS_MAX: usize = 4;

/// How a read uses the cache of downloads.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RemoteRead {
    urgency: Urgency,
    /// The caller drops a larger result and comes back for it, so its block stays.
    usable_bytes: usize,
}

impl RemoteRead {
    pub(crate) const fn new(may_download: bool, usable_bytes: usize) -> Self {
        let urgency = if may_download {
            Urgency::Reader
        } else {
            Urgency::CachedOnly
        };
        Self {
            urgency,
            usable_bytes,
        }
    }
}

#[derive(Debug)]
pub(super) struct RemoteReader {
    pub(super) store: Store,
    pub(super) rate: Option<RateLimit>,
    throttle: ByteRateLimiter,
    indexes: Cache<Arc<Index>>,
    blocks: Cache<Block>,
    planted: PlantedSet,
}

impl RemoteReader {
    pub(super) fn new(memory: MemoryBudget, planted: PlantedSet) -> Self {
        let (index_bytes, block_bytes) = (memory.remote_indexes(), memory.remote_blocks());
        Self {
            store: Store::default(),
            rate: None,
            throttle: ByteRateLimiter::NEW,
            indexes: Cache::new(
                Capacity::RemoteIndexCache,
                index_bytes,
                LOST_INDEX_MS,
                planted,
            ),
            blocks: Cache::new(Capacity::RemoteBlockCache, block_bytes, RETRY_MS, planted),
            planted,
        }
    }

    /// Reads from one block. The offset is below the end of the remote log. [`Self::start_downloads`] must follow.
    pub(super) fn read(
        &mut self,
        now: Instant,
        partition: &Partition,
        request: &ReadRequest,
        RemoteRead {
            urgency,
            usable_bytes,
        }: RemoteRead,
    ) -> Result<(FetchSlice, Vec<AbortedTxn>), Miss> {
        let tiers = Tiers::of(partition);
        let segment = tiers
            .manifest()
            .segments_from(request.offset)
            .next()
            .expect("the offset is below the end");
        let from = request.offset.max(segment.base);
        let skip = |miss, end| {
            let fillers = tiering::fillers(
                segment.epoch,
                from..skipped_end(tiers, from, miss)?.min(end),
            );
            Ok((tiering::select(&fillers, request), Vec::new()))
        };
        let index = match self.index(now, tiers, &segment, urgency) {
            Ok(index) => index,
            Err(miss) => {
                let skipped = skip(miss, segment.end)?;
                self.release_lost(now, tiers, &segment);
                return Ok(skipped);
            }
        };
        let entry = &index.blocks_from(request.offset)[0];
        let block = match self.block(now, &index, entry, urgency) {
            Ok(block) => block,
            Err(miss) => return skip(miss, entry.end),
        };

        if self.planted.has(Planted::READ_AHEAD_EVICTS_READ_BLOCK) {
            self.read_ahead(now, partition, entry.end, usize::MAX);
            let cached = self.blocks.get(now, &block_key(&index, entry));
            assert!(cached.is_some(), "the entry was just read");
        }
        let slice = tiering::select(block.batches(), request);
        if slice.next_offset >= entry.end.min(request.limit) && slice.size <= usable_bytes {
            self.release(now, &index, entry);
            self.read_ahead(now, partition, entry.end, READ_AHEAD_STARTS);
        } else {
            self.hold(now, &index, entry);
        }
        let aborted = block.aborted(request.offset..slice.next_offset);
        Ok((slice, aborted))
    }

    /// Starts up to `starts` downloads of the blocks from an offset on, and as many of their indexes.
    fn read_ahead(&mut self, now: Instant, partition: &Partition, from: Offset, starts: usize) {
        let tiers = Tiers::of(partition);
        let mut window = Capacity::RemoteReadAhead.size(self.planted);
        let (mut index_starts, mut block_starts) = (starts, starts);
        let segments = tiers.manifest().segments_from(from);
        for segment in segments.take_while(|it| it.base.max(from) < partition.log().start()) {
            if window == 0 {
                return Capacity::RemoteReadAhead.mark_full(self.planted);
            }
            let key = index_key(ObjectName::index(&tiers.header(), &segment));
            if !self.indexes.expect_reader(now, &key)
                && index_starts > 0
                && (self.indexes).read_ahead(now, &mut self.store, key, INDEX_RANGE)
            {
                index_starts -= 1;
            }
            let Some(Ok(index)) = self.indexes.get(now, &key) else {
                window -= 1;
                continue;
            };

            for entry in index.blocks_from(from).iter().take(window) {
                window -= 1;
                let key = block_key(&index, entry);
                if !self.blocks.expect_reader(now, &key)
                    && block_starts > 0
                    && self.has_credit(now)
                    && (self.blocks).read_ahead(now, &mut self.store, key, block_range(entry))
                {
                    self.charge(now, entry.len.into());
                    block_starts -= 1;
                }
            }
        }
    }

    /// Finds the first record at or after `time` among the offsets that are `left`, which it shortens as it goes.
    /// [`Self::start_downloads`] must follow.
    pub(super) fn search(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        time: i64,
        left: &mut Range<Offset>,
        urgency: Urgency,
    ) -> Result<Option<FoundOffset>, Miss> {
        let (from, until) = (&mut left.start, left.end);
        let segments = tiers
            .manifest()
            .matching(*from, |it| it.max_timestamp >= time)
            .take_while(|it| it.base < until);
        for segment in segments {
            let index = match self.index(now, tiers, &segment, urgency) {
                Ok(index) => index,
                Err(miss) => {
                    *from = skipped_end(tiers, segment.end - 1, miss)?.min(segment.end);
                    self.release_lost(now, tiers, &segment);
                    continue;
                }
            };
            for entry in index
                .blocks_from(*from)
                .iter()
                .filter(|it| it.max_timestamp >= time)
            {
                let block = match self.block(now, &index, entry, urgency) {
                    Ok(block) => block,
                    Err(miss) => {
                        *from = skipped_end(tiers, entry.end - 1, miss)?.min(entry.end);
                        continue;
                    }
                };
                self.release(now, &index, entry);
                if let Some(found) =
                    tiering::search(block.batches(), time, *from).map_err(|_| Miss::Unreadable)?
                {
                    return Ok(Some(found).filter(|it| it.offset < until));
                }
                *from = entry.end;
            }
            self.indexes.release(now, &index_key(index.name()));
            *from = segment.end;
        }
        Ok(None)
    }

    /// Returns the producer state in a segment's index. [`Self::start_downloads`] must follow.
    pub(super) fn producers(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        segment: &RemoteSegmentV1,
    ) -> Result<Bytes, Miss> {
        // A new leader accepts no write without it.
        let index = self.index(now, tiers, segment, Urgency::First)?;
        self.indexes.release(now, &index_key(index.name()));
        Ok(index.producers.clone())
    }

    fn index(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        segment: &RemoteSegmentV1,
        urgency: Urgency,
    ) -> Result<Arc<Index>, Miss> {
        self.store.keys().ok_or(Miss::Unreadable)?;
        let [original, copy] = [*segment, segment.repair_copy()]
            .map(|it| index_key(ObjectName::index(&tiers.header(), &it)));
        let has_copy = matches!(self.indexes.get(now, &copy), Some(Ok(_)));
        let fallback = (has_copy || self.indexes.was_unreadable(&original)).then(|| {
            self.indexes
                .load(now, copy, INDEX_RANGE, urgency.of_follow_up())
        });
        match fallback {
            Some(Ok(index)) => {
                self.indexes.release(now, &original);
                Ok(index)
            }
            _ => (self.indexes.load(now, original, INDEX_RANGE, urgency))
                .or_else(|miss| fallback.unwrap_or(Err(miss))),
        }
    }

    fn block(
        &mut self,
        now: Instant,
        index: &Index,
        entry: &BlockEntry,
        urgency: Urgency,
    ) -> Result<Block, Miss> {
        let key = block_key(index, entry);
        if self.blocks.was_unreadable(&key) {
            // The next try uses the repair copy, or an index with other blocks.
            let other = index_key(ObjectName::index(&index.log, &index.segment.repair_copy()));
            let other = self
                .indexes
                .load(now, other, INDEX_RANGE, urgency.of_follow_up());
            if matches!(other, Err(Miss::Later)) && self.blocks.get(now, &key).is_some() {
                return Err(Miss::Later);
            }
            self.indexes.remove(&index_key(index.name()));
        }

        let has_waited = self.blocks.is_queued(&key);
        let block = self.blocks.load(now, key, block_range(entry), urgency);
        if matches!(block, Err(Miss::Later)) && urgency != Urgency::CachedOnly {
            // Without the index, the reader could not find the block when that has arrived. The wait for room can outlast a turn.
            self.hold(now, index, entry);
            if has_waited {
                self.indexes.renew(now, &index_key(index.name()));
            }
        }
        block
    }

    fn hold(&mut self, now: Instant, index: &Index, entry: &BlockEntry) {
        self.indexes.hold(now, &index_key(index.name()));
        self.blocks.hold(now, &block_key(index, entry));
    }

    fn release(&mut self, now: Instant, index: &Index, entry: &BlockEntry) {
        self.blocks.release(now, &block_key(index, entry));

        // Another reader of the segment would get its block without the index. It would wait for that until the block has left again.
        let is_of_index = |chunk: ObjectName| chunk.chunk(0) == index.name().chunk(0);
        if !self.blocks.is_any_awaited(now, is_of_index) {
            self.indexes.release(now, &index_key(index.name()));
        }
    }

    /// A reader has skipped a lost segment, and needs room to learn about the next one.
    fn release_lost(&mut self, now: Instant, tiers: Tiers<'_>, segment: &RemoteSegmentV1) {
        for segment in [*segment, segment.repair_copy()] {
            let name = ObjectName::index(&tiers.header(), &segment);
            self.indexes.release(now, &index_key(name));
        }
    }

    /// Starts the queued downloads that the caches and the rate limit allow. Returns whether any still waits.
    pub(super) fn start_downloads(&mut self, now: Instant) -> bool {
        while self.indexes.start_next(now, &mut self.store).is_some() {}
        while self.blocks.has_queued()
            && self.has_credit(now)
            && let Some(bytes) = self.blocks.start_next(now, &mut self.store)
        {
            self.charge(now, bytes);
        }
        self.indexes.has_queued() || self.blocks.has_queued()
    }

    fn has_credit(&mut self, now: Instant) -> bool {
        (self.rate).is_none_or(|rate| self.throttle.credit(now, rate).is_ok())
    }

    fn charge(&mut self, now: Instant, bytes: u64) {
        if let Some(rate) = self.rate {
            self.throttle.charge(now, rate, bytes as usize);
        }
    }

    /// Returns the object if the result ends a download.
    pub(super) fn on_result(
        &mut self,
        now: Instant,
        id: u64,
        result: &StoreResult,
    ) -> Option<ObjectName> {
        self.store.on_result(now, id, result);
        let index =
            self.indexes
                .on_result(now, &mut self.store, (id, result), |bytes, (name, ..)| {
                    Index::decode(bytes, name).map(Arc::new)
                });
        index.or_else(|| {
            self.blocks
                .on_result(now, &mut self.store, (id, result), |bytes, (.., crc)| {
                    Block::decode(bytes.clone(), crc)
                })
        })
    }

    pub(super) fn drop_idle(&mut self, now: Instant) {
        self.indexes.drop_idle(now);
        self.blocks.drop_idle(now);
    }

    pub(super) const fn cached_bytes(&self) -> usize {
        self.indexes.bytes() + self.blocks.bytes()
    }

    pub(super) fn is_cache_too_small(&self, now: Instant) -> bool {
        self.indexes.is_too_small(now) || self.blocks.is_too_small(now)
    }
}

/// Returns the offset up to which a reader may skip what it could not read.
fn skipped_end(tiers: Tiers<'_>, offset: Offset, miss: Miss) -> Result<Offset, Miss> {
    tiers
        .skip_end(offset)
        .filter(|_| miss == Miss::Unreadable)
        .ok_or(miss)
}

const fn index_key(name: ObjectName) -> CacheKey {
    (name, 0, 0)
}

fn block_key(index: &Index, entry: &BlockEntry) -> CacheKey {
    (
        index.name().chunk(entry.chunk),
        entry.position.into(),
        entry.crc,
    )
}

fn block_range(entry: &BlockEntry) -> Range<u64> {
    let start = u64::from(entry.position);
    start..start + u64::from(entry.len)
}
