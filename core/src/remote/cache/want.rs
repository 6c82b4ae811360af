//! A miss, from the first request for an entry until a reader has read it.

use std::ops::Range;

use super::{FetchId, IDLE_MS, Pace, pace::PROMPT_MS};
use crate::time::Instant;

/// A reader that is not woken by its download asks again within this time.
const POLL_MS: u64 = 1_000;

/// Who misses an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Urgency {
    /// It queues no download.
    CachedOnly,
    Reader,
    /// This download completes an earlier one. It goes before other readers, but displaces none.
    FollowUp,
    /// It would fail if it waited much longer, so it goes before all readers, and may displace their entries.
    First,
}

/// One request for an entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockRequest {
    pub(crate) urgency: Urgency,
    pub(crate) pace: Pace,
    pub(super) fetch: Option<FetchId>,
    /// Until then its reader is there to take the entry.
    pub(super) until: Instant,
}

impl BlockRequest {
    /// A fetch without a deadline is about to respond, and its reader may be right back.
    pub(crate) fn of_fetch(
        now: Instant,
        urgency: Urgency,
        pace: Pace,
        fetch: Option<FetchId>,
        deadline: Option<Instant>,
    ) -> Self {
        let until = deadline.map_or_else(|| now.plus_millis(PROMPT_MS), |it| it.max(now));
        Self {
            urgency,
            pace,
            fetch,
            until,
        }
    }

    /// For work of the broker itself, which asks again on a timer.
    pub(crate) const fn polling(now: Instant, urgency: Urgency) -> Self {
        Self {
            urgency,
            pace: Pace::UNKNOWN,
            fetch: None,
            until: now.plus_millis(POLL_MS),
        }
    }

    /// Returns the request for a download that is of use only while the reader's previous one is cached.
    ///
    /// Behind a long queue, it would arrive after that one has left, again and again.
    pub(crate) fn follow_up(self, now: Instant) -> Self {
        match self.urgency {
            Urgency::Reader => Self {
                urgency: Urgency::FollowUp,
                until: self.until.max(now.plus_millis(POLL_MS)),
                ..self
            },
            Urgency::CachedOnly | Urgency::FollowUp | Urgency::First => self,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Queued,
    /// The cache has its entry.
    Started,
    /// Its entry was evicted unread. It is queued again when its reader asks.
    Lost,
}

#[derive(Debug)]
pub(super) struct Want {
    pub(super) range: Range<u64>,
    /// Its place in the order of the misses, which it keeps while its reader is away.
    pub(super) place: u64,
    /// The most that any of its current readers asks for.
    pub(super) ask: BlockRequest,
    pub(super) stage: Stage,
    /// Its reader has left without it and has come back, so it may never be there when the download arrives.
    pub(super) is_owed: bool,
    /// Since when a reader has been waiting without a break.
    pub(super) waiting_since: Instant,
}

impl Want {
    pub(super) const fn new(
        now: Instant,
        range: Range<u64>,
        place: u64,
        ask: BlockRequest,
    ) -> Self {
        Self {
            range,
            place,
            ask,
            stage: Stage::Queued,
            is_owed: false,
            waiting_since: now,
        }
    }

    pub(super) fn on_ask(&mut self, now: Instant, ask: BlockRequest) {
        if self.stage == Stage::Lost || !self.has_reader(now) {
            (self.ask, self.is_owed, self.waiting_since) = (ask, true, now);
            return;
        }
        self.ask = BlockRequest {
            urgency: self.ask.urgency.max(ask.urgency),
            pace: self.ask.pace.min(ask.pace),
            fetch: ask.fetch,
            until: self.ask.until.max(ask.until),
        };
    }

    pub(super) const fn on_evicted(&mut self) {
        (self.stage, self.is_owed) = (Stage::Lost, false);
    }

    /// Returns whether its reader is in the broker at a time, or may still be back at once.
    pub(super) fn has_reader(&self, at: Instant) -> bool {
        at <= self.ask.until.plus_millis(PROMPT_MS)
    }

    /// It outlasts the entries, because its reader may first have to get an index again.
    pub(super) fn is_forgotten(&self, now: Instant) -> bool {
        self.ask.until.plus_millis(2 * IDLE_MS) < now
    }
}
