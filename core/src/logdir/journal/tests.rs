use bytes::{BufMut, Bytes};

use super::{
    format::{BLOCK, RING_START, seal},
    reading::{Search, Unread, Window},
    *,
};
use crate::{
    ids::Uuid,
    log::{
        partition_metadata,
        tests::disk::{Disk, Draw, Keep},
    },
    logdir::{
        StartError,
        tests::{Driver, OWNER, root},
    },
    storage::{Completion, LogDirId, OpResult},
};

const HEADER: Header = Header { salt: 7, first: 5 };

/// A record with one entry, whose position is its sequence number.
fn record(salt: u64, sequence: u64, directory: &str, batches: &[u8]) -> Vec<u8> {
    record_at(salt, sequence, directory, sequence as u32, batches)
}

fn record_at(salt: u64, sequence: u64, directory: &str, position: u32, batches: &[u8]) -> Vec<u8> {
    let mut record = vec![0; RECORD_HEADER_BYTES];
    record.put_slice(&[1; 16]);
    record.put_u16(directory.len() as u16);
    record.put_slice(directory.as_bytes());
    record.put_i64(0);
    record.put_u32(position);
    record.put_u32(batches.len() as u32);
    record.put_slice(batches);
    let crc = crc32c::crc32c(&record[RECORD_HEADER_BYTES..]);
    let size = record.len();
    seal(&mut record, size, salt, sequence, Some(crc));
    record.resize(record.len().next_multiple_of(BLOCK), 0);
    record
}

fn file(sequences: &[u64]) -> Vec<u8> {
    let records = sequences
        .iter()
        .flat_map(|it| record(HEADER.salt, *it, "t-0", b"batch"));
    HEADER.encode().into_iter().chain(records).collect()
}

/// Returns the positions of the live entries, and whether the file is corrupt. The size of the pieces must not matter.
fn live(file: Vec<u8>) -> (Vec<u64>, bool) {
    let file = Bytes::from(file);
    let [small, whole] = [30, 1 << 20].map(|piece_bytes| {
        let mut window = Window::new(file.len(), piece_bytes);
        let mut search = Search::default();
        let mut contents = reading(&file, &mut window, |window| search.run(window));
        let mut positions = Vec::new();
        for record in contents.records {
            let entries = reading(&file, &mut window, |window| record.entries(window)).unwrap();
            contents.is_corrupt |=
                !format::visit_entries(entries, |it| positions.push(it.position));
        }
        (positions, contents.is_corrupt)
    });
    assert_eq!(small, whole);
    whole
}

fn reading<T>(
    file: &Bytes,
    window: &mut Window,
    mut step: impl FnMut(&Window) -> Result<T, Unread>,
) -> T {
    loop {
        match step(window) {
            Ok(result) => return result,
            Err(unread) => {
                let range = window.start_read(unread);
                window.on_read(file.slice(range));
            }
        }
    }
}

#[test]
fn live_records_are_found_in_order_around_the_ring() {
    assert_eq!(live(file(&[7, 8, 4, 5, 6])), (vec![5, 6, 7, 8], false));
    assert_eq!(live(Header::EMPTY.encode().into()), (vec![], false));
}

#[test]
fn only_the_last_record_can_be_torn() {
    for (index, expected) in [
        (0, (vec![6, 7], true)),
        (1, (vec![5, 7], true)),
        (2, (vec![5, 6], false)),
    ] {
        for byte in 0..RECORD_HEADER_BYTES + 42 {
            let mut file = file(&[5, 6, 7]);
            file[RING_START + index * BLOCK + byte] ^= 0x10;
            assert_eq!(live(file), expected, "record {index}, byte {byte}");
        }
    }
}

#[test]
fn either_copy_of_the_header_suffices() {
    for (corrupt, expected) in [
        (&[0][..], (vec![5], false)),
        (&[BLOCK], (vec![5], false)),
        (&[0, BLOCK], (vec![], true)),
    ] {
        let mut file = file(&[5]);
        corrupt.iter().for_each(|at| file[at + 20] ^= 1);
        assert_eq!(live(file), expected);
    }
}

