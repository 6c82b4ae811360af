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
