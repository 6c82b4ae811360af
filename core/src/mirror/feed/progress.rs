//! What the leader of a mirror partition has learned about its source, and how far it has come.

use std::ops::Range;

use crate::{
    ids::{Epoch, Offset},
    protocol::private::linking::Completeness,
    time::Instant,
};

/// An older end offset of the source counts as unknown.
const RECENT_MS: u64 = 5_000;
const READ_WAIT_MS_MIN: i32 = 1_000;
/// Below the client's request timeout of 30 s.
const READ_WAIT_MS_MAX: i32 = 25_000;

#[derive(Clone, Copy, Debug, Default)]
struct Append {
    end: Offset,
    bytes: usize,
}

#[derive(Debug, Default)]
pub(in crate::mirror) struct Progress {
    /// From ListOffsets, which names the topic and not its id. It only says where to fetch.
    pub(super) listed: Range<Offset>,
    pub(super) source_end: Option<Offset>,
    pub(super) heard_at: Option<Instant>,
    /// An end of the source with its time, which the high watermark has yet to reach.
    goal: Option<Completeness>,
    /// Supersedes `MirrorPartitionV1::complete`.
    pub(super) complete: Option<Completeness>,
    /// The last Fetch got OFFSET_OUT_OF_RANGE.
    pub(super) was_out_of_range: bool,
    /// The number of responses in a row with an invalid batch.
    pub(super) invalid_responses: u8,
    /// Since when the source's leader epoch is below that of our last batch.
    pub(super) older_since: Option<Instant>,
    /// The next fetch overlaps the replication of the last append, but waits for the one before.
    last_append: Append,
    previous_append: Append,
    /// How long the source may take to read records that it has.
    read_wait_ms: i32,
    /// When records last arrived.
    pub(super) served_at: Instant,
    /// The wall time at which the mirror last had all of the source's records.
    pub(in crate::mirror) caught_up_ms: Option<i64>,
    /// The source's leader epoch in which all checks have passed.
    pub(in crate::mirror) verified_in: Option<Epoch>,
    pub(in crate::mirror) error: Option<String>,
}

impl Progress {
    pub(super) fn on_new_leadership(&mut self) {
        (self.goal, self.verified_in, self.error) = (None, None, None);
        (self.previous_append, self.last_append) = Default::default();
    }

    /// A new leader of the source may show a stale high watermark in a Fetch, but not in ListOffsets.
    pub(super) fn on_source_end(&mut self, now: Instant, high_watermark: Offset, sent_ms: i64) {
        let end = high_watermark.max(self.listed.end);
        (self.source_end, self.heard_at) = (Some(end), Some(now));
        (self.was_out_of_range, self.error) = (false, None);
        // An earlier goal stays, or a mirror under steady load would never reach one.
        if self.goal.is_none_or(|goal| goal.offset >= end) {
            self.goal = Some(Completeness {
                offset: end,
                time_ms: sent_ms,
            });
        }
    }

    /// Kafka 3.6 and 3.7 cancel a read of tiered records when the request's wait ends, and start it anew for the next request.
    pub(super) fn on_fetch(&mut self, offset: Offset, high_watermark: Offset, is_empty: bool) {
        if high_watermark <= offset {
            self.read_wait_ms = 0;
        } else if is_empty {
            self.read_wait_ms = (2 * self.read_wait_ms).clamp(READ_WAIT_MS_MIN, READ_WAIT_MS_MAX);
        }
    }

    /// Returns the wait that a fetch needs. It delays nothing else, since a source responds as soon as it has read the records.
    pub(in crate::mirror) fn read_wait_ms(&self, offset: Offset) -> i32 {
        let is_behind = Some(offset) < self.source_end || offset < self.listed.end;
        if is_behind { self.read_wait_ms } else { 0 }
    }

    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        if let Some(goal) = self.goal.take_if(|goal| goal.offset <= offset) {
            (self.complete, self.caught_up_ms) = (Some(goal), Some(goal.time_ms));
        }
    }

    pub(super) const fn on_append(&mut self, now: Instant, end: Offset, bytes: usize) {
        self.previous_append = self.last_append;
        self.last_append = Append { end, bytes };
        (self.served_at, self.invalid_responses) = (now, 0);
    }

    /// Returns whether a failed write has taken the last append back, and forgets it.
    pub(super) fn take_lost_append(&mut self, log_end: Offset) -> bool {
        let is_lost = log_end < self.last_append.end;
        if is_lost {
            (self.previous_append, self.last_append) = Default::default();
        }
        is_lost
    }

    pub(super) const fn may_fetch(&self, high_watermark: Offset) -> bool {
        high_watermark >= self.previous_append.end
    }

    /// Returns the size of the appends that end above an offset.
    pub(super) fn bytes_above(&self, offset: Offset) -> usize {
        let appends = [self.previous_append, self.last_append].into_iter();
        let above = appends.filter(|append| append.end > offset);
        above.map(|append| append.bytes).sum()
    }

    pub(in crate::mirror) fn recent_end(&self, now: Instant) -> Option<Offset> {
        let is_recent = |heard_at: Instant| now <= heard_at.plus_millis(RECENT_MS);
        self.source_end
            .filter(|_| self.heard_at.is_some_and(is_recent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Instant = Instant::ORIGIN;

    #[test]
    fn mirror_under_load_is_caught_up_as_of_the_end_that_it_has_reached() {
        let mut progress = Progress::default();
        progress.on_source_end(NOW, 10, 1_000);
        progress.on_source_end(NOW, 20, 2_000);
        progress.on_high_watermark(9);
        assert_eq!(progress.caught_up_ms, None);
        progress.on_high_watermark(15);
        assert_eq!(progress.caught_up_ms, Some(1_000));
    }

    #[test]
    fn stale_high_watermark_and_an_old_end_hide_no_lag() {
        let mut progress = Progress {
            listed: 0..50,
            ..Progress::default()
        };
        progress.on_source_end(NOW, 40, 0);
        assert_eq!(progress.recent_end(NOW), Some(50));
        assert_eq!(progress.recent_end(NOW.plus_millis(RECENT_MS + 1)), None);
    }

    #[test]
    fn wait_grows_while_the_source_withholds_records_and_ends_with_the_backlog() {
        let mut progress = Progress::default();
        progress.on_source_end(NOW, 50, 0);
        let waits = [(); 7].map(|()| {
            progress.on_fetch(10, 50, true);
            progress.read_wait_ms(10) / 1_000
        });
        assert_eq!(waits, [1, 2, 4, 8, 16, 25, 25]);
        progress.on_fetch(10, 50, false);
        assert_eq!([20, 50].map(|at| progress.read_wait_ms(at)), [25_000, 0]);
        progress.on_fetch(50, 50, true);
        assert_eq!(progress.read_wait_ms(20), 0);
    }

    #[test]
    fn at_most_two_appends_are_uncommitted() {
        let mut progress = Progress::default();
        progress.on_append(NOW, 10, 100);
        assert!(progress.may_fetch(0));
        progress.on_append(NOW, 20, 200);
        assert!(!progress.may_fetch(9) && progress.may_fetch(10));
        assert_eq!(
            [0, 10, 20].map(|end| progress.bytes_above(end)),
            [300, 200, 0]
        );
        assert!(progress.take_lost_append(10) && progress.may_fetch(0));
    }
}