#[test]
fn payload_cannot_pass_for_a_record() {
    let forged = record(HEADER.salt + 1, 5, "other-0", b"forged");
    let padding = vec![0; BLOCK - RECORD_HEADER_BYTES - format::entry_bytes("t-0", 0)];
    let retired = record(HEADER.salt, 4, "t-0", &[padding, forged].concat());
    assert_eq!(live([file(&[]), retired].concat()), (vec![], false));
}

#[test]
fn entry_cannot_name_a_path_outside_the_log_directory() {
    for directory in ["../t-0", "/t-0", "a/t-0", ""] {
        let record = record(HEADER.salt, 5, directory, b"batch");
        assert_eq!(live([file(&[]), record].concat()), (vec![], true));
    }
}

#[test]
fn file_that_ends_anywhere_parses_to_a_prefix() {
    let whole = file(&[5, 6]);
    for len in 0..whole.len() {
        let (found, is_corrupt) = live(whole[..len].to_vec());
        assert!([5, 6].starts_with(&found) && !is_corrupt, "{len}");
    }
}

#[test]
fn ring_never_overwrites_a_live_record_or_outgrows_its_size() {
    for seed in 1..200 {
        let mut draw = Draw(seed);
        let capacity = (4 + draw.below(40) as usize) * BLOCK;
        let (mut ring, mut live, mut checkpoint) =
            (Ring::new(capacity), Vec::<Range<usize>>::new(), None);
        for _ in 0..500 {
            if ring.room() > 0 && draw.below(4) > 0 {
                let bytes = 1 + draw.below(ring.room().min(5 * BLOCK) as u64) as usize;
                let extent = ring.push(bytes);
                let end = extent.at + extent.len;
                assert!(extent.at >= RING_START && extent.len >= bytes && end <= capacity);
                assert!(
                    live.iter().all(|it| it.end <= extent.at || end <= it.start),
                    "seed {seed}"
                );
                live.push(extent.at..extent.at + bytes);
            } else if let Some((head, count)) = checkpoint.take() {
                ring.retire(head);
                live.drain(..count);
                assert_eq!(live.is_empty(), ring.room() == capacity - RING_START);
            } else {
                checkpoint = Some((ring.head(), live.len()));
            }
        }
    }
}

#[test]
fn only_a_full_disk_is_survived_and_not_in_an_fsync() {
    // The journal opens its file, writes the header and fsyncs it.
    for (step, kind, is_fatal) in [
        (1, FaultKind::NoSpace, false),
        (1, FaultKind::NotFound, true),
        (2, FaultKind::NoSpace, true),
    ] {
        let config = JournalConfig {
            root: FilePath::root(LogDirId(0)),
            bytes: 1 << 20,
            append_bytes_max: 1_000,
            logs_max: 10,
            salt: 7,
            planted: PlantedSet::NONE,
        };
        let (mut journal, mut storage) = (
            Journal::<u8>::new(Owner(1), config),
            StorageQueue::default(),
        );
        journal.open(&mut storage);
        for _ in 0..step {
            journal
                .on_completion(&mut storage, Instant::ORIGIN, Ok(()))
                .unwrap();
        }
        let result =
            journal.on_completion(&mut storage, Instant::ORIGIN, Err(StorageFault::new(kind)));
        assert_eq!(result.is_err(), is_fatal, "{kind:?} in step {step}");
        assert_eq!(journal.deadline().is_some(), !is_fatal, "a retry is due");
    }
}

const SEGMENT: &str = "t-0/00000000000000000000.log";
const BATCH_BYTES: usize = 5_000;
/// The smallest piece, or one record.
const PIECE_BYTES: usize = RING_START;

