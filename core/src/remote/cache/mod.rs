//! A bounded cache of downloads. A reader never blocks on the store: a miss queues the download, and the reader comes back.
//!
//! No reader that is away makes another wait for room. A miss waits only for downloads in flight and for entries that a reader is
//! about to take, and evicts the rest in the order of [`Need`]. The one exception is the oldest *owed* entry, without which a reader
//! that is never there when its download arrives would make no progress.
//!
//! No entry is certain to be there at a later call, so every method accepts a key that has left.

mod entry;
mod pace;
mod starting;
#[cfg(test)]
mod tests;
mod want;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

use bytes::Bytes;

pub(crate) use self::{
    entry::Claim,
    pace::{FetchId, Pace, Reader, Readers},
    want::{BlockRequest, Urgency},
};
use self::{
    entry::{ABSENCE_MS, EXPECTED_MS, Entry, Need, State},
    want::{Stage, Want},
};
use super::{Store, StoreError, StoreResult, keys::ObjectName};
use crate::{
    capacity::{Capacity, LongWaits},
    planted::PlantedSet,
    time::Instant,
};

/// The least that an entry counts for, which bounds their number.
const ENTRY_BYTES_MIN: usize = 16 << 10;
pub(crate) const RETRY_MS: u64 = 300;
/// An entry that nobody asks for is dropped after this time.
const IDLE_MS: u64 = 30_000;

/// An object, and the position and CRC of a block in it.
pub(crate) type CacheKey = (ObjectName, u64, u32);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Miss {
    /// It is being downloaded, or will be on a later try.
    Later,
    /// The object is corrupt or missing, or this broker has no store.
    Unreadable,
}

/// The remote segments whose indexes must stay, each as its chunk 0.
pub(crate) type Pinned = BTreeSet<ObjectName>;

#[derive(Debug)]
struct Download {
    key: CacheKey,
    /// Whether a missing object is lost.
    is_final: bool,
    /// Whether it is for a prompt reader.
    is_prompt: bool,
}

#[derive(Debug)]
pub(crate) struct Cache<T> {
    capacity: Capacity,
    planted: PlantedSet,
    /// How long a missing or corrupt object is not tried again.
    unreadable_ms: u64,
    bytes_max: usize,
    bytes: usize,
    entries: BTreeMap<CacheKey, Entry<T>>,
    downloads: BTreeMap<u64, Download>,
    wants: BTreeMap<CacheKey, Want>,
    next_place: u64,
    /// Every other download goes to the oldest miss instead of the quickest reader.
    is_turn_of_oldest: bool,
    /// The download that is next waits for room, so read-ahead must not take any.
    is_short_of_room: bool,
    /// Until then, half of the cache and of its downloads is reserved for prompt readers.
    reserved_until: Instant,
    /// An entry was lately evicted before its reader was back.
    crowded_until: Instant,
    /// A miss has joined the queue since [`Self::take_new_miss`].
    has_new_miss: bool,
    long_waits: LongWaits,
}

impl<T: Clone> Cache<T> {
    pub(crate) fn new(
        capacity: Capacity,
        bytes_max: usize,
        unreadable_ms: u64,
        planted: PlantedSet,
    ) -> Self {
        Self {
            capacity,
            planted,
            unreadable_ms,
            bytes_max: capacity.size_within(planted, bytes_max),
            bytes: 0,
            entries: BTreeMap::new(),
            downloads: BTreeMap::new(),
            wants: BTreeMap::new(),
            next_place: 0,
            is_turn_of_oldest: false,
            is_short_of_room: false,
            reserved_until: Instant::ORIGIN,
            crowded_until: Instant::ORIGIN,
            has_new_miss: false,
            long_waits: LongWaits::default(),
        }
    }

    /// Returns `None` if a download should start.
    pub(crate) fn get(&self, now: Instant, key: &CacheKey) -> Option<Result<T, Miss>> {
        self.entries.get(key)?.value(now)
    }

    /// Returns whether the last download found the object missing or corrupt, even if a retry is due.
    pub(crate) fn was_unreadable(&self, key: &CacheKey) -> bool {
        let state = self.entries.get(key).map(|it| &it.state);
        matches!(state, Some(State::Failed(Miss::Unreadable, _)))
    }

    /// Returns an entry, or queues its download for [`Self::start_next`]. [`Self::on_read`] follows a use of the entry.
    pub(crate) fn load(
        &mut self,
        now: Instant,
        key: CacheKey,
        range: Range<u64>,
        ask: BlockRequest,
    ) -> Result<T, Miss> {
        if ask.pace.is_prompt() {
            self.reserved_until = now.plus_millis(EXPECTED_MS);
        }
        let entry = self.entries.get(&key);
        let is_downloading = entry.is_some_and(|it| matches!(it.state, State::Downloading));
        if !is_downloading && let Some(cached) = self.get(now, &key) {
            return cached;
        }
        if ask.urgency == Urgency::CachedOnly {
            return Err(Miss::Later);
        }

        let is_queued = |it: &Want| it.stage != Stage::Lost && now <= it.ask.until;
        self.has_new_miss |= !self.wants.get(&key).is_some_and(is_queued);
        self.next_place += 1;
        let want = (self.wants.entry(key))
            .and_modify(|it| it.on_ask(now, ask))
            .or_insert_with(|| Want::new(now, range, self.next_place, ask));
        want.stage = if is_downloading {
            Stage::Started
        } else {
            Stage::Queued
        };
        Err(Miss::Later)
    }

    /// Returns whether a miss has joined the queue since the last call.
    pub(crate) fn take_new_miss(&mut self) -> bool {
        std::mem::take(&mut self.has_new_miss)
    }

