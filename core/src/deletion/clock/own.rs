//! Follows this node's wall clock, and remembers what it would show without a recent jump.
//!
//! Expiry goes by the earlier of the two. A jump back is remembered only so that the clock's return does not count as a jump ahead.

use super::{Limits, millis};
use crate::{
    protocol::private::ClockReading,
    time::{Instant, Now},
};

#[derive(Clone, Copy, Debug)]
pub(super) struct OwnClock {
    pub(super) seen_at: Instant,
    /// Offsets from the monotonic clock.
    pub(super) offsets: ClockReading,
    /// The last jump, while it is remembered.
    jumped_at: Option<Instant>,
}

impl OwnClock {
    pub(super) fn new(now: Now) -> Self {
        let wall = offset(now);
        Self {
            seen_at: now.instant,
            offsets: ClockReading { wall, steady: wall },
            jumped_at: None,
        }
    }

    /// Takes the driver's clocks. `reached` is the offset that a majority has reached.
    pub(super) fn observe(&mut self, now: Now, reached: Option<i64>, limits: Limits) {
        let (wall, before) = (offset(now), self.offsets);
        if limits.differ(wall, before.wall) {
            self.jumped_at = Some(now.instant);
        }
        let is_undone = !limits.differ(wall, before.steady);
        let is_confirmed =
            wall > before.steady && reached.is_some_and(|reached| !limits.is_ahead(wall, reached));
        self.jumped_at.take_if(|at| {
            is_undone || is_confirmed || at.plus_millis(limits.jump_wait_ms) <= now.instant
        });
        self.seen_at = now.instant;
        self.offsets = ClockReading {
            wall,
            steady: self.jumped_at.map_or(wall, |_| before.steady),
        };
    }
}

fn offset(now: Now) -> i64 {
    now.wall.as_millis().saturating_sub(millis(now.instant))
}
