//! The indexes of one segment: their entries, and the order in which those reach the files.

use crate::{
    ids::Epoch,
    log::{
        index_progress::Progress,
        index_search::{IndexSearch, SearchStep},
        memory_index::{MaxTimestamp, MemoryIndex, NewBatch},
        offset_index::{self, OffsetEntry},
        scan::BatchMetadata,
        segment::FileKind,
        time_index::{self, TimeEntry},
    },
    planted::PlantedSet,
};

const BASE: i64 = 100;
const TIMESTAMPS: [i64; 8] = [5, 9, 9, 7, 8, 9, 12, 13];

/// Adds batches of two records and 100 bytes, from the segment's batch `first` on. Every second one gets an offset entry.
fn add(index: &mut MemoryIndex, first: usize, timestamps: &[i64]) {
    for (at, max_timestamp) in (first..).zip(timestamps.iter().copied()) {
        let batch = NewBatch {
            last: BASE + 2 * at as i64 + 1,
            position: 100 * at as u32,
            size: 100,
            max_timestamp,
        };
        index.on_batch(batch, 100);
    }
}

fn indexed(timestamps: &[i64]) -> MemoryIndex {
    let mut index = MemoryIndex::new(BASE);
    add(&mut index, 0, timestamps);
    index
}

fn entries(index: &MemoryIndex) -> (&[OffsetEntry], &[TimeEntry], MaxTimestamp) {
    (index.offsets(), index.times(), index.max())
}

fn offset_entry((relative, position): (u32, u32)) -> OffsetEntry {
    OffsetEntry { relative, position }
}

fn time_entry((timestamp, relative): (i64, u32)) -> TimeEntry {
    TimeEntry {
        timestamp,
        relative,
    }
}

fn sync(index: &mut MemoryIndex) {
    index.synced(index.sync_target());
}

fn write_times(index: &mut MemoryIndex) {
    index.take_times();
    index.times_written(index.times().len(), index.covered_submitted());
}

fn write_offsets(index: &mut MemoryIndex) {
    index.take_offsets();
    index.offsets_written(index.offset_file.submitted);
}

fn persist(index: &mut MemoryIndex) {
    write_times(index);
    sync(index);
    write_offsets(index);
    sync(index);
}

/// Returns the position and the size of the next write to the offset index.
fn next_offsets(index: &mut MemoryIndex) -> Option<(u64, usize)> {
    index.take_offsets().map(|(at, bytes)| (at, bytes.len()))
}

#[test]
fn time_entry_names_the_first_batch_with_each_new_largest_timestamp() {
    let mut index = indexed(&TIMESTAMPS);
    let offsets = [(5, 200), (9, 400), (13, 600)].map(offset_entry);
    let times = [(9, 3), (12, 13), (13, 15)].map(time_entry);
    assert_eq!(
        (index.offsets(), index.times()),
        (&offsets[..], &times[..2])
    );
    for _ in 0..2 {
        index.finish();
        assert_eq!(index.times(), times);
    }
    let floors = [104, 105, 108].map(|it| offset_index::floor(&offsets, BASE, it));
    assert_eq!(floors, [None, Some(offsets[0]), Some(offsets[0])]);
}

#[test]
fn largest_timestamp_agrees_only_with_batches_that_can_surround_it() {
    for ((timestamp, offset), (base, last), agreeing) in [
        ((50, 9), (4, 5), -1..50),
        ((50, 9), (8, 9), 50..51),
        ((50, 9), (9, 9), 50..51),
        ((50, 9), (8, 10), 0..0),
        ((50, 9), (10, 11), -1..51),
        ((0, 9), (8, 9), 0..1),
        ((-1, 0), (0, 1), -1..0),
    ] {
        for max_timestamp in [-1, 0, 49, 50, 51] {
            let batch = BatchMetadata {
                base,
                last,
                size: 100,
                epoch: Epoch(0),
                max_timestamp,
                log_append_time: false,
            };
            let max = MaxTimestamp { timestamp, offset };
            let expected = agreeing.contains(&max_timestamp);
            assert_eq!(max.agrees_with(&batch), expected, "{max:?} {batch:?}");
        }
    }
}