    /// Notes that a fetch stays in the broker for what it has missed.
    pub(crate) fn on_waiting(&mut self, fetch: FetchId, deadline: Instant) {
        let asks = self.wants.values_mut().map(|it| &mut it.ask);
        for ask in asks.filter(|it| it.fetch == Some(fetch)) {
            ask.until = ask.until.max(deadline);
        }
    }

    /// Notes that a reader has got what it wanted from an entry, and who reads it next.
    pub(crate) fn on_read(&mut self, now: Instant, key: &CacheKey, claim: Claim) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.claim(now, claim);
            if matches!(entry.state, State::Ready(_)) {
                self.wants.remove(key);
            }
        }
    }

    /// Notes that a reader is still approaching an entry. Returns false if it should be downloaded.
    pub(crate) fn expect_reader(&mut self, now: Instant, key: &CacheKey, pace: Pace) -> bool {
        let entry = self.entries.get_mut(key);
        let entry = entry.filter(|it| it.value(now).is_some());
        entry.map(|it| it.claim(now, Claim::ahead(pace))).is_some()
    }

    /// Returns the segments of the blocks that a reader is about to take. It could not find them without their indexes.
    pub(crate) fn awaited_segments(&self, now: Instant) -> Pinned {
        let kept = self.needs(now, &Pinned::new());
        let kept = kept
            .into_iter()
            .filter(|it| it.0 >= Need::Kept)
            .map(|it| it.2);
        let keys = kept.chain(self.queued(now).map(|it| *it.0));
        keys.map(|key| key.0.chunk(0)).collect()
    }

    /// Returns whether a download waits to start.
    pub(crate) fn has_queued(&self, now: Instant) -> bool {
        self.queued(now).next().is_some()
    }

    /// Lists the misses that may start: those whose readers are there, and the oldest owed one.
    fn queued(&self, now: Instant) -> impl Iterator<Item = (&CacheKey, &Want)> {
        let owed = self.oldest_owed(now);
        self.wants.iter().filter(move |(_, it)| {
            it.stage == Stage::Queued && (now <= it.ask.until || Some(it.place) == owed)
        })
    }

    /// Returns the place of the one miss that is downloaded and kept although its reader is away.
    fn oldest_owed(&self, now: Instant) -> Option<u64> {
        let owed = self.wants.iter().filter(|(key, want)| {
            let is_held = |entry: &Entry<T>| entry.need(now, Some(want)) >= Need::Owed;
            want.is_owed
                && (want.stage == Stage::Queued || self.entries.get(key).is_some_and(is_held))
        });
        owed.map(|(_, it)| it.place).min()
    }

    /// Lists the entries with what decides the order of their eviction.
    fn needs(&self, now: Instant, pinned: &Pinned) -> Vec<(Need, Instant, CacheKey)> {
        let owed = self.oldest_owed(now);
        let needs = self.entries.iter().map(|(key, entry)| {
            let want = self.wants.get(key).filter(|it| it.stage == Stage::Started);
            let is_kept =
                want.is_some_and(|it| Some(it.place) == owed) || pinned.contains(&key.0.chunk(0));
            let least = if is_kept { Need::Kept } else { Need::Done };
            (entry.need(now, want).max(least), entry.used_at, *key)
        });
        needs.collect()
    }

    /// Returns the object, if the request was one of this cache.
    pub(crate) fn on_result(
        &mut self,
        now: Instant,
        store: &mut Store,
        (id, result): (u64, &StoreResult),
        decode: impl FnOnce(&Bytes, CacheKey) -> Option<T>,
    ) -> Option<ObjectName> {
        let Download { key, is_final, .. } = self.downloads.remove(&id)?;
        let value = match result {
            Err(StoreError::Missing) if !is_final => Err(Miss::Later),
            Ok(bytes) => decode(bytes, key).ok_or(Miss::Unreadable),
            Err(StoreError::Missing) => Err(Miss::Unreadable),
            Err(StoreError::Failed(_)) => Err(Miss::Later),
        };
        let bytes = if value.is_ok() {
            result.as_ref().map_or(0, Bytes::len).max(ENTRY_BYTES_MIN)
        } else {
            // The entry reports the failure until a reader may ask for another try.
            self.wants.remove(&key);
            ENTRY_BYTES_MIN
        };
        let state = match value {
            Ok(value) => State::Ready(value),
            Err(Miss::Later) => State::Failed(Miss::Later, now.plus_millis(RETRY_MS)),
            Err(Miss::Unreadable) => {
                // The audit reports the range. The store itself works.
                store.suspect = Some(key.0);
                State::Failed(Miss::Unreadable, now.plus_millis(self.unreadable_ms))
            }
        };

        if let Some(entry) = self.entries.get_mut(&key) {
            self.bytes = self.bytes - entry.bytes + bytes;
            entry.on_downloaded(now, state, bytes);
        }
        Some(key.0)
    }

    pub(crate) fn drop_idle(&mut self, now: Instant) {
        let idle = self.entries.iter().filter(|(_, it)| {
            !matches!(it.state, State::Downloading) && it.used_at.plus_millis(IDLE_MS) < now
        });
        for key in Vec::from_iter(idle.map(|it| *it.0)) {
            self.remove(&key);
        }
        self.wants.retain(|_, it| !it.is_forgotten(now));
    }

    pub(crate) fn remove(&mut self, key: &CacheKey) {
        self.bytes -= self.entries.remove(key).map_or(0, |it| it.bytes);
        if let Some(want) = self.wants.get_mut(key)
            && want.stage == Stage::Started
        {
            want.on_evicted();
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether a download has lately waited long for room.
    pub(crate) fn is_too_small(&self, now: Instant) -> bool {
        self.long_waits.is_recent(now)
    }
}
