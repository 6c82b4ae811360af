//! Sequence rules and the snapshot format.

use bytes::Bytes;

use super::{
    AbortedTxn, PRODUCERS_MAX, ProducerTable, SequenceError, Sequenced, snapshot,
    table::CachedBatch,
};
use crate::{
    batch::{
        BatchBuilder, BatchHeader, Compression, HEADER_SIZE, Marker, NewRecord, ProducerState,
    },
    log::mirroring::CUTOVER_MARKER,
    planted::PlantedSet,
    protocol::{ErrorCode, messages::write_txn_markers_request::WritableTxnMarker},
};

/// Builds a batch of `count` records with timestamp 1000.
pub(crate) fn sequenced_batch(
    producer_id: i64,
    producer_epoch: i16,
    base_sequence: i32,
    count: i32,
) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None).producer(ProducerState {
        producer_id,
        producer_epoch,
        base_sequence,
    });
    let record = NewRecord {
        timestamp: 1_000,
        value: Some(b"value"),
        ..NewRecord::default()
    };
    for _ in 0..count {
        builder.append(&record).unwrap();
    }
    builder.build().unwrap()
}

#[derive(Default)]
struct Leader {
    table: ProducerTable,
    end: i64,
    now_ms: i64,
}

impl Leader {
    fn produce(&mut self, epoch: i16, sequence: i32, count: i32) -> Result<i64, SequenceError> {
        let mut batch = sequenced_batch(7, epoch, sequence, count).to_vec();
        batch[..8].copy_from_slice(&self.end.to_be_bytes());
        let header = BatchHeader::read(&batch).unwrap();
        if let Sequenced::Duplicate(original) = self.table.check(header, PlantedSet::NONE)? {
            return Ok(original.base_offset());
        }
        self.table.apply(header, None, self.now_ms);
        self.end += i64::from(count);
        Ok(header.base_offset())
    }
}

fn out_of_order(sequence: i32, expected: i32) -> Result<i64, SequenceError> {
    Err(SequenceError::OutOfOrder { sequence, expected })
}

#[test]
fn only_exact_retries_of_the_last_five_batches_are_duplicates() {
    let mut leader = Leader::default();
    for sequence in [0, 2, 4, 6, 8, 10, 2, 10, 4, 8, 6] {
        assert_eq!(leader.produce(0, sequence, 2), Ok(sequence.into()));
    }
    assert_eq!(leader.produce(0, 0, 2), out_of_order(0, 12));
    assert_eq!(leader.produce(0, 10, 1), out_of_order(10, 12));
    assert_eq!(leader.produce(0, 11, 1), out_of_order(11, 12));
    assert_eq!(leader.end, 12);
}

#[test]
fn new_epoch_starts_at_zero_and_fences_the_old_one() {
    let mut leader = Leader::default();
    assert_eq!(leader.produce(0, 0, 1), Ok(0));
    assert_eq!(leader.produce(1, 1, 1), out_of_order(1, 0));
    assert_eq!(leader.produce(1, 0, 1), Ok(1));
    assert_eq!(leader.produce(1, 0, 1), Ok(1));
    assert_eq!(
        leader.produce(0, 0, 1),
        Err(SequenceError::StaleEpoch {
            epoch: 0,
            current: 1
        })
    );
}

#[test]
fn forgetting_a_producer_does_not_hide_its_marker_from_a_verification() {
    let mut table = ProducerTable::default();
    let verified = table.marker_offset(7);
    table.touch(7, 1, 0).marker_offset = 5;
    table.expire(0);
    assert_eq!(table.get(7), None);
    assert_ne!(table.marker_offset(7), verified);
}

#[test]
fn expiry_counts_from_the_append_even_across_a_snapshot() {
    let mut leader = Leader {
        now_ms: 900_000,
        ..Leader::default()
    };
    leader.produce(0, 0, 1).unwrap();
    leader.table = snapshot::decode(&snapshot::encode(&leader.table, &[]), 1)
        .unwrap()
        .0;
    leader.table.expire(899_999);
    assert_eq!(leader.produce(0, 9, 1), out_of_order(9, 1));
    leader.table.expire(900_000);
    assert_eq!(leader.produce(0, 9, 1), Ok(1));
}

#[test]
fn full_table_evicts_the_least_recently_active_producers() {
    let mut table = ProducerTable::default();
    let max = i64::try_from(PRODUCERS_MAX).unwrap();
    for (id, last_offset) in (0..max).chain([0, max]).zip(0..) {
        assert_eq!(table.evict(), 0);
        table.push(
            id,
            0,
            CachedBatch {
                last_offset,
                ..CachedBatch::default()
            },
            0,
        );
    }
    assert_eq!(table.evict(), PRODUCERS_MAX / 10);
    assert!(
        table
            .iter()
            .map(|(id, _)| id)
            .eq([0].into_iter().chain(max / 10 + 1..=max))
    );
}