/// Returns a disk with an empty segment and a journal that has wrapped, and the segment after a replay.
fn wrapped_journal() -> (Disk, Vec<u8>) {
    let batch = |index: u8| vec![index + 1; BATCH_BYTES];
    let records = [4, 5, 0, 1, 2, 3].map(|index| {
        let (sequence, at) = (
            HEADER.first + u64::from(index),
            u32::from(index) * BATCH_BYTES as u32,
        );
        record_at(HEADER.salt, sequence, "t-0", at, &batch(index))
    });
    let (mut disk, root) = (Disk::new(), FilePath::root(LogDirId(0)));
    let dir = root.join("t-0");
    disk.run(FileOp::CreateDir { dir: dir.clone() }).unwrap();
    disk.put(SEGMENT, b"");
    disk.put(JOURNAL, &[file(&[]), records.concat()].concat());
    for dir in [root, dir] {
        disk.run(FileOp::sync_dir(dir)).unwrap();
    }
    (disk, (0..6).flat_map(batch).collect())
}

/// Replays in the smallest pieces until `goes_on` refuses an operation, and checks that one piece at most is in memory.
fn replay(
    disk: &mut Disk,
    mut goes_on: impl FnMut(&mut Disk, &FileOp) -> bool,
) -> Result<Option<Replayed>, StartError> {
    let (mut storage, root) = (StorageQueue::default(), FilePath::root(LogDirId(0)));
    let planted = Capacity::RecoveryChunkBytes.shrunk(PlantedSet::NONE, 1);
    let mut replay = JournalReplay::start(&mut storage, Owner(1), root, planted);
    let mut waiting = std::collections::VecDeque::new();
    loop {
        waiting.extend(std::iter::from_fn(|| storage.pop()));
        let bytes = waiting.iter().map(|it| match &it.op {
            FileOp::Read { len, .. } => *len as usize,
            FileOp::Write { data, .. } => data.len(),
            _ => 0,
        });
        assert!(bytes.sum::<usize>() <= PIECE_BYTES, "{waiting:?}");

        let op = waiting.pop_front().expect("the replay waits for something");
        if !goes_on(disk, &op.op) {
            return Ok(None);
        }
        let (id, result) = (op.id, disk.run(op.op));
        if let Some(replayed) = replay.on_completion(&mut storage, Completion { id, result })? {
            return Ok(Some(replayed));
        }
    }
}

#[test]
fn replay_in_pieces_survives_a_crash_at_every_operation() {
    let (disk, segment) = wrapped_journal();
    for budget in 0.. {
        let (mut disk, mut operations) = (disk.clone(), 0..budget);
        let first = replay(&mut disk, |_, _| operations.next().is_some()).unwrap();
        for keep in [Keep::All, Keep::None, Keep::Some(budget)] {
            let mut disk = disk.clone();
            disk.crash(keep);
            let second = replay(&mut disk, |_, _| true).unwrap().unwrap();
            assert!(!second.is_corrupt);
            assert!(
                disk.durable_content(SEGMENT) == Some(&segment),
                "{budget}, {keep:?}"
            );
        }
        if let Some(first) = first {
            assert_eq!(first.bytes, segment.len() as u64);
            break;
        }
    }
}

#[test]
fn corrupt_size_is_not_read_whole_and_the_journal_is_named_after_all_its_bytes() {
    let (mut disk, mut segment) = wrapped_journal();
    // The first record of the file, the fifth of the six, now claims 32 KiB more.
    disk.tamper(JOURNAL, |file| file[RING_START + 6] ^= 0x80);
    let crc = crc32c::crc32c(disk.content(JOURNAL).unwrap());

    assert!(replay(&mut disk, |_, _| true).unwrap().unwrap().is_corrupt);
    segment[4 * BATCH_BYTES..5 * BATCH_BYTES].fill(0);
    assert!(disk.content(SEGMENT) == Some(&segment));
    assert!(
        disk.content(&format!("journal.{crc:08x}.corrupt"))
            .is_some()
    );
}

#[test]
fn record_that_reads_differently_later_is_not_written_and_the_journal_stays() {
    let (mut disk, segment) = wrapped_journal();
    let result = replay(&mut disk, |disk, op| {
        if matches!(op, FileOp::Write { .. }) {
            disk.tamper(JOURNAL, |file| file[RING_START + 100] = 0);
        }
        true
    });
    assert!(
        matches!(result, Err(StartError::Fault { .. })),
        "{result:?}"
    );
    assert!(disk.content(SEGMENT) == Some(&segment[..4 * BATCH_BYTES]));
    assert!(disk.content(JOURNAL).unwrap().starts_with(&HEADER.encode()));
}

