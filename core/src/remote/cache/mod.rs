//! A bounded cache of downloads. A reader never blocks on the store: a miss queues the download, and the reader comes back.
//!
//! A download starts only when there is room for it, in the order of the misses. Its reader then has a turn in which nothing
//! displaces it, so a full cache makes readers wait instead of downloading the same bytes again. Read-ahead gets only spare room.
//!
//! No entry is certain to be there at a later call, so every method accepts a key that has left.

mod entry;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use bytes::Bytes;

use self::entry::{Entry, Need, State};
use super::{Store, StoreError, StoreResult, keys::ObjectName};
use crate::{
    capacity::{Capacity, LongWaits},
    planted::{Planted, PlantedSet},
    time::Instant,
};

/// The least that an entry counts for, which bounds their number.
const ENTRY_BYTES_MIN: usize = 16 << 10;
pub(crate) const RETRY_MS: u64 = 300;
/// An entry or a queued download that nobody asks for is dropped after this time.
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

/// Who misses an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// It starts no download.
    CachedOnly,
    /// It waits its turn.
    Reader,
    /// It has had its turn for an earlier download, which this one completes. It goes before other readers, but displaces none.
    FollowUp,
    /// It would fail if it waited much longer, so it goes before all readers, and may displace their entries.
    First,
}

impl Urgency {
    /// Returns the urgency of a download that is of use only while the reader's previous one is cached.
    ///
    /// Behind a long queue, it would arrive after that one has left, again and again.
    pub(crate) const fn of_follow_up(self) -> Self {
        match self {
            Self::Reader => Self::FollowUp,
            other => other,
        }
    }
}

/// A download that waits for room.
#[derive(Debug)]
struct Queued {
    range: Range<u64>,
    urgency: Urgency,
    since: Instant,
    requested_at: Instant,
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
    /// Each with whether a missing object is lost.
    downloads: BTreeMap<u64, (CacheKey, bool)>,
    /// The keys of `queued`, in the order in which they start.
    queue: VecDeque<CacheKey>,
    queued: BTreeMap<CacheKey, Queued>,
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
            queue: VecDeque::new(),
            queued: BTreeMap::new(),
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

    /// Returns an entry, or queues its download for [`Self::start_next`].
    pub(crate) fn load(
        &mut self,
        now: Instant,
        key: CacheKey,
        range: Range<u64>,
        urgency: Urgency,
    ) -> Result<T, Miss> {
        if let Some(cached) = self.get(now, &key) {
            return cached;
        }
        if urgency == Urgency::CachedOnly {
            return Err(Miss::Later);
        }

        let is_new = !self.queued.contains_key(&key);
        let queued = self.queued.entry(key).or_insert_with(|| Queued {
            range,
            urgency: Urgency::Reader,
            since: now,
            requested_at: now,
        });
        queued.requested_at = now;
        if urgency > queued.urgency {
            queued.urgency = urgency;
            self.queue.retain(|other| *other != key);
            let is_ahead = |other: &&CacheKey| {
                urgency < Urgency::First && self.queued[*other].urgency >= urgency
            };
            let position = self.queue.iter().take_while(is_ahead).count();
            self.queue.insert(position, key);
        } else if is_new {
            self.queue.push_back(key);
        }
        Err(Miss::Later)
    }

