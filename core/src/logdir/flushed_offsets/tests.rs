//! Tests of the flushed offset checkpoint on an in-memory file.

use super::{line::encode, *};
use crate::storage::{LogDirId, OpResult};

const ORDERS: Uuid = Uuid([7; 16]);
const PAYMENTS: Uuid = Uuid([8; 16]);

fn checkpoint() -> (FlushedOffsets, StorageQueue) {
    let root = FilePath::root(LogDirId(0));
    (
        FlushedOffsets::new(Owner(2), &root),
        StorageQueue::default(),
    )
}

fn done(checkpoint: &mut FlushedOffsets, id: OpId) {
    let result = Ok(OpResult::Done);
    assert!(checkpoint.awaits(id));
    checkpoint
        .on_completion(Instant::ORIGIN, Completion { id, result })
        .unwrap();
}

/// Performs the submitted operations; returns the numbers of writes and fsyncs.
fn perform(
    checkpoint: &mut FlushedOffsets,
    storage: &mut StorageQueue,
    file: &mut Vec<u8>,
) -> (usize, usize) {
    let (mut writes, mut syncs) = (0, 0);
    checkpoint.write(storage);
    while let Some(op) = storage.pop() {
        if let FileOp::Write { at, data, .. } = op.op {
            let at = usize::try_from(at).unwrap();
            file.resize(file.len().max(at + data.body.len()), 0);
            file[at..at + data.body.len()].copy_from_slice(&data.body);
            writes += 1;
        } else if let FileOp::Sync { .. } = op.op {
            syncs += 1;
        }
        done(checkpoint, op.id);
        checkpoint.write(storage);
    }
    (writes, syncs)
}

fn loaded(file: &[u8]) -> FlushedOffsets {
    let (mut checkpoint, _) = checkpoint();
    checkpoint.load(file);
    checkpoint
}

fn two_offsets() -> Vec<u8> {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    checkpoint.advance(ORDERS, 0, 12);
    checkpoint.advance(ORDERS, 9, i64::MAX - 1);
    perform(&mut checkpoint, &mut storage, &mut file);
    file
}

#[test]
fn line_is_64_bytes_of_text() {
    let text = String::from_utf8(two_offsets()).unwrap();
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(text.len(), 128);
    assert_eq!(
        lines[0],
        "BwcHBwcHBwcHBwcHBwcHBw          0                   12 36e7077a"
    );
    assert!(lines[1].contains(" 9223372036854775806 "));
}

#[test]
fn numbers_of_every_length_keep_the_stored_layout() {
    let powers = (0..19).map(|exponent| 10_i64.pow(exponent));
    let offsets = powers.flat_map(|power| [power - 1, power, -power]);
    for offset in offsets.chain([i64::MIN, i64::MAX]) {
        let topic_id = Uuid(i128::from(offset).wrapping_pow(7).to_be_bytes());
        for partition in [-1, 0, 9, 10, i32::MAX] {
            let covered = format!("{topic_id} {partition:>10} {offset:>20} ");
            let expected = format!("{covered}{:08x}\n", crc32c::crc32c(covered.as_bytes()));
            let line = encode(&Some((TopicIdPartition::new(topic_id, partition), offset)));
            assert_eq!(String::from_utf8_lossy(&line), expected);
        }
    }
    assert_eq!(encode(&None), format!("{:63}\n", "").as_bytes());
}

#[test]
fn offsets_survive_a_reload_and_only_advance() {
    let mut checkpoint = loaded(&two_offsets());
    assert_eq!(checkpoint.get(ORDERS, 0), 12);
    assert_eq!(checkpoint.get(ORDERS, 9), i64::MAX - 1);
    assert_eq!(checkpoint.get(ORDERS, 1), 0);
    checkpoint.advance(ORDERS, 0, 11);
    assert_eq!(checkpoint.get(ORDERS, 0), 12);
    checkpoint.advance(ORDERS, 0, 13);
    assert_eq!(checkpoint.get(ORDERS, 0), 13);
}

