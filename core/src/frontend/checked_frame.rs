//! Produce requests whose batches a driver has decompressed and checked on another thread.
//!
//! The result depends only on the request's bytes, and saves work without changing any response.

use bytes::Bytes;

use crate::{
    batch::{BatchHeader, CompressionType, Prevalidated, Validator},
    protocol::{ApiKey, DecodeLimits, Listener, RequestBody, decode_request},
};

/// The memory budget does not count the result of a check, which must therefore be small beside its batch.
const UNCOMPRESSED_BYTES_MIN: usize = 512;

/// A Produce request and the results of checking its batches, for [`Call::CheckedFrame`](crate::broker::Call::CheckedFrame).
#[derive(Clone, Debug)]
pub struct CheckedFrame {
    frame: Bytes,
    /// The records of each partition to check, in the order of the frame.
    batches: Vec<(Bytes, Option<Prevalidated>)>,
    budget: usize,
}

impl CheckedFrame {
    /// Decodes a frame; `None` unless it is a Produce request with at least `bytes_min` of compressed batches.
    #[must_use]
    pub fn decode(frame: &Bytes, bytes_min: usize) -> Option<Self> {
        let request = Self::select(frame, is_compressed)?;
        let sizes = request.batches.iter().map(|(records, _)| records.len());
        (sizes.sum::<usize>() >= bytes_min).then_some(request)
    }

    /// As [`Self::decode`], with all batches that are worth checking, compressed or not.
    #[must_use]
    pub fn decode_all(frame: &Bytes) -> Option<Self> {
        Self::select(frame, |records| {
            records.len() >= UNCOMPRESSED_BYTES_MIN || is_compressed(records)
        })
    }

    fn select(frame: &Bytes, is_selected: fn(&[u8]) -> bool) -> Option<Self> {
        if !frame.starts_with(&ApiKey::Produce.key().to_be_bytes()) {
            return None;
        }
        let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
        let RequestBody::Produce(request) = request.body else {
            return None;
        };
        let topics = request.topics.iter();
        let partitions = topics.flat_map(|topic| topic.partitions.iter());
        let mut batches = Vec::new();
        for records in partitions.filter_map(|partition| partition.records.as_ref()) {
            if is_selected(records) {
                batches.push((records.clone(), None));
            }
        }
        batches.shrink_to_fit();
        (!batches.is_empty()).then(|| Self {
            frame: frame.clone(),
            batches,
            budget: 0,
        })
    }

    /// Checks batches until they have decompressed to `bytes_max`. The broker validates the rest, and any flawed one.
    pub fn prevalidate(&mut self, validator: &mut Validator, bytes_max: usize) {
        let mut steps = self.prevalidation(bytes_max);
        while steps.check_next(validator).is_some() {}
    }

    /// As [`Self::prevalidate`], one batch at a time.
    pub fn prevalidation(&mut self, bytes_max: usize) -> Prevalidation<'_> {
        self.budget = bytes_max;
        Prevalidation {
            batches: self.batches.iter_mut(),
            bytes_left: bytes_max,
        }
    }

    /// Returns the request, without its length prefix.
    #[must_use]
    pub const fn frame(&self) -> &Bytes {
        &self.frame
    }

    /// Returns the `bytes_max` with which a replay gets the same results.
    pub(crate) const fn budget(&self) -> usize {
        self.budget
    }

    /// Finds a batch by its address, because authorization may have removed others from the request.
    pub(super) fn get(&self, records: &Bytes) -> Option<&Prevalidated> {
        let address = |bytes: &Bytes| (bytes.as_ptr(), bytes.len());
        let found = self
            .batches
            .binary_search_by_key(&address(records), |(it, _)| address(it));
        self.batches[found.ok()?].1.as_ref()
    }
}

fn is_compressed(records: &[u8]) -> bool {
    let codec = BatchHeader::read(records).map(|header| header.attributes().codec());
    codec.is_ok_and(|codec| codec != Some(CompressionType::None))
}

/// The batches of a request that are still to be checked.
#[derive(Debug)]
pub struct Prevalidation<'a> {
    batches: std::slice::IterMut<'a, (Bytes, Option<Prevalidated>)>,
    bytes_left: usize,
}

impl Prevalidation<'_> {
    /// Checks one batch, if one is left. Returns the bytes that it read and decompressed.
    pub fn check_next(&mut self, validator: &mut Validator) -> Option<usize> {
        let (records, result) = self.batches.next()?;
        let before = self.bytes_left;
        *result = validator.prevalidate(records, &mut self.bytes_left);
        Some(records.len() + (before - self.bytes_left))
    }
}

/// A frame on its way to its handler.
#[derive(Debug)]
pub(crate) struct RequestFrame {
    pub(crate) bytes: Bytes,
    /// The results for its batches, if the driver has checked them.
    pub(super) checked: Option<Box<CheckedFrame>>,
}

impl From<Bytes> for RequestFrame {
    fn from(bytes: Bytes) -> Self {
        Self {
            bytes,
            checked: None,
        }
    }
}

impl From<Box<CheckedFrame>> for RequestFrame {
    fn from(checked: Box<CheckedFrame>) -> Self {
        Self {
            bytes: checked.frame.clone(),
            checked: Some(checked),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::{
        encode_request,
        messages::wire::produce_request::{
            PartitionProduceData, ProduceRequestData, TopicProduceData,
        },
    };

    fn frame(sizes: &[usize]) -> Bytes {
        let partition = |size: &usize| PartitionProduceData {
            records: Some(vec![0; *size].into()),
            ..Default::default()
        };
        let request = ProduceRequestData {
            topic_data: vec![TopicProduceData {
                partition_data: sizes.iter().map(partition).collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        encode_request(9, 0, "test", &request).unwrap().slice(4..)
    }

    #[test]
    fn small_entries_get_no_result_to_hold() {
        assert!(CheckedFrame::decode_all(&frame(&[0; 1000])).is_none());
        let mixed = frame(&[0, UNCOMPRESSED_BYTES_MIN, UNCOMPRESSED_BYTES_MIN - 1]);
        assert_eq!(CheckedFrame::decode_all(&mixed).unwrap().batches.len(), 1);
        assert!(CheckedFrame::decode(&mixed, 0).is_none());
    }
}
