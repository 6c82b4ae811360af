//! Reads and lookups in the remote tier.
//!
//! A reader that is not prompt waits for one block at a time, because it would not be back before further ones are evicted.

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
        cache::{
            BlockRequest, Cache, CacheKey, Claim, FetchId, Miss, Pace, Pinned, RETRY_MS, Reader,
            Readers, Urgency,
        },
        format::{Block, BlockEntry, INDEX_RANGE, Index},
        keys::ObjectName,
    },
    time::Instant,
};

/// A reader knows that a block is lost only while it knows that there is no repair copy.
const LOST_INDEX_MS: u64 = 2_000;
/// How many missing blocks one round of a fetch may download.
const MISSING_BLOCKS_MAX: usize = 4;

/// What the cache of downloads must know about the round of a fetch that reads. The default is a read of the broker itself.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemoteRead {
    pub(crate) fetch: Option<FetchId>,
    /// How many remote reads of this round have returned nothing.
    pub(crate) missing_blocks: usize,
    /// The round has records, so it will not wait for a download.
    pub(crate) has_records: bool,
    /// The response has no room for this partition.
    pub(crate) is_full: bool,
}

impl RemoteRead {
    /// Returns whether the read may start a download at all.
    const fn may_download(self) -> bool {
        !self.is_full && self.missing_blocks < MISSING_BLOCKS_MAX
    }

    /// Returns whether a miss queues its download. Otherwise it is only read ahead.
    fn may_queue(self, now: Instant, reader: &Reader) -> bool {
        // A partition whose downloads keep failing must not hold back the others for ever.
        if reader.pace().is_prompt() || reader.is_stuck(now) {
            return true;
        }
        // Local records do not count, or a busy local partition would starve a remote one.
        self.missing_blocks == 0 && !(self.has_records && reader.is_served)
    }
}

/// How far a read-ahead goes.
#[derive(Clone, Copy, Debug)]
struct Reach {
    /// How many blocks it looks at, if that is less than [`Capacity::RemoteReadAhead`].
    blocks: usize,
    /// How many downloads of blocks it starts, and how many of indexes.
    starts: usize,
}

impl Reach {
    /// The block that a round has missed, and may not queue.
    const MISSED: Self = Self {
        blocks: 1,
        starts: 1,
    };
    /// The window doubles with each round trip, and a reader that leaves wastes no more than twice what it has read.
    const AFTER_BLOCK: Self = Self {
        starts: 2,
        ..Self::ALL
    };
    const ALL: Self = Self {
        blocks: usize::MAX,
        starts: usize::MAX,
    };
}