#[test]
fn corrupt_byte_invalidates_only_its_line_and_never_changes_an_offset() {
    let good = two_offsets();
    for at in 0..good.len() {
        for flip in 1..=255_u8 {
            let mut bad = good.clone();
            bad[at] ^= flip;
            let checkpoint = loaded(&bad);
            let (hit, spared) = if at < 64 { (0, 9) } else { (9, 0) };
            let of = |partition| if partition == 0 { 12 } else { i64::MAX - 1 };
            assert_eq!(checkpoint.get(ORDERS, spared), of(spared));
            assert!([0, of(hit)].contains(&checkpoint.get(ORDERS, hit)));
        }
    }
    for len in 0..good.len() {
        let checkpoint = loaded(&good[..len]);
        assert_eq!(checkpoint.get(ORDERS, 0), if len < 64 { 0 } else { 12 });
    }
}

#[test]
fn lower_of_two_lines_of_one_log_counts() {
    let mut file = encode(&Some((TopicIdPartition::new(ORDERS, 0), 9))).to_vec();
    file.extend(encode(&Some((TopicIdPartition::new(ORDERS, 0), 5))));
    file.extend(encode(&Some((TopicIdPartition::new(ORDERS, 0), 7))));
    assert_eq!(loaded(&file).get(ORDERS, 0), 5);
}

#[test]
fn lines_of_deleted_topics_are_used_again() {
    let mut file = two_offsets();
    let mut checkpoint = loaded(&file);
    let mut storage = StorageQueue::default();
    checkpoint.forget(ORDERS);
    assert_eq!(checkpoint.get(ORDERS, 0), 0);
    checkpoint.advance(PAYMENTS, 0, 3);
    checkpoint.advance(PAYMENTS, 1, 4);
    checkpoint.advance(PAYMENTS, 2, 5);
    perform(&mut checkpoint, &mut storage, &mut file);
    assert_eq!(file.len(), 192);
    let checkpoint = loaded(&file);
    assert_eq!(checkpoint.get(ORDERS, 0), 0);
    assert_eq!(checkpoint.get(PAYMENTS, 2), 5);
}

#[test]
fn updates_during_a_write_share_the_next_write() {
    let (mut checkpoint, mut storage) = checkpoint();
    checkpoint.advance(ORDERS, 0, 1);
    checkpoint.write(&mut storage);
    let open = storage.pop().unwrap();
    for offset in 2..50 {
        checkpoint.advance(ORDERS, 0, offset);
        checkpoint.write(&mut storage);
    }
    assert!(storage.is_empty());
    done(&mut checkpoint, open.id);
    let mut file = Vec::new();
    assert_eq!(perform(&mut checkpoint, &mut storage, &mut file), (1, 0));
    assert_eq!(loaded(&file).get(ORDERS, 0), 49);
}

