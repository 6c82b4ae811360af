//! One download in the cache, and how much it is needed.

use super::Miss;
use crate::time::Instant;

/// A reader that has not come back within this time has left.
const ABSENCE_MS: u64 = 10_000;
/// The longest turn. A reader that takes a few records at a time would otherwise keep the others out for as long as it likes.
const TURN_MS: u64 = 30_000;

#[derive(Debug)]
pub(super) enum State<T> {
    Downloading,
    /// With the time of the next try.
    Failed(Miss, Instant),
    Ready(T),
}

/// Who is going to read an entry.
#[derive(Clone, Copy, Debug)]
enum Claim {
    Nobody,
    /// A reader of an earlier block.
    Ahead,
    /// A reader whose turn began at this time.
    Turn(Instant),
}

/// The least needed entry is evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Consumed,
    Abandoned,
    Ahead,
    /// Its reader's turn is over.
    Overdue,
    Held,
    /// It is held for a reader that went first. Such readers would otherwise displace each other's downloads unread.
    Urgent,
    Downloading,
}

#[derive(Debug)]
pub(super) struct Entry<T> {
    pub(super) state: State<T>,
    pub(super) bytes: usize,
    pub(super) used_at: Instant,
    claim: Claim,
    is_urgent: bool,
}

impl<T: Clone> Entry<T> {
    pub(super) const fn downloading(now: Instant, bytes: usize) -> Self {
        Self {
            state: State::Downloading,
            bytes,
            used_at: now,
            claim: Claim::Ahead,
            is_urgent: false,
        }
    }

    /// The time of the download does not count against a turn.
    pub(super) fn on_downloaded(&mut self, now: Instant, state: State<T>, bytes: usize) {
        (self.state, self.bytes, self.used_at) = (state, bytes, now);
        if let Claim::Turn(began) = &mut self.claim {
            *began = now;
        }
    }

    pub(super) const fn begin_turn(&mut self, now: Instant, is_urgent: bool) {
        (self.claim, self.is_urgent) = (Claim::Turn(now), is_urgent);
    }

    pub(super) fn hold(&mut self, now: Instant) {
        if !matches!(self.claim, Claim::Turn(_)) || self.need(now) == Need::Abandoned {
            self.begin_turn(now, false);
        }
        self.used_at = now;
    }

    pub(super) const fn renew(&mut self, now: Instant) {
        (self.used_at, self.claim) = (now, Claim::Turn(now));
    }

    pub(super) const fn release(&mut self, now: Instant) {
        (self.used_at, self.claim) = (now, Claim::Nobody);
    }

    pub(super) const fn expect_reader(&mut self, now: Instant) {
        if !matches!(self.claim, Claim::Turn(_)) {
            (self.used_at, self.claim) = (now, Claim::Ahead);
        }
    }

    /// Returns whether a reader has had this downloaded or kept, and is still expected.
    pub(super) fn is_awaited(&self, now: Instant) -> bool {
        matches!(self.claim, Claim::Turn(_)) && self.need(now) >= Need::Held
    }

    /// Returns `None` once a failed download should be tried again.
    pub(super) fn value(&self, now: Instant) -> Option<Result<T, Miss>> {
        match &self.state {
            State::Downloading => Some(Err(Miss::Later)),
            State::Failed(miss, retry_at) => (now < *retry_at).then_some(Err(*miss)),
            State::Ready(value) => Some(Ok(value.clone())),
        }
    }

    pub(super) fn need(&self, now: Instant) -> Need {
        match (&self.state, self.claim) {
            (State::Downloading, _) => Need::Downloading,
            (_, Claim::Nobody) => Need::Consumed,
            (State::Failed(_, retry_at), _) if now < *retry_at => Need::Held,
            (State::Failed(..), _) => Need::Consumed,
            _ if self.used_at.plus_millis(ABSENCE_MS) <= now => Need::Abandoned,
            (_, Claim::Ahead) => Need::Ahead,
            (_, Claim::Turn(began)) if began.plus_millis(TURN_MS) <= now => Need::Overdue,
            (_, Claim::Turn(_)) if self.is_urgent => Need::Urgent,
            (_, Claim::Turn(_)) => Need::Held,
        }
    }

    /// Planted bug B241: after two seconds, only its age protects an entry.
    pub(super) fn need_by_age(&self, now: Instant) -> Need {
        let since = match self.claim {
            Claim::Turn(began) => began,
            Claim::Nobody | Claim::Ahead => self.used_at,
        };
        match self.need(now) {
            Need::Downloading => Need::Downloading,
            _ if since.plus_millis(2_000) <= now => Need::Consumed,
            need => need,
        }
    }
}
