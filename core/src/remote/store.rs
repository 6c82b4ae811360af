//! The queue of store requests, and the store's health.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Range,
};

use bytes::Bytes;

use super::{
    StoreError, StoreOp, StoreRequest, StoreResult,
    keys::{Keys, ObjectName},
};
use crate::{event::Event, time::Instant};

/// A failure that does not recur is forgotten after this many rounds of tiered storage, each of which retries what has failed.
const FAILURE_ROUNDS: u64 = 4;
/// With short rounds, it stays at least for the pauses between retries, and for the timeout of a request or an upload that runs.
const RETRIES_MS: u64 = 10_000;
const REQUEST_MS: u64 = 120_000;
/// The kind of failure of a leader that goes on without its producers' state.
pub(crate) const PRODUCERS_LOST: &str = "producers";
/// Any store fails a request now and then, and each is retried. So many failures in a row show that the store is failing.
const LASTING_FAILURES: u32 = 3;

/// A broker's use of the object store since it started.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct StoreStatus {
    /// A current failure.
    pub error: Option<String>,
    /// The size of all uploads.
    pub uploaded_bytes: u64,
    /// The size of all downloads.
    pub downloaded_bytes: u64,
    /// The number of completed requests.
    pub requests: u64,
    /// The number of those that failed.
    pub failed_requests: u64,
    /// The remote segments of the whole cluster.
    pub segments: u64,
    /// The number of those at which uploads wait.
    pub segments_limit: u64,
}

/// The failures of one kind since its last success.
#[derive(Debug)]
struct Failure {
    /// The time and the message of the last.
    at: Instant,
    message: String,
    count: u32,
}

#[derive(Debug, Default)]
pub(crate) struct Store {
    /// `None` on a broker without a store.
    keys: Option<Keys>,
    queue: VecDeque<StoreRequest>,
    /// The name, key and size of each request in flight.
    pending: BTreeMap<u64, (&'static str, String, usize)>,
    last_id: u64,
    put_bytes: usize,
    /// By kind, since a store may deny writes and allow reads.
    failures: BTreeMap<&'static str, Failure>,
    reported: Vec<&'static str>,
    totals: StoreStatus,
    /// The requests for which a missing object is a result, and no failure of the store.
    read_backs: BTreeSet<u64>,
    /// An object that a reader has just found missing or corrupt.
    pub(crate) suspect: Option<ObjectName>,
    /// The clusters that have the objects that a restore has yet to copy.
    sources: Vec<Keys>,
    /// Until the sources are known, a missing object need not be lost.
    pub(crate) knows_sources: bool,
    /// For each such read in flight: the id that its caller knows, its range, and the source to try next.
    fallbacks: BTreeMap<u64, (u64, Range<u64>, usize)>,
}

impl Store {
    pub(crate) fn enable(&mut self, keys: Keys) {
        self.keys = Some(keys);
    }

    pub(crate) const fn keys(&self) -> Option<&Keys> {
        self.keys.as_ref()
    }

    pub(crate) fn submit(&mut self, op: StoreOp) -> u64 {
        let bytes = match &op {
            StoreOp::Put { parts, .. } => parts.iter().map(Bytes::len).sum(),
            _ => 0,
        };
        let (name, key) = op.describe();
        self.last_id += 1;
        self.put_bytes += bytes;
        self.pending
            .insert(self.last_id, (name, key.to_owned(), bytes));
        self.queue.push_back(StoreRequest {
            id: self.last_id,
            op,
        });
        self.last_id
    }

    /// Reads from an object to learn whether it is there.
    pub(crate) fn read_back(&mut self, key: String, range: Range<u64>) -> u64 {
        let id = self.submit(StoreOp::Get {
            key,
            range: range.clone(),
        });
        if !self.sources.is_empty() {
            self.fallbacks.insert(id, (id, range, 0));
        }
        self.read_backs.insert(id);
        id
    }

    pub(crate) fn set_sources(&mut self, sources: Vec<Keys>) {
        (self.sources, self.knows_sources) = (sources, true);
    }

    /// Returns the id that a result's caller knows, or `None` if the missing object is now read from a source.
    pub(crate) fn resolve(&mut self, id: u64, result: &StoreResult) -> Option<u64> {
        let Some((first, range, next)) = self.fallbacks.remove(&id) else {
            return Some(id);
        };
        let source = self
            .sources
            .get(next)
            .filter(|_| *result == Err(StoreError::Missing));
        let Some(key) = source
            .and_then(|it| Some(it.object(self.keys()?.parse(&self.pending.get(&first)?.1)?)))
        else {
            return Some(first);
        };
        self.last_id += 1;
        self.totals.requests += 1;
        self.fallbacks
            .insert(self.last_id, (first, range.clone(), next + 1));
        self.queue.push_back(StoreRequest {
            id: self.last_id,
            op: StoreOp::Get { key, range },
        });
        None
    }