#[test]
fn snapshot_bytes_are_frozen() {
    let mut leader = Leader {
        now_ms: 9_000,
        ..Leader::default()
    };
    leader.produce(3, 0, 2).unwrap();
    leader.produce(3, 2, 1).unwrap();
    let file = snapshot::encode(&leader.table, &[]);
    let hex: String = file.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(
        hex,
        concat!(
            "0001ff2d87b900000003",
            "00000000000000070003ffffffffffffffffffffffff00",
            "0000000000000000002328ffffffffffffffffffffffff",
            "0000000000000007000300000001000000000000000100",
            "00000100000000000003e8ffffffffffffffffffffffff",
            "0000000000000007000300000002000000000000000200",
            "00000000000000000003e8ffffffffffffffffffffffff"
        )
    );
    assert_eq!(snapshot::decode(&file, 3), Some((leader.table, vec![])));
}

#[test]
fn corrupt_snapshots_are_detected() {
    let mut leader = Leader {
        now_ms: 1_000,
        ..Leader::default()
    };
    for sequence in 0..7 {
        leader.produce(3, sequence, 1).unwrap();
    }
    let file = snapshot::encode(&leader.table, &[]);
    assert_eq!(snapshot::decode(&file, 7), Some((leader.table, vec![])));
    assert_eq!(snapshot::decode(&file, 6), None);
    for at in 0..file.len() {
        let mut flipped = file.to_vec();
        flipped[at] ^= 0x10;
        assert_eq!(snapshot::decode(&flipped, 7), None);
        assert_eq!(snapshot::decode(&file[..at], 7), None);
    }
}

#[test]
fn marker_needs_a_real_producer_and_an_epoch_that_is_not_behind() {
    let mut leader = Leader::default();
    leader.produce(3, 0, 1).unwrap();
    for (producer_id, producer_epoch, coordinator_epoch, result) in [
        (7, 3, 0, Ok(())),
        (7, 2, 0, Err(ErrorCode::InvalidProducerEpoch)),
        (-1, 3, 0, Err(ErrorCode::InvalidRequest)),
        (8, -1, 0, Err(ErrorCode::InvalidRequest)),
        (8, 3, CUTOVER_MARKER, Err(ErrorCode::InvalidRequest)),
    ] {
        let marker = WritableTxnMarker {
            producer_id,
            producer_epoch,
            coordinator_epoch,
            ..Default::default()
        };
        assert_eq!(
            leader.table.check_marker(&marker, PlantedSet::NONE),
            result,
            "{marker:?}"
        );
    }
}

#[test]
fn marker_in_the_highest_epoch_is_no_retry_because_it_cannot_bump_it() {
    for (producer_epoch, result) in [
        (3, Err(ErrorCode::InvalidProducerEpoch)),
        (i16::MAX, Ok(())),
    ] {
        let producer = ProducerState {
            producer_id: 7,
            producer_epoch,
            base_sequence: 0,
        };
        let mut builder = BatchBuilder::new(Compression::None)
            .producer(producer)
            .transactional(true);
        builder.append(&NewRecord::new(1_000, None, None)).unwrap();
        let (mut table, batch) = (ProducerTable::default(), builder.build().unwrap());
        table.apply(BatchHeader::read(&batch).unwrap(), None, 0);
        let marker = WritableTxnMarker {
            producer_id: 7,
            producer_epoch,
            transaction_version: 2,
            ..Default::default()
        };
        assert_eq!(table.check_marker(&marker, PlantedSet::NONE), result);
    }
}

/// Builds a batch of producer 7 in epoch 0.
fn batch_at(offset: i64, base_sequence: i32, is_transactional: bool) -> Bytes {
    let producer = ProducerState {
        producer_id: 7,
        producer_epoch: 0,
        base_sequence,
    };
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(offset)
        .producer(producer)
        .transactional(is_transactional);
    builder.append(&NewRecord::new(1_000, None, None)).unwrap();
    builder.build().unwrap()
}

fn abort_at(offset: i64, producer_epoch: i16) -> Bytes {
    let marker = Marker {
        producer_id: 7,
        producer_epoch,
        coordinator_epoch: 4,
        is_commit: false,
    };
    let mut batch = marker.to_batch(1_000).to_bytes().to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch.into()
}

fn header(batch: &[u8]) -> BatchHeader<'_> {
    BatchHeader::read(batch).unwrap()
}

fn apply(table: &mut ProducerTable, batch: &[u8], now_ms: i64) -> Option<AbortedTxn> {
    let marker = Marker::read(header(batch), &batch[HEADER_SIZE..]);
    table.apply(header(batch), marker, now_ms)
}

