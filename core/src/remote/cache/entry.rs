//! One download in the cache, and how much it is needed.

use super::{Miss, Pace, Urgency, pace::PROMPT_MS, want::Want};
use crate::time::Instant;

/// A reader that has not come back within this time has left.
pub(super) const ABSENCE_MS: u64 = 10_000;
/// How long a prompt reader is expected at an entry. It may first have to wait for a slow download.
pub(super) const EXPECTED_MS: u64 = 500;
/// The longest that a prompt reader keeps a block. One that takes a few records at a time would otherwise keep the others out.
const KEPT_MS_MAX: u64 = 1_000;

#[derive(Debug)]
pub(super) enum State<T> {
    Downloading,
    /// With the time of the next try.
    Failed(Miss, Instant),
    Ready(T),
}

/// Who is going to read an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Claim {
    Nobody,
    /// A reader that is not prompt.
    Later,
    /// A prompt reader.
    Soon,
    /// A prompt reader that has read a part of it.
    Next,
}

impl Claim {
    /// Returns the claim on an entry that a reader approaches.
    pub(crate) const fn ahead(pace: Pace) -> Self {
        if pace.is_prompt() {
            Self::Soon
        } else {
            Self::Later
        }
    }

    /// Returns the claim on a block that a reader has not read to its end.
    pub(crate) const fn unfinished(pace: Pace) -> Self {
        if pace.is_prompt() {
            Self::Next
        } else {
            Self::Later
        }
    }
}

/// The least needed entry is evicted first, and among equals the least recently used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    /// It is read, or its reader has left.
    Done,
    /// A slow reader may come back for it.
    Spare,
    /// A slow reader has already come back for it in vain.
    Owed,
    /// A prompt reader approaches it.
    Ahead,
    /// A reader is about to take it. From here on, an entry makes a miss wait.
    Kept,
    /// It is kept for a reader that went first. Such readers would otherwise displace each other's downloads unread.
    Urgent,
    Downloading,
}

#[derive(Debug)]
pub(super) struct Entry<T> {
    pub(super) state: State<T>,
    pub(super) bytes: usize,
    pub(super) used_at: Instant,
    arrived_at: Instant,
    claim: Claim,
}

impl<T: Clone> Entry<T> {
    pub(super) const fn downloading(now: Instant, bytes: usize, claim: Claim) -> Self {
        Self {
            state: State::Downloading,
            bytes,
            used_at: now,
            arrived_at: now,
            claim,
        }
    }

    pub(super) fn on_downloaded(&mut self, now: Instant, state: State<T>, bytes: usize) {
        (self.state, self.bytes) = (state, bytes);
        (self.used_at, self.arrived_at) = (now, now);
    }

    /// A slow reader does not weaken the claim of a prompt one.
    pub(super) fn claim(&mut self, now: Instant, claim: Claim) {
        let is_expected = now < self.used_at.plus_millis(EXPECTED_MS);
        if !(claim == Claim::Later && self.claim > claim && is_expected) {
            (self.used_at, self.claim) = (now, claim);
        }
    }

    /// Returns `None` once a failed download should be tried again.
    pub(super) fn value(&self, now: Instant) -> Option<Result<T, Miss>> {
        match &self.state {
            State::Downloading => Some(Err(Miss::Later)),
            State::Failed(miss, retry_at) => (now < *retry_at).then_some(Err(*miss)),
            State::Ready(value) => Some(Ok(value.clone())),
        }
    }

    /// Returns whether this counts against the read-ahead of a prompt reader.
    pub(super) fn is_for_prompt_reader(&self, now: Instant) -> bool {
        self.claim >= Claim::Soon && self.need(now, None) >= Need::Ahead
    }

    /// Returns whether this makes misses wait on behalf of a reader that is not prompt.
    pub(super) fn is_kept_for_other_reader(&self, now: Instant, want: Option<&Want>) -> bool {
        self.claim == Claim::Later && self.need(now, want) >= Need::Kept
    }

    /// `want` is set until a reader that has missed the entry has read it.
    pub(super) fn need(&self, now: Instant, want: Option<&Want>) -> Need {
        match self.state {
            State::Downloading => return Need::Downloading,
            State::Failed(_, retry_at) if now < retry_at && self.claim != Claim::Nobody => {
                return Need::Kept;
            }
            State::Failed(..) => return Need::Done,
            State::Ready(_) => {}
        }

        let is_used_within = |millis| now < self.used_at.plus_millis(millis);
        let is_younger = |millis| now < self.arrived_at.plus_millis(millis);
        let claimed = match self.claim {
            Claim::Nobody => Need::Done,
            Claim::Next if is_used_within(PROMPT_MS) && is_younger(KEPT_MS_MAX) => Need::Kept,
            Claim::Next | Claim::Soon if is_used_within(EXPECTED_MS) => Need::Ahead,
            _ if is_used_within(ABSENCE_MS) => Need::Spare,
            _ => Need::Done,
        };

        // The arrival wakes a waiting fetch. One that does not take the entry then has ended before its deadline.
        let wanted = match want {
            Some(it) if it.ask.urgency == Urgency::First && it.has_reader(now) => Need::Urgent,
            Some(it) if it.has_reader(self.arrived_at) && is_younger(PROMPT_MS) => Need::Kept,
            Some(it) if it.is_owed && is_younger(ABSENCE_MS) => Need::Owed,
            _ => Need::Done,
        };
        claimed.max(wanted)
    }
}