#[derive(Debug)]
pub(super) struct RemoteReader {
    pub(super) store: Store,
    pub(super) rate: Option<RateLimit>,
    throttle: ByteRateLimiter,
    indexes: Cache<Arc<Index>>,
    blocks: Cache<Block>,
    readers: Readers,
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
            readers: Readers::default(),
            planted,
        }
    }

    /// Reads from one block. The offset is below the end of the remote log. [`Self::start_downloads`] must follow.
    pub(super) fn read(
        &mut self,
        now: Instant,
        partition: &Partition,
        request: &ReadRequest,
        read: RemoteRead,
    ) -> Result<(FetchSlice, Vec<AbortedTxn>), Miss> {
        let reader = read.fetch.map(|it| self.readers.on_read(now, it));
        let reader = reader.unwrap_or_else(|| Reader::new(now, 0));
        let may_download = read.may_download();
        let may_queue = may_download && read.may_queue(now, &reader);
        let urgency = if may_queue {
            Urgency::Reader
        } else {
            Urgency::CachedOnly
        };

        let ask = BlockRequest::of_fetch(now, urgency, reader.pace(), read.fetch, reader.deadline);
        let result = self.read_block(now, partition, request, ask);
        match (&result, read.fetch) {
            (Ok((slice, _)), Some(fetch)) if slice.size > 0 => self.readers.on_served(now, fetch),
            (Err(Miss::Later), _) if may_download && !may_queue => {
                self.read_ahead(now, partition, request.offset, Reach::MISSED, ask.pace);
            }
            _ => {}
        }
        result
    }

    /// Returns whether a miss has joined a queue since the last call.
    pub(super) fn take_new_miss(&mut self) -> bool {
        self.indexes.take_new_miss() | self.blocks.take_new_miss()
    }

    /// Notes that a fetch stays in the broker until a deadline, unless it gets records.
    pub(super) fn on_waiting(&mut self, fetch: FetchId, deadline: Instant) {
        if self.readers.on_waiting(fetch, deadline) {
            self.indexes.on_waiting(fetch, deadline);
            self.blocks.on_waiting(fetch, deadline);
        }
    }

    fn read_block(
        &mut self,
        now: Instant,
        partition: &Partition,
        request: &ReadRequest,
        ask: BlockRequest,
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
        let index = match self.index(now, tiers, &segment, ask) {
            Ok(index) => index,
            Err(miss) => {
                let skipped = skip(miss, segment.end)?;
                self.release_lost(now, tiers, &segment);
                return Ok(skipped);
            }
        };
        let entry = &index.blocks_from(request.offset)[0];
        let block = match self.block(now, &index, entry, ask) {
            Ok(block) => block,
            Err(miss) => return skip(miss, entry.end),
        };

        if self.planted.has(Planted::READ_AHEAD_EVICTS_READ_BLOCK) {
            self.read_ahead(now, partition, entry.end, Reach::ALL, ask.pace);
            let cached = self.blocks.get(now, &block_key(&index, entry));
            assert!(cached.is_some(), "the entry was just read");
        }
        let slice = tiering::select(block.batches(), request);
        let key = block_key(&index, entry);
        if slice.next_offset >= entry.end.min(request.limit) {
            self.blocks.on_read(now, &key, Claim::Nobody);
            if entry.end >= segment.end {
                self.release_index(now, index.name());
            }
            self.read_ahead(now, partition, entry.end, Reach::AFTER_BLOCK, ask.pace);
        } else if slice.size > 0 {
            self.blocks.on_read(now, &key, Claim::unfinished(ask.pace));
        } else {
            self.blocks.expect_reader(now, &key, ask.pace);
        }
        let aborted = block.aborted(request.offset..slice.next_offset);
        Ok((slice, aborted))
    }

    /// Starts downloads of the blocks from an offset on, and of their indexes.
    fn read_ahead(
        &mut self,
        now: Instant,
        partition: &Partition,
        from: Offset,
        reach: Reach,
        pace: Pace,
    ) {
        if !pace.is_prompt() && self.blocks.is_busy(now) {
            return;
        }

        let tiers = Tiers::of(partition);
        let mut window = Capacity::RemoteReadAhead
            .size(self.planted)
            .min(reach.blocks);
        let (mut index_starts, mut block_starts) = (reach.starts, reach.starts);
        let segments = tiers.manifest().segments_from(from);
        for segment in segments.take_while(|it| it.base.max(from) < partition.log().start()) {
            if window == 0 {
                return Capacity::RemoteReadAhead.mark_if_full(self.planted, reach.blocks);
            }
            let key = index_key(ObjectName::index(&tiers.header(), &segment));
            if !self.indexes.expect_reader(now, &key, pace) && index_starts > 0 {
                let (index, pinned) = ((key, INDEX_RANGE), self.blocks.awaited_segments(now));
                let has_started =
                    (self.indexes).read_ahead(now, &mut self.store, index, pace, &pinned);
                index_starts = if has_started { index_starts - 1 } else { 0 };
            }
            let Some(Ok(index)) = self.indexes.get(now, &key) else {
                window -= 1;
                continue;
            };

            for entry in index.blocks_from(from).iter().take(window) {
                window -= 1;
                let key = block_key(&index, entry);
                if !self.blocks.expect_reader(now, &key, pace) && block_starts > 0 {
                    let has_started = self.start_block_ahead(now, key, entry, pace);
                    block_starts = if has_started { block_starts - 1 } else { 0 };
                }
            }
        }
    }

    fn start_block_ahead(
        &mut self,
        now: Instant,
        key: CacheKey,
        entry: &BlockEntry,
        pace: Pace,
    ) -> bool {
        // It would take the credit for which a miss waits.
        let is_rate_contended = self.rate.is_some() && self.blocks.has_queued(now);
        let block = (key, block_range(entry));
        let has_started = !is_rate_contended
            && self.has_credit(now)
            && (self.blocks).read_ahead(now, &mut self.store, block, pace, &Pinned::new());
        if has_started {
            self.charge(now, entry.len.into());
        }
        has_started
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
        let ask = BlockRequest::polling(now, urgency);
        let segments = tiers
            .manifest()
            .matching(*from, |it| it.max_timestamp >= time)
            .take_while(|it| it.base < until);
        for segment in segments {
            let index = match self.index(now, tiers, &segment, ask) {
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
                let block = match self.block(now, &index, entry, ask) {
                    Ok(block) => block,
                    Err(miss) => {
                        *from = skipped_end(tiers, entry.end - 1, miss)?.min(entry.end);
                        continue;
                    }
                };
                (self.blocks).on_read(now, &block_key(&index, entry), Claim::Nobody);
                if let Some(found) =
                    tiering::search(block.batches(), time, *from).map_err(|_| Miss::Unreadable)?
                {
                    return Ok(Some(found).filter(|it| it.offset < until));
                }
                *from = entry.end;
            }
            self.release_index(now, index.name());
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
        let index = self.index(
            now,
            tiers,
            segment,
            BlockRequest::polling(now, Urgency::First),
        )?;
        self.release_index(now, index.name());
        Ok(index.producers.clone())
    }

    fn index(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        segment: &RemoteSegmentV1,
        ask: BlockRequest,
    ) -> Result<Arc<Index>, Miss> {
        self.store.keys().ok_or(Miss::Unreadable)?;
        let [original, copy] = [*segment, segment.repair_copy()]
            .map(|it| index_key(ObjectName::index(&tiers.header(), &it)));
        let has_copy = matches!(self.indexes.get(now, &copy), Some(Ok(_)));
        let fallback = (has_copy || self.indexes.was_unreadable(&original)).then(|| {
            self.indexes
                .load(now, copy, INDEX_RANGE, ask.follow_up(now))
        });
        let index = match fallback {
            Some(Ok(index)) => {
                self.release_index(now, original.0);
                index
            }
            _ => (self.indexes.load(now, original, INDEX_RANGE, ask))
                .or_else(|miss| fallback.unwrap_or(Err(miss)))?,
        };
        let claim = Claim::ahead(ask.pace);
        self.indexes.on_read(now, &index_key(index.name()), claim);
        Ok(index)
    }

    fn block(
        &mut self,
        now: Instant,
        index: &Index,
        entry: &BlockEntry,
        ask: BlockRequest,
    ) -> Result<Block, Miss> {
        let key = block_key(index, entry);
        if self.blocks.was_unreadable(&key) {
            // The next try uses the repair copy, or an index with other blocks.
            let other = index_key(ObjectName::index(&index.log, &index.segment.repair_copy()));
            let other = self
                .indexes
                .load(now, other, INDEX_RANGE, ask.follow_up(now));
            if matches!(other, Err(Miss::Later)) && self.blocks.get(now, &key).is_some() {
                return Err(Miss::Later);
            }
            self.indexes.remove(&index_key(index.name()));
        }

        self.blocks.load(now, key, block_range(entry), ask)
    }

    /// The index stays while another reader awaits one of its blocks.
    fn release_index(&mut self, now: Instant, name: ObjectName) {
        self.indexes.on_read(now, &index_key(name), Claim::Nobody);
    }

    /// A reader has skipped a lost segment, and needs room to learn about the next one.
    fn release_lost(&mut self, now: Instant, tiers: Tiers<'_>, segment: &RemoteSegmentV1) {
        for segment in [*segment, segment.repair_copy()] {
            self.release_index(now, ObjectName::index(&tiers.header(), &segment));
        }
    }

    /// Starts the queued downloads that the caches and the rate limit allow. Returns whether any still waits.
    pub(super) fn start_downloads(&mut self, now: Instant) -> bool {
        if self.indexes.has_queued(now) {
            let pinned = self.blocks.awaited_segments(now);
            while (self.indexes.start_next(now, &mut self.store, &pinned)).is_some() {}
        }
        while self.blocks.has_queued(now)
            && self.has_credit(now)
            && let Some(bytes) = self.blocks.start_next(now, &mut self.store, &Pinned::new())
        {
            self.charge(now, bytes);
        }
        self.indexes.has_queued(now) || self.blocks.has_queued(now)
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
        self.readers.drop_idle(now);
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
