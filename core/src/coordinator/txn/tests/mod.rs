//! The record format, and the transitions that take 32,766 epochs to reach.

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
