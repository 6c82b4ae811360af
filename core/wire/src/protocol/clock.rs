//! Wall clocks on the fetches of the metadata log. Older releases ignore both fields, and a later one may append to them.
//!
//! A follower's clock travels in `RackId`, which that log does not use. The leader's result is a tagged field of the response.

use bytes::{Buf, BufMut};

use super::balancing::{RawTaggedField, untagged};

/// One node's wall clock, in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockReading {
    pub wall: i64,
    /// What it would show without a recent jump.
    pub steady: i64,
}

impl ClockReading {
    pub fn earliest(self) -> i64 {
        self.wall.min(self.steady)
    }

    pub const fn plus(self, millis: i64) -> Self {
        Self {
            wall: self.wall.saturating_add(millis),
            steady: self.steady.saturating_add(millis),
        }
    }

    pub fn to_rack_id(self) -> String {
        format!("clock {} {}", self.wall, self.steady)
    }

    pub fn from_rack_id(text: &str) -> Option<Self> {
        let mut numbers = text.strip_prefix("clock ")?.split(' ');
        Some(Self {
            wall: numbers.next()?.parse().ok()?,
            steady: numbers.next()?.parse().ok()?,
        })
    }
}

/// The time according to a majority of the clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MajorityTime {
    /// A majority has reached this time, without a recent jump.
    pub reached: i64,
    /// A majority contradicts a clock below `low` or above `high`.
    pub low: i64,
    pub high: i64,
}

impl MajorityTime {
    pub const fn plus(self, millis: i64) -> Self {
        Self {
            reached: self.reached.saturating_add(millis),
            low: self.low.saturating_add(millis),
            high: self.high.saturating_add(millis),
        }
    }

    /// The field is empty while the leader has not heard from a majority.
    pub fn encode(time: Option<Self>) -> Vec<u8> {
        let mut data = Vec::new();
        for number in time.iter().flat_map(|it| [it.reached, it.low, it.high]) {
            data.put_i64(number);
        }
        data
    }

    /// Returns `None` for a response of an older release.
    pub fn decode(fields: &[RawTaggedField]) -> Option<Option<Self>> {
        let mut data = untagged(fields)?;
        let mut read = || {
            let time = Self {
                reached: data.try_get_i64().ok()?,
                low: data.try_get_i64().ok()?,
                high: data.try_get_i64().ok()?,
            };
            (time.low <= time.high).then_some(time)
        };
        Some(read())
    }
}