    /// Keeps an entry for a reader that will come back for it.
    pub(crate) fn hold(&mut self, now: Instant, key: &CacheKey) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.hold(now);
        }
    }

    /// Starts an entry's turn again, because its reader cannot use it yet.
    pub(crate) fn renew(&mut self, now: Instant, key: &CacheKey) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.renew(now);
        }
    }

    /// Makes an entry evictable, after those that were used earlier.
    pub(crate) fn release(&mut self, now: Instant, key: &CacheKey) {
        if let Some(entry) = self.entries.get_mut(key) {
            entry.release(now);
        }
    }

    pub(crate) fn is_queued(&self, key: &CacheKey) -> bool {
        self.queued.contains_key(key)
    }

    /// Returns whether a reader waits for a part of one of the `selected` objects, or has its turn with one.
    pub(crate) fn is_any_awaited(
        &self,
        now: Instant,
        selected: impl Fn(ObjectName) -> bool,
    ) -> bool {
        let awaited = self.entries.iter().filter(|it| it.1.is_awaited(now));
        let mut keys = self.queued.keys().chain(awaited.map(|it| it.0));
        keys.any(|key| selected(key.0))
    }

    pub(crate) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Starts the first queued download if there is room for it, and returns its size.
    pub(crate) fn start_next(&mut self, now: Instant, store: &mut Store) -> Option<u64> {
        while let Some(&key) = self.queue.front()
            && self.queued[&key].requested_at.plus_millis(IDLE_MS) < now
        {
            self.queue.pop_front();
            self.queued.remove(&key);
        }
        let key = *self.queue.front()?;
        if Capacity::RemoteDownloads.is_full(self.planted, self.downloads.len()) {
            return None;
        }

        let first = &self.queued[&key];
        let (range, since) = (first.range.clone(), first.since);
        let is_urgent = first.urgency == Urgency::First;
        let displaces = if is_urgent { Need::Held } else { Need::Overdue };
        if !self.make_room(now, counted(&range), displaces) {
            self.long_waits.on_rejected(now, now.since(since));
            return None;
        }
        self.queue.pop_front();
        self.queued.remove(&key);
        let entry = self.download(now, store, key, range.clone())?;
        entry.begin_turn(now, is_urgent);
        Some(range.end - range.start)
    }

    /// Starts a download that no reader needs yet, if that leaves room for the others. Returns whether it did.
    pub(crate) fn read_ahead(
        &mut self,
        now: Instant,
        store: &mut Store,
        key: CacheKey,
        range: Range<u64>,
    ) -> bool {
        let downloads_max = Capacity::RemoteDownloads.size(self.planted).div_ceil(2);
        let is_greedy = self.planted.has(Planted::READ_AHEAD_EVICTS_READ_BLOCK);
        if (self.has_queued() && !is_greedy) || self.downloads.len() >= downloads_max {
            return false;
        }
        let needed = (self.entries.values()).filter(|it| self.need(now, it) > Need::Abandoned);
        let needed_bytes: usize = needed.map(|it| it.bytes).sum();
        let added_bytes = if is_greedy { 0 } else { counted(&range) };
        needed_bytes + added_bytes <= self.bytes_max / 2
            && self.make_room(now, counted(&range), Need::Abandoned)
            && self.download(now, store, key, range).is_some()
    }

    /// Notes that a reader is still approaching an entry. Returns false if it should be downloaded.
    pub(crate) fn expect_reader(&mut self, now: Instant, key: &CacheKey) -> bool {
        let entry = self.entries.get_mut(key);
        let entry = entry.filter(|it| it.value(now).is_some());
        entry.map(|it| it.expect_reader(now)).is_some()
    }

    fn need(&self, now: Instant, entry: &Entry<T>) -> Need {
        match self.planted.has(Planted::READ_AHEAD_EVICTS_READ_BLOCK) {
            true => entry.need_by_age(now),
            false => entry.need(now),
        }
    }

    /// Evicts what is needed no more than `displaces`, until `bytes` fit. An entry that exceeds the cache gets it for itself.
    ///
    /// It evicts even if that is not enough yet: entries that come and go would otherwise keep a large download out for ever.
    fn make_room(&mut self, now: Instant, bytes: usize, displaces: Need) -> bool {
        while self.bytes > self.bytes_max.saturating_sub(bytes) {
            self.capacity.mark_full(self.planted);
            let ranked =
                (self.entries.iter()).map(|(key, it)| (self.need(now, it), it.used_at, *key));
            match ranked.min() {
                Some((need, _, key)) if need <= displaces => self.remove(&key),
                _ => return false,
            }
        }
        true
    }

    /// Returns `None` on a broker without a store.
    fn download(
        &mut self,
        now: Instant,
        store: &mut Store,
        key: CacheKey,
        range: Range<u64>,
    ) -> Option<&mut Entry<T>> {
        let (object, bytes) = (store.keys()?.object(key.0), counted(&range));
        let id = store.read_back(object, range);
        self.downloads.insert(id, (key, store.knows_sources));
        self.remove(&key);
        self.bytes += bytes;
        let entry = self.entries.entry(key);
        Some(entry.or_insert_with(|| Entry::downloading(now, bytes)))
    }

    /// Returns the object, if the request was one of this cache.
    pub(crate) fn on_result(
        &mut self,
        now: Instant,
        store: &mut Store,
        (id, result): (u64, &StoreResult),
        decode: impl FnOnce(&Bytes, CacheKey) -> Option<T>,
    ) -> Option<ObjectName> {
        let (key, is_final) = self.downloads.remove(&id)?;
        let value = match result {
            Err(StoreError::Missing) if !is_final => Err(Miss::Later),
            Ok(bytes) => decode(bytes, key).ok_or(Miss::Unreadable),
            Err(StoreError::Missing) => Err(Miss::Unreadable),
            Err(StoreError::Failed(_)) => Err(Miss::Later),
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
            let bytes = result.as_ref().map_or(0, Bytes::len).max(ENTRY_BYTES_MIN);
            self.bytes = self.bytes - entry.bytes + bytes;
            entry.on_downloaded(now, state, bytes);
        }
        Some(key.0)
    }

    pub(crate) fn drop_idle(&mut self, now: Instant) {
        let is_idle = |it: &Entry<T>| {
            it.need(now) != Need::Downloading && it.used_at.plus_millis(IDLE_MS) < now
        };
        let idle = self.entries.extract_if(.., |_, it| is_idle(it));
        self.bytes -= idle.map(|(_, it)| it.bytes).sum::<usize>();
    }

    pub(crate) fn remove(&mut self, key: &CacheKey) {
        self.bytes -= self.entries.remove(key).map_or(0, |it| it.bytes);
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether a download has lately waited long for room.
    pub(crate) fn is_too_small(&self, now: Instant) -> bool {
        self.long_waits.is_recent(now)
    }
}

fn counted(range: &Range<u64>) -> usize {
    let bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
    bytes.max(ENTRY_BYTES_MIN)
}