#[test]
fn open_transaction_admits_only_transactional_batches() {
    for (is_open, is_transactional, expected) in [
        (false, false, Ok(Sequenced::Next)),
        (true, true, Ok(Sequenced::Next)),
        (true, false, Err(SequenceError::OpenTransaction)),
    ] {
        let mut table = ProducerTable::default();
        apply(&mut table, &batch_at(0, 0, is_open), 0);
        let next = batch_at(1, 1, is_transactional);
        assert_eq!(table.check(header(&next), PlantedSet::NONE), expected);
    }
}

#[test]
fn batch_without_a_producer_id_or_a_sequence_is_always_next() {
    let mut table = ProducerTable::default();
    apply(&mut table, &batch_at(0, 0, false), 0);
    for batch in [sequenced_batch(-1, -1, 0, 1), batch_at(1, -1, true)] {
        assert_eq!(
            table.check(header(&batch), PlantedSet::NONE),
            Ok(Sequenced::Next)
        );
    }
}

#[test]
fn marker_ends_the_transaction_and_becomes_the_producers_last_append() {
    for epoch in [0, 1] {
        let mut table = ProducerTable::default();
        let (batch, marker) = (batch_at(3, 0, true), abort_at(5, epoch));
        apply(&mut table, &batch, 2_000);
        assert_eq!(table.get(7).unwrap().last_timestamp(), 1_000);
        let aborted = AbortedTxn {
            producer_id: 7,
            first_offset: 3,
            last_offset: 5,
            last_stable_offset: 6,
        };
        assert_eq!(apply(&mut table, &marker, 3_000), Some(aborted));
        let entry = table.get(7).unwrap();
        assert_eq!((entry.epoch, entry.coordinator_epoch), (epoch, 4));
        assert_eq!((entry.last_timestamp(), table.marker_offset(7)), (3_000, 5));

        // Only a marker that starts an epoch is needed to restore it.
        let others = [batch_at(2, 0, true), sequenced_batch(7, 1, 0, 1)];
        assert!(!others.iter().any(|it| table.is_last_batch(header(it))));
        let is_last = [&batch, &marker].map(|it| table.is_last_batch(header(it)));
        assert_eq!(is_last, [epoch == 0, epoch == 1]);
    }
}

#[test]
fn producer_zero_may_end_a_transaction() {
    let marker = WritableTxnMarker {
        producer_id: 0,
        producer_epoch: 0,
        ..Default::default()
    };
    assert_eq!(
        ProducerTable::default().check_marker(&marker, PlantedSet::NONE),
        Ok(())
    );
}

#[test]
fn only_the_marker_of_a_forgotten_producer_affects_unknown_ones() {
    let mut table = ProducerTable::default();
    table.touch(7, 0, 10).marker_offset = 0;
    table.touch(8, 0, 20).marker_offset = 5;
    let offsets = [9, 10].map(|cutoff_ms| {
        table.expire(cutoff_ms);
        table.marker_offset(9)
    });
    assert_eq!(offsets, [-1, 0]);
}

#[test]
fn open_transactions_do_not_count_towards_the_limit_and_are_never_evicted() {
    let mut table = ProducerTable::default();
    let max = i64::try_from(PRODUCERS_MAX).unwrap();
    for id in 0..=max {
        table.touch(id, 0, 0).marker_offset = id;
    }
    table.begin(0, 0);
    assert_eq!(table.evict(), 0);
    table.touch(max + 1, 0, 0).marker_offset = max + 1;
    assert_eq!(table.evict(), PRODUCERS_MAX / 10);
    assert!(table.get(0).is_some());
}

fn cached(last_offset: i64, offset_delta: i32) -> CachedBatch {
    CachedBatch {
        last_sequence: 9,
        offset_delta,
        last_offset,
        timestamp: 1_000,
    }
}

#[test]
fn snapshot_has_an_extra_entry_only_for_an_append_time_that_no_batch_shows() {
    let mut table = ProducerTable::default();
    table.push(0, 0, cached(0, 0), 2_001);
    table.push(1, 0, cached(1, 0), 2_000);
    table.touch(2, 3, 500);
    let file = snapshot::encode(&table, &[]);
    assert_eq!(file.len(), 10 + 4 * 46);
    let (loaded, _) = snapshot::decode(&file, 2).unwrap();
    let entries = loaded
        .iter()
        .map(|(id, it)| (id, it.appended_ms, it.last_timestamp()));
    assert_eq!(
        Vec::from_iter(entries),
        [(0, 2_001, 1_000), (1, 1_000, 1_000), (2, 500, 500)]
    );
}

#[test]
fn snapshot_with_an_impossible_batch_is_corrupt() {
    for (offset_delta, is_valid) in [(-1, false), (3, true), (4, false)] {
        let mut table = ProducerTable::default();
        table.push(7, 0, cached(3, offset_delta), 1_000);
        let decoded = snapshot::decode(&snapshot::encode(&table, &[]), 9);
        assert_eq!(decoded.is_some(), is_valid, "{offset_delta}");
    }
}
