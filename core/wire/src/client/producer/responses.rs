//! Completes, retries or fails batches after a Produce response or a lost request.

use std::collections::BTreeMap;

use super::{Failure, InFlightBatch, Outcome, Producer, idempotence::sequencer, queue::Sealed};
use crate::{
    client::network::Loss,
    ids::{TopicPartition, Uuid},
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{ProduceResponseData, wire::produce_response::PartitionProduceResponse},
    },
    time::Timestamp,
};

impl Producer {
    pub(super) fn on_response(
        &mut self,
        requested: Vec<InFlightBatch>,
        version: i16,
        response: ProduceResponseData,
    ) {
        let by_id = version > 12;
        let mut results: BTreeMap<(Vec<u8>, i32), PartitionProduceResponse> = BTreeMap::new();
        for topic in response.responses {
            let key = if by_id {
                Uuid::from(topic.topic_id).0.to_vec()
            } else {
                topic.name.as_bytes().to_vec()
            };
            for partition in topic.partition_responses {
                results.insert((key.clone(), partition.index), partition);
            }
        }
        for one in requested {
            let key = if by_id {
                one.topic_id.0.to_vec()
            } else {
                one.partition.topic.as_str().as_bytes().to_vec()
            };
            let response = results.remove(&(key, one.partition.partition));
            // The batch may have been abandoned before the response arrived.
            let Some(batch) = self.take_in_flight(&one) else {
                continue;
            };
            match response {
                Some(response) => self.on_partition_response(one.partition, batch, &response),
                None => self.retry(one.partition, batch, Failure::ConnectionLost),
            }
        }
    }

    pub(super) fn on_lost(&mut self, requested: Vec<InFlightBatch>, loss: Loss) {
        self.network.refresh.request();
        for one in requested {
            if let Some(mut batch) = self.take_in_flight(&one) {
                batch.last_message = None;
                match loss {
                    Loss::NotSent => batch.transmissions = batch.transmissions.saturating_sub(1),
                    Loss::TimedOut => batch.last_error = ErrorCode::RequestTimedOut,
                    Loss::Disconnected | Loss::Malformed => {
                        batch.last_error = ErrorCode::NetworkException;
                    }
                }
                if self.planted.has(Planted::PRODUCER_RENUMBERS)
                    && let Some(sequencer) = sequencer(&mut self.idempotent, &one.partition)
                {
                    sequencer.on_gap();
                }
                self.retry(one.partition, batch, Failure::ConnectionLost);
            }
        }
    }

    fn take_in_flight(&mut self, requested: &InFlightBatch) -> Option<Sealed> {
        let queue = self.queues.get_mut(&requested.partition)?;
        queue.in_flight.remove(&requested.first)
    }

    fn on_partition_response(
        &mut self,
        partition: TopicPartition,
        mut batch: Sealed,
        response: &PartitionProduceResponse,
    ) {
        let error =
            ErrorCode::from_code(response.error_code).unwrap_or(ErrorCode::UnknownServerError);
        let message = response.error_message.as_ref();
        let message: Option<Box<str>> = message.map(|text| text.as_str().into());
        if let Some(queue) = self.queues.get_mut(&partition) {
            queue.rejection = error.is_error().then(|| (error, message.clone()));
        }
        if error == ErrorCode::None
            || (error == ErrorCode::DuplicateSequenceNumber && batch.stamp.is_some())
        {
            let outcome = Outcome::Delivered {
                base_offset: response.base_offset,
                log_append_time: log_append_time(&batch, response.log_append_time_ms),
                log_start_offset: response.log_start_offset,
            };
            self.report(partition, batch, outcome);
            return;
        }
        batch.last_error = error;
        batch.last_message = message;
        if excludes_write(error) {
            batch.rejections = batch.rejections.saturating_add(1);
        }
        if error == ErrorCode::MessageTooLarge && batch.records.len() > 1 {
            match batch.split(self.config.compression, self.scope.is_some()) {
                Some(halves) => {
                    for half in halves {
                        self.put_back(partition.clone(), half);
                    }
                }
                None => self.finish(partition, batch, Failure::Rejected(error)),
            }
            return;
        }
        if let Some(stamp) = batch.stamp
            && matches!(
                error,
                ErrorCode::OutOfOrderSequenceNumber | ErrorCode::UnknownProducerId
            )
        {
            // Behind an unresolved batch this error is expected, and retrying in order fixes it.
            if stamp.sent_as_oldest
                && let Some(sequencer) = sequencer(&mut self.idempotent, &partition)
            {
                sequencer.on_gap();
            }
            self.retry(partition, batch, Failure::Rejected(error));
            return;
        }
        if !error.is_retriable() {
            self.finish(partition, batch, Failure::Rejected(error));
            return;
        }
        let leader = &response.current_leader;
        if leader.leader_id >= 0 {
            self.network
                .hint_leader(&partition, leader.leader_id, leader.leader_epoch);
        } else {
            self.network.refresh.request();
        }
        self.retry(partition, batch, Failure::Rejected(error));
    }

    /// Sends a batch again later, if that is still allowed.
    fn retry(&mut self, partition: TopicPartition, mut batch: Sealed, failure: Failure) {
        if batch.transmissions > self.config.retries {
            self.finish(partition, batch, failure);
            return;
        }
        let backoff = self.network.retry_backoff();
        let wait = backoff.wait_ms(batch.transmissions, &mut self.network.rng);
        batch.not_before = self.now.plus_millis(wait);
        self.put_back(partition, batch);
    }

    pub(super) fn put_back(&mut self, partition: TopicPartition, batch: Sealed) {
        self.queues.entry(partition).or_default().put_back(batch);
    }

    /// Reports a failed batch.
    pub(super) fn finish(&mut self, partition: TopicPartition, batch: Sealed, failure: Failure) {
        let outcome = if batch.is_unwritten() {
            Outcome::Failed(failure)
        } else {
            Outcome::Unknown(failure)
        };
        self.report(partition, batch, outcome);
    }
}

/// For a duplicate, a broker reports the batch's largest timestamp as the append time even if the topic uses CreateTime.
fn log_append_time(batch: &Sealed, millis: i64) -> Option<Timestamp> {
    let reported = (millis >= 0).then_some(Timestamp::from_millis(millis));
    let may_be_duplicate = batch.stamp.is_some() && batch.transmissions > 1;
    let timestamps = batch.records.iter().map(|record| record.timestamp);
    reported.filter(|_| !(may_be_duplicate && timestamps.max() == reported))
}

/// Returns whether the error proves that the batch was not appended.
///
/// Errors that can follow an append, such as replication or storage failures, must not be listed: a record reported as failed must
/// never appear in the log.
const fn excludes_write(error: ErrorCode) -> bool {
    matches!(
        error,
        ErrorCode::CorruptMessage
            | ErrorCode::MessageTooLarge
            | ErrorCode::InvalidTopicException
            | ErrorCode::RecordListTooLarge
            | ErrorCode::NotEnoughReplicas
            | ErrorCode::InvalidRequiredAcks
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::ClusterAuthorizationFailed
            | ErrorCode::InvalidTimestamp
            | ErrorCode::UnsupportedVersion
            | ErrorCode::InvalidRequest
            | ErrorCode::UnsupportedForMessageFormat
            | ErrorCode::PolicyViolation
            | ErrorCode::UnsupportedCompressionType
            | ErrorCode::InvalidRecord
            | ErrorCode::OutOfOrderSequenceNumber
            | ErrorCode::UnknownProducerId
            | ErrorCode::InvalidProducerEpoch
    )
}
