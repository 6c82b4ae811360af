//! Constructed histories of one mirror, for the rules that no planted bug breaks.

use std::ops::Range;

use seedlog_core::protocol::private::linking::{Failure, FailureKind};

use super::mirror::Mirror;
use crate::linking::{BatchKind, MirrorEvent, Read, Record, SourceBatch, SourceEvent};

/// All records have the same key, and the value 0 stands for a tombstone.
fn record(value: u64) -> Record {
    Record {
        key: 1,
        value: (value > 0).then_some(value),
    }
}

fn append(mirror: &mut Mirror, kind: BatchKind, values: &[u64]) {
    append_as(mirror, 0, kind, values);
}

fn append_as(mirror: &mut Mirror, producer: i64, kind: BatchKind, values: &[u64]) {
    let base = mirror.source_end();
    let offsets = base..base + values.len().max(1) as i64;
    let records = offsets
        .clone()
        .zip(values.iter().copied().map(record))
        .collect();
    mirror.see_source(&SourceEvent::Appended(SourceBatch {
        offsets,
        epoch: 0,
        producer,
        kind,
        records,
    }));
}

fn source(is_compacted: bool, values: &[u64]) -> Mirror {
    let mut mirror = Mirror::new(is_compacted);
    values
        .iter()
        .for_each(|it| append(&mut mirror, BatchKind::Plain, &[*it]));
    mirror
}

fn is_valid(mirror: &mut Mirror, offsets: Range<i64>, records: &[(i64, u64)]) -> bool {
    let records = records
        .iter()
        .map(|(offset, value)| (*offset, record(*value)))
        .collect();
    mirror
        .see(&MirrorEvent::Read(Read {
            is_committed: true,
            offsets,
            records,
            ..Read::default()
        }))
        .is_ok()
}

#[test]
fn only_compaction_explains_a_missing_record() {
    assert!(is_valid(
        &mut source(false, &[7, 8]),
        0..2,
        &[(0, 7), (1, 8)]
    ));
    assert!(!is_valid(&mut source(false, &[7, 8]), 0..2, &[(1, 8)]));
    assert!(is_valid(&mut source(true, &[7, 8]), 0..2, &[(1, 8)]));
    assert!(!is_valid(&mut source(true, &[7, 8]), 0..2, &[(0, 7)]));
}

#[test]
fn expired_tombstone_revives_no_value() {
    let mirror = &mut source(true, &[7, 0]);
    mirror.see_source(&SourceEvent::Injected(FailureKind::Compacted));
    assert!(is_valid(mirror, 0..2, &[]));
    assert!(!is_valid(mirror, 0..2, &[(0, 7)]));
}

#[test]
fn transaction_is_visible_only_after_its_commit() {
    for marker in [None, Some(BatchKind::Abort), Some(BatchKind::Commit)] {
        let mirror = &mut source(false, &[]);
        append(mirror, BatchKind::Transactional, &[7]);
        marker.into_iter().for_each(|it| append(mirror, it, &[]));
        assert_eq!(
            is_valid(mirror, 0..1, &[(0, 7)]),
            marker == Some(BatchKind::Commit)
        );
    }
}

#[test]
fn only_a_gap_that_is_too_short_for_its_aborts_explains_a_failure() {
    for (log_start, is_explained) in [(2, false), (3, true), (4, false)] {
        let mirror = &mut source(false, &[]);
        append_as(mirror, 1, BatchKind::Transactional, &[7]);
        append_as(mirror, 2, BatchKind::Transactional, &[8]);
        append_as(mirror, 1, BatchKind::Commit, &[]);
        append_as(mirror, 2, BatchKind::Commit, &[]);
        mirror.see_source(&SourceEvent::Trimmed {
            to: log_start,
            is_unfetched: true,
        });
        let failure = Failure {
            kind: FailureKind::Compacted,
            offset: 2,
        };
        assert_eq!(mirror.see_failure(failure).is_ok(), is_explained);
    }
}

#[test]
fn mirror_may_keep_a_lost_tail_but_not_continue_it() {
    let mirror = &mut source(false, &[7, 8]);
    mirror.see_source(&SourceEvent::Truncated { to: 1 });
    append(mirror, BatchKind::Plain, &[9, 10]);
    assert!(is_valid(mirror, 0..2, &[(0, 7), (1, 8)]));
    assert!(mirror.see(&MirrorEvent::CaughtUp).is_err());
    assert!(!is_valid(mirror, 2..3, &[(2, 10)]));
}

#[test]
fn only_a_failover_may_leave_records_behind() {
    for is_promotion in [false, true] {
        let mut mirror = source(false, &[7]);
        mirror.see_request(is_promotion);
        assert_eq!(mirror.check_final().is_err(), is_promotion);
    }
}

#[test]
fn write_needs_a_cutover_and_has_one_offset() {
    let mut mirror = source(false, &[]);
    let written = |offset| MirrorEvent::Written { value: 7, offset };
    assert!(mirror.see(&written(0)).is_err());
    mirror.see_request(false);
    assert!(mirror.see(&written(0)).is_ok());
    assert!(mirror.see(&written(1)).is_err());
}
