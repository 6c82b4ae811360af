//! A bounded cache of downloads. A reader never waits for the store: a miss starts the download, and the reader comes back.

use std::ops::Range;

use bytes::Bytes;

use super::{Store, StoreError, StoreResult, keys::ObjectName};
use crate::{sorted::SortedMap, time::Instant};

/// The least that an entry counts for, which bounds their number.
const ENTRY_BYTES_MIN: usize = 16 << 10;
const DOWNLOADS_MAX: usize = 16;
/// How long a download is safe from eviction, so that its reader gets it even if the cache is contended.
const PIN_MS: u64 = 2_000;
pub(crate) const RETRY_MS: u64 = 300;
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

#[derive(Debug)]
struct Entry<T> {
    value: Result<T, Miss>,
    bytes: usize,
    pinned_until: Instant,
}

#[derive(Debug)]
pub(crate) struct Cache<T> {
    /// How long a missing or corrupt object is not tried again.
    unreadable_ms: u64,
    bytes_max: usize,
    bytes: usize,
    entries: SortedMap<CacheKey, Entry<T>>,
    /// Each with whether a missing object is lost.
    downloads: SortedMap<u64, (CacheKey, bool)>,
}

impl<T: Clone> Cache<T> {
    pub(crate) const fn new(unreadable_ms: u64, bytes_max: usize) -> Self {
        Self {
            unreadable_ms,
            bytes_max,
            bytes: 0,
            entries: SortedMap::new(),
            downloads: SortedMap::new(),
        }
    }

    /// Returns `None` if a download should start.
    pub(crate) fn get(&self, now: Instant, key: &CacheKey) -> Option<Result<T, Miss>> {
        let entry = self.entries.get(key)?;
        (entry.value.is_ok() || now < entry.pinned_until).then(|| entry.value.clone())
    }

    /// Returns whether the last download found the object missing or corrupt, even if a retry is due.
    pub(crate) fn was_unreadable(&self, key: &CacheKey) -> bool {
        self.entries
            .get(key)
            .is_some_and(|it| matches!(it.value, Err(Miss::Unreadable)))
    }

    /// Makes a downloaded entry evictable, after those that were used earlier.
    pub(crate) fn unpin(&mut self, now: Instant, key: &CacheKey) {
        self.entries
            .get_mut(key)
            .expect("the entry was just read")
            .pinned_until = now;
    }

    /// Returns whether a download that no reader needs yet would leave room for the others.
    pub(crate) fn may_read_ahead(&self, now: Instant) -> bool {
        let pinned = self.entries.values().filter(|it| now < it.pinned_until);
        self.downloads.len() < DOWNLOADS_MAX / 2
            && pinned.map(|it| it.bytes).sum::<usize>() < self.bytes_max / 2
    }

    /// Returns false if there is no room. An entry that exceeds the cache gets it for itself.
    pub(crate) fn download(
        &mut self,
        now: Instant,
        store: &mut Store,
        key: CacheKey,
        range: Range<u64>,
    ) -> bool {
        let Some(keys) = store
            .keys()
            .filter(|_| self.downloads.len() < DOWNLOADS_MAX)
        else {
            return false;
        };
        let bytes = usize::try_from(range.end - range.start)
            .unwrap_or(usize::MAX)
            .max(ENTRY_BYTES_MIN);
        self.remove(&key);
        while self.bytes > self.bytes_max.saturating_sub(bytes) {
            let oldest = self.entries.iter().min_by_key(|(_, it)| it.pinned_until);
            let Some((&oldest, _)) = oldest.filter(|(_, it)| it.pinned_until <= now) else {
                return false;
            };
            self.remove(&oldest);
        }
        let object = keys.object(key.0);
        self.downloads
            .insert(store.read_back(object, range), (key, store.knows_sources));
        self.insert(key, Err(Miss::Later), bytes, Instant::NEVER);
        true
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
        // The audit reports the range. The store itself works.
        if matches!(value, Err(Miss::Unreadable)) {
            store.suspect = Some(key.0);
        }
        let pinned_until = now.plus_millis(match value {
            Ok(_) => PIN_MS,
            Err(Miss::Later) => RETRY_MS,
            Err(Miss::Unreadable) => self.unreadable_ms,
        });
        self.insert(
            key,
            value,
            result.as_ref().map_or(0, Bytes::len).max(ENTRY_BYTES_MIN),
            pinned_until,
        );
        Some(key.0)
    }

    pub(crate) fn drop_idle(&mut self, now: Instant) {
        let idle = self
            .entries
            .extract_if(.., |_, it| it.pinned_until.plus_millis(IDLE_MS) < now);
        self.bytes -= idle.map(|(_, it)| it.bytes).sum::<usize>();
    }

    fn insert(
        &mut self,
        key: CacheKey,
        value: Result<T, Miss>,
        bytes: usize,
        pinned_until: Instant,
    ) {
        self.remove(&key);
        self.bytes += bytes;
        self.entries.insert(
            key,
            Entry {
                value,
                bytes,
                pinned_until,
            },
        );
    }

    pub(crate) fn remove(&mut self, key: &CacheKey) {
        self.bytes -= self.entries.remove(key).map_or(0, |it| it.bytes);
    }
}
