//! Extends the reads and lookups of the partition table to the remote tier.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

use super::{Context, Partitions};
use crate::{
    config::MemoryBudget,
    ids::{Epoch, Offset},
    log::{
        AbortedTxn, FetchSlice, FoundOffset, LookupOutcome, LookupTarget, ReadError, ReadId,
        ReadOutcome, ReadRequest,
    },
    planted::{Planted, PlantedSet},
    remote::{
        Store, StoreResult, StoreStatus,
        cache::{FetchId, Miss, Urgency},
    },
    replication::{
        Outcome, Partition, RateLimit, RemoteRead, SlotId, Tiers, remote_reader::RemoteReader,
    },
    time::Instant,
};

/// Lookups and queued downloads try again at this interval: a failed download, the keeping of an entry and the rate limit end without an input.
const RETRY_MS: u64 = 100;
const LOOKUPS_MAX: usize = 20_000;

type Found = Result<Option<FoundOffset>, ReadError>;

/// The local log is searched first: the segments that it deletes meanwhile are then still to be searched.
#[derive(Debug)]
struct Lookup {
    /// `None` for the largest timestamp.
    time: Option<i64>,
    deadline: Instant,
    /// The local result, and the remote offsets that are left.
    local: Option<(Option<FoundOffset>, Range<Offset>)>,
}

#[derive(Debug)]
pub(super) struct Remote {
    reader: RemoteReader,
    /// The offsets and aborted transactions of the last remote read.
    served: Option<(SlotId, Range<Offset>, Vec<AbortedTxn>)>,
    lookups: BTreeMap<(SlotId, ReadId), Lookup>,
    lookup_timeout_ms: u64,
    retry_at: Option<Instant>,
    /// The offsets of DeleteRecords requests, with the leader epochs in which they were valid.
    deletions: Vec<(SlotId, Epoch, Offset)>,
}

impl Remote {
    pub(super) fn new(memory: MemoryBudget, planted: PlantedSet) -> Self {
        Self {
            reader: RemoteReader::new(memory, planted),
            served: None,
            lookups: BTreeMap::new(),
            lookup_timeout_ms: 0,
            retry_at: None,
            deletions: Vec::new(),
        }
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        self.retry_at
    }

    fn start_downloads(&mut self, now: Instant) {
        if self.reader.start_downloads(now) {
            self.retry_soon(now);
        }
    }

    fn retry_soon(&mut self, now: Instant) {
        (self.retry_at).get_or_insert_with(|| now.plus_millis(RETRY_MS));
    }

    /// Returns `None` while the lookup needs a download.
    fn search(
        &mut self,
        now: Instant,
        key: (SlotId, ReadId),
        partition: Option<&Partition>,
    ) -> Option<Found> {
        let lookup = self.lookups.get_mut(&key)?;
        let Some(tiers) = partition
            .filter(|it| it.leadership().is_some())
            .map(Tiers::of)
        else {
            return Some(Err(ReadError::NotOpen));
        };
        let (local, left) = lookup.local.as_mut()?;
        let time = if lookup.time.is_some() {
            left.start = left.start.max(tiers.start());
            lookup.time
        } else {
            // The local log finds nothing while its newest record is being written.
            let newest = local
                .map(|it| it.timestamp)
                .or_else(|| Some(partition?.log().largest_timestamp()))?;
            tiers
                .manifest()
                .max_timestamp(left.end)
                .filter(|max| *max >= newest)
        };
        let time = time.filter(|_| !left.is_empty());
        // Unlike a fetch, a lookup fails at its deadline.
        let is_late = lookup.deadline <= now.plus_millis(self.lookup_timeout_ms / 2);
        let urgency = if is_late {
            Urgency::First
        } else {
            Urgency::Reader
        };
        match time.map_or(Ok(None), |time| {
            self.reader.search(now, tiers, time, left, urgency)
        }) {
            // The local log has yet to follow a new log start offset.
            Ok(None)
                if lookup.time.is_some() && local.is_some_and(|it| it.offset < tiers.start()) =>
            {
                Some(Err(ReadError::NotOpen))
            }
            Ok(found) => Some(Ok(found.or(*local))),
            Err(Miss::Later) if now < lookup.deadline => None,
            Err(_) => Some(Err(ReadError::Offline)),
        }
    }
}

