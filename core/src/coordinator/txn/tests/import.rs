//! The transactions in a log of Kafka, which compaction may have thinned out.

use super::{host::partitions, idle};
use crate::coordinator::txn::{
    LoggedState, LoggedTransaction, TransactionHistory, records,
    state::{State, Transaction},
};

/// Replays records with a state, an epoch and partitions. The time of each is its position.
fn history(is_v2: bool, log: &[(State, i16, &[i32])]) -> TransactionHistory {
    let mut history = TransactionHistory::default();
    for (&(state, epoch, indexes), written_ms) in log.iter().zip(0..) {
        let txn = Transaction {
            state,
            is_v2,
            partitions: partitions("t", indexes),
            ..idle(epoch)
        };
        let (key, value) = (records::encode_key("a"), records::encode_value(&txn));
        history.replay(LoggedState::decode(&key, &value, written_ms).unwrap());
    }
    history
}

fn describe(history: &TransactionHistory) -> Vec<String> {
    let line = |it: &LoggedTransaction| {
        let outcome = it
            .is_commit
            .map_or("open", |it| if it { "commit" } else { "abort" });
        let times = [Some(it.started_ms), it.prepared_ms, it.completed_ms];
        format!(
            "{outcome} in {:?} partitions, epochs {} and {}, times {:?}",
            it.partitions
                .as_ref()
                .map(|it| it.iter().map(|it| it.partition))
                .map(Vec::from_iter),
            it.epoch,
            it.marker_epoch,
            Vec::from_iter(times.into_iter().flatten()),
        )
    };
    history.transactions().iter().map(line).collect()
}

#[test]
fn records_of_one_transaction_give_its_epochs_partitions_and_times() {
    let log: [(State, i16, &[i32]); 6] = [
        (State::Empty, 4, &[]),
        (State::Ongoing, 4, &[0]),
        (State::Ongoing, 4, &[0, 1]),
        (State::PrepareCommit, 5, &[0, 1]),
        (State::CompleteCommit, 5, &[]),
        (State::Ongoing, 5, &[2]),
    ];
    let expected = [
        "commit in Some([0, 1]) partitions, epochs 4 and 5, times [1, 3, 4]",
        "open in Some([2]) partitions, epochs 5 and 5, times [5]",
    ];
    assert_eq!(describe(&history(true, &log)), expected);
    assert!(history(true, &log[..1]).transactions().is_empty());
}

#[test]
fn last_record_alone_gives_the_epoch_of_the_batches() {
    for (is_v2, epoch) in [(true, 4), (false, 5)] {
        let history = history(is_v2, &[(State::CompleteAbort, 5, &[])]);
        let expected = format!("abort in None partitions, epochs {epoch} and 5, times [0, 0, 0]");
        assert_eq!(describe(&history), [expected]);
    }
}

#[test]
fn new_transaction_does_not_continue_one_whose_end_was_compacted() {
    for (state, epoch) in [(State::Ongoing, 4), (State::PrepareCommit, 5)] {
        let history = history(false, &[(state, epoch, &[0]), (State::Ongoing, 5, &[1])]);
        let expected = "open in Some([1]) partitions, epochs 5 and 5, times [1]";
        assert_eq!(describe(&history), [expected], "{state:?}");
    }
}

#[test]
fn abort_record_fences_the_producer_and_keeps_the_partitions() {
    let (key, value) = history(true, &[(State::Ongoing, 4, &[0, 1])]).abort_record("a");
    assert_eq!(records::decode_key(&key), Ok(Some("a")));
    let txn = records::decode_value(&value).unwrap();
    assert_eq!((txn.state, txn.producer()), (State::PrepareAbort, (7, 5)));
    assert_eq!(txn.partitions, partitions("t", &[0, 1]));
}