#[test]
fn ring_grows_its_file_in_doubling_steps_up_to_a_limit() {
    let mut ring = Ring::new(64 << 20);
    let push = |ring: &mut Ring, bytes| {
        let extent = ring.push(bytes);
        (extent.len / BLOCK, extent.grows_file)
    };
    assert_eq!(
        [1; 3].map(|bytes| push(&mut ring, bytes)),
        [(2, true), (1, false), (4, true)]
    );
    ring.undo_growth();
    ring.retire(ring.head());
    assert_eq!(
        [1; 3].map(|bytes| push(&mut ring, bytes)),
        [(1, false), (1, false), (4, true)]
    );
    assert_eq!(
        [4 << 20, 1].map(|bytes| push(&mut ring, bytes)),
        [(1024, true), (256, true)]
    );
}

#[test]
fn used_space_includes_the_end_that_a_record_has_skipped() {
    let mut ring = Ring::new(10 * BLOCK);
    assert_eq!(ring.used(), 0);
    ring.push(3 * BLOCK);
    let head = ring.head();
    ring.push(4 * BLOCK);
    ring.retire(head);
    assert_eq!(ring.used(), 4 * BLOCK);
    ring.push(2 * BLOCK);
    assert_eq!(ring.used(), 7 * BLOCK);
}

#[test]
fn torn_first_header_and_missing_padding_are_no_corruption() {
    assert_eq!(live(vec![0; RING_START]), (vec![], false));
    let size = RECORD_HEADER_BYTES + format::entry_bytes("t-0", 5);
    assert_eq!(
        live(file(&[5])[..RING_START + size].to_vec()),
        (vec![5], false)
    );
}

#[test]
fn record_smaller_than_its_header_is_ignored_despite_a_valid_crc() {
    let mut small = record(HEADER.salt, 5, "t-0", b"batch");
    seal(&mut small, 8, HEADER.salt, 5, None);
    assert_eq!(live([file(&[]), small].concat()), (vec![], false));
}

const METADATA: &str = "t-0/partition.metadata";

/// Returns a disk with these files, and with a journal of one record.
fn journal_of(record: &[u8], files: &[(&str, &[u8])]) -> Driver {
    let mut driver = Driver::with(files);
    driver.disk.put(JOURNAL, &[&file(&[])[..], record].concat());
    driver
}

fn run_replay(driver: &mut Driver) -> Result<Replayed, StartError> {
    let planted = Capacity::RecoveryChunkBytes.shrunk(PlantedSet::NONE, 1);
    let mut replay = JournalReplay::start(&mut driver.storage, OWNER, root(), planted);
    driver.run(|storage, completion| replay.on_completion(storage, completion))
}

#[test]
fn entry_is_written_only_to_its_own_topic_and_without_a_hole() {
    let [own, other] = [1, 2].map(|id| partition_metadata::encode(Uuid([id; 16])));
    for (metadata, position, expected) in [
        (own.as_str(), 3, "oldnew"),
        ("torn", 3, "oldnew"),
        (other.as_str(), 3, "old"),
        (own.as_str(), 4, "old"),
    ] {
        let record = record_at(HEADER.salt, 5, "t-0", position, b"new");
        let mut driver = journal_of(
            &record,
            &[(SEGMENT, b"old"), (METADATA, metadata.as_bytes())],
        );
        assert!(!run_replay(&mut driver).unwrap().is_corrupt);
        assert_eq!(
            driver.disk.durable_content(SEGMENT).unwrap(),
            expected.as_bytes()
        );
        assert!(
            driver
                .disk
                .durable_content(JOURNAL)
                .unwrap()
                .starts_with(&Header::EMPTY.encode())
        );
    }
}

