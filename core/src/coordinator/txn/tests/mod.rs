//! The record format, and the transitions of one id, including those that take 32,766 epochs to reach.

mod admin;
mod host;
mod import;
mod limits;
mod sending;
mod shard;

use super::{
    last_holders::LastHolders,
    records,
    state::{Blocked, State, Transaction},
};
use crate::{
    ids::{TopicName, TopicPartition},
    protocol::ErrorCode,
};

const LAST: i16 = i16::MAX - 1;
const FENCED: Result<(), Blocked> = Err(Blocked::Error(ErrorCode::ProducerFenced));

fn ongoing(epoch: i16) -> Transaction {
    let mut txn = Transaction {
        producer_id: 7,
        epoch,
        timeout_ms: 256,
        updated_ms: 6,
        ..Transaction::UNINITIALIZED
    };
    let topic = TopicName::new("t");
    txn.add(
        [TopicPartition {
            topic,
            partition: 3,
        }],
        true,
        5,
    );
    txn
}

#[test]
fn records_have_kafkas_layout_and_truncated_ones_are_rejected() {
    assert_eq!(records::encode_key("id"), b"\0\0\0\x02id"[..]);
    assert_eq!(records::decode_key(&[0, 9]), Ok(None));
    let txn = Transaction {
        next_producer_id: 8,
        ..ongoing(4)
    };
    let value = records::encode_value(&txn);
    let hex: String = value.iter().map(|byte| format!("{byte:02x}")).collect();
    let fields = "0001 0000000000000007 0004 00000100 01 02 0274 02 00000003 00 \
                  0000000000000006 0000000000000005 02 01 08 0000000000000008 02 02 0002";
    assert_eq!(hex, fields.replace(' ', ""));
    assert_eq!(records::decode_value(&value), Ok(txn));
    let without_next_id = records::encode_value(&ongoing(4));
    assert!(without_next_id.ends_with(&[5, 1, 2, 2, 0, 2]));
    assert!((0..value.len()).all(|len| records::decode_value(&value[..len]).is_err()));
}

#[test]
fn commit_at_the_last_epoch_moves_to_a_new_producer_id_across_reloads() {
    let reload = |txn: &Transaction| records::decode_value(&records::encode_value(txn)).unwrap();
    let mut txn = ongoing(LAST);
    assert_eq!(
        txn.end_v2((7, LAST), true, 0, &mut vec![]),
        Err(Blocked::ProducerId)
    );
    assert_eq!(txn, ongoing(LAST));
    txn.end_v2((7, LAST), true, 0, &mut vec![8]).unwrap();
    assert_eq!(
        (txn.producer_id, txn.epoch, txn.producer()),
        (7, i16::MAX, (8, 0))
    );
    txn = reload(&txn);
    txn.complete();
    txn = reload(&txn);
    txn.end_v2((7, LAST), true, 0, &mut vec![]).unwrap();
    assert_eq!((txn.state, txn.producer()), (State::CompleteCommit, (8, 0)));
}

#[test]
fn timeout_at_the_last_epoch_never_hands_out_the_markers_epoch() {
    let mut txn = ongoing(LAST);
    txn.fence(true, true);
    txn.complete();
    let mut aborted = txn.clone();
    assert_eq!(
        aborted.end_v2((7, LAST), true, 0, &mut vec![8]),
        Err(ErrorCode::InvalidTxnState.into())
    );
    for mut unused_ids in [vec![8], vec![]] {
        aborted
            .end_v2((7, LAST), false, 0, &mut unused_ids.clone())
            .unwrap();
        assert_eq!(aborted.producer(), (8, 0));
        txn.init(Some((7, LAST)), 1, true, &mut unused_ids).unwrap();
        assert_eq!(txn.producer(), (8, 0));
    }
}

#[test]
fn stale_producer_cannot_abort_its_successor() {
    let mut txn = ongoing(4);
    assert_eq!(txn.init(Some((7, 3)), 1, true, &mut vec![]), FENCED);
    assert_eq!(txn.end_v2((7, 3), false, 0, &mut vec![]), FENCED);
    assert_eq!(txn, ongoing(4));
}

