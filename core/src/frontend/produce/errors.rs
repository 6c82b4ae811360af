//! The per-partition errors of a Produce response.

use crate::{
    batch::{BatchError, RejectedRecord},
    log::SequenceError,
    protocol::{ErrorCode, KafkaString, ProducePartitionResponse, RecordError},
    replication::{AppendFailure, AppendRejection},
};

/// The error for a batch that was not appended, or whose outcome is unknown.
#[derive(Debug)]
pub(in crate::frontend) struct ProduceError {
    pub(in crate::frontend) code: ErrorCode,
    message: Option<String>,
    pub(super) records: Vec<RejectedRecord>,
    log_start: i64,
}

impl ProduceError {
    pub(in crate::frontend) const fn code(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
            records: Vec::new(),
            log_start: -1,
        }
    }

    pub(in crate::frontend) fn into_response(self, index: i32) -> ProducePartitionResponse {
        let record = |rejected: RejectedRecord| RecordError {
            batch_index: rejected.batch_index,
            message: Some(KafkaString::from(rejected.reason.to_string())),
        };
        ProducePartitionResponse {
            index,
            error_code: self.code,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: self.log_start,
            record_errors: self.records.into_iter().map(record).collect(),
            error_message: self.message.map(KafkaString::from),
            ..ProducePartitionResponse::default()
        }
    }

    pub(super) fn of_verification(error: ErrorCode) -> Self {
        let (code, message) = match error {
            // Producers do not expect coordinator errors here, but all retry this code.
            ErrorCode::CoordinatorLoadInProgress => (
                ErrorCode::NotEnoughReplicas,
                "The coordinator could not confirm that the partition is in the transaction.",
            ),
            ErrorCode::InvalidTxnState => {
                (error, "The partition was not added to the transaction.")
            }
            _ => return Self::code(error),
        };
        Self {
            message: Some(message.to_owned()),
            ..Self::code(code)
        }
    }

    pub(super) fn of_mirror() -> Self {
        Self {
            message: Some("The topic is a read-only mirror until it is promoted.".to_owned()),
            ..Self::code(ErrorCode::PolicyViolation)
        }
    }

    pub(super) fn of_sequence(error: SequenceError, log_start: i64) -> Self {
        let code = match error {
            SequenceError::StaleEpoch { .. } => ErrorCode::InvalidProducerEpoch,
            SequenceError::OpenTransaction => ErrorCode::InvalidTxnState,
            SequenceError::OutOfOrder { .. } => ErrorCode::OutOfOrderSequenceNumber,
        };
        Self {
            message: Some(error.to_string()),
            log_start,
            ..Self::code(code)
        }
    }

    /// Maps a validation error. As in Kafka, it includes the log start offset once the bytes have parsed as a batch.
    pub(super) fn of_batch(error: BatchError, log_start: i64) -> Self {
        let is_batch = !matches!(
            error,
            BatchError::NoBatch | BatchError::MultipleBatches | BatchError::OldMagic { .. }
        );
        let rejection = Self::from(error);
        let names_start = matches!(
            rejection.code,
            ErrorCode::InvalidRecord | ErrorCode::InvalidTimestamp
        );
        if is_batch && names_start {
            Self {
                log_start,
                ..rejection
            }
        } else {
            rejection
        }
    }

    /// Maps a rejected append. As in Kafka, NOT_ENOUGH_REPLICAS includes the log start offset.
    pub(in crate::frontend) fn of_append(rejection: AppendRejection, log_start: i64) -> Self {
        match rejection {
            AppendRejection::NotLeader => Self::code(ErrorCode::NotLeaderOrFollower),
            AppendRejection::NotEnoughReplicas => Self {
                log_start,
                ..Self::code(ErrorCode::NotEnoughReplicas)
            },
            AppendRejection::Offline | AppendRejection::Log(_) => {
                Self::code(ErrorCode::KafkaStorageError)
            }
        }
    }
}

impl From<AppendFailure> for ProduceError {
    fn from(failure: AppendFailure) -> Self {
        match failure {
            AppendFailure::NoSpace => Self {
                message: Some(
                    "The broker's disk is full; writes resume when space is freed.".to_owned(),
                ),
                ..Self::code(ErrorCode::KafkaStorageError)
            },
            AppendFailure::NotWritten | AppendFailure::Offline => {
                Self::code(ErrorCode::KafkaStorageError)
            }
            AppendFailure::NotLeader | AppendFailure::Deleted => {
                Self::code(ErrorCode::NotLeaderOrFollower)
            }
        }
    }
}

impl From<BatchError> for ProduceError {
    fn from(error: BatchError) -> Self {
        let code =
            ErrorCode::from_code(error.kafka_code()).unwrap_or(ErrorCode::UnknownServerError);
        Self {
            code,
            message: Some(error.to_string()),
            records: error.rejected_records().to_vec(),
            log_start: -1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_not_enough_replicas_includes_the_log_start_offset() {
        let start = |rejection| {
            ProduceError::of_append(rejection, 7)
                .into_response(0)
                .log_start_offset
        };
        assert_eq!(start(AppendRejection::NotEnoughReplicas), 7);
        assert_eq!(start(AppendRejection::NotLeader), -1);
        assert_eq!(start(AppendRejection::Offline), -1);
    }
}
