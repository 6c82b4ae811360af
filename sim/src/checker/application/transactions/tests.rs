//! Each checker rejects a history that breaks its guarantee.

use std::ops::Range;

use super::history::History;
use crate::{
    batch::ValueId,
    history::PartitionRef,
    transaction::{FinalState, Read, TransactionId, TransactionObservation as Seen},
};

const PARTITION_REF: PartitionRef = PartitionRef(0);

fn committing(id: u64, input: Range<i64>) -> Seen {
    Seen::Committing {
        id: TransactionId(id),
        index: 0,
        input,
        offset_sent: crate::time::SimTime::START,
        writes: vec![
            (PARTITION_REF, ValueId(id)),
            (PARTITION_REF, ValueId(id + 1)),
        ],
    }
}

/// Returns the checker that fails if transaction 10 processes `0..5`, `then` follows, and the run ends with this log and offset.
fn verdict(then: &[Seen], log: &[u64], offset: i64) -> Option<&'static str> {
    let last = Seen::Final(FinalState {
        records: [(
            PARTITION_REF,
            (0..).zip(log.iter().copied().map(ValueId)).collect(),
        )]
        .into(),
        spans: vec![(PARTITION_REF, 0..2)],
        offsets: vec![offset],
    });
    let mut history = History::default();
    let all = [&[committing(10, 0..5)], then, &[last]].concat();
    all.iter()
        .find_map(|seen| history.observe(seen).err())
        .map(|violation| violation.checker)
}

#[test]
fn transaction_is_visible_whole_or_not_at_all() {
    let ended = |is_committed| {
        [Seen::Ended {
            id: TransactionId(10),
            is_committed,
        }]
    };
    assert_eq!(verdict(&[], &[10, 11], 5), None);
    assert_eq!(verdict(&[], &[], 0), None);
    assert_eq!(verdict(&[], &[11], 5), Some("TxnAtomic"));
    assert_eq!(verdict(&[], &[10, 11, 11], 5), Some("TxnAtomic"));
    assert_eq!(verdict(&ended(true), &[], 0), Some("TxnAtomic"));
    assert_eq!(verdict(&ended(false), &[10, 11], 5), Some("G1a"));
}

#[test]
fn input_is_neither_repeated_nor_skipped() {
    for (start, expected) in [
        (4, Some("ExactlyOnce")),
        (5, None),
        (6, Some("ExactlyOnce")),
    ] {
        assert_eq!(
            verdict(&[committing(20, start..9)], &[10, 11, 20, 21], 9),
            expected
        );
    }
    assert_eq!(verdict(&[], &[], 5), Some("ExactlyOnce"));
    assert_eq!(verdict(&[], &[10, 11], 0), Some("ExactlyOnce"));
}

#[test]
fn reads_agree_with_the_final_log() {
    let read = |value| {
        Seen::Read(Read {
            partition_ref: PARTITION_REF,
            range: 0..1,
            records: [(0, ValueId(value))].into(),
        })
    };
    assert_eq!(verdict(&[read(10)], &[10, 11], 5), None);
    assert_eq!(verdict(&[read(10)], &[], 0), Some("ReadCommitted"));
    assert_eq!(
        verdict(&[read(20), committing(20, 0..5)], &[20, 21], 5),
        Some("G1a")
    );
    let bounds = |high_watermark| {
        [Seen::Bounds {
            partition_ref: PARTITION_REF,
            last_stable: 2,
            high_watermark,
        }]
    };
    assert_eq!(verdict(&bounds(3), &[10, 11], 5), None);
    assert_eq!(verdict(&bounds(2), &[10, 11], 5), Some("LsoSound"));
}
