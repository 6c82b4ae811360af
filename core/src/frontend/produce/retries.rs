//! Keeps an idempotent producer's pipelined batches behind one that must be retried.
//!
//! A partition accepts any first sequence from an unknown producer. If batch 0 is rejected just before the partition becomes
//! writable, batch 1 would be appended first and batch 0 could never follow. For a known producer, batch 1 would get
//! OUT_OF_ORDER_SEQUENCE_NUMBER. In both cases it gets batch 0's retriable error instead.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    batch::BatchHeader,
    frontend::TopicRef,
    protocol::{ErrorCode, ProducePartition},
    time::Instant,
};

/// How long a rejection is remembered: the default `request.timeout.ms`. The retry may go to another broker.
const REMEMBERED_MS: u64 = 30_000;
const REMEMBERED_MAX: usize = 10_000;

/// One producer epoch on one partition, which this broker may not know yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Stream {
    producer_id: i64,
    epoch: i16,
    /// A hash keeps entries small. A collision only causes a retry.
    topic_hash: u32,
    partition: i32,
}

/// Identifies a batch of an idempotent producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchId {
    stream: Stream,
    sequence: i32,
}

impl BatchId {
    pub(super) fn of(topic: &TopicRef<'_>, partition: &ProducePartition) -> Option<Self> {
        let header = BatchHeader::read(partition.records.as_ref()?).ok()?;
        header.has_producer_id().then(|| Self {
            stream: Stream {
                producer_id: header.producer_id(),
                epoch: header.producer_epoch(),
                topic_hash: match topic {
                    TopicRef::Name(name) => crc32c::crc32c(name.as_bytes()),
                    TopicRef::Id(id) => crc32c::crc32c(&id.0),
                },
                partition: partition.index,
            },
            sequence: header.base_sequence(),
        })
    }
}

#[derive(Clone, Copy, Debug)]
struct Rejected {
    sequence: i32,
    code: ErrorCode,
    expires: Instant,
}

/// The earliest rejected batch of each stream, until its retry arrives.
#[derive(Debug, Default)]
pub(super) struct ExpectedRetries {
    rejected: BTreeMap<Stream, Rejected>,
    by_expiry: BTreeSet<(Instant, Stream)>,
}

impl ExpectedRetries {
    /// Returns the error of an earlier batch that has not been retried yet. Forgets that batch if `batch` is its retry.
    pub(super) fn on_batch(&mut self, batch: BatchId, now: Instant) -> Option<ErrorCode> {
        let rejected = self.rejected.get(&batch.stream)?;
        // Sequences wrap at 2^31.
        let ahead = batch.sequence.wrapping_sub(rejected.sequence) & i32::MAX;
        if now < rejected.expires && (1..1 << 30).contains(&ahead) {
            return Some(rejected.code);
        }
        self.by_expiry.remove(&(rejected.expires, batch.stream));
        self.rejected.remove(&batch.stream);
        None
    }

    pub(super) fn on_rejected(&mut self, batch: BatchId, code: ErrorCode, now: Instant) {
        let is_retried = matches!(
            code,
            ErrorCode::NotLeaderOrFollower
                | ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::NotEnoughReplicas
                | ErrorCode::ConcurrentTransactions
                | ErrorCode::KafkaStorageError
        );
        if !is_retried || self.on_batch(batch, now).is_some() {
            return;
        }
        if self.rejected.len() >= REMEMBERED_MAX {
            self.forget_oldest();
        }
        let rejected = Rejected {
            sequence: batch.sequence,
            code,
            expires: now.plus_millis(REMEMBERED_MS),
        };
        self.by_expiry.insert((rejected.expires, batch.stream));
        self.rejected.insert(batch.stream, rejected);
    }

    fn forget_oldest(&mut self) {
        if let Some((_, stream)) = self.by_expiry.pop_first() {
            self.rejected.remove(&stream);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(producer_id: i64, sequence: i32) -> BatchId {
        let stream = Stream {
            producer_id,
            epoch: 0,
            topic_hash: 0,
            partition: 0,
        };
        BatchId { stream, sequence }
    }

    /// A retry that goes to the new leader never removes its entry here, so a broker's table fills over time.
    #[test]
    fn full_table_forgets_old_rejections_before_recent_ones() {
        let (mut retries, code) = (ExpectedRetries::default(), ErrorCode::NotLeaderOrFollower);
        for producer_id in 100..50_000 {
            retries.on_rejected(batch(producer_id, 0), code, Instant::ORIGIN);
        }
        assert!(retries.rejected.len() < 20_000);
        let now = Instant::ORIGIN.plus_millis(1_000);
        for producer_id in 1..4 {
            retries.on_rejected(batch(producer_id, 0), code, now);
        }
        for producer_id in 1..4 {
            assert_eq!(retries.on_batch(batch(producer_id, 1), now), Some(code));
        }
    }
}
