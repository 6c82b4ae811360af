//! How a group's offset lies within what a partition retains.

use std::ops::Range;

use crate::{ids::Offset, time::Timestamp};

/// Records count as expiring during the last fifth of their retention time.
const EXPIRING_DIVISOR: i64 = 5;

/// The offsets of a partition that decide what a group has lost, or soon will.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retained {
    start: Offset,
    /// The offsets below it are expiring.
    fresh_start: Offset,
}

impl Retained {
    /// `lookup` is the offset that ListOffsets has found for [`Self::expiring_before`], if the topic has a retention time.
    #[must_use]
    pub const fn new(log: Range<Offset>, lookup: Option<Offset>) -> Self {
        let fresh_start = match lookup {
            None => log.start,
            // No record is that young.
            Some(..0) => log.end,
            Some(offset) => offset,
        };
        Self {
            start: log.start,
            fresh_start,
        }
    }

    /// Returns the time before which records are expiring.
    #[must_use]
    pub const fn expiring_before(now: Timestamp, retention_ms: i64) -> Timestamp {
        let age_ms = retention_ms - retention_ms / EXPIRING_DIVISOR;
        let millis = now.as_millis().saturating_sub(age_ms);
        // A negative time would select another kind of lookup.
        Timestamp::from_millis(if millis < 0 { 0 } else { millis })
    }

    /// Returns how many offsets were deleted before the group read them.
    #[must_use]
    pub fn lost(self, committed: Offset) -> i64 {
        self.start.saturating_sub(committed).max(0)
    }

    /// Returns how many unread offsets are about to be deleted.
    #[must_use]
    pub fn expiring(self, committed: Offset) -> i64 {
        let unread = committed.max(self.start);
        self.fresh_start.saturating_sub(unread).max(0)
    }
}
