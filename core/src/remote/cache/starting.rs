//! Decides which download starts next, and what it evicts.

use std::{cmp::Reverse, ops::Range};

use super::{
    ABSENCE_MS, Cache, CacheKey, Claim, Download, ENTRY_BYTES_MIN, Entry, Need, Pace, Pinned,
    Stage, Urgency, Want,
};
use crate::{capacity::Capacity, planted::Planted, remote::Store, time::Instant};

impl<T: Clone> Cache<T> {
    /// Starts the next queued download if there is room for it, and returns its size.
    pub(crate) fn start_next(
        &mut self,
        now: Instant,
        store: &mut Store,
        pinned: &Pinned,
    ) -> Option<u64> {
        let is_full = Capacity::RemoteDownloads.size(self.planted) <= self.downloads.len();
        if is_full && self.has_queued(now) {
            Capacity::RemoteDownloads.mark_full(self.planted);
            return None;
        }
        let (&key, want) = self.next(now)?;
        let (range, ask, since) = (want.range.clone(), want.ask, want.waiting_since);

        let displaces = if ask.urgency == Urgency::First {
            Need::Kept
        } else {
            Need::Ahead
        };
        self.is_short_of_room = !self.make_room(now, counted(&range), displaces, pinned);
        if self.is_short_of_room {
            self.long_waits.on_rejected(now, now.since(since));
            return None;
        }

        self.is_turn_of_oldest ^= ask.urgency == Urgency::Reader;
        let bytes = range.end - range.start;
        self.download(now, store, key, range, ask.pace)
            .then_some(bytes)
    }

    /// Starts a download that no reader needs yet, if that leaves room for the others. Returns whether it did.
    pub(crate) fn read_ahead(
        &mut self,
        now: Instant,
        store: &mut Store,
        (key, range): (CacheKey, Range<u64>),
        pace: Pace,
        pinned: &Pinned,
    ) -> bool {
        let bytes = counted(&range);
        let displaces = if self.planted.has(Planted::READ_AHEAD_EVICTS_READ_BLOCK) {
            (self.downloads.len() < self.half_of_downloads()).then_some(Need::Kept)
        } else if pace.is_prompt() {
            self.has_room_ahead_of_prompt_reader(now, bytes)
                .then_some(Need::Owed)
        } else {
            self.has_idle_room(now, bytes, pinned).then_some(Need::Done)
        };
        displaces.is_some_and(|it| self.make_room(now, bytes, it, pinned))
            && self.download(now, store, key, range, pace)
    }

    /// Prompt readers have half of the cache and of its downloads, however many slow readers wait.
    fn has_room_ahead_of_prompt_reader(&self, now: Instant, bytes: usize) -> bool {
        let running = self.downloads.values().filter(|it| it.is_prompt).count();
        let claimed = (self.entries.values()).filter(|it| it.is_for_prompt_reader(now));
        running < self.half_of_downloads()
            && self.downloads.len() < Capacity::RemoteDownloads.size(self.planted)
            && claimed.map(|it| it.bytes).sum::<usize>() + bytes <= self.bytes_max / 2
            && !(self.is_short_of_room && self.has_queued(now))
    }

    /// Returns whether an entry would leave before a slow reader is back for it.
    pub(crate) fn is_busy(&self, now: Instant) -> bool {
        now < self.crowded_until || self.downloads.len() >= self.half_of_downloads()
    }

    fn has_idle_room(&self, now: Instant, bytes: usize, pinned: &Pinned) -> bool {
        if self.is_busy(now) || self.has_queued(now) {
            return false;
        }
        let needed = self
            .needs(now, pinned)
            .into_iter()
            .filter(|it| it.0 > Need::Done);
        needed.map(|it| self.entries[&it.2].bytes).sum::<usize>() + bytes <= self.bytes_max / 2
    }

    /// Returns the most urgent miss. Among readers it is that of the quickest and the oldest in turns, so that neither starves.
    fn next(&self, now: Instant) -> Option<(&CacheKey, &Want)> {
        let is_rest_reserved = now < self.reserved_until && self.have_others_taken_half(now);
        let admitted = self.queued(now).filter(|(_, it)| {
            !is_rest_reserved || it.ask.pace.is_prompt() || it.ask.urgency > Urgency::Reader
        });
        admitted.min_by_key(|(_, it)| {
            let is_by_pace = it.ask.urgency == Urgency::Reader && !self.is_turn_of_oldest;
            // A new reader may be fast, and should not queue behind a burst of others that never come back.
            let newest = (it.ask.pace == Pace::UNKNOWN).then_some(Reverse(it.place));
            let by_pace = is_by_pace.then_some((it.ask.pace, newest));
            (Reverse(it.ask.urgency), by_pace, it.place)
        })
    }

    /// Returns whether the readers that are not prompt have half of the downloads or of the cache.
    fn have_others_taken_half(&self, now: Instant) -> bool {
        let running = self.downloads.values().filter(|it| !it.is_prompt);
        let kept = (self.entries.iter())
            .filter(|(key, it)| it.is_kept_for_other_reader(now, self.wants.get(key)));
        running.count() >= self.half_of_downloads()
            || kept.map(|it| it.1.bytes).sum::<usize>() >= self.bytes_max / 2
    }

    fn half_of_downloads(&self) -> usize {
        Capacity::RemoteDownloads.size(self.planted).div_ceil(2)
    }

    /// Evicts what is needed no more than `displaces`, until `bytes` fit. An entry that exceeds the cache gets it for itself.
    ///
    /// It evicts even if that is not enough yet: entries that come and go would otherwise keep a large download out for ever.
    fn make_room(&mut self, now: Instant, bytes: usize, displaces: Need, pinned: &Pinned) -> bool {
        while self.bytes > self.bytes_max.saturating_sub(bytes) {
            self.capacity.mark_full(self.planted);
            match self.needs(now, pinned).into_iter().min() {
                Some((Need::Done, _, key)) => self.remove(&key),
                Some((need, _, key)) if need <= displaces => {
                    self.crowded_until = now.plus_millis(ABSENCE_MS);
                    self.remove(&key);
                }
                _ => return false,
            }
        }
        true
    }

    /// Returns false on a broker without a store.
    fn download(
        &mut self,
        now: Instant,
        store: &mut Store,
        key: CacheKey,
        range: Range<u64>,
        pace: Pace,
    ) -> bool {
        let Some(object) = store.keys().map(|it| it.object(key.0)) else {
            self.wants.remove(&key);
            return false;
        };
        let download = Download {
            key,
            is_final: store.knows_sources,
            is_prompt: pace.is_prompt(),
        };

        self.remove(&key);
        let bytes = counted(&range);
        self.bytes += bytes;
        let entry = Entry::downloading(now, bytes, Claim::ahead(pace));
        self.entries.insert(key, entry);
        if let Some(want) = self.wants.get_mut(&key) {
            want.stage = Stage::Started;
        }
        self.downloads
            .insert(store.read_back(object, range), download);
        true
    }
}

fn counted(range: &Range<u64>) -> usize {
    let bytes = usize::try_from(range.end - range.start).unwrap_or(usize::MAX);
    bytes.max(ENTRY_BYTES_MIN)
}
