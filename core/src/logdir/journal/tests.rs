use bytes::BufMut;

use super::{
    format::{BLOCK, RING_START, parse, seal},
    *,
};
use crate::{log::tests::disk::Draw, storage::LogDirId};

const HEADER: Header = Header { salt: 7, first: 5 };

/// A record with one entry, whose position is its sequence number.
fn record(salt: u64, sequence: u64, directory: &str, batches: &[u8]) -> Vec<u8> {
    let mut record = vec![0; RECORD_HEADER_BYTES];
    record.put_slice(&[1; 16]);
    record.put_u16(directory.len() as u16);
    record.put_slice(directory.as_bytes());
    record.put_i64(0);
    record.put_u32(sequence as u32);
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

fn live(file: Vec<u8>) -> (Vec<u64>, bool) {
    let contents = parse(&file.into());
    (
        contents.entries.iter().map(|it| it.position).collect(),
        contents.is_corrupt,
    )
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
