//! Encodes Fetch responses, versions 4 to 18, with gaps for zero-copy records.
//!
//! Records are ranges of segment files or slices of the tail. The encoder needs only their lengths.

use bytes::Bytes;
use kacrab_protocol::{KafkaString, KafkaUuid};

use super::{
    ApiKey, EncodeError, ErrorCode, FRAME_PREFIX_BYTES, LeaderIdAndEpoch, NodeEndpoint, SmallArray,
    messages::FetchResponseData,
    private::{CarriedBy, LeaderTime, Payload},
    sink::{Head, HotMessage, Sink},
};

/// A Fetch response, with placeholders for its records.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FetchResponse {
    /// How long the client is throttled.
    pub throttle_time_ms: i32,
    /// The error of the whole request; written from version 7.
    pub error_code: ErrorCode,
    /// The fetch session, or 0; written from version 7.
    pub session_id: i32,
    /// The results by topic.
    pub topics: SmallArray<FetchTopicResponse>,
    /// Where the leaders named in `current_leader` are; written from version 16.
    pub node_endpoints: Vec<NodeEndpoint>,
}

/// The part of a Fetch response for one topic.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FetchTopicResponse {
    /// The topic's name, written up to version 12.
    pub topic: KafkaString,
    /// The topic's id, written from version 13.
    pub topic_id: KafkaUuid,
    /// The results by partition.
    pub partitions: SmallArray<FetchPartitionResponse>,
}

/// The part of a Fetch response for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct FetchPartitionResponse {
    /// The partition.
    pub partition_index: i32,
    /// The error, or none.
    pub error_code: ErrorCode,
    /// The high watermark, or -1.
    pub high_watermark: i64,
    /// The last stable offset, or -1.
    pub last_stable_offset: i64,
    /// The log start offset, or -1; written from version 5.
    pub log_start_offset: i64,
    /// Where the follower's log diverges; written from version 12.
    pub diverging_epoch: EpochEndOffset,
    /// The leader hint; written from version 12.
    pub current_leader: LeaderIdAndEpoch,
    /// The snapshot to fetch instead; written from version 12.
    pub snapshot_id: SnapshotId,
    /// Aborted transactions, null under READ_UNCOMMITTED.
    pub aborted_transactions: Option<Vec<AbortedTransaction>>,
    /// The replica to read from, or -1; written from version 11.
    pub preferred_read_replica: i32,
    /// The records; null is not the same as empty.
    pub records: Option<FetchRecords>,
}

/// A placeholder for one partition's records in a Fetch response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FetchRecords {
    /// The caller's own number for these records, handed back in [`FramePart::Records`].
    pub slot: u32,
    /// The size of the records in bytes.
    pub len: usize,
}

/// The largest epoch that leader and follower share, and where it ends at the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEndOffset {
    /// The epoch, or -1.
    pub epoch: i32,
    /// Its end offset, or -1.
    pub end_offset: i64,
}

/// A snapshot of the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotId {
    /// The offset it ends at, or -1.
    pub end_offset: i64,
    /// The epoch of its last record, or -1.
    pub epoch: i32,
}

/// A transaction whose records a consumer has to skip.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The producer.
    pub producer_id: i64,
    /// The first offset of the transaction.
    pub first_offset: i64,
}

impl Default for EpochEndOffset {
    fn default() -> Self {
        Self {
            epoch: -1,
            end_offset: -1,
        }
    }
}

impl Default for SnapshotId {
    fn default() -> Self {
        Self {
            end_offset: -1,
            epoch: -1,
        }
    }
}

impl Default for FetchPartitionResponse {
    /// Records are empty rather than null, as in Kafka.
    fn default() -> Self {
        Self {
            partition_index: 0,
            error_code: ErrorCode::None,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start_offset: -1,
            diverging_epoch: EpochEndOffset::default(),
            current_leader: LeaderIdAndEpoch::default(),
            snapshot_id: SnapshotId::default(),
            aborted_transactions: None,
            preferred_read_replica: -1,
            records: Some(FetchRecords::default()),
        }
    }
}

/// An encoded Fetch or ShareFetch response, as parts to send in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FetchFrame {
    /// Encoded fields alternating with records; the first part starts with the length prefix.
    pub parts: Vec<FramePart>,
    /// The bytes of all parts together.
    pub len: usize,
}

/// A part of an encoded Fetch response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FramePart {
    /// Encoded response fields; all such parts share one buffer.
    Head(Bytes),
    /// A gap that the caller fills with exactly the declared number of record bytes.
    Records(FetchRecords),
}

/// Encodes a Fetch response, leaving gaps for its records.
///
/// # Errors
///
/// Returns an [`EncodeError`] for an unknown version or a response above 2 GiB.
pub fn encode_fetch_response(
    version: i16,
    correlation_id: i32,
    response: &FetchResponse,
) -> Result<FetchFrame, EncodeError> {
    encode_with_time(version, correlation_id, response, None)
}

