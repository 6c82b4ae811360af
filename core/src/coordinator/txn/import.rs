//! Reads the transactions of one transactional id from Kafka's `__transaction_state`, for an import.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::{
    records::{decode_key, decode_value, encode_key, encode_value},
    state::{State, Transaction},
};
use crate::ids::TopicPartition;

/// One record of the log.
#[derive(Debug)]
pub(crate) struct LoggedState<'a> {
    id: &'a str,
    txn: Transaction,
    written_ms: i64,
}

impl<'a> LoggedState<'a> {
    /// Returns `None` for a malformed record.
    pub(crate) fn decode(key: &'a [u8], value: &[u8], written_ms: i64) -> Option<Self> {
        Some(Self {
            id: decode_key(key).ok()??,
            txn: decode_value(value).ok()?,
            written_ms,
        })
    }

    pub(crate) const fn transactional_id(&self) -> &'a str {
        self.id
    }

    pub(crate) const fn producer_id(&self) -> i64 {
        self.txn.producer_id
    }
}

/// What the log says about one transaction. The times are the broker's, as are those of markers.
#[derive(Debug)]
pub(crate) struct LoggedTransaction {
    pub(crate) producer_id: i64,
    /// The epoch of its batches, and that of its markers.
    pub(crate) epoch: i16,
    pub(crate) marker_epoch: i16,
    /// In version 2 of the protocol, no other transaction has its epoch.
    pub(crate) is_v2: bool,
    /// `None` if compaction has left only its last record.
    pub(crate) partitions: Option<BTreeSet<TopicPartition>>,
    /// `None` while it is ongoing.
    pub(crate) is_commit: Option<bool>,
    pub(crate) started_ms: i64,
    /// Its markers are written between these two times.
    pub(crate) prepared_ms: Option<i64>,
    pub(crate) completed_ms: Option<i64>,
}

/// The transactions of a transactional id, oldest first. Only the last can be incomplete.
#[derive(Debug)]
pub(crate) struct TransactionHistory {
    transactions: Vec<LoggedTransaction>,
    latest: Transaction,
}

impl Default for TransactionHistory {
    fn default() -> Self {
        Self {
            transactions: Vec::new(),
            latest: Transaction::UNINITIALIZED,
        }
    }
}

impl TransactionHistory {
    pub(crate) fn replay(&mut self, state: LoggedState<'_>) {
        let LoggedState {
            txn, written_ms, ..
        } = state;
        let is_ongoing = txn.state == State::Ongoing;
        let is_complete = matches!(txn.state, State::CompleteCommit | State::CompleteAbort);
        let incomplete = self.transactions.pop_if(|it| it.completed_ms.is_none());
        let is_continued =
            |it: &LoggedTransaction| !is_ongoing || it.is_commit.is_none() && it.epoch == txn.epoch;
        let first_seen = || LoggedTransaction {
            producer_id: txn.producer_id,
            epoch: txn.epoch.saturating_sub((txn.is_v2 && !is_ongoing).into()),
            marker_epoch: txn.epoch,
            is_v2: txn.is_v2,
            partitions: None,
            is_commit: None,
            started_ms: written_ms,
            prepared_ms: None,
            completed_ms: None,
        };
        let mut logged = incomplete.filter(is_continued).unwrap_or_else(first_seen);

        // The last record has no partitions, and may already have the producer's next id.
        if is_complete {
            logged.completed_ms = Some(written_ms);
        } else {
            logged.partitions = Some(txn.partitions.clone());
            (logged.marker_epoch, logged.is_v2) = (txn.epoch, txn.is_v2);
        }
        if !is_ongoing {
            let is_commit = matches!(txn.state, State::PrepareCommit | State::CompleteCommit);
            logged.is_commit = Some(is_commit);
            logged.prepared_ms.get_or_insert(written_ms);
        }
        self.transactions
            .extend((txn.state != State::Empty).then_some(logged));
        self.latest = txn;
    }

    pub(crate) fn transactions(&self) -> &[LoggedTransaction] {
        &self.transactions
    }

    /// Returns the key and the value of a record that aborts the ongoing transaction and fences its producer, as a timeout does.
    pub(crate) fn abort_record(&self, id: &str) -> (Bytes, Bytes) {
        let mut txn = self.latest.clone();
        assert_eq!(txn.state, State::Ongoing, "any other outcome is final");
        txn.fence(txn.is_v2, false);
        (encode_key(id), encode_value(&txn))
    }
}