    pub(crate) fn poll_request(&mut self) -> Option<StoreRequest> {
        self.queue.pop_front()
    }

    /// Returns the size of the uploads in flight.
    pub(crate) const fn put_bytes(&self) -> usize {
        self.put_bytes
    }

    pub(crate) fn on_result(&mut self, now: Instant, id: u64, result: &StoreResult) {
        let Some((name, key, bytes)) = self.pending.remove(&id) else {
            return;
        };
        self.put_bytes -= bytes;
        self.totals.requests += 1;
        let is_read_back = self.read_backs.remove(&id);
        match result {
            Err(StoreError::Missing) if is_read_back => {}
            Ok(data) => {
                self.totals.uploaded_bytes += bytes as u64;
                self.totals.downloaded_bytes += if name == "GET" { data.len() as u64 } else { 0 };
                self.failures.remove(name);
            }
            Err(error) => {
                self.totals.failed_requests += 1;
                let count = match self.failures.get(name) {
                    // The store has never worked, so its settings are probably wrong.
                    _ if self.totals.failed_requests == self.totals.requests => LASTING_FAILURES,
                    before => before.map_or(1, |failure| failure.count.saturating_add(1)),
                };
                let (at, message) = (now, format!("{name} {key}: {error}"));
                self.failures.insert(name, Failure { at, message, count });
            }
        }
    }

    /// Records a failure that no retry will fix.
    pub(crate) fn fail(&mut self, now: Instant, kind: &'static str, message: String) {
        let (at, count) = (now, LASTING_FAILURES);
        self.failures.insert(kind, Failure { at, message, count });
    }

    pub(crate) fn clear_failure(&mut self, kind: &'static str) {
        self.failures.remove(kind);
    }

    /// Reports each kind of failure once, until the store has recovered.
    pub(crate) fn poll_failure(&mut self) -> Option<Event> {
        let (kind, failure) = self
            .failures
            .iter()
            .find(|(kind, _)| !self.reported.contains(kind))?;
        self.reported.push(kind);
        Some(Event::RemoteStorageFailed {
            message: failure.message.clone(),
        })
    }

    /// This runs once per `interval_ms`, so that sporadic errors do not flood the log.
    pub(crate) fn check_recovery(
        &mut self,
        now: Instant,
        interval_ms: u64,
        is_uploading: bool,
    ) -> Option<Event> {
        let is_busy = is_uploading || !self.pending.is_empty();
        self.failures.retain(|kind, failure| {
            // Nothing repeats a loss of producer state, so it stays long enough to be seen.
            let least_ms = match is_busy || *kind == PRODUCERS_LOST {
                true => REQUEST_MS,
                false => RETRIES_MS,
            };
            now < (failure.at).plus_millis(least_ms.max(interval_ms.saturating_mul(FAILURE_ROUNDS)))
        });
        (self.failures.is_empty() && !std::mem::take(&mut self.reported).is_empty())
            .then_some(Event::RemoteStorageRecovered)
    }

    pub(crate) fn status(&self) -> Option<StoreStatus> {
        let error = self
            .failures
            .values()
            .filter(|failure| failure.count >= LASTING_FAILURES)
            .max_by_key(|failure| failure.at)
            .map(|failure| failure.message.clone());
        (self.keys.is_some() || error.is_some()).then_some(StoreStatus {
            error,
            ..self.totals
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the first second at which a failure at the origin is forgotten.
    fn forgotten_at(interval_ms: u64, kind: &'static str, is_uploading: bool) -> Option<u64> {
        let mut store = Store::default();
        store.fail(Instant::ORIGIN, kind, "gone".to_owned());
        assert!(store.poll_failure().is_some());
        (0..1_000).find(|second| {
            let now = Instant::ORIGIN.plus_millis(second * 1_000);
            let has_recovered = store
                .check_recovery(now, interval_ms, is_uploading)
                .is_some();
            assert_eq!(store.status().is_none(), has_recovered);
            has_recovered
        })
    }

    /// Seed 0xb800202.
    #[test]
    fn failure_that_nothing_retries_is_forgotten_after_four_rounds() {
        assert_eq!(forgotten_at(30_000, "read-back", false), Some(120));
        assert_eq!(forgotten_at(500, "read-back", false), Some(10));
        assert_eq!(forgotten_at(500, "read-back", true), Some(120));
        assert_eq!(forgotten_at(500, PRODUCERS_LOST, false), Some(120));
    }
}
