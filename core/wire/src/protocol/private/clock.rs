//! Wall clocks on the fetches of the metadata log. A follower's is part of its [`NodeReport`](super::NodeReport).

use bytes::{Buf, BufMut, Bytes};

use super::Payload;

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
}

/// The quorum leader's response to a clock; `None` while it has not heard from a majority. A later release may append fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaderTime(pub Option<MajorityTime>);

impl Payload for LeaderTime {
    fn encode(&self) -> Bytes {
        let mut data = Vec::new();
        if let Some(time) = self.0 {
            data.put_i64(time.reached);
            data.put_i64(time.low);
            data.put_i64(time.high);
        }
        data.into()
    }

    fn decode(mut data: Bytes) -> Option<Self> {
        let mut read = || {
            let time = MajorityTime {
                reached: data.try_get_i64().ok()?,
                low: data.try_get_i64().ok()?,
                high: data.try_get_i64().ok()?,
            };
            (time.low <= time.high).then_some(time)
        };
        Some(Self(read()))
    }
}
