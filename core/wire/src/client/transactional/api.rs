//! The settings, events and errors of a transactional producer.

use crate::client::{DeliveryReport, Failure, RequestError, SendError};

/// Settings of a transactional producer, with Kafka's defaults.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionConfig {
    /// The identity that outlives the process (`transactional.id`). A new producer with the same id fences this one.
    pub transactional_id: String,
    /// The age at which the coordinator aborts a transaction (`transaction.timeout.ms`).
    pub transaction_timeout_ms: u64,
    /// Whether to use the protocol of KIP-890 if the cluster's `transaction.version` is at least 2.
    pub allow_v2: bool,
}

impl TransactionConfig {
    /// Returns the defaults for an id.
    #[must_use]
    pub fn new(transactional_id: &str) -> Self {
        Self {
            transactional_id: transactional_id.to_owned(),
            transaction_timeout_ms: 60_000,
            allow_v2: true,
        }
    }
}

/// The consumer whose offsets a transaction commits.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupMetadata {
    pub(super) group_id: String,
    pub(super) member_id: String,
    pub(super) generation: i32,
}

impl GroupMetadata {
    /// A consumer that assigns its own partitions.
    #[must_use]
    pub fn standalone(group_id: &str) -> Self {
        Self::member(group_id, "", -1)
    }

    /// A member, as [`GroupEvent::Assigned`](crate::client::GroupEvent::Assigned) names it. The transaction aborts if the generation
    /// has ended (KIP-447).
    #[must_use]
    pub fn member(group_id: &str, member_id: &str, generation: i32) -> Self {
        Self {
            group_id: group_id.to_owned(),
            member_id: member_id.to_owned(),
            generation,
        }
    }
}

/// An event of a [`TransactionalProducer`](super::TransactionalProducer).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionEvent {
    /// A transaction may begin. Emitted once earlier producers with this id are fenced, and after every transaction.
    Ready,
    /// The outcome of a batch. Records that an abort overtakes fail with TRANSACTION_ABORTABLE.
    Delivery(DeliveryReport),
    /// The transaction is committed.
    Committed,
    /// The transaction is aborted; with the error that ruled out a commit, if any.
    Aborted(Option<TransactionError>),
    /// The last event: the producer is fenced or otherwise unusable. The outcome of a requested commit is unknown.
    Failed(RequestError),
}

/// Why a call was rejected, or a transaction cannot commit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransactionError {
    /// `begin` was called without a preceding [`TransactionEvent::Ready`].
    #[error("the producer is not ready to begin a transaction")]
    NotReady,
    /// The call requires an open transaction.
    #[error("no transaction is open")]
    NotOpen,
    /// The record was not accepted. The transaction can continue without it.
    #[error(transparent)]
    Send(#[from] SendError),
    /// A record was not delivered, so the transaction can only abort.
    #[error("a record of the transaction failed: {0}")]
    Delivery(Failure),
    /// A coordinator rejected a partition or an offset, so the transaction can only abort.
    #[error("a request of the transaction failed: {0}")]
    Request(RequestError),
}
