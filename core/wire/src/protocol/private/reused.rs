//! The payloads that reuse one of Kafka's own fields. Each type here has a row in the table. Add none: use a tagged field or an API key.
//!
//! In a Fetch, Kafka reads no `RackId` for the metadata log, and writes `SnapshotId` only for that log.

use super::{ClockReading, Release};
use crate::{
    ids::{NodeId, Offset, Uuid},
    protocol::{
        ErrorCode, FetchPartitionResponse, FetchRequest, SnapshotId,
        messages::{
            BrokerRegistrationResponseData, FetchRequestData, wire::fetch_response::PartitionData,
        },
    },
};

/// What a node reports with each fetch of the metadata log.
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

/// The epoch that a rejected registration must name as its [`ReplacedEpoch`](super::ReplacedEpoch). Kafka sets no `BrokerEpoch` beside an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CurrentEpoch(pub i64);

impl CurrentEpoch {
    pub fn to_response(self) -> BrokerRegistrationResponseData {
        BrokerRegistrationResponseData::default()
            .with_error_code(ErrorCode::StaleBrokerEpoch.code())
            .with_broker_epoch(self.0)
    }

    /// Reads a response that has the error STALE_BROKER_EPOCH.
    pub const fn read(response: &BrokerRegistrationResponseData) -> Self {
        Self(response.broker_epoch)
    }
}

/// Stands for a directory in which a replica had an I/O error, and so probably has all its records. Needs feature level 4.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IoErrorMarker {
    pub directory: Uuid,
}

impl IoErrorMarker {
    /// Returns the id that replaces the directory's in the request, and then in the metadata. Encoding that id gives the directory back.
    pub const fn encode(self) -> Uuid {
        Uuid((!u128::from_be_bytes(self.directory.0) ^ 1).to_be_bytes())
    }
}

/// The client id with which a broker's coordinators call other brokers, for example to look up offsets or write dead letters.
///
/// Any client can choose this id, so it grants nothing without ClusterAction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CoordinatorClientId(pub NodeId);

impl CoordinatorClientId {
    pub fn encode(self) -> String {
        format!("broker-{}-txn", self.0)
    }

    #[inline]
    pub fn matches(client_id: &[u8]) -> bool {
        client_id.starts_with(b"broker-") && client_id.ends_with(b"-txn")
    }
}

/// Replaces the state of a share partition by one without a start offset. Kafka's -1 keeps an existing state here.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareStateReset;

impl ShareStateReset {
    pub const START_OFFSET: Offset = -2;
}
