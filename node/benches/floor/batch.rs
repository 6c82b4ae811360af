//! Pre-encoded Produce requests.

use bytes::Bytes;
use seedlog_core::protocol::{
    KafkaString, encode_request,
    messages::wire::produce_request::{PartitionProduceData, ProduceRequestData, TopicProduceData},
};
use seedlog_test_support::{data::now_ms, load};

/// A Produce request and the position of its batch. The partition index is a few bytes before the batch.
#[derive(Clone, Debug)]
pub(crate) struct Request {
    pub(crate) bytes: Bytes,
    pub(crate) batch_at: usize,
}

impl Request {
    /// Makes a request of about `request_bytes` for one partition, in records of one kibibyte.
    pub(crate) fn new(request_bytes: usize, partition: usize, acks: i16) -> Self {
        Self::for_partitions(&batch(request_bytes), &[partition], acks)
    }

    /// Makes a request with the same batch for each partition.
    pub(crate) fn for_partitions(batch: &Bytes, partitions: &[usize], acks: i16) -> Self {
        let data = |partition: &usize| PartitionProduceData {
            index: i32::try_from(*partition).unwrap(),
            records: Some(batch.clone()),
            ..Default::default()
        };
        let request = ProduceRequestData {
            acks,
            timeout_ms: 30_000,
            topic_data: vec![TopicProduceData {
                name: KafkaString::from(TOPIC.to_owned()),
                partition_data: partitions.iter().map(data).collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let bytes = encode_request(PRODUCE_VERSION, 1, "bench", &request).unwrap();
        let batch_at = bytes
            .windows(batch.len())
            .position(|window| window == &batch[..])
            .expect("the batch is in the request");
        Self { bytes, batch_at }
    }
}

/// Makes a batch whose request is about `request_bytes` long.
pub(crate) fn batch(request_bytes: usize) -> Bytes {
    load::batch(request_bytes, now_ms()).into()
}

pub(crate) fn batch_bytes(batch: &[u8]) -> usize {
    12 + u32::from_be_bytes(batch[8..12].try_into().unwrap()) as usize
}

pub(crate) const TOPIC: &str = "bench";
pub(crate) const PRODUCE_VERSION: i16 = 8;