#[test]
fn resumed_index_continues_as_if_it_had_never_stopped() {
    let before = indexed(&TIMESTAMPS[..3]);
    let (offsets, times) = (before.offsets().to_vec(), before.times().to_vec());
    let mut index = MemoryIndex::resume(BASE, offsets, times, 100);
    assert_eq!(entries(&index), entries(&before));
    assert!(index.is_durable() && index.uncovered() == 0);

    add(&mut index, 3, &TIMESTAMPS[3..]);
    assert_eq!(entries(&index), entries(&indexed(&TIMESTAMPS)));
    assert_eq!(index.take_times().unwrap().0, 12);
}

#[test]
fn rolled_back_batches_leave_no_trace_in_the_index() {
    for kept in 0..TIMESTAMPS.len() {
        let mut index = indexed(&TIMESTAMPS[..kept]);
        persist(&mut index);
        let savepoint = index.savepoint();
        add(&mut index, kept, &[70, 80, 90]);
        assert_eq!(index.restore(savepoint), (None, None), "{kept}");
        add(&mut index, kept, &TIMESTAMPS[kept..]);
        assert_eq!(entries(&index), entries(&indexed(&TIMESTAMPS)), "{kept}");
    }
}

#[test]
fn rollback_of_stored_entries_truncates_the_files_once() {
    let mut index = indexed(&[1, 2, 3]);
    let savepoint = index.savepoint();
    add(&mut index, 3, &[4, 5]);
    persist(&mut index);
    let earlier_fsync = index.sync_target();
    assert_eq!(index.restore(savepoint), (Some(8), Some(12)));
    assert!(index.is_durable());
    assert_eq!(index.restore(savepoint), (None, None));

    index.synced(earlier_fsync);
    assert!(index.is_durable());
    assert_eq!(next_offsets(&mut index), None);
}

#[test]
fn failed_index_write_is_repeated_or_truncated_away() {
    let mut index = indexed(&[1, 2]);
    let savepoint = index.savepoint();
    add(&mut index, 2, &[3]);
    let times = index.take_times();
    index.write_failed();
    assert_eq!(index.clone().restore(savepoint), (None, Some(0)));
    assert_eq!((index.uncovered(), index.take_times()), (1, times));
    assert_eq!(index.uncovered(), 0);

    write_times(&mut index);
    sync(&mut index);
    let offsets = index.take_offsets();
    assert_eq!(offsets.as_ref().unwrap().1[..], [0, 0, 0, 5, 0, 0, 0, 200]);
    index.write_failed();
    assert_eq!(index.take_offsets(), offsets);
}

#[test]
fn offset_entry_without_its_own_time_entry_waits_for_the_earlier_ones() {
    let mut index = indexed(&[5; 3]);
    assert!(index.take_times().is_some());
    add(&mut index, 3, &[5; 2]);
    assert_eq!(index.take_times(), None);
    sync(&mut index);
    assert_eq!(next_offsets(&mut index), None, "it is not written");

    index.times_written(1, 1);
    assert_eq!(index.take_times(), None);
    assert_eq!(next_offsets(&mut index), None, "it is not durable");
    sync(&mut index);
    assert_eq!(next_offsets(&mut index), Some((0, 16)));

    add(&mut index, 5, &[5; 2]);
    assert_eq!(index.take_times(), None);
    assert_eq!(next_offsets(&mut index), Some((16, 8)));
}

#[test]
fn fsync_covers_no_entry_that_was_added_after_the_write() {
    let mut index = indexed(&[1, 2, 3]);
    index.take_times();
    add(&mut index, 3, &[4, 5]);
    index.times_written(1, 1);
    sync(&mut index);
    assert_eq!(next_offsets(&mut index), Some((0, 8)));
    index.offsets_written(1);
    write_times(&mut index);
    assert_eq!(index.unsynced(), (true, true));
}

