//! Lookups by time on wrong, unreadable and intact indexes, and what they cost.

use super::{
    host::{Host, batch_of},
    read_setup::{
        CRC_AT, Held, cost, find, flip, layout, log_of, offline, partly_written, path, rebuilds,
        restart, restart_after, scaled, shrink_reads, sized, stored, time_of, use_journal, written,
    },
};
use crate::{
    batch::CompressionType,
    event::{OfflineReason, StartReason},
    ids::{Epoch, Offset},
    log::{FoundOffset, LogEvent, LookupTarget, ReadError, ReadId, time_index::TimeEntry},
    storage::{FaultKind, FileOp},
};

fn check_offsets(host: &mut Host, offsets: impl Iterator<Item = Offset>, context: &str) {
    for offset in offsets {
        assert_eq!(find(host, time_of(offset)), Some(offset), "{context}");
    }
}

/// Shifts the timestamp or the offset of one time index entry of the first segment, and looks up the records around it.
fn check_shifted_entry(batches: usize, at: usize) {
    let (disk, hint) = written(batches).stop();
    for shift in [(-12, 0), (12, 0), (0, -2), (0, -1), (0, 1), (0, 2), (0, 3)] {
        let mut disk = disk.clone();
        disk.tamper(&path(0, "timeindex"), |index| {
            let (mut entry, mut bytes) = (TimeEntry::decode(&index[12 * at..]).unwrap(), vec![]);
            entry.timestamp += shift.0;
            entry.relative = entry.relative.saturating_add_signed(shift.1);
            entry.encode(&mut bytes);
            index[12 * at..][..12].copy_from_slice(&bytes);
        });
        let mut host = Host::opened(disk, layout(100), hint);
        host.budget = 1_000;
        host.events.clear();
        let first = 4 * at as Offset;
        check_offsets(&mut host, first..20.min(first + 10), &format!("{shift:?}"));
        let is_sealed = host.log.segments().len() > 1;
        assert_eq!(rebuilds(&host), usize::from(is_sealed), "{shift:?}");
    }
}

#[test]
fn wrong_time_entry_of_a_sealed_segment_skips_no_record() {
    check_shifted_entry(11, 1);
}

#[test]
fn wrong_largest_timestamp_of_a_sealed_segment_skips_no_record() {
    check_shifted_entry(11, 4);
}

#[test]
fn wrong_time_entry_of_the_active_segment_skips_no_record() {
    check_shifted_entry(10, 1);
}

#[test]
fn lookup_rebuilds_an_index_that_is_short_unordered_or_misleading() {
    let lost_last_entry: fn(&mut Vec<u8>) = |it| it.truncate(48);
    let repeated_time: fn(&mut Vec<u8>) = |it| it.copy_within(24..32, 36);
    let repeated_offset: fn(&mut Vec<u8>) = |it| it.copy_within(32..36, 44);
    let inside_a_batch: fn(&mut Vec<u8>) = |it| it[15] += 1;
    let lost_entries: fn(&mut Vec<u8>) = Vec::clear;
    let late_floor: fn(&mut Vec<u8>) = |it| it[23] += 2;
    for (extension, change, offset) in [
        ("timeindex", lost_last_entry, 19),
        ("timeindex", repeated_time, 1),
        ("timeindex", repeated_offset, 1),
        ("timeindex", late_floor, 9),
        ("timeindex", late_floor, 8),
        ("index", inside_a_batch, 9),
        ("index", lost_entries, 9),
    ] {
        let mut host = restart(written(11));
        host.disk.tamper(&path(0, extension), change);
        assert_eq!(find(&mut host, time_of(offset)), Some(offset));
        assert_eq!(rebuilds(&host), 1, "{extension} {offset}");
    }
}

#[test]
fn failed_read_of_a_lookup_rebuilds_an_index_or_takes_the_log_offline() {
    let (disk, hint) = written(11).stop();
    for failing in 1.. {
        let (mut host, mut held) = (
            Host::opened(disk.clone(), layout(100), hint),
            Held::default(),
        );
        let target = LookupTarget::Timestamp(time_of(9));
        held.call(&mut host, |log, cx| log.lookup_time(cx, ReadId(1), target));
        let (mut reads, mut is_index) = (0, None);
        let mut fail = |op: &FileOp| {
            let FileOp::Read { len, .. } = op else {
                return None;
            };
            reads += 1;
            (reads == failing).then(|| {
                is_index = Some(*len < 100);
                FaultKind::Io
            })
        };
        while held.step(&mut host, &mut fail).is_some() {}
        let Some(is_index) = is_index else { break };

        let result = host.events.iter().find_map(|event| match event {
            LogEvent::LookupDone { result, .. } => Some(result.map(|it| it.unwrap().offset)),
            _ => None,
        });
        let expected = if is_index {
            Ok(9)
        } else {
            Err(ReadError::Offline)
        };
        assert_eq!(result, Some(expected), "{failing}");
        assert_eq!(rebuilds(&host), usize::from(is_index), "{failing}");
    }
}

#[test]
fn lookup_does_not_search_a_corrupt_batch() {
    for mut host in [written(35), stored()] {
        flip(&mut host, 0, 500 + CRC_AT);
        let result = host.lookup(LookupTarget::Timestamp(time_of(10)));
        assert_eq!(result, Err(ReadError::Offline));
        assert_eq!(offline(&host), Some((Some(500), OfflineReason::Corrupt)));
    }
}

