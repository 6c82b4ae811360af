//! Tests reading, comparing and salvaging the files of a replica.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    Replica, batch, data, position, records, snapshot_file, snapshot_id, voter_change, voters,
};
use crate::{
    ids::{Epoch, Offset},
    raft::{FetchOutcome, SnapshotId, StoredLog, quorum_state::ElectionState},
    storage::{FilePath, LogDirId},
    time::Timestamp,
};

fn read(replica: &Replica) -> Result<StoredLog, String> {
    let mut disk = replica.disk.clone();
    disk.kill();
    StoredLog::read(replica.now(), &mut |op| disk.run(op))
}

fn salvage(files: &[(&str, &[u8])]) -> Result<(StoredLog, Offset), String> {
    let file =
        |(name, content): &(&str, &[u8])| ((*name).to_owned(), Bytes::copy_from_slice(content));
    let files = BTreeMap::from_iter(files.iter().map(file));
    StoredLog::salvage(&FilePath::root(LogDirId(0)), &files)
}

const SEGMENT: &str = "00000000000000000010.log";

/// Returns batches with the offsets 10 to 14.
fn batches() -> [Bytes; 4] {
    [
        (10, &["a"][..]),
        (11, &["b", "c"]),
        (13, &["d"]),
        (14, &["e"]),
    ]
    .map(|(offset, texts)| batch(offset, 2, data(texts)))
}

#[test]
fn stored_log_has_the_snapshot_and_all_later_records() {
    let mut replica = Replica::follower();
    replica.snapshot();
    replica.serve_record(4);
    replica.begin_epoch(3, 2);
    let log = read(&replica).unwrap();
    assert_eq!(log.records, records(&["state", "record"]));
    assert_eq!((log.epoch, log.last), (Epoch(2), position(1, 5)));
    assert_eq!(log.voters, voters(&[1, 2, 3]));

    replica.put("quorum-state", b"torn");
    assert!(read(&replica).unwrap_err().contains("is corrupt"));
}

#[test]
fn comparison_finds_another_epoch_log_end_or_voter_set() {
    let empty = Replica::empty();
    assert_eq!(read(&empty).unwrap().compare(&empty.raft), Ok(()));
    let replica = Replica::follower();
    assert_eq!(read(&replica).unwrap().compare(&replica.raft), Ok(()));
    let changes: [fn(&mut StoredLog); 3] = [
        |log| log.epoch.0 += 1,
        |log| log.last.end += 1,
        |log| log.voters = voters(&[1]),
    ];
    for change in changes {
        let mut log = read(&replica).unwrap();
        change(&mut log);
        assert!(log.compare(&replica.raft).is_err());
    }
}

#[test]
fn running_replica_is_comparable_only_at_rest() {
    let changes: [fn(&mut Replica); 4] = [
        |replica| replica.serve_record(4),
        |replica| assert!(!replica.begin_epoch(3, 2).is_error()),
        |replica| replica.serve(FetchOutcome::Diverging(position(1, 4)), 4),
        |replica| replica.serve(FetchOutcome::Diverging(position(1, 0)), 4),
    ];
    for change in changes {
        let mut replica = Replica::follower();
        replica.serve_record(4);
        let tail = StoredLog::records_from(&replica.raft, 4);
        assert_eq!(tail, Some(records(&["record"])));
        assert_eq!(StoredLog::records_from(&replica.raft, 3), None);
        replica.hold("sync");
        change(&mut replica);
        assert_eq!(StoredLog::records_from(&replica.raft, 4), None);
    }
}

#[test]
fn forced_snapshot_lies_beyond_the_old_quorum_and_the_wall_clock() {
    let log = read(&Replica::follower()).unwrap();
    let voter = log.voters.iter().next().unwrap();
    for (wall, end_offset) in [(-5, 4 + (1 << 33)), (1 << 40, 1 << 40)] {
        let now = Timestamp::from_millis(wall);
        let (path, _) = log
            .forced_snapshot(voter.clone(), records(&["a"]), now)
            .unwrap();
        let expected = snapshot_id(1 + (1 << 21), end_offset);
        assert_eq!(SnapshotId::from_file_name(path.name()), Some(expected));
    }
}

#[test]
fn salvage_takes_the_latest_valid_snapshot_and_the_batches_behind_it() {
    let ids = [snapshot_id(1, 10), snapshot_id(2, 11), snapshot_id(2, 14)];
    let names = ids.map(SnapshotId::file_name);
    let segment = [
        batches().concat(),
        batch(15, 3, voter_change(&[1, 2])).to_vec(),
    ]
    .concat();
    let files: [(&str, &[u8]); 4] = [
        (&names[0], &snapshot_file(ids[0], &[1], &["old"])),
        (&names[1], &snapshot_file(ids[1], &[1], &["state"])),
        (&names[2], b"torn"),
        (SEGMENT, &segment),
    ];
    let (log, lost) = salvage(&files).unwrap();
    assert_eq!(log.records, records(&["state", "b", "c", "d", "e"]));
    assert_eq!((log.epoch, log.last, lost), (Epoch(3), position(3, 16), 0));
    assert_eq!(log.voters, voters(&[1, 2]));

    let (log, _) = salvage(&files[..3]).unwrap();
    assert_eq!((log.last, log.voters), (position(2, 11), voters(&[1])));
}

#[test]
fn salvage_counts_the_offsets_up_to_the_flushed_one_as_lost() {
    let state = ElectionState {
        epoch: Epoch(7),
        ..ElectionState::default()
    };
    for (flushed, end, lost_offsets) in [(12_i64, 15, 10), (18, 18, 13)] {
        let crc = crc32c::crc32c(&flushed.to_be_bytes()).to_be_bytes();
        let (log, lost) = salvage(&[
            (SEGMENT, &batches().concat()),
            ("synced-mark", &[&flushed.to_be_bytes()[..], &crc].concat()),
            ("quorum-state", state.encode().as_bytes()),
        ])
        .unwrap();
        assert_eq!(
            (log.epoch, log.last.end, lost),
            (Epoch(7), end, lost_offsets)
        );
    }
    assert!(salvage(&[("quorum-state", b"torn")]).is_ok());
    assert!(salvage(&[("quorum-state", b"{\"data_version\":1}")]).is_err());
}

#[test]
fn salvage_repairs_the_header_fields_that_no_checksum_covers() {
    let mut start = 0;
    for batch in batches() {
        // The base offset, the length and the magic byte.
        for at in [6, 7, 11, 16] {
            let mut segment = batches().concat();
            segment[start + at] ^= 0x08;
            let (log, lost) = salvage(&[(SEGMENT, &segment)]).unwrap();
            assert_eq!(
                log.records,
                records(&["a", "b", "c", "d", "e"]),
                "{start} {at}"
            );
            assert_eq!((log.last.end, lost), (15, 10), "{start} {at}");
        }
        start += batch.len();
    }
}

#[test]
fn salvage_keeps_the_offsets_behind_a_corrupt_or_missing_batch() {
    let [first, second, third, fourth] = batches();
    let corrupt = [&second[..second.len() - 1], b"x"].concat();
    for (segment, texts, end) in [
        ([&first[..], &corrupt, &third].concat(), &["a", "d"][..], 14),
        ([&first[..], &third, &fourth].concat(), &["a", "d", "e"], 15),
    ] {
        let (log, lost) = salvage(&[(SEGMENT, &segment)]).unwrap();
        assert_eq!((log.records, log.last.end, lost), (records(texts), end, 12));
    }
}