#[test]
fn thousands_of_logs_take_one_write_and_lone_ones_stay_small() {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    for partition in 0..5_000 {
        checkpoint.advance(ORDERS, partition, 7);
    }
    assert_eq!(perform(&mut checkpoint, &mut storage, &mut file), (1, 0));
    for partition in [3, 40, 4_000] {
        checkpoint.advance(ORDERS, partition, 8);
    }
    checkpoint.write(&mut storage);
    let sizes: Vec<usize> = std::iter::from_fn(|| storage.pop())
        .map(|op| match op.op {
            FileOp::Write { data, .. } => data.body.len(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert_eq!(sizes, [38 * 64, 64]);
}

#[test]
fn one_sync_covers_the_writes_within_its_delay_and_none_runs_when_idle() {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    checkpoint.advance(ORDERS, 0, 1);
    perform(&mut checkpoint, &mut storage, &mut file);
    let due = checkpoint.deadline().unwrap();
    assert_eq!(due, Instant::ORIGIN.plus_millis(SYNC_DELAY_MS));
    checkpoint.advance(ORDERS, 0, 2);
    perform(&mut checkpoint, &mut storage, &mut file);
    assert_eq!(
        checkpoint.deadline(),
        Some(due),
        "a steady stream does not put it off"
    );
    checkpoint.on_timeout(&mut storage, Instant::ORIGIN);
    assert!(storage.is_empty());
    checkpoint.on_timeout(&mut storage, due);
    let sync = storage.pop().unwrap();
    let FileOp::Sync { files, dirs } = &sync.op else {
        panic!("{sync:?}");
    };
    assert_eq!(
        (files.len(), dirs.len()),
        (1, 1),
        "the first one syncs the entry"
    );
    assert_eq!(checkpoint.deadline(), None);
    // A write during an fsync waits for the next one.
    checkpoint.advance(ORDERS, 0, 3);
    perform(&mut checkpoint, &mut storage, &mut file);
    assert_eq!(checkpoint.deadline(), None);
    done(&mut checkpoint, sync.id);
    assert_eq!(checkpoint.deadline(), Some(due));
    checkpoint.on_timeout(&mut storage, due);
    let FileOp::Sync { dirs, .. } = &storage.pop().unwrap().op else {
        panic!("a sync is due");
    };
    assert!(dirs.is_empty());
    assert_eq!(checkpoint.deadline(), None);
}

#[test]
fn full_disk_lets_offsets_lag_and_other_faults_fail_the_directory() {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    checkpoint.advance(ORDERS, 0, 1);
    checkpoint.write(&mut storage);
    done(&mut checkpoint, storage.pop().unwrap().id);
    checkpoint.write(&mut storage);
    let failed = |id, kind| Completion {
        id,
        result: Err(StorageFault::new(kind)),
    };
    let write = storage.pop().unwrap();
    let result = checkpoint.on_completion(Instant::ORIGIN, failed(write.id, FaultKind::NoSpace));
    assert_eq!(result, Ok(()));
    assert_eq!(perform(&mut checkpoint, &mut storage, &mut file), (0, 0));
    let retry = checkpoint.deadline().unwrap();
    assert_eq!(retry, Instant::ORIGIN.plus_millis(FULL_DISK_PAUSE_MS));
    checkpoint.on_timeout(&mut storage, retry);
    assert_eq!(perform(&mut checkpoint, &mut storage, &mut file), (1, 0));
    assert_eq!(loaded(&file).get(ORDERS, 0), 1);
    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    let sync = storage.pop().unwrap();
    let result = checkpoint.on_completion(Instant::ORIGIN, failed(sync.id, FaultKind::NoSpace));
    assert!(result.is_err(), "a failed sync is never harmless");
    checkpoint.advance(ORDERS, 0, 2);
    checkpoint.write(&mut storage);
    let write = storage.pop().unwrap();
    let result = checkpoint.on_completion(Instant::ORIGIN, failed(write.id, FaultKind::Io));
    assert!(result.is_err());
}

#[test]
fn lowered_offset_is_reported_only_once_durable() {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    checkpoint.advance(ORDERS, 0, 100);
    perform(&mut checkpoint, &mut storage, &mut file);
    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    let first = storage.pop().unwrap();
    checkpoint.lower(ORDERS, 0, 60);
    assert_eq!(
        perform(&mut checkpoint, &mut storage, &mut file),
        (1, 0),
        "written at once"
    );
    assert_eq!(loaded(&file).get(ORDERS, 0), 60);
    done(&mut checkpoint, first.id);
    assert!(
        checkpoint.take_lowered().is_empty(),
        "that sync began before the write"
    );
    checkpoint.advance(ORDERS, 0, 70);
    checkpoint.lower(ORDERS, 0, 80);
    assert_eq!(checkpoint.get(ORDERS, 0), 60, "neither raises it meanwhile");
    assert_eq!(
        checkpoint.deadline(),
        Some(Instant::ORIGIN),
        "a sync at once"
    );
    checkpoint.on_timeout(&mut storage, Instant::ORIGIN);
    assert_eq!(perform(&mut checkpoint, &mut storage, &mut file), (0, 1));
    assert_eq!(
        checkpoint.take_lowered(),
        [TopicIdPartition::new(ORDERS, 0)]
    );
    checkpoint.advance(ORDERS, 0, 70);
    assert_eq!(checkpoint.get(ORDERS, 0), 70);
}

#[test]
fn offset_that_is_not_higher_needs_no_lowering() {
    let mut checkpoint = loaded(&two_offsets());
    checkpoint.lower(ORDERS, 0, 12);
    checkpoint.lower(PAYMENTS, 5, 0);
    assert_eq!(
        checkpoint.take_lowered(),
        [
            TopicIdPartition::new(ORDERS, 0),
            TopicIdPartition::new(PAYMENTS, 5)
        ]
    );
    assert!(checkpoint.take_lowered().is_empty());
}

#[test]
fn failed_write_of_a_lowered_offset_is_retried() {
    let (mut checkpoint, mut storage) = checkpoint();
    let mut file = Vec::new();
    checkpoint.advance(ORDERS, 0, 100);
    perform(&mut checkpoint, &mut storage, &mut file);
    checkpoint.lower(ORDERS, 0, 60);
    checkpoint.write(&mut storage);
    let id = storage.pop().unwrap().id;
    let result = Err(StorageFault::new(FaultKind::NoSpace));
    let failed = Completion { id, result };
    checkpoint.on_completion(Instant::ORIGIN, failed).unwrap();
    let retry = Instant::ORIGIN.plus_millis(FULL_DISK_PAUSE_MS);
    checkpoint.on_timeout(&mut storage, retry);
    perform(&mut checkpoint, &mut storage, &mut file);
    assert_eq!(loaded(&file).get(ORDERS, 0), 60);
    assert!(checkpoint.take_lowered().is_empty());
    checkpoint.on_timeout(&mut storage, retry);
    perform(&mut checkpoint, &mut storage, &mut file);
    assert_eq!(
        checkpoint.take_lowered(),
        [TopicIdPartition::new(ORDERS, 0)]
    );
}

#[test]
fn change_during_a_write_waits_for_the_next() {
    let (mut checkpoint, mut storage) = checkpoint();
    checkpoint.advance(ORDERS, 0, 1);
    perform(&mut checkpoint, &mut storage, &mut Vec::new());
    for offset in [2, 3, 4] {
        checkpoint.advance(ORDERS, 0, offset);
        checkpoint.write(&mut storage);
    }
    assert_eq!(std::iter::from_fn(|| storage.pop()).count(), 1);
}

/// Takes the submitted writes, each with its first line and its number of lines.
fn take_writes(storage: &mut StorageQueue) -> Vec<(OpId, (usize, usize))> {
    let writes = std::iter::from_fn(|| storage.pop()).map(|op| match op.op {
        FileOp::Write { at, data, .. } => {
            (op.id, (at as usize / LINE_BYTES, data.len() / LINE_BYTES))
        }
        other => panic!("{other:?}"),
    });
    writes.collect()
}

/// Returns a checkpoint whose file has offset 7 for 100 partitions of `ORDERS`, and is not fsynced.
fn hundred_offsets() -> (FlushedOffsets, StorageQueue) {
    let (mut checkpoint, mut storage) = checkpoint();
    (0..100).for_each(|partition| checkpoint.advance(ORDERS, partition, 7));
    perform(&mut checkpoint, &mut storage, &mut Vec::new());
    (checkpoint, storage)
}

#[test]
fn invalid_and_duplicate_lines_are_used_again() {
    let line = Some((TopicIdPartition::new(ORDERS, 0), 9));
    let mut checkpoint = loaded([None, line, line].map(|it| encode(&it)).as_flattened());
    checkpoint.advance(PAYMENTS, 0, 1);
    checkpoint.advance(PAYMENTS, 1, 1);
    assert_eq!(checkpoint.to_bytes().len(), 3 * LINE_BYTES);
}

#[test]
fn line_of_a_deleted_topic_passes_nothing_on() {
    let mut checkpoint = loaded(&two_offsets());
    checkpoint.advance(PAYMENTS, 0, 4);
    checkpoint.lower(ORDERS, 0, 5);
    checkpoint.retain(|topic_id| topic_id == PAYMENTS);
    checkpoint.advance(PAYMENTS, 1, 3);
    let offsets = [(ORDERS, 0), (ORDERS, 9), (PAYMENTS, 0), (PAYMENTS, 1)];
    assert_eq!(
        offsets.map(|(topic_id, partition)| checkpoint.get(topic_id, partition)),
        [0, 0, 4, 3]
    );
}

#[test]
fn deletion_cancels_only_the_writes_of_its_topic() {
    let (mut checkpoint, mut storage) = hundred_offsets();
    checkpoint.advance(ORDERS, 0, 8);
    checkpoint.advance(PAYMENTS, 0, 1);
    checkpoint.forget(ORDERS);
    checkpoint.write(&mut storage);
    assert!(matches!(take_writes(&mut storage)[..], [(_, (100, 1))]));
}

#[test]
fn offset_that_the_file_implies_is_not_written() {
    let (mut checkpoint, mut storage) = (loaded(&two_offsets()), StorageQueue::default());
    checkpoint.advance(ORDERS, 0, 12);
    checkpoint.advance(PAYMENTS, 0, 0);
    checkpoint.write(&mut storage);
    assert!(storage.is_empty());
}

#[test]
fn file_never_grows_beyond_what_a_start_accepts() {
    let (mut checkpoint, _) = checkpoint();
    checkpoint.lines = vec![None; LINES_MAX - 1];
    let stored = [0, 1].map(|partition| {
        checkpoint.advance(ORDERS, partition, 7);
        checkpoint.get(ORDERS, partition)
    });
    assert_eq!(stored, [7, 0]);
}

#[test]
fn further_lowering_withdraws_the_report_of_its_log() {
    let mut checkpoint = loaded(&two_offsets());
    checkpoint.lower(ORDERS, 0, 12);
    checkpoint.lower(PAYMENTS, 0, 0);
    checkpoint.lower(ORDERS, 0, 5);
    assert_eq!(
        checkpoint.take_lowered(),
        [TopicIdPartition::new(PAYMENTS, 0)]
    );
}

#[test]
fn sync_does_not_cover_a_lowered_offset_that_is_not_written() {
    let (mut checkpoint, mut storage) = hundred_offsets();
    checkpoint.lower(ORDERS, 0, 5);
    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    done(&mut checkpoint, storage.pop().unwrap().id);
    assert!(!checkpoint.has_lowered());
}

#[test]
fn only_the_failed_one_of_two_writes_is_repeated_and_after_a_pause() {
    let (mut checkpoint, mut storage) = hundred_offsets();
    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    let sync = storage.pop().unwrap().id;
    done(&mut checkpoint, sync);
    for partition in [0, 1, 99] {
        checkpoint.advance(ORDERS, partition, 8);
    }
    checkpoint.write(&mut storage);
    let [(first, (0, 2)), (id, (99, 1))] = take_writes(&mut storage)[..] else {
        panic!("distant lines take separate writes");
    };
    assert!(!checkpoint.awaits(sync));
    let result = Err(StorageFault::new(FaultKind::NoSpace));
    checkpoint
        .on_completion(Instant::ORIGIN, Completion { id, result })
        .unwrap();
    done(&mut checkpoint, first);

    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    assert_eq!(
        perform(&mut checkpoint, &mut storage, &mut Vec::new()),
        (0, 1)
    );
    checkpoint.on_timeout(&mut storage, checkpoint.deadline().unwrap());
    checkpoint.write(&mut storage);
    assert!(matches!(take_writes(&mut storage)[..], [(_, (99, 1))]));
}

#[test]
fn later_write_neither_postpones_the_sync_nor_starts_a_second() {
    let (mut checkpoint, mut storage) = hundred_offsets();
    let due = checkpoint.deadline().unwrap();
    for (offset, now, syncs) in [(8, due, 1), (9, due.plus_millis(999), 0)] {
        checkpoint.advance(ORDERS, 0, offset);
        checkpoint.write(&mut storage);
        let (id, result) = (storage.pop().unwrap().id, Ok(OpResult::Done));
        checkpoint
            .on_completion(due, Completion { id, result })
            .unwrap();
        checkpoint.on_timeout(&mut storage, now);
        assert_eq!(std::iter::from_fn(|| storage.pop()).count(), syncs);
    }
}
