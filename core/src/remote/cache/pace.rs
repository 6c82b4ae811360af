//! How soon each reader comes back for more records, which decides what the cache keeps for it.

use std::collections::BTreeMap;

use super::IDLE_MS;
use crate::{ids::ConnectionId, time::Instant};

/// A reader that is back within this time is *prompt*, and finds its blocks kept.
pub(super) const PROMPT_MS: u64 = 100;
/// A longer absence counts as this one, so a reader that has paused is prompt again after a few fetches.
const ABSENCE_MS_MAX: u64 = 1_000;

/// One request of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FetchId {
    pub(crate) connection: ConnectionId,
    /// It differs from that of the connection's previous request.
    pub(crate) request: u64,
}

/// The milliseconds from a reader's records to its next request, averaged so that one stall does not make a reader slow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Pace(u64);

impl Pace {
    /// A reader that has yet to come back ranks behind the prompt ones, and before the slow ones.
    pub(crate) const UNKNOWN: Self = Self(PROMPT_MS + 1);
    #[cfg(test)]
    pub(super) const PROMPT: Self = Self(0);
    #[cfg(test)]
    pub(super) const SLOW: Self = Self(ABSENCE_MS_MAX);

    pub(crate) const fn is_prompt(self) -> bool {
        self.0 <= PROMPT_MS
    }
}

/// A connection that reads remote records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reader {
    request: u64,
    pace: Option<Pace>,
    /// Whether the current request has read remote records.
    pub(crate) is_served: bool,
    /// The time of its last remote records, or of its first request.
    served_at: Instant,
    seen_at: Instant,
    /// Set while the current request waits in the broker.
    pub(crate) deadline: Option<Instant>,
}

impl Reader {
    pub(crate) const fn new(now: Instant, request: u64) -> Self {
        Self {
            request,
            pace: None,
            is_served: false,
            served_at: now,
            seen_at: now,
            deadline: None,
        }
    }

    /// Only the return after records counts: even a slow reader comes back at once from an empty response.
    fn on_next_request(&mut self, now: Instant, request: u64) {
        if std::mem::take(&mut self.is_served) {
            let absence_ms = now.since(self.served_at).as_millis();
            let absence_ms = absence_ms.min(ABSENCE_MS_MAX.into()) as u64;
            let earlier_ms = self.pace.map_or(absence_ms, |it| it.0);
            self.pace = Some(Pace((3 * earlier_ms + absence_ms) / 4));
        }
        (self.request, self.deadline) = (request, None);
    }

    pub(crate) fn pace(&self) -> Pace {
        self.pace.unwrap_or(Pace::UNKNOWN)
    }

    /// Returns whether it has long been asking in vain.
    pub(crate) fn is_stuck(&self, now: Instant) -> bool {
        self.served_at.plus_millis(IDLE_MS) < now
    }
}

#[derive(Debug, Default)]
pub(crate) struct Readers(BTreeMap<ConnectionId, Reader>);

impl Readers {
    pub(crate) fn on_read(&mut self, now: Instant, fetch: FetchId) -> Reader {
        let reader = self.0.entry(fetch.connection);
        let reader = reader.or_insert_with(|| Reader::new(now, fetch.request));
        if reader.request != fetch.request {
            reader.on_next_request(now, fetch.request);
        }
        reader.seen_at = now;
        *reader
    }

    pub(crate) fn on_served(&mut self, now: Instant, fetch: FetchId) {
        if let Some(reader) = self.current(fetch) {
            (reader.is_served, reader.served_at) = (true, now);
        }
    }

    /// Returns false if the request has read nothing remote.
    pub(crate) fn on_waiting(&mut self, fetch: FetchId, deadline: Instant) -> bool {
        let reader = self.current(fetch);
        reader.map(|it| it.deadline = Some(deadline)).is_some()
    }

    pub(crate) fn drop_idle(&mut self, now: Instant) {
        self.0
            .retain(|_, it| now <= it.seen_at.plus_millis(IDLE_MS));
    }

    fn current(&mut self, fetch: FetchId) -> Option<&mut Reader> {
        let reader = self.0.get_mut(&fetch.connection);
        reader.filter(|it| it.request == fetch.request)
    }
}
