//! Reads and lookups in the remote tier.

use std::sync::Arc;

use super::{ByteRateLimiter, Partition, RateLimit, Tiers};
use crate::{
    capacity::Capacity,
    config::MemoryBudget,
    controller::records::RemoteSegmentV1,
    ids::Offset,
    log::{AbortedTxn, FetchSlice, FoundOffset, ReadRequest, tiering},
    planted::PlantedSet,
    remote::{
        Store, StoreResult,
        cache::{Cache, CacheKey, Miss, RETRY_MS},
        format::{Block, BlockEntry, INDEX_RANGE, Index},
        keys::ObjectName,
    },
    time::Instant,
};

/// A reader knows that a block is lost only while it knows that there is no repair copy.
const LOST_INDEX_MS: u64 = 2_000;
const READ_AHEAD_BLOCKS: usize = 8;

#[derive(Debug)]
pub(super) struct RemoteReader {
    pub(super) store: Store,
    pub(super) rate: Option<RateLimit>,
    throttle: ByteRateLimiter,
    indexes: Cache<Arc<Index>>,
    blocks: Cache<Block>,
}

impl RemoteReader {
    pub(super) fn new(_: MemoryBudget, planted: PlantedSet) -> Self {
        Self {
            store: Store::default(),
            rate: None,
            throttle: ByteRateLimiter::NEW,
            indexes: Cache::new(LOST_INDEX_MS, Capacity::RemoteIndexCache.size(planted)),
            blocks: Cache::new(RETRY_MS, Capacity::RemoteBlockCache.size(planted)),
        }
    }

    /// Reads from one block. The offset is below the end of the remote log.
    pub(super) fn read(
        &mut self,
        now: Instant,
        partition: &Partition,
        request: &ReadRequest,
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
        let index = match self.index(now, tiers, &segment) {
            Ok(index) => index,
            Err(miss) => return skip(miss, segment.end),
        };
        let entry = &index.blocks_from(request.offset)[0];
        let block = self.block(now, &index, entry);
        self.read_ahead(now, partition, entry.end);
        let block = match block {
            Ok(block) => block,
            Err(miss) => return skip(miss, entry.end),
        };
        let slice = tiering::select(block.batches(), request);
        if slice.next_offset >= entry.end {
            self.blocks.unpin(now, &block_key(&index, entry));
        }
        let aborted = block.aborted(request.offset..slice.next_offset);
        Ok((slice, aborted))
    }

    fn read_ahead(&mut self, now: Instant, partition: &Partition, from: Offset) {
        let (tiers, mut left) = (Tiers::of(partition), READ_AHEAD_BLOCKS);
        for segment in tiers.manifest().segments_from(from) {
            if left == 0
                || segment.base.max(from) >= partition.log().start()
                || !self.indexes.may_read_ahead(now)
            {
                return;
            }
            let Ok(index) = self.index(now, tiers, &segment) else {
                left -= 1;
                continue;
            };
            for entry in index.blocks_from(from).iter().take(left) {
                left -= 1;
                if self.blocks.get(now, &block_key(&index, entry)).is_none()
                    && self.blocks.may_read_ahead(now)
                {
                    let _ = self.block(now, &index, entry);
                }
            }
        }
    }

    /// Finds the first record at or after `time` among the offsets `from..until`. After a miss, `from` is where to go on.
    pub(super) fn search(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        time: i64,
        from: &mut Offset,
        until: Offset,
    ) -> Result<Option<FoundOffset>, Miss> {
        let segments = tiers
            .manifest()
            .matching(*from, |it| it.max_timestamp >= time)
            .take_while(|it| it.base < until);
        for segment in segments {
            let index = match self.index(now, tiers, &segment) {
                Ok(index) => index,
                Err(miss) => {
                    *from = skipped_end(tiers, segment.end - 1, miss)?.min(segment.end);
                    continue;
                }
            };
            for entry in index
                .blocks_from(*from)
                .iter()
                .filter(|it| it.max_timestamp >= time)
            {
                let block = match self.block(now, &index, entry) {
                    Ok(block) => block,
                    Err(miss) => {
                        *from = skipped_end(tiers, entry.end - 1, miss)?.min(entry.end);
                        continue;
                    }
                };
                self.blocks.unpin(now, &block_key(&index, entry));
                if let Some(found) =
                    tiering::search(block.batches(), time, *from).map_err(|_| Miss::Unreadable)?
                {
                    return Ok(Some(found).filter(|it| it.offset < until));
                }
                *from = entry.end;
            }
            *from = segment.end;
        }
        Ok(None)
    }

    pub(super) fn index(
        &mut self,
        now: Instant,
        tiers: Tiers<'_>,
        segment: &RemoteSegmentV1,
    ) -> Result<Arc<Index>, Miss> {
        self.store.keys().ok_or(Miss::Unreadable)?;
        let [original, copy] =
            [*segment, segment.repair_copy()].map(|it| ObjectName::index(&tiers.header(), &it));
        let has_copy = matches!(self.indexes.get(now, &(copy, 0, 0)), Some(Ok(_)));
        let fallback = (has_copy || self.indexes.was_unreadable(&(original, 0, 0)))
            .then(|| self.load_index(now, copy));
        match fallback {
            Some(Ok(index)) => Ok(index),
            _ => self
                .load_index(now, original)
                .or_else(|miss| fallback.unwrap_or(Err(miss))),
        }
    }

    fn load_index(&mut self, now: Instant, name: ObjectName) -> Result<Arc<Index>, Miss> {
        let key = (name, 0, 0);
        let Some(cached) = self.indexes.get(now, &key) else {
            self.indexes
                .download(now, &mut self.store, key, INDEX_RANGE);
            return Err(Miss::Later);
        };
        cached.inspect(|_| self.indexes.unpin(now, &key))
    }

    fn block(&mut self, now: Instant, index: &Index, entry: &BlockEntry) -> Result<Block, Miss> {
        let key = block_key(index, entry);
        if self.blocks.was_unreadable(&key) {
            // The next try uses the repair copy, or an index with other blocks.
            let other = ObjectName::index(&index.log, &index.segment.repair_copy());
            if matches!(self.load_index(now, other), Err(Miss::Later))
                && self.blocks.get(now, &key).is_some()
            {
                return Err(Miss::Later);
            }
            self.indexes.remove(&(index.name(), 0, 0));
        }
        if let Some(cached) = self.blocks.get(now, &key) {
            return cached;
        }
        if self
            .rate
            .is_none_or(|rate| self.throttle.credit(now, rate).is_ok())
            && self.blocks.download(
                now,
                &mut self.store,
                key,
                key.1..key.1 + u64::from(entry.len),
            )
            && let Some(rate) = self.rate
        {
            self.throttle.charge(now, rate, entry.len as usize);
        }
        Err(Miss::Later)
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
}

/// Returns the offset up to which a reader may skip what it could not read.
fn skipped_end(tiers: Tiers<'_>, offset: Offset, miss: Miss) -> Result<Offset, Miss> {
    tiers
        .skip_end(offset)
        .filter(|_| miss == Miss::Unreadable)
        .ok_or(miss)
}

fn block_key(index: &Index, entry: &BlockEntry) -> CacheKey {
    (
        index.name().chunk(entry.chunk),
        entry.position.into(),
        entry.crc,
    )
}
