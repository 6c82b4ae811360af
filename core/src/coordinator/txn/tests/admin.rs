//! DescribeTransactions and ListTransactions.

use super::{host::partitions, ongoing};
use crate::{
    coordinator::txn::admin,
    protocol::{
        ErrorCode, ResponseBody,
        messages::{
            DescribeTransactionsRequestData, ListTransactionsRequestData,
            describe_transactions_response::TransactionState,
        },
        text,
    },
};

/// Describes a transaction with partition 3 of `t`, and `count` partitions of `u`.
fn describe(ids: &[&str], count: i32) -> Vec<TransactionState> {
    let mut txn = ongoing(4);
    txn.add(partitions("u", &Vec::from_iter(0..count)), true, 5);
    let ids = ids.iter().copied().map(text).collect();
    let request = DescribeTransactionsRequestData::default().with_transactional_ids(ids);
    match admin::describe(&request, |_| Ok(&txn)) {
        ResponseBody::DescribeTransactions(response) => response.transaction_states,
        other => panic!("{other:?}"),
    }
}

#[test]
fn description_groups_the_partitions_by_topic_and_needs_an_id() {
    let states = describe(&["a", ""], 2);
    let topics = states[0].topics.iter();
    let topics = Vec::from_iter(topics.map(|it| (it.topic.as_str(), it.partitions.clone())));
    assert_eq!(topics, [("t", vec![3]), ("u", vec![0, 1])]);
    assert_eq!(states[1].error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn repeated_ids_cannot_multiply_a_description() {
    let states = describe(&["a"; 300], 999);
    let described = states.iter().take_while(|it| it.error_code == 0);
    assert_eq!(described.count(), 251);
}

#[test]
fn duration_filter_lists_only_transactions_that_have_run_longer() {
    // It started at time 5.
    let txn = ongoing(4);
    for (duration_ms, now_ms, count) in [(-1, 0, 1), (0, 5, 0), (10, 15, 0), (10, 16, 1)] {
        let request = ListTransactionsRequestData::default().with_duration_filter(duration_ms);
        let response = admin::list(&request, now_ms, [("a", &txn)].into_iter());
        let ResponseBody::ListTransactions(response) = response else {
            panic!("{response:?}");
        };
        assert_eq!(
            response.transaction_states.len(),
            count,
            "{duration_ms} at {now_ms}"
        );
    }
}

#[test]
fn successful_list_names_each_unknown_state_once() {
    let states = ["Ongoing", "Open", "Dead", "Open"].map(text);
    let request = ListTransactionsRequestData::default().with_state_filters(states.into());
    let unknown = |error| admin::empty_list(&request, error).unknown_state_filters;
    assert_eq!(unknown(ErrorCode::None), [text("Open")]);
    assert!(unknown(ErrorCode::CoordinatorLoadInProgress).is_empty());
}

#[test]
fn empty_id_pattern_filters_nothing() {
    let request =
        ListTransactionsRequestData::default().with_transactional_id_pattern(Some(text("")));
    assert!(matches!(admin::id_pattern(&request), Ok(None)));
}