#[test]
fn last_holders_above_the_limit_are_dropped_oldest_first() {
    let mut holders = LastHolders::default();
    for id in 0..100 {
        holders.insert(&id.to_string(), &ongoing(id), 1_600);
    }
    holders.remove("95");
    let kept = (0..100).filter_map(|id| Some(holders.get(&id.to_string(), (7, id))?.epoch));
    assert!(kept.eq((90..100).filter(|id| *id != 95)));
}

fn completed(mut txn: Transaction, is_commit: bool) -> Transaction {
    txn.end_v2(txn.producer(), is_commit, 9, &mut vec![8])
        .unwrap();
    txn.complete();
    txn
}

#[test]
fn nobody_holds_an_uninitialized_id_or_the_epoch_of_the_last_marker() {
    let unknown = Transaction::UNINITIALIZED;
    let mapping = Err(ErrorCode::InvalidProducerIdMapping);
    assert_eq!(unknown.check(unknown.producer()), mapping);
    assert_eq!(
        ongoing(i16::MAX).check((7, i16::MAX)),
        Err(ErrorCode::ProducerFenced)
    );
}

#[test]
fn new_instance_never_gets_the_epoch_of_the_last_marker() {
    let mut txn = completed(ongoing(LAST - 1), true);
    assert_eq!(txn.producer(), (7, LAST));
    txn.init(None, 256, true, &mut vec![8]).unwrap();
    assert_eq!(txn.producer(), (8, 0));
}

#[test]
fn only_the_epoch_before_a_completed_transaction_may_repeat_its_end() {
    let mut txn = completed(ongoing(4), true);
    let mut commit = |epoch| txn.end_v2((7, epoch), true, 9, &mut Vec::new());
    assert_eq!(commit(4), Ok(()));
    assert_eq!(commit(3), FENCED);
    assert_eq!(
        commit(5),
        Err(ErrorCode::InvalidTxnState.into()),
        "nothing is open"
    );
}

#[test]
fn end_with_the_previous_producer_id_is_a_retry_only_until_the_next_end() {
    let mut txn = completed(ongoing(LAST), false);
    assert_eq!(txn.end_v2((7, LAST), false, 9, &mut Vec::new()), Ok(()));
    let mut txn = completed(txn, false);
    let mapping = Err(ErrorCode::InvalidProducerIdMapping.into());
    assert_eq!(txn.end_v2((7, LAST), false, 9, &mut Vec::new()), mapping);
}

#[test]
fn producer_that_a_new_instance_has_fenced_cannot_recover() {
    for (may_recover, result) in [(true, Ok(())), (false, FENCED)] {
        let mut txn = ongoing(4);
        txn.fence(true, may_recover);
        txn.complete();
        assert_eq!(txn.init(Some((7, 4)), 256, true, &mut Vec::new()), result);
    }
}

#[test]
fn old_clients_get_the_error_that_they_know_for_being_fenced() {
    use crate::protocol::{RequestBody, ResponseBody};

    let init = RequestBody::InitProducerId(Default::default());
    let end = RequestBody::EndTxn(Default::default());
    for (request, since) in [(init, 4), (end, 2)] {
        let codes = [since - 1, since].map(|version| {
            match super::requests::error_response(&request, version, ErrorCode::ProducerFenced) {
                ResponseBody::InitProducerId(response) => response.error_code,
                ResponseBody::EndTxn(response) => response.error_code,
                other => panic!("{other:?}"),
            }
        });
        let expected = [ErrorCode::InvalidProducerEpoch, ErrorCode::ProducerFenced];
        assert_eq!(codes, expected.map(ErrorCode::code));
    }
}

fn idle(epoch: i16) -> Transaction {
    Transaction {
        producer_id: 7,
        epoch,
        ..Transaction::UNINITIALIZED
    }
}

fn recover(txn: &mut Transaction, producer: (i64, i16)) -> Result<(), Blocked> {
    txn.init(Some(producer), 256, true, &mut Vec::new())
}

#[test]
fn idle_id_is_stored_with_null_partitions_and_without_tags() {
    let value = records::encode_value(&idle(4));
    assert_eq!(value[16..], [&[0, 0][..], &[0xff; 16], &[0]].concat());
    assert_eq!(records::decode_value(&value), Ok(idle(4)));
}