#[test]
fn intact_indexes_are_never_rebuilt_by_a_lookup() {
    let mut host = stored();
    check_offsets(&mut host, (0..70).step_by(3), "small batches");
    // The check of an entry takes several reads of these.
    let mut large = restart_after(scaled(11, 20_000), shrink_reads);
    check_offsets(&mut large, [0, 9, 10, 19].into_iter(), "large batches");
    assert_eq!((rebuilds(&host), rebuilds(&large)), (0, 0));
}

#[test]
fn lookup_confirms_only_the_stored_entries_that_it_relies_on() {
    let mut host = stored();
    find(&mut host, time_of(69));
    // After the time index, each confirmation and the scan read the offset index and the batches.
    for (offset, reads_max) in [(9, 5), (10, 7), (65, 2), (66, 3)] {
        let (found, reads, _) = cost(&mut host, |host| find(host, time_of(offset)));
        assert!(
            found == Some(offset) && reads <= reads_max,
            "{offset}: {reads}"
        );
    }
}

#[test]
fn scan_starts_at_the_last_index_entry_that_cannot_skip_the_record() {
    let flat = |start| {
        let timestamps = [10, 10, 10, 10, 10, 10, 10, 10, 50, 60];
        let mut host = log_of(layout(100), timestamps.map(|it| sized(it, 100)));
        host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
        assert!(host.run());
        host
    };
    for (start, time, offset, bytes) in [
        (0, 15, 1, 1_000),
        (0, 16, 16, 400),
        (0, 55, 17, 200),
        (0, 56, 18, 200),
        (14, 0, 14, 400),
    ] {
        let found = cost(&mut flat(start), |host| find(host, time));
        assert_eq!(found, (Some(offset), 1, bytes), "{time}");
    }
}

#[test]
fn largest_timestamp_is_that_of_the_first_record_that_has_it() {
    for (timestamps, expected) in [
        ([3, 9, 9], Some((1, 9))),
        ([-1, 0, -1], Some((1, 0))),
        ([-1, -1, -1], None),
    ] {
        let batches = timestamps.map(|it| batch_of(&[it], 0, CompressionType::None));
        let mut host = restart(log_of(layout(10), batches));
        let expected = expected.map(|(offset, timestamp)| FoundOffset {
            offset,
            timestamp,
            epoch: Some(Epoch(1)),
        });
        assert_eq!(host.lookup(LookupTarget::MaxTimestamp), Ok(expected));
        let earliest = host.lookup(LookupTarget::Earliest).unwrap();
        assert_eq!(earliest.unwrap().epoch, Some(Epoch(1)));
    }
}

#[test]
fn lookup_finds_unwritten_records_but_none_below_the_log_start() {
    let mut host = partly_written();
    check_offsets(&mut host, 34..40, "unwritten");
    for start in [37, 38] {
        host.with(|log, cx| log.delete_before(cx, start, StartReason::DeleteRecords));
        assert_eq!(find(&mut host, 0), Some(start));
    }
    let largest = host.lookup(LookupTarget::MaxTimestamp).unwrap();
    assert_eq!(largest.unwrap().offset, 39);
}

#[test]
fn unwritten_record_is_not_found_before_a_written_one_of_its_segment() {
    let timestamps = [900, 1, 1, 1, 1, 1, 1, 1, 1, 1, 300];
    let mut host = log_of(layout(100), timestamps.map(|it| sized(it, 100)));
    use_journal(&mut host);
    host.append(&sized(400, 100)).unwrap();
    // The first segment is searched in vain for the sake of a deleted record.
    host.with(|log, cx| log.delete_before(cx, 2, StartReason::DeleteRecords));
    assert!(host.run() && host.log.written_end() == 22);
    assert_eq!(find(&mut host, 200), Some(20));
}

#[test]
fn time_index_that_lost_its_last_entry_before_a_restart_hides_no_record() {
    let mut host = restart_after(written(11), |host| {
        host.disk
            .tamper(&path(0, "timeindex"), |it| it.truncate(48));
    });
    assert_eq!(find(&mut host, time_of(19)), Some(19));
}

#[test]
fn index_that_this_process_wrote_is_confirmed_once_it_has_left_memory() {
    let mut host = written(11);
    assert!(host.flush_all());
    // The second entry now claims that no record up to offset 9 is later than offset 6.
    let early = time_of(6).to_be_bytes();
    let change = |it: &mut Vec<u8>| it[12..20].copy_from_slice(&early);
    host.disk.tamper(&path(0, "timeindex"), change);
    assert_eq!(find(&mut host, time_of(7)), Some(7));
}

#[test]
fn time_entry_beyond_the_log_end_skips_no_record() {
    let timestamps = [10, 50, 10, 10, 10, 10, 10, 10, 10, 10, 90];
    let mut host = log_of(layout(100), timestamps.map(|it| sized(it, 100)));
    assert!(host.flush_all());
    host.disk.tamper(&path(0, "timeindex"), |it| it[8] ^= 1);
    assert_eq!(find(&mut host, 50), Some(2));
}

#[test]
fn wrong_offset_at_the_end_of_a_search_block_skips_no_record() {
    let mut host = restart_after(written(11), shrink_reads);
    host.disk.tamper(&path(0, "timeindex"), |it| it[20] ^= 1);
    assert_eq!(find(&mut host, time_of(10)), Some(10));
}
