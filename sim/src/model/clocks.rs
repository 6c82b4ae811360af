//! True time, and how far the injected clock errors may move an expiry away from it.

use crate::{clock::WALL_START_MS, time::SimTime};

pub(crate) const TOLERANCE: &str = "seedlog.clock.tolerance.ms";
pub(crate) const DEFAULT_TOLERANCE_MS: u64 = 60_000;

pub(crate) const fn true_ms(at: SimTime) -> i64 {
    WALL_START_MS + at.as_millis().cast_signed()
}

/// The largest errors so far that brokers do not guarantee to detect. A run without clock faults has none.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClockErrors {
    pub(crate) tolerance_ms: i64,
    ahead_ms: i64,
    behind_ms: i64,
    /// A wrong clock that comes within the tolerance of another one passes for right.
    has_wrong_clock: bool,
}

impl ClockErrors {
    pub(crate) fn see_undetectable(&mut self, error_ms: i64) {
        self.ahead_ms = self.ahead_ms.max(error_ms);
        self.behind_ms = self.behind_ms.max(-error_ms);
    }

    pub(crate) const fn see_wrong_clock(&mut self) {
        self.has_wrong_clock = true;
    }

    /// Returns the latest time by which anything may expire.
    pub(crate) fn latest_ms(&self, at: SimTime) -> i64 {
        true_ms(at) + self.ahead_ms + i64::from(self.has_wrong_clock) * self.tolerance_ms
    }

    /// Returns the earliest time that a broker may put on a record.
    pub(crate) const fn earliest_ms(&self, at: SimTime) -> i64 {
        true_ms(at) - self.behind_ms - self.tolerance_ms
    }

    /// Whether state that a broker stamped at `since` or later may have outlived `limit_ms` at `now`.
    pub(crate) fn may_expire(&self, since: SimTime, now: SimTime, limit_ms: u64) -> bool {
        let stamp = true_ms(since) - self.behind_ms;
        let slack = i64::from(self.has_wrong_clock) * self.tolerance_ms;
        self.latest_ms(now) - stamp + slack >= limit_ms.cast_signed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_clock_advances_an_expiry_by_the_tolerance_at_most() {
        let mut errors = ClockErrors {
            tolerance_ms: 100,
            ..ClockErrors::default()
        };
        let now = SimTime::from_millis(1_000);
        let oldest = |errors: &ClockErrors| {
            (0..2_000).rfind(|limit| errors.may_expire(SimTime::START, now, *limit))
        };
        assert_eq!(oldest(&errors), Some(1_000));
        errors.see_undetectable(30);
        errors.see_undetectable(-20);
        assert_eq!(oldest(&errors), Some(1_050));
        errors.see_wrong_clock();
        assert_eq!(oldest(&errors), Some(1_250));
    }
}