#[test]
fn kafkas_transaction_version_1_does_not_bump_epochs() {
    let mut value = records::encode_value(&ongoing(4)).to_vec();
    *value.last_mut().unwrap() = 1;
    assert!(!records::decode_value(&value).unwrap().is_v2);
}

#[test]
fn retry_of_a_recovery_gets_the_same_epoch_even_the_last() {
    for epoch in [4, LAST - 1] {
        let mut txn = idle(epoch);
        for _ in 0..2 {
            assert_eq!(recover(&mut txn, (7, epoch)), Ok(()));
            assert_eq!(txn.producer(), (7, epoch + 1));
        }
        assert_eq!(recover(&mut txn, (7, epoch - 1)), FENCED);
    }
}

#[test]
fn earlier_epoch_is_no_retry_after_a_new_instance_or_a_transaction() {
    let mut replaced = idle(4);
    replaced.init(None, 256, true, &mut Vec::new()).unwrap();
    assert_eq!(recover(&mut replaced, (7, 4)), FENCED);

    let mut used = idle(4);
    recover(&mut used, (7, 4)).unwrap();
    used.add([], false, 5);
    assert_eq!(recover(&mut used, (7, -1)), FENCED);
    used.end_v1((7, 5), true).unwrap();
    used.complete();
    assert_eq!(recover(&mut used, (7, 4)), FENCED);
}

#[test]
fn v1_end_needs_the_current_epoch_and_repeats_only_its_outcome() {
    for is_commit in [true, false] {
        let invalid = Err(ErrorCode::InvalidTxnState);
        assert_eq!(idle(4).end_v1((7, 4), is_commit), invalid);
        let mut txn = ongoing(4);
        assert_eq!(
            txn.end_v1((7, 3), is_commit),
            Err(ErrorCode::ProducerFenced)
        );
        txn.end_v1((7, 4), is_commit).unwrap();
        txn.complete();
        let before = txn.clone();
        assert_eq!(txn.end_v1((7, 4), is_commit), Ok(()));
        assert_eq!(txn.end_v1((7, 4), !is_commit), invalid);
        // That end has not bumped the epoch, so the one before belongs to a fenced producer.
        assert_eq!(txn.end_v2((7, 3), is_commit, 9, &mut Vec::new()), FENCED);
        assert_eq!(txn, before);
    }
}

#[test]
fn retry_of_the_end_that_reached_the_last_epoch_keeps_the_producer_id() {
    let mut txn = completed(ongoing(LAST - 1), true);
    assert_eq!(txn.end_v2((7, LAST - 1), true, 9, &mut vec![8]), Ok(()));
    assert_eq!(txn.producer(), (7, LAST));
}

#[test]
fn transaction_starts_with_its_first_partition_or_else_its_abort() {
    let mut txn = ongoing(4);
    txn.add([], true, 8);
    assert_eq!(completed(txn, false).started_ms, 5);
    assert_eq!(completed(idle(4), false).started_ms, 9);
}

#[test]
fn epochs_of_a_new_producer_id_rise_from_zero() {
    let txn = completed(ongoing(LAST), true);
    assert_eq!(completed(txn, false).producer(), (8, 1));
}

#[test]
fn only_a_real_producer_id_counts_as_the_previous_one() {
    let mut txn = ongoing(LAST);
    txn.producer_id = 0;
    assert_eq!(recover(&mut completed(txn, true), (0, LAST)), Ok(()));
    assert_eq!(recover(&mut idle(0), (-1, LAST)), FENCED);
}

#[test]
fn id_that_is_in_use_again_frees_its_place_among_the_last_holders() {
    let mut holders = LastHolders::default();
    for id in 0..10 {
        holders.insert(&id.to_string(), &idle(4), 1_600);
    }
    holders.remove("5");
    holders.insert("10", &idle(4), 1_600);
    assert!(holders.get("0", (7, 4)).is_some() && holders.get("5", (7, 4)).is_none());
}

#[test]
fn producer_id_0_of_an_earlier_release_resumes_its_expired_id() {
    let mut txn = idle(0);
    txn.producer_id = 0;
    let mut holders = LastHolders::default();
    holders.insert("a", &txn, 1_600);
    assert_eq!(holders.get("a", (0, 0)), Some(txn));
}
