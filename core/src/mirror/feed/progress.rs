//! What the leader of a mirror partition has learned about its source.

use std::ops::Range;

use crate::{
    ids::{Epoch, Offset},
    time::Instant,
};

/// An older end offset of the source counts as unknown.
const RECENT_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub(in crate::mirror) struct Progress {
    /// From ListOffsets, which names the topic. It only says where to fetch.
    pub(super) listed: Range<Offset>,
    /// From a verified fetch, until the local log start has followed.
    pub(super) source_start: Option<Offset>,
    pub(super) source_end: Option<Offset>,
    pub(super) heard_at: Option<Instant>,
    /// An end of the source with its time, which the high watermark has yet to reach.
    goal: Option<(Offset, i64)>,
    /// Supersedes `MirrorPartitionV1::complete`.
    pub(super) complete: Option<(Offset, i64)>,
    pub(super) was_out_of_range: bool,
    pub(super) invalid_responses: u8,
    /// Since when the source's leader epoch is below that of our last batch.
    pub(super) older_since: Option<Instant>,
    pub(in crate::mirror) delete_retention_ms: i64,
    /// When records last arrived.
    pub(in crate::mirror) served_at: Instant,
    pub(in crate::mirror) caught_up_ms: Option<i64>,
    pub(in crate::mirror) verified_in: Option<Epoch>,
    pub(in crate::mirror) error: Option<String>,
}

impl Progress {
    pub(super) fn on_new_leadership(&mut self) {
        (self.source_start, self.goal, self.verified_in, self.error) = (None, None, None, None);
    }

    /// A new leader of the source may show a stale high watermark in a Fetch, but not in ListOffsets.
    pub(super) fn on_source_end(&mut self, now: Instant, high_watermark: Offset, sent_ms: i64) {
        let end = high_watermark.max(self.listed.end);
        (self.source_end, self.heard_at) = (Some(end), Some(now));
        (self.was_out_of_range, self.error) = (false, None);
        self.goal = self
            .goal
            .filter(|(goal, _)| *goal < end)
            .or(Some((end, sent_ms)));
    }

    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        if let Some(goal) = self.goal.take_if(|(end, _)| *end <= offset) {
            (self.complete, self.caught_up_ms) = (Some(goal), Some(goal.1));
        }
    }

    pub(in crate::mirror) fn recent_end(&self, now: Instant) -> Option<Offset> {
        self.source_end.filter(|_| {
            self.heard_at
                .is_some_and(|at| now <= at.plus_millis(RECENT_MS))
        })
    }
}