impl Partitions {
    pub(crate) const fn store(&mut self) -> &mut Store {
        &mut self.remote.reader.store
    }

    pub(crate) fn store_status(&self) -> Option<StoreStatus> {
        self.remote.reader.store.status()
    }

    pub(crate) fn configure_remote(
        &mut self,
        now: Instant,
        rate: Option<RateLimit>,
        lookup_timeout_ms: u64,
    ) {
        (self.remote.reader.rate, self.remote.lookup_timeout_ms) = (rate, lookup_timeout_ms);
        self.remote.reader.drop_idle(now);
    }

    /// Requests a new log start offset of a tiered partition that this broker leads.
    pub(crate) fn delete_remote(&mut self, slot: SlotId, offset: Offset) {
        let epoch = self.get(slot).and_then(Partition::leader_epoch);
        self.remote
            .deletions
            .extend(epoch.map(|epoch| (slot, epoch, offset)));
    }

    pub(crate) fn poll_remote_deletion(&mut self) -> Option<(SlotId, Epoch, Offset)> {
        self.remote.deletions.pop()
    }

    /// Returns the producer state that was uploaded with a partition's last segment.
    pub(crate) fn remote_producers(&mut self, now: Instant, slot: SlotId) -> Result<Bytes, Miss> {
        let partition = self.slots.get(slot.as_usize()).and_then(Option::as_deref);
        let tiers = Tiers::of(partition.ok_or(Miss::Unreadable)?);
        let last = tiers.manifest().last().ok_or(Miss::Unreadable)?;
        let producers = self.remote.reader.producers(now, tiers, &last);
        self.remote.start_downloads(now);
        producers
    }

    /// Returns the size of the cached downloads.
    pub(crate) const fn remote_cache_bytes(&self) -> usize {
        self.remote.reader.cached_bytes()
    }

    /// Returns whether readers have lately waited long for room in the cache of downloads.
    pub(crate) fn is_remote_cache_too_small(&self, now: Instant) -> bool {
        self.remote.reader.is_cache_too_small(now)
    }

    /// Keeps the downloads that a fetch has missed coming until its deadline. Without this, the fetch counts as having responded.
    pub(crate) fn await_downloads(&mut self, fetch: FetchId, deadline: Instant) {
        self.remote.reader.on_waiting(fetch, deadline);
    }

    /// Wakes the requests that wait on a partition.
    pub(crate) fn wake(&mut self, slot: SlotId) {
        self.outcomes.push_back(Outcome::Moved(slot));
    }

    /// Returns `None` if the local log serves the read. Records that must be downloaded yield an empty slice.
    pub(super) fn read_remote(
        &mut self,
        context: &Context<'_>,
        slot: SlotId,
        request: &mut ReadRequest,
        read: RemoteRead,
    ) -> Option<ReadOutcome> {
        let partition = self
            .slots
            .get(slot.as_usize())?
            .as_deref()
            .filter(|it| Tiers::of(it).is_remote(request.offset))?;
        if request.offset >= Tiers::of(partition).manifest().end() {
            if Tiers::of(partition).has_unlisted_uploads() {
                return Some(ReadOutcome::Ready(FetchSlice::empty(request.offset)));
            }
            request.offset = partition.log().start();
            return None;
        }

        let now = context.now.instant;
        let result = self.remote.reader.read(now, partition, request, read);
        // Each download wakes all fetches of its partition. Their repeated misses must not each visit the queue.
        if self.remote.reader.take_new_miss() || result.as_ref().is_ok_and(|it| it.0.size > 0) {
            self.remote.start_downloads(now);
        }
        Some(match result {
            Ok((slice, mut aborted)) => {
                if context.planted.has(Planted::LOCAL_ABORT_LIST) {
                    aborted = partition
                        .log()
                        .aborted_transactions(request.offset, slice.next_offset)
                        .collect();
                }
                self.remote.served = Some((slot, request.offset..slice.next_offset, aborted));
                ReadOutcome::Ready(slice)
            }
            Err(Miss::Later) => ReadOutcome::Ready(FetchSlice::empty(request.offset)),
            Err(Miss::Unreadable) => ReadOutcome::Failed(ReadError::Unreadable),
        })
    }

