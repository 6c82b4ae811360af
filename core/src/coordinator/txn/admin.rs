//! DescribeTransactions and ListTransactions.

use std::collections::BTreeSet;

use super::{
    by_topic,
    state::{State, Transaction},
    text,
};
use crate::{
    coordinator::group::Matcher,
    protocol::{
        ErrorCode, ResponseBody,
        messages::{
            DescribeTransactionsRequestData, DescribeTransactionsResponseData,
            ListTransactionsRequestData, ListTransactionsResponseData,
            describe_transactions_response::{TopicData, TransactionState as Described},
            list_transactions_response::TransactionState as Listed,
        },
    },
};

/// Partitions that a shard describes in one response. A request may repeat an id any number of times.
const DESCRIBED_PARTITIONS_MAX: usize = 250_000;

pub(super) fn describe<'shard>(
    request: &DescribeTransactionsRequestData,
    find: impl Fn(&str) -> Result<&'shard Transaction, ErrorCode>,
) -> ResponseBody {
    let mut partitions = 0;
    let states = request.transactional_ids.iter().map(|id| {
        let state = Described::default().with_transactional_id(id.clone());
        let txn = match find(id.as_str()) {
            _ if id.is_empty() || partitions > DESCRIBED_PARTITIONS_MAX => {
                return state.with_error_code(ErrorCode::InvalidRequest.code());
            }
            Err(error) => return state.with_error_code(error.code()),
            Ok(txn) => txn,
        };
        partitions += txn.partitions.len();
        let topics = by_topic(&txn.partitions).map(|(topic, indexes)| {
            TopicData::default()
                .with_topic(topic)
                .with_partitions(indexes)
        });
        Described {
            transaction_state: text(txn.state.name()),
            transaction_timeout_ms: txn.timeout_ms,
            transaction_start_time_ms: txn.started_ms,
            producer_id: txn.producer_id,
            producer_epoch: txn.epoch,
            topics: topics.collect(),
            ..state
        }
    });
    DescribeTransactionsResponseData::default()
        .with_transaction_states(states.collect())
        .into()
}

pub(super) fn empty_list(
    request: &ListTransactionsRequestData,
    error: ErrorCode,
) -> ListTransactionsResponseData {
    let mut seen: BTreeSet<&str> = State::NAMES.into();
    let unknown = request
        .state_filters
        .iter()
        .filter(|name| error == ErrorCode::None && seen.insert(name.as_str()));
    ListTransactionsResponseData::default()
        .with_error_code(error.code())
        .with_unknown_state_filters(unknown.cloned().collect())
}

/// Applies every filter but the id pattern, which [`id_pattern`] compiles once for all shards.
pub(super) fn list<'shard>(
    request: &ListTransactionsRequestData,
    now_ms: i64,
    all: impl Iterator<Item = (&'shard str, &'shard Transaction)>,
) -> ResponseBody {
    let states: BTreeSet<&str> = request
        .state_filters
        .iter()
        .map(|name| name.as_str())
        .collect();
    let producers: BTreeSet<i64> = request.producer_id_filters.iter().copied().collect();
    let listed = all
        .filter(|(_, txn)| states.is_empty() || states.contains(txn.state.name()))
        .filter(|(_, txn)| producers.is_empty() || producers.contains(&txn.producer_id))
        .filter(|(_, txn)| {
            request.duration_filter < 0
                || now_ms.saturating_sub(txn.started_ms) > request.duration_filter
        })
        .map(|(id, txn)| {
            Listed::default()
                .with_transactional_id(text(id))
                .with_producer_id(txn.producer_id)
                .with_transaction_state(text(txn.state.name()))
        });
    empty_list(request, ErrorCode::None)
        .with_transaction_states(listed.collect())
        .into()
}

pub(super) fn id_pattern(
    request: &ListTransactionsRequestData,
) -> Result<Option<Matcher>, ErrorCode> {
    let pattern = request
        .transactional_id_pattern
        .as_ref()
        .filter(|pattern| !pattern.is_empty());
    pattern
        .map(|pattern| Matcher::for_any_text(pattern.as_str()))
        .transpose()
}
