//! The files that an import derives from Kafka's batches are those of a log that was given the same batches.

use bytes::Bytes;

use super::{
    host::{TOPIC_ID, dir},
    stored_log::{Stored, Traced, batch_at, batches_below, files_of, padded, ten_batches},
};
use crate::{
    batch::{BatchBuilder, BatchHeader, Compression, Marker, NewRecord, ProducerState},
    config::LogConfig,
    ids::{Epoch, Offset},
    log::{
        EPOCH_FILE,
        checkpoint::{encode_epochs, parse_epochs},
        checksummed,
        import::{ImportedLog, KafkaSnapshot, is_intact},
        scan::BatchMetadata,
    },
};

/// Builds the first batch of a transaction, with one record.
fn transactional(base: Offset, producer_id: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(base)
        .leader_epoch(Epoch(1))
        .transactional(true)
        .producer(ProducerState {
            producer_id,
            producer_epoch: 0,
            base_sequence: 0,
        });
    builder.append(&NewRecord::default()).unwrap();
    builder.build().unwrap()
}

fn abort(base: Offset, producer_id: i64) -> Bytes {
    let marker = Marker {
        producer_id,
        producer_epoch: 0,
        coordinator_epoch: 0,
        is_commit: false,
    };
    let mut batch = marker.to_batch(0);
    assert!(batch.assign(base, Epoch(1)));
    batch.to_bytes()
}

/// Imports the batches as one segment, and opens the result.
fn import(batches: &[Bytes], snapshot: Option<KafkaSnapshot>) -> Traced {
    let mut imported = ImportedLog::new(0, b"", snapshot, 0);
    batches.iter().for_each(|batch| imported.append(batch));
    let (end, mut files) = (imported.end(), imported.roll());
    files.extend(imported.finish(0, TOPIC_ID));
    let log = Stored::of(ten_batches(), []).file("0.log", &batches.concat());
    let log = (files.iter()).fold(log, |log, (name, bytes)| log.file(name, bytes));
    log.checkpointed(end, end).in_service()
}

#[test]
fn imported_indexes_and_epochs_equal_those_of_appended_batches() {
    let batches = Vec::from_iter(
        (0..40)
            .step_by(2)
            .map(|base| padded(base, if base < 30 { 1 } else { 2 }, 1000 + base, 898)),
    );
    let config = LogConfig {
        segment_bytes: 12_000,
        ..LogConfig::default()
    };
    let mut expected = Stored::of(config, batches.clone()).disk.files(&dir());
    expected.retain(|name, _| !name.ends_with(".log"));

    let (mut imported, mut files) = (ImportedLog::new(0, b"", None, 0), Vec::new());
    for segment in batches.chunks(12) {
        segment.iter().for_each(|batch| imported.append(batch));
        files.extend(imported.roll());
    }
    assert!(imported.roll().is_empty(), "an empty segment has no files");
    files.extend(imported.finish(0, TOPIC_ID));
    files.sort();
    assert_eq!(files, Vec::from_iter(expected));
}

#[test]
fn imported_epochs_begin_at_the_log_start_offset() {
    let mut imported = ImportedLog::new(0, b"", None, 0);
    batches_below(40).for_each(|batch| imported.append(&batch));
    let files = imported.finish(33, TOPIC_ID);
    let (_, epochs) = files.iter().find(|(name, _)| name == EPOCH_FILE).unwrap();
    assert_eq!(parse_epochs(epochs), Ok(vec![(Epoch(2), 33)]));
}

#[test]
fn filler_stays_within_one_epoch_between_those_of_its_neighbors() {
    let batch_max = i64::from(i32::MAX);
    for (checkpoint, gap_end, expected) in [
        (vec![(2, 0), (3, 2), (4, 6), (5, 20)], 10, (6, 3)),
        (vec![(3, 0), (5, 20)], 10, (10, 3)),
        (vec![(1, 0)], 10, (10, 2)),
        (vec![(9, 0)], 10, (10, 4)),
        (vec![], 1 << 40, (2 + batch_max, 2)),
    ] {
        let entries = Vec::from_iter(checkpoint.iter().map(|&(epoch, at)| (Epoch(epoch), at)));
        let mut imported = ImportedLog::new(0, encode_epochs(&entries).as_bytes(), None, 0);
        imported.append(&padded(0, 2, 1000, 0));
        let filler = imported.filler(gap_end, Epoch(4));
        let header = BatchMetadata::read(&filler).unwrap();
        assert!(is_intact(&filler) && header.base == 2);
        assert_eq!((header.next(), header.epoch.0), expected, "{checkpoint:?}");
    }
}

#[test]
fn imported_log_counts_as_compacted_only_with_an_empty_batch() {
    let filler = ImportedLog::new(2, b"", None, 0).filler(10, Epoch(1));
    assert!(
        import(&[batch_at(0), filler, batch_at(10)], None)
            .host
            .log
            .may_have_gaps()
    );
    assert!(!import(&[batch_at(0)], None).host.log.may_have_gaps());
}

#[test]
fn segment_has_room_while_its_index_can_address_the_batch() {
    let mut imported = ImportedLog::new(0, b"", None, 0);
    imported.append(&batch_at(0));
    for (last, size, has_room) in [
        (i64::from(i32::MAX), i32::MAX - 100, true),
        (i64::from(i32::MAX) + 1, 100, false),
        (3, i32::MAX - 99, false),
    ] {
        let mut batch = batch_at(last - 1).to_vec();
        batch[8..12].copy_from_slice(&(size - 12).to_be_bytes());
        let header = BatchHeader::read(&batch).unwrap();
        assert_eq!(imported.has_room(header), has_room, "{last} {size}");
    }
}

#[test]
fn batch_with_a_negative_offset_or_a_wrong_checksum_is_not_intact() {
    for at in [0, 99] {
        let mut batch = batch_at(0).to_vec();
        batch[at] ^= 0x80;
        assert!(!is_intact(&batch), "{at}");
    }
}

#[test]
fn producers_come_from_the_snapshot_and_the_batches_after_it() {
    let source = Stored::of(ten_batches(), [transactional(0, 9), abort(1, 9)]);
    let file = &files_of(&source.disk)["2.snapshot"];
    let before = [transactional(0, 7), abort(1, 7)];
    let across = [transactional(0, 7), abort(1, 7), transactional(2, 8)];
    for (batches, has_snapshot, expected) in [
        (&across[..], false, vec![7, 8]),
        (&across[..], true, vec![8, 9]),
        (&before[..], true, vec![9]),
        (&[batch_at(0)][..], true, vec![9]),
    ] {
        let snapshot = has_snapshot.then(|| KafkaSnapshot::decode(file, 2).unwrap());
        let log = import(batches, snapshot).host.log;
        assert_eq!(
            Vec::from_iter(log.producers().iter().map(|it| it.0)),
            expected
        );
    }
}

#[test]
fn aborted_transaction_is_imported_even_if_its_producer_has_expired() {
    let without_producers = checksummed::encode(&[], 1);
    for snapshot in [None, KafkaSnapshot::decode(&without_producers, 2)] {
        let log = import(&[transactional(0, 7), abort(1, 7)], snapshot);
        let aborted = log.host.log.aborted_transactions(0, 2);
        let aborted = aborted.map(|it| (it.producer_id, it.first_offset, it.last_offset));
        assert_eq!(Vec::from_iter(aborted), [(7, 0, 1)]);
        assert_eq!(log.host.log.last_stable_offset(1), 1, "all is committed");
        let files = files_of(&log.host.disk);
        assert!(files.contains_key("0.txnindex") && files.contains_key("2.snapshot"));
    }
}
