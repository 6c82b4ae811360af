//! Holds the Fetch requests that the leader cannot respond to yet.

use std::mem;

use super::{FetchLogRequest, PeerTicket, ReplicaKey};
use crate::{log::ReadId, time::Instant};

#[derive(Debug)]
pub(super) struct DelayedFetch {
    pub(super) ticket: PeerTicket,
    pub(super) request: FetchLogRequest,
    pub(super) due: Instant,
}

#[derive(Debug, Default)]
pub(super) struct FetchPurgatory {
    /// Fetches that wait for new records or a higher high watermark.
    waiting: Vec<DelayedFetch>,
    reading: Vec<(ReadId, DelayedFetch)>,
}

impl FetchPurgatory {
    pub(super) fn delay(&mut self, fetch: DelayedFetch) {
        self.waiting.push(fetch);
    }

    pub(super) fn await_read(&mut self, id: ReadId, fetch: DelayedFetch) {
        self.reading.push((id, fetch));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.waiting.iter().map(|fetch| fetch.due).min()
    }

    pub(super) fn take_from(&mut self, replica: ReplicaKey) -> Option<DelayedFetch> {
        let is_from = |fetch: &DelayedFetch| fetch.request.replica == replica;
        let index = self.waiting.iter().position(is_from)?;
        Some(self.waiting.swap_remove(index))
    }

    pub(super) fn take_read(&mut self, id: ReadId) -> Option<DelayedFetch> {
        let index = self.reading.iter().position(|(read, _)| *read == id)?;
        Some(self.reading.swap_remove(index).1)
    }

    pub(super) fn take_waiting(&mut self) -> Vec<DelayedFetch> {
        mem::take(&mut self.waiting)
    }

    pub(super) fn drain(&mut self) -> impl Iterator<Item = DelayedFetch> {
        let reading = self.reading.drain(..).map(|(_, fetch)| fetch);
        self.waiting.drain(..).chain(reading)
    }
}
