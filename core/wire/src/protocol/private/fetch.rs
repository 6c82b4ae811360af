//! The payloads that reuse a field of Fetch where Kafka leaves it unused.
//!
//! Kafka reads no `RackId` for the metadata log, and writes `SnapshotId` only for that log.

use super::{ClockReading, Release};
use crate::{
    ids::Offset,
    protocol::{
        FetchPartitionResponse, FetchRequest, SnapshotId,
        messages::{FetchRequestData, wire::fetch_response::PartitionData},
    },
};

/// What a node reports with each fetch of the metadata log. A release before 0.2.0 reports nothing.
///
/// It is the text `clock WALL STEADY release VERSION LEVEL`, to which a later release may append.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeReport {
    pub clock: Option<ClockReading>,
    pub release: Option<Release>,
}

impl NodeReport {
    pub fn write(self, request: &mut FetchRequestData) {
        let mut text = String::new();
        if let Some(ClockReading { wall, steady }) = self.clock {
            text += &format!("clock {wall} {steady}");
        }
        if let Some(release) = self.release {
            text += &format!(" release {release} {}", release.level_max);
        }
        request.rack_id = text.into();
    }

    pub fn read(request: &FetchRequest) -> Self {
        let text = request.rack_id.as_str();
        Self {
            clock: parse_clock(text),
            release: parse_release(text),
        }
    }
}

fn parse_clock(text: &str) -> Option<ClockReading> {
    let mut numbers = text.strip_prefix("clock ")?.split(' ');
    Some(ClockReading {
        wall: numbers.next()?.parse().ok()?,
        steady: numbers.next()?.parse().ok()?,
    })
}

fn parse_release(text: &str) -> Option<Release> {
    let mut numbers = text.split_once(" release ")?.1.split(['.', ' ']);
    let mut next = || numbers.next()?.parse().ok();
    Some(Release {
        version: [next()?, next()?, next()?],
        level_max: next()?,
    })
}

/// How far the leader's compaction has removed tombstones and markers. A follower gets it while it fetches from below `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RemovalOffset {
    pub end: Offset,
    /// Counts the segment swaps that removed some.
    pub swaps: i32,
}

impl RemovalOffset {
    /// Sets or clears the payload, and returns whether that changes the response.
    #[inline]
    pub fn write(removal: Option<Self>, response: &mut FetchPartitionResponse) -> bool {
        let field = removal.map_or_else(SnapshotId::default, |removal| SnapshotId {
            end_offset: removal.end,
            epoch: removal.swaps,
        });
        std::mem::replace(&mut response.snapshot_id, field) != field
    }

    pub fn read(response: &PartitionData) -> Option<Self> {
        let (end, swaps) = (response.snapshot_id.end_offset, response.snapshot_id.epoch);
        (end > 0).then_some(Self { end, swaps })
    }
}

/// An upper bound of the acknowledged records, which a consumer gets from a replica whose high watermark may be stale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HighWatermarkBound(pub Offset);

impl HighWatermarkBound {
    pub const fn write(self, response: &mut FetchPartitionResponse) {
        response.snapshot_id.end_offset = self.0;
    }

    pub fn read(response: &PartitionData) -> Option<Self> {
        let bound = response.snapshot_id.end_offset;
        (bound >= 0).then_some(Self(bound))
    }
}