#[test]
fn index_is_durable_only_when_both_files_are() {
    let mut index = indexed(&[1, 2, 3, 4]);
    write_times(&mut index);
    sync(&mut index);
    write_offsets(&mut index);
    assert!(!index.is_durable());
    sync(&mut index);
    assert!(index.is_durable());
    index.finish();
    assert!(!index.is_durable());
    persist(&mut index);

    index.on_truncation_submitted(FileKind::OffsetIndex, 1);
    sync(&mut index);
    assert!(!index.is_durable());
    index.on_truncation_completed(FileKind::OffsetIndex, 1);
    sync(&mut index);
    assert!(index.is_durable());
}

#[test]
fn completed_truncation_does_not_stand_for_the_next_one() {
    let mut progress = Progress::all(2);
    progress.on_truncation_submitted(1);
    progress.on_truncation_completed(1);
    assert!(progress.is_unsynced());
    progress.on_truncation_submitted(2);
    assert_eq!(progress.completed_truncation(), None);
}

#[test]
fn truncated_index_equals_that_of_the_batches_up_to_its_last_entry() {
    for (end, last, batches) in [
        (105, None, 0),
        (109, Some((200, 105)), 3),
        (110, Some((400, 109)), 5),
        (116, Some((600, 113)), 7),
    ] {
        let mut index = indexed(&TIMESTAMPS);
        index.finish();
        persist(&mut index);
        assert_eq!(index.truncate_to(end), last);
        let mut expected = indexed(&TIMESTAMPS[..batches]);
        persist(&mut expected);
        assert_eq!(entries(&index), entries(&expected), "{end}");
        assert_eq!(index.file_lens(), expected.file_lens(), "{end}");
    }
}

#[test]
fn truncation_repeats_the_index_writes_in_flight() {
    let mut index = indexed(&[1, 2, 3]);
    index.take_times();
    index.truncate_to(200);
    assert_eq!((index.file_lens(), index.uncovered()), ((0, 0), 1));

    write_times(&mut index);
    sync(&mut index);
    index.take_offsets();
    index.truncate_to(200);
    assert_eq!(index.file_lens(), (0, 12));
}

#[test]
fn offset_index_is_valid_while_both_fields_increase_within_bounds() {
    let max = i32::MAX.unsigned_abs();
    for (second, is_valid) in [
        ((5, 101), true),
        ((max, 299), true),
        ((4, 200), false),
        ((9, 100), false),
        ((max + 1, 200), false),
    ] {
        let (entries, mut bytes) = ([(4, 100), second].map(offset_entry), Vec::new());
        entries.iter().for_each(|it| it.encode(&mut bytes));
        let prefix = entries[..1 + usize::from(is_valid)].to_vec();
        assert_eq!(offset_index::decode_prefix(&bytes, 300), (prefix, is_valid));
    }
}

#[test]
fn time_index_is_valid_only_with_whole_entries_within_bounds() {
    let max = i32::MAX.unsigned_abs();
    for (entry, is_valid) in [((0, max), true), ((-1, 1), false), ((7, max + 1), false)] {
        let (entry, mut bytes) = (time_entry(entry), Vec::new());
        entry.encode(&mut bytes);
        let prefix = Vec::from_iter(is_valid.then_some(entry));
        assert_eq!(time_index::decode_prefix(&bytes), (prefix, is_valid));
        assert_eq!(time_index::decode_prefix(&bytes[..11]), (Vec::new(), false));
    }
}

#[test]
fn index_search_reads_one_block_of_its_window() {
    let search = |first, count| IndexSearch::new(0, 10_000, PlantedSet::NONE).within(first, count);
    for (window, (first, count)) in [
        ((10, 5), (10, 5)),
        ((9_998, 5), (9_998, 2)),
        ((100, 712), (200, 512)),
    ] {
        let step = search(window.0, window.1).step();
        assert_eq!(step, SearchStep::Read { first, count });
    }
    let mut past_the_end = search(20_000, 5);
    assert_eq!(past_the_end.step(), SearchStep::Done);
    assert!(!past_the_end.feed(&[1_i64], |key| *key));
}
