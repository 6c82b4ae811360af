//! Decodes the Fetch response of another cluster in bounded memory. The wire crate would expand a hostile one many times over.

use bytes::Bytes;

use super::{
    ApiKey, DecodeLimits, KafkaString, Listener,
    reader::{Read, Reader},
};
use crate::ids::{Offset, Uuid};

pub const TOPIC_ID_SINCE: i16 = 13;

#[derive(Debug)]
pub struct SourceFetch {
    pub throttle_ms: i32,
    pub partitions: Vec<SourceRecords>,
}

#[derive(Debug)]
pub struct SourceRecords {
    /// The name is empty or the id zero, depending on the version.
    pub topic: (KafkaString, Uuid),
    pub index: i32,
    pub error: i16,
    pub high_watermark: Offset,
    pub log_start: Offset,
    pub records: Bytes,
}

impl SourceFetch {
    pub fn decode(version: i16, frame: &Bytes) -> Option<Self> {
        let limits = DecodeLimits::new(Listener::Broker);
        let mut reader = Reader::new(frame, 0, ApiKey::Fetch.is_flexible(version), &limits);
        Self::read(&mut reader, version).ok()
    }

    fn read(reader: &mut Reader<'_>, version: i16) -> Read<Self> {
        reader.i32("CorrelationId")?;
        reader.skip_tags()?;
        let throttle_ms = reader.i32("ThrottleTimeMs")?;
        // An error of the whole response leaves it without partitions.
        reader.skip("ErrorCode, SessionId", if version >= 7 { 6 } else { 0 })?;
        let mut partitions = Vec::new();
        for _ in 0..reader.count("Responses", 0)? {
            let topic = if version >= TOPIC_ID_SINCE {
                (KafkaString::default(), reader.uuid("TopicId")?.into())
            } else {
                (reader.string("Topic")?, Uuid::ZERO)
            };
            for _ in 0..reader.count("Partitions", size_of::<SourceRecords>())? {
                let (index, error) = (reader.i32("PartitionIndex")?, reader.i16("ErrorCode")?);
                let high_watermark = reader.i64("HighWatermark")?;
                reader.i64("LastStableOffset")?;
                let log_start = if version >= 5 {
                    reader.i64("LogStartOffset")?
                } else {
                    -1
                };
                for _ in 0..reader
                    .nullable_count("AbortedTransactions", 0)?
                    .unwrap_or(0)
                {
                    reader.skip("AbortedTransaction", 16)?;
                    reader.skip_tags()?;
                }
                reader.skip("PreferredReadReplica", if version >= 11 { 4 } else { 0 })?;
                let records = reader.nullable_bytes("Records")?.unwrap_or_default();
                reader.skip_tags()?;
                let topic = topic.clone();
                partitions.push(SourceRecords {
                    topic,
                    index,
                    error,
                    high_watermark,
                    log_start,
                    records,
                });
            }
            reader.skip_tags()?;
        }
        Ok(Self {
            throttle_ms,
            partitions,
        })
    }
}