    /// Lists the aborted transactions of a read that has just completed; `None` if its records have left the local log since.
    pub(crate) fn aborted(&self, slot: SlotId, offsets: Range<Offset>) -> Option<Vec<AbortedTxn>> {
        let partition = self.get(slot)?;
        let (tiers, log) = (Tiers::of(partition), partition.log());
        let skips_gap = partition.leadership().is_some()
            && tiers.is_remote(offsets.start)
            && offsets.start >= tiers.manifest().end();
        if offsets.start >= log.start() || skips_gap {
            return Some(
                log.aborted_transactions(offsets.start, offsets.end)
                    .collect(),
            );
        }
        self.remote
            .served
            .as_ref()
            .filter(|it| it.0 == slot && it.1 == offsets)
            .map(|it| it.2.clone())
    }

    /// Registers a lookup by time on a tiered partition. Returns an outcome if there are too many.
    pub(super) fn begin_lookup(
        &mut self,
        now: Instant,
        key: (SlotId, ReadId),
        target: LookupTarget,
    ) -> Option<LookupOutcome> {
        self.get(key.0)
            .filter(|it| it.leadership().is_some() && Tiers::of(it).is_tiered())?;
        let time = match target {
            LookupTarget::Timestamp(time) => Some(time),
            LookupTarget::MaxTimestamp => None,
            LookupTarget::Earliest | LookupTarget::Latest => return None,
        };
        if self.remote.lookups.len() >= LOOKUPS_MAX {
            return Some(LookupOutcome::Failed(ReadError::Offline));
        }
        let deadline = now.plus_millis(self.remote.lookup_timeout_ms);
        self.remote.lookups.insert(
            key,
            Lookup {
                time,
                deadline,
                local: None,
            },
        );
        None
    }

    /// Returns whether the lookup goes on in the remote tier.
    pub(super) fn on_local_lookup(
        &mut self,
        now: Instant,
        key: (SlotId, ReadId),
        result: Found,
    ) -> bool {
        let (Some(mut lookup), Ok(found), Some(partition)) =
            (self.remote.lookups.remove(&key), result, self.get(key.0))
        else {
            return false;
        };
        lookup.local = Some((found, 0..partition.log().start()));
        self.remote.lookups.insert(key, lookup);
        self.continue_lookup(now, key);
        true
    }

    fn continue_lookup(&mut self, now: Instant, key: (SlotId, ReadId)) {
        let partition = self.slots.get(key.0.as_usize()).and_then(Option::as_deref);
        if let Some(result) = self.remote.search(now, key, partition) {
            self.remote.lookups.remove(&key);
            self.outcomes.push_back(Outcome::Lookup(key.1, result));
        } else {
            self.remote.retry_soon(now);
        }
        self.remote.start_downloads(now);
    }

    pub(super) fn retry_remote_reads(&mut self, now: Instant) {
        if self.remote.retry_at.take_if(|at| *at <= now).is_some() {
            self.remote.start_downloads(now);
            let keys: Vec<_> = self.remote.lookups.keys().copied().collect();
            for key in keys {
                self.continue_lookup(now, key);
            }
        }
    }

    pub(crate) fn on_store_result(&mut self, now: Instant, id: u64, result: &StoreResult) {
        let downloaded = self
            .remote
            .reader
            .on_result(now, id, result)
            .map(|it| it.partition);
        let slot = downloaded
            .and_then(|key| self.slot(self.topic_name(key.topic_id)?.as_str(), key.partition));

        // Lookups read what has arrived before the next download can displace it.
        if let Some(slot) = slot {
            self.wake(slot);
            let lookups = (self.remote.lookups).range((slot, ReadId(0))..=(slot, ReadId(u64::MAX)));
            let keys: Vec<_> = lookups.map(|(key, _)| *key).collect();
            for key in keys {
                self.continue_lookup(now, key);
            }
        }
        self.remote.start_downloads(now);
    }
}