/// Like [`encode_fetch_response`], with the quorum leader's time.
pub fn encode_with_time(
    version: i16,
    correlation_id: i32,
    response: &FetchResponse,
    time: Option<LeaderTime>,
) -> Result<FetchFrame, EncodeError> {
    WithTime(response, time)
        .frame(version, correlation_id)
        .map(FetchFrame::split)
}

impl FetchFrame {
    pub(super) fn split(head: Head) -> Self {
        let buffer = Bytes::from(head.buffer);
        let mut len = buffer.len();
        let mut parts = Vec::with_capacity(head.gaps.len() * 2 + 1);
        let mut from = 0;
        for (at, records) in head.gaps {
            // Gaps are never adjacent: a partition's fields precede its records.
            parts.push(FramePart::Head(buffer.slice(from..at)));
            parts.push(FramePart::Records(records));
            len += records.len;
            from = at;
        }
        if from < buffer.len() {
            parts.push(FramePart::Head(buffer.slice(from..)));
        }
        debug_assert!(len > FRAME_PREFIX_BYTES, "a frame is more than its prefix");
        Self { parts, len }
    }
}

struct WithTime<'a>(&'a FetchResponse, Option<LeaderTime>);

impl HotMessage for WithTime<'_> {
    const API: ApiKey = ApiKey::Fetch;

    fn write<S: Sink>(&self, sink: &mut S, version: i16) -> Result<(), EncodeError> {
        let Self(response, time) = *self;
        sink.i32(response.throttle_time_ms);
        if version >= 7 {
            sink.i16(response.error_code.code());
            sink.i32(response.session_id);
        }
        sink.length("Responses", Some(response.topics.len()))?;
        for topic in &response.topics {
            if version >= 13 {
                sink.uuid(topic.topic_id);
            } else {
                sink.string("Topic", &topic.topic)?;
            }
            sink.length("Partitions", Some(topic.partitions.len()))?;
            for partition in &topic.partitions {
                partition.write(sink, version)?;
            }
            sink.no_tags();
        }
        if !sink.flexible() {
            return Ok(());
        }
        let has_endpoints = version >= 16 && !response.node_endpoints.is_empty();
        sink.varint(u32::from(has_endpoints) + u32::from(time.is_some()));
        if has_endpoints {
            sink.tag(0, |sink| {
                NodeEndpoint::write_all(&response.node_endpoints, sink)
            })?;
        }
        time.map_or(Ok(()), |time| {
            sink.tag(<LeaderTime as CarriedBy<FetchResponseData>>::TAG, |sink| {
                sink.bytes(&time.encode());
                Ok(())
            })
        })
    }
}

impl FetchPartitionResponse {
    fn write<S: Sink>(&self, sink: &mut S, version: i16) -> Result<(), EncodeError> {
        sink.i32(self.partition_index);
        sink.i16(self.error_code.code());
        sink.i64(self.high_watermark);
        sink.i64(self.last_stable_offset);
        if version >= 5 {
            sink.i64(self.log_start_offset);
        }
        let aborted = self.aborted_transactions.as_deref();
        sink.length("AbortedTransactions", aborted.map(<[_]>::len))?;
        for transaction in aborted.unwrap_or_default() {
            sink.i64(transaction.producer_id);
            sink.i64(transaction.first_offset);
            sink.no_tags();
        }
        if version >= 11 {
            sink.i32(self.preferred_read_replica);
        }
        sink.length("Records", self.records.map(|records| records.len))?;
        if let Some(records) = self.records.filter(|records| records.len > 0) {
            sink.gap(records);
        }
        if version >= 12 {
            self.write_tags(sink)
        } else {
            Ok(())
        }
    }

    fn write_tags<S: Sink>(&self, sink: &mut S) -> Result<(), EncodeError> {
        let diverging = self.diverging_epoch != EpochEndOffset::default();
        let leader = self.current_leader != LeaderIdAndEpoch::default();
        let snapshot = self.snapshot_id != SnapshotId::default();
        sink.varint(u32::from(diverging) + u32::from(leader) + u32::from(snapshot));
        if diverging {
            sink.tag(0, |sink| {
                sink.i32(self.diverging_epoch.epoch);
                sink.i64(self.diverging_epoch.end_offset);
                sink.no_tags();
                Ok(())
            })?;
        }
        if leader {
            sink.tag(1, |sink| {
                self.current_leader.write(sink);
                Ok(())
            })?;
        }
        if snapshot {
            sink.tag(2, |sink| {
                sink.i64(self.snapshot_id.end_offset);
                sink.i32(self.snapshot_id.epoch);
                sink.no_tags();
                Ok(())
            })?;
        }
        Ok(())
    }
}