#[test]
fn replay_creates_no_file_that_is_missing() {
    let mut driver = Driver::default();
    assert_eq!(run_replay(&mut driver), Ok(Replayed::default()));
    assert_eq!((driver.performed.len(), driver.disk.paths().len()), (1, 0));

    let mut driver = journal_of(
        &record_at(HEADER.salt, 5, "t-0", 0, b"new"),
        &[("t-0/other", b"")],
    );
    assert_eq!(run_replay(&mut driver), Ok(Replayed::default()));
    assert_eq!(driver.disk.paths(), [JOURNAL, "t-0/other"]);
    let syncs = driver
        .performed
        .iter()
        .filter(|op| matches!(op, FileOp::Sync { .. }));
    assert_eq!(syncs.count(), 1, "only the journal has changed");
}

#[test]
fn entry_longer_than_its_record_sets_the_journal_aside() {
    let mut record = record_at(HEADER.salt, 5, "t-0", 0, b"new");
    let size = RECORD_HEADER_BYTES + format::entry_bytes("t-0", 3);
    // The last byte of the length of the batches.
    record[size - 4] += 1;
    seal(&mut record, size, HEADER.salt, 5, None);
    let mut driver = journal_of(&record, &[(SEGMENT, b"")]);
    assert!(run_replay(&mut driver).unwrap().is_corrupt);
    driver.disk.crash(Keep::None);
    assert!(driver.disk.paths()[0].ends_with(".corrupt"));
}

#[test]
fn replay_survives_only_a_missing_file_or_an_unreadable_topic_id() {
    let (mut disk, _) = wrapped_journal();
    disk.put(
        METADATA,
        partition_metadata::encode(Uuid([1; 16])).as_bytes(),
    );
    let driver = |fault| Driver {
        disk: disk.clone(),
        fault,
        ..Driver::default()
    };
    let mut complete = driver(None);
    run_replay(&mut complete).unwrap();
    let opened = Vec::from_iter(complete.performed.iter().filter_map(|op| match op {
        FileOp::Open { file, path, .. } => Some((*file, path.relative())),
        _ => None,
    }));
    let [(_, JOURNAL), (metadata, METADATA), (segment, SEGMENT)] = opened[..] else {
        panic!("{opened:?}");
    };

    for (at, op) in complete.performed.iter().enumerate() {
        assert!(!matches!(op, FileOp::Read { file, .. } if *file == segment));
        for kind in [FaultKind::NotFound, FaultKind::Io] {
            let is_missing = kind == FaultKind::NotFound && matches!(op, FileOp::Open { .. });
            let result = run_replay(&mut driver(Some((at, kind))));
            assert_eq!(
                result.is_ok(),
                is_missing || op.file() == Some(metadata),
                "{kind:?} in {op:?}"
            );
        }
    }
}

#[test]
fn journal_larger_than_any_setting_allows_is_rejected() {
    for (len, is_valid) in [(1 << 30, true), ((1 << 30) + 1, false)] {
        let mut storage = StorageQueue::default();
        let mut replay = JournalReplay::start(&mut storage, OWNER, root(), PlantedSet::NONE);
        let (id, result) = (storage.pop().unwrap().id, Ok(OpResult::Opened { len }));
        assert_eq!(
            replay
                .on_completion(&mut storage, Completion { id, result })
                .is_ok(),
            is_valid
        );
    }
}

#[test]
fn short_read_ends_the_journal() {
    let mut driver = journal_of(
        &record_at(HEADER.salt, 5, "t-0", 0, b"new"),
        &[(SEGMENT, b"")],
    );
    let mut replay = JournalReplay::start(&mut driver.storage, OWNER, root(), PlantedSet::NONE);
    let replayed = driver.run(|storage, mut completion| {
        if let Ok(OpResult::Opened { len }) = &mut completion.result {
            *len *= 2;
        }
        replay.on_completion(storage, completion)
    });
    assert_eq!(replayed.unwrap().bytes, 3);
}

#[test]
fn valid_record_in_the_place_of_the_verified_one_is_not_used() {
    let [found, later] = [5, 6].map(|sequence| Bytes::from(file(&[sequence])));
    let (mut window, mut search) = (Window::new(found.len(), BLOCK), Search::default());
    let record = reading(&found, &mut window, |window| search.run(window)).records[0];
    let mut window = Window::new(later.len(), BLOCK);
    assert_eq!(
        reading(&later, &mut window, |window| record.entries(window)),
        None
    );
}
