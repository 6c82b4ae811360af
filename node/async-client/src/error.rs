//! The errors of the async client.

use seedlog_wire::{
    client::{ApiError, ConsumeFault, Failure, RequestError, SendError, TransactionError},
    ids::TopicPartition,
    protocol::ErrorCode,
};

/// The result of a client call.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why a call failed. The client has already retried every retriable error.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// A setting or an argument is invalid.
    #[error("{0}")]
    Invalid(String),
    /// The producer did not accept a record.
    #[error(transparent)]
    Record(#[from] SendError),
    /// The record is not in the log.
    #[error("the record was not written: {0}")]
    NotWritten(Failure),
    /// The record may be in the log.
    #[error("the record was not acknowledged, but may have been written: {0}")]
    MaybeWritten(Failure),
    /// A partition cannot be read.
    #[error("cannot read {0}: {1}")]
    Unreadable(TopicPartition, ConsumeFault),
    /// The messages belong to an earlier assignment. The consumer remains usable.
    #[error("the group rebalanced before the commit; the messages may be delivered again")]
    Rebalanced,
    /// The transaction is aborted, or can only abort. The producer can begin another.
    #[error("the transaction cannot commit: {0}")]
    Aborted(TransactionError),
    /// A broker rejected a request, or does not support it.
    #[error(transparent)]
    Request(RequestError),
    /// The call timed out; it may still take effect.
    #[error("timed out: {0}")]
    TimedOut(String),
    /// The client was closed, its runtime has stopped, or authentication failed.
    #[error("the client is closed: {0}")]
    Closed(String),
}

impl Error {
    /// Returns the error code with which a broker rejected the call, if one did.
    #[must_use]
    pub const fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Request(RequestError::Rejected(error))
            | Self::Aborted(TransactionError::Request(RequestError::Rejected(error))) => {
                Some(error.code)
            }
            Self::NotWritten(Failure::Rejected(code) | Failure::NoSuchPartition(code))
            | Self::MaybeWritten(Failure::Rejected(code))
            | Self::Aborted(TransactionError::Delivery(Failure::Rejected(code)))
            | Self::Unreadable(_, ConsumeFault::Rejected(code)) => Some(*code),
            _ => None,
        }
    }

    pub(crate) const fn rejected(code: ErrorCode, message: String) -> Self {
        Self::Request(RequestError::Rejected(ApiError {
            code,
            message: Some(message),
        }))
    }
}

impl From<RequestError> for Error {
    fn from(error: RequestError) -> Self {
        match error {
            RequestError::TimedOut(None) => Self::TimedOut("no response".to_owned()),
            RequestError::TimedOut(Some(last)) => Self::TimedOut(format!("last error: {last}")),
            RequestError::Unencodable(_) => Self::Invalid(error.to_string()),
            error => Self::Request(error),
        }
    }
}
