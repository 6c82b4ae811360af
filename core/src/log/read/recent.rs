//! Tracks the newest writes, which consumers get without a verification: they have not left the page cache yet.

use crate::{ids::Offset, time::Instant};

/// A write counts as recent for at least one period, and for less than two.
pub(super) const PERIOD_MS: u64 = 1_000;

/// The first write of each of the last two periods, oldest first.
#[derive(Debug, Default)]
pub(super) struct RecentWrites([Option<(Offset, Instant)>; 2]);

impl RecentWrites {
    pub(super) fn on_append(&mut self, now: Instant, offset: Offset) {
        let [_, newest] = self.0;
        if newest.is_none_or(|(_, at)| at.plus_millis(PERIOD_MS) <= now) {
            self.0 = [newest, Some((offset, now))];
        }
    }

    pub(super) fn contains(&self, now: Instant, offset: Offset) -> bool {
        let mut periods = self.0.iter().flatten();
        periods.any(|(first, at)| *first <= offset && now < at.plus_millis(2 * PERIOD_MS))
    }
}
