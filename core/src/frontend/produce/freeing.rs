//! Frees the frames of requests that only wait for replicas, before the driver runs out of memory for other producers.
//!
//! A stored batch pins its request for the followers' sake only. They can read it from the log.

use super::Pending;
use crate::{
    admission::produce_bytes_kept,
    config::{MemoryBudget, StaticConfig},
    frontend::{Frontend, Services},
    protocol::text,
    time::Instant,
};

/// A healthy follower has fetched a batch by then.
const WAIT_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Freeing {
    /// Frames are freed while those of all connections take more than this.
    above_bytes: usize,
    /// When to free the requests up to this id.
    due: Option<(Instant, u64)>,
}

impl Freeing {
    pub(super) fn new(fixed: &StaticConfig) -> Self {
        Self {
            above_bytes: produce_bytes_kept(MemoryBudget::request_limit(fixed)),
            due: None,
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.due.map(|(at, _)| at)
    }
}

pub(super) fn schedule(frontend: &mut Frontend, now: Instant) {
    let produces = &mut frontend.produces;
    if frontend.connections.produce_bytes() > produces.freeing.above_bytes
        && !produces.pending.is_empty()
    {
        (produces.freeing.due).get_or_insert_with(|| (now.plus_millis(WAIT_MS), produces.next));
    }
}

pub(super) fn on_timeout(frontend: &mut Frontend, services: &mut Services<'_>) {
    let (produces, now) = (&mut frontend.produces, services.now.instant);
    let Some((_, last)) = produces.freeing.due.take_if(|(at, _)| *at <= now) else {
        return;
    };
    for (_, pending) in produces.pending.range_mut(..=last) {
        if !pending.is_freed && free(pending, services) {
            frontend.connections.on_freed(pending.call.token);
        }
    }
    schedule(frontend, now);
}

/// Returns false if a batch is not stored yet.
fn free(pending: &mut Pending, services: &mut Services<'_>) -> bool {
    let (partitions, mut context) = services.partitions();
    let response = &mut pending.partial_response;
    let waits = || (response.entries.iter().flatten()).filter_map(|entry| entry.waits_for);
    let is_stored = |(slot, end)| {
        partitions
            .get(slot)
            .is_none_or(|it| it.log().stored_end() >= end)
    };
    pending.is_freed = pending.deadline.is_some() && waits().all(is_stored);
    if pending.is_freed {
        for (slot, _) in waits() {
            partitions.with(&mut context, slot, |it, log, _| it.release_tail(log));
        }
        for topic in &mut response.topics {
            // The name is a slice of the frame.
            topic.name = text(topic.name.as_str());
        }
    }
    pending.is_freed
}
