//! After corruption of any byte, the log repairs itself or goes offline naming the file. It never serves wrong bytes.

use crate::{
    config::LogConfig,
    event::{Event, OfflineReason},
    log::{LogEvent, LookupTarget, OpenHint},
    storage::{FaultKind, FileOp},
};

use super::{
    disk::{Disk, Keep},
    host::{FailPredicate, Host, TOPIC_ID, batch, dir, fresh, small_config},
};

fn stopped_log() -> (Disk, OpenHint, Vec<u8>) {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    for at in 0..13 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    let expected = host.read_all().unwrap();
    let (disk, hint) = host.stop();
    (disk, hint, expected)
}

/// Opens a corrupt log and checks that it serves a prefix of the stored data. Returns whether it went offline.
fn check_corrupt_log(disk: Disk, hint: OpenHint, expected: &[u8], context: &str) -> bool {
    let mut host = Host::opened(disk, small_config(), hint);
    let mut served = Vec::new();
    let mut offset = host.log.start();
    while host.log.is_open() && offset < host.log.end() {
        let request = host.request(offset);
        let Ok(slice) = host.read(request) else { break };
        assert!(slice.next_offset > offset, "{context}: stuck at {offset}");
        served.extend(host.bytes(&slice));
        offset = slice.next_offset;
    }
    let mut expected = expected.to_vec();
    if hint.recovery_point == 0 {
        // The CRC excludes the leader epoch, so its corruption is undetectable above the recovery point.
        mask_epochs(&mut served);
        mask_epochs(&mut expected);
    }
    assert!(
        expected.starts_with(&served),
        "{context}: wrong bytes were served"
    );
    let is_offline = host
        .events
        .iter()
        .any(|event| matches!(event, LogEvent::Offline { .. }));
    if hint.recovery_point.max(hint.synced) >= 26 {
        assert!(
            is_offline || served.len() == expected.len(),
            "{context}: {} of {} bytes, silently",
            served.len(),
            expected.len()
        );
    }
    is_offline
}

fn mask_epochs(bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(facts) = crate::log::scan::BatchMetadata::read(&bytes[at..]) {
        bytes[at + 12..at + 16].fill(0);
        at += usize::try_from(facts.size).unwrap();
    }
}

#[test]
fn every_corrupt_byte_is_repaired_or_reported() {
    let (disk, clean, expected) = stopped_log();
    let unclean = OpenHint {
        clean: false,
        ..clean
    };
    let torn = OpenHint {
        fresh: Some(TOPIC_ID),
        ..OpenHint::default()
    };
    let flushed = OpenHint {
        synced: clean.synced,
        ..torn
    };
    let mut offline_count = 0;
    let mut all = 0;
    for (name, bytes) in disk.files(&dir()) {
        for at in 0..bytes.len() {
            for flip in [0x01, 0x80] {
                let mut corrupt = bytes.clone();
                corrupt[at] ^= flip;
                for hint in [clean, unclean, torn, flushed] {
                    let mut disk = disk.clone();
                    disk.overwrite(&dir().join(&name), Some(corrupt.clone()));
                    let context = format!("{name} byte {at} ^ {flip:#x} {hint:?}");
                    all += 1;
                    offline_count += u32::from(check_corrupt_log(disk, hint, &expected, &context));
                }
            }
        }
    }
    assert!(
        offline_count > 1000 && offline_count < all,
        "{offline_count} of {all}"
    );
}

#[test]
fn every_truncated_or_missing_file_is_repaired_or_reported() {
    let (disk, clean, expected) = stopped_log();
    let unclean = OpenHint {
        clean: false,
        ..clean
    };
    let flushed = OpenHint {
        recovery_point: 0,
        fresh: Some(TOPIC_ID),
        ..unclean
    };
    for (name, bytes) in disk.files(&dir()) {
        for hint in [clean, unclean, flushed] {
            let mut missing = disk.clone();
            missing.overwrite(&dir().join(&name), None);
            // A missing first segment is indistinguishable from one that retention deleted.
            if !name.starts_with("00000000000000000000.log") {
                check_corrupt_log(
                    missing,
                    hint,
                    &expected,
                    &format!("{name} missing {hint:?}"),
                );
            }
            for len in 0..bytes.len() {
                let mut disk = disk.clone();
                disk.overwrite(&dir().join(&name), Some(bytes[..len].to_vec()));
                check_corrupt_log(
                    disk,
                    hint,
                    &expected,
                    &format!("{name} truncated to {len} {hint:?}"),
                );
            }
            let mut disk = disk.clone();
            let mut longer = bytes.clone();
            longer.extend([0; 100]);
            disk.overwrite(&dir().join(&name), Some(longer));
            check_corrupt_log(disk, hint, &expected, &format!("{name} longer {hint:?}"));
        }
    }
}

#[test]
fn missing_and_empty_indexes_are_rebuilt() {
    let (disk, hint, expected) = stopped_log();
    for empty in [false, true] {
        let mut disk = disk.clone();
        for name in disk.files(&dir()).keys() {
            if name.ends_with("index") {
                disk.overwrite(&dir().join(name), empty.then(Vec::new));
            }
        }
        let mut host = Host::opened(disk, small_config(), hint);
        assert_eq!(host.read_all().unwrap(), expected);
        let found = host.lookup(LookupTarget::Timestamp(1000)).unwrap();
        assert_eq!(found.map(|found| found.offset), Some(0));
        host.flush_all();
        super::layout::check_layout(&host, "rebuilt");
    }
}

/// Found by seed 0x29.
#[test]
fn index_position_past_the_end_of_a_segment_does_not_fail_a_read() {
    let (mut disk, hint, _) = stopped_log();
    let name = "00000000000000000000.index";
    let mut index = disk.files(&dir()).remove(name).unwrap();
    for entry in index.chunks_mut(8) {
        entry[5] ^= 1;
    }
    disk.overwrite(&dir().join(name), Some(index));
    let mut host = Host::opened(disk, small_config(), hint);
    for offset in (0..host.log.end()).rev() {
        let request = host.request(offset);
        let slice = host.read(request).unwrap();
        assert!((slice.base_offset..slice.next_offset).contains(&offset));
    }
}

/// Found by seed 0xf0c5060002.
#[test]
fn zeroed_time_index_of_the_active_segment_is_rebuilt_without_a_gap() {
    let mut config = small_config();
    config.segment_bytes = 1 << 20;
    let mut host = Host::new(config.clone(), fresh());
    host.open();
    host.run();
    for at in 0..40 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    let name = "00000000000000000000.timeindex";
    let (mut disk, hint) = host.stop();
    let intact = disk.files(&dir()).remove(name).unwrap();
    assert!(intact.len() > 60, "several entries are lost");
    let mut zeroed = intact.clone();
    zeroed[24..].fill(0);
    disk.overwrite(&dir().join(name), Some(zeroed));
    let (disk, _) = Host::opened(disk, config, hint).stop();
    assert_eq!(disk.files(&dir())[name], intact);
}

/// Found by seed 0xa70da.
#[test]
fn unreadable_time_index_is_rebuilt_without_a_gap() {
    let mut config = small_config();
    config.segment_bytes = 1 << 20;
    let name = "00000000000000000000.timeindex";
    // Only a time index with an odd number of entries has such a length.
    let is_time_index =
        |op: &FileOp| matches!(op, FileOp::Read { len, .. } if len % 24 == 12 && *len < 1_000);
    let mut failed_reads = 0;
    for batches in 30..45 {
        let mut host = Host::new(config.clone(), fresh());
        host.open();
        host.run();
        for at in 0..batches {
            host.append(&batch(at)).unwrap();
        }
        host.run();
        let (disk, mut hint) = host.stop();
        hint.clean = false;
        let intact = disk.files(&dir()).remove(name).unwrap();
        let mut host = Host::on(disk, config.clone(), hint);
        host.fail = Some((is_time_index, FaultKind::Io));
        host.open();
        host.run();
        host.fail = None;
        failed_reads += host.failed;
        assert_eq!(host.stop().0.files(&dir())[name], intact, "{batches}");
    }
    assert!(failed_reads > 0);
}

/// Found by seeds 0xa1051 and 0xa10d0.
#[test]
fn power_loss_during_an_index_rebuild_leaves_no_gap_in_the_time_index() {
    let mut config = small_config();
    config.segment_bytes = 1 << 20;
    let (mut disk, hint) = unclean_log(&config, 40);
    let name = "00000000000000000000.timeindex";
    let intact = disk.files(&dir()).remove(name).unwrap();
    disk.overwrite(&dir().join(name), Some(intact[..13].to_vec()));
    check_power_losses(&disk, &config, hint, None, (name, &intact));
}

/// Loses power after every operation of a recovery; the next recovery must restore the file.
fn check_power_losses(
    disk: &Disk,
    config: &LogConfig,
    hint: OpenHint,
    fail: Option<FailPredicate>,
    (name, intact): (&str, &[u8]),
) {
    for budget in 0.. {
        let mut host = Host::on(disk.clone(), config.clone(), hint);
        (host.budget, host.fail) = (budget, fail.map(|predicate| (predicate, FaultKind::Io)));
        host.open();
        let is_over = host.run();
        for seed in 0..16 {
            let mut disk = host.disk.clone();
            disk.crash(Keep::Some(2 * seed));
            let (disk, _) = Host::opened(disk, config.clone(), hint).stop();
            assert_eq!(disk.files(&dir())[name], intact, "{budget}, {seed}");
        }
        if is_over {
            assert_eq!(host.failed, u64::from(fail.is_some()));
            break;
        }
    }
}

fn unclean_log(config: &LogConfig, batches: i64) -> (Disk, OpenHint) {
    let mut host = Host::opened(Disk::new(), config.clone(), fresh());
    for at in 0..batches {
        host.append(&batch(at)).unwrap();
        host.run();
    }
    let (disk, mut hint) = host.stop();
    hint.clean = false;
    (disk, hint)
}

#[test]
fn power_loss_after_an_unreadable_offset_index_leaves_no_gap_in_the_time_index() {
    let mut config = small_config();
    config.segment_bytes = 1 << 20;
    // The length of the offset index, and of no other read.
    let is_offset_index = |op: &FileOp| matches!(op, FileOp::Read { len: 104, .. });
    let lens =
        |batches| unclean_log(&config, batches).0.files(&dir())["00000000000000000000.index"].len();
    let batches = (10..60).find(|batches| lens(*batches) == 104).unwrap();
    let (disk, hint) = unclean_log(&config, batches);
    let name = "00000000000000000000.timeindex";
    let intact = disk.files(&dir()).remove(name).unwrap();
    check_power_losses(&disk, &config, hint, Some(is_offset_index), (name, &intact));
}

#[test]
fn power_loss_after_a_rescan_for_epochs_leaves_no_gap_in_the_time_index() {
    let mut config = small_config();
    config.segment_bytes = 4_000;
    let is_time_index = |name: &String| name.ends_with(".timeindex");
    let segments = |batches| {
        unclean_log(&config, batches)
            .0
            .files(&dir())
            .into_keys()
            .filter(is_time_index)
            .count()
    };
    let rolled = (1..100).find(|batches| segments(*batches) == 2).unwrap();
    let (mut disk, hint) = unclean_log(&config, rolled + rolled / 2);
    let mut files = disk.files(&dir()).into_iter();
    let (name, intact) = files.rfind(|(name, _)| is_time_index(name)).unwrap();
    disk.overwrite(&dir().join("leader-epoch-checkpoint"), None);
    check_power_losses(&disk, &config, hint, None, (&name, &intact));
}

#[test]
fn wrong_index_position_in_the_active_segment_does_not_fail_a_read() {
    let mut config = small_config();
    config.segment_bytes = 1 << 20;
    let mut host = Host::new(config.clone(), fresh());
    host.open();
    host.run();
    for at in 0..40 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    let name = "00000000000000000000.index";
    let (mut disk, hint) = host.stop();
    let mut index = disk.files(&dir()).remove(name).unwrap();
    index[7] ^= 1;
    disk.overwrite(&dir().join(name), Some(index));
    let mut host = Host::opened(disk, config, hint);
    // Backwards, so that no read continues where the previous one ended.
    for offset in (0..host.log.end()).rev() {
        let request = host.request(offset);
        let slice = host.read(request).unwrap();
        assert!(slice.next_offset > offset);
    }
}

/// Above the recovery point, a corrupt batch is a torn write only if it is also above the flushed offset.
#[test]
fn flushed_offset_distinguishes_corruption_from_a_torn_tail() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    host.run();
    for at in 0..3 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    host.append(&batch(3)).unwrap();
    host.run();
    let hint = OpenHint {
        synced: host.log.flushed_end(),
        ..fresh()
    };
    assert_eq!((hint.synced, host.log.end()), (6, 8));
    let name = "00000000000000000000.log";
    let bytes = host.files().remove(name).unwrap();
    let mut crashed = host.disk;
    crashed.crash(Keep::All);
    for at in 0..4 {
        let size = bytes.len() / 4;
        let mut corrupt = bytes.clone();
        corrupt[at * size + size - 1] ^= 1;
        let mut disk = crashed.clone();
        disk.overwrite(&dir().join(name), Some(corrupt.clone()));
        let host = Host::opened(disk, small_config(), hint);
        if at == 3 {
            assert_eq!(host.log.end(), 6, "truncated to the flushed offset");
            continue;
        }
        let offline = host.events.iter().find_map(|event| match event {
            LogEvent::Offline { file, at, reason } => Some((file.clone(), *at, *reason)),
            _ => None,
        });
        let position = u64::try_from(at * size).unwrap();
        let expected = (dir().join(name), Some(position), OfflineReason::Corrupt);
        assert_eq!(offline, Some(expected));
        assert_eq!(host.files()[name], corrupt, "the file is not truncated");
    }
}

/// Opens a stopped log, and then changes one index of its first segment.
fn with_wrong_index(extension: &str, change: fn(&mut Vec<u8>)) -> Host {
    let (disk, hint, _) = stopped_log();
    let mut host = Host::opened(disk, small_config(), hint);
    let path = format!("orders-0/{:020}.{extension}", 0);
    host.disk.tamper(&path, change);
    host.budget = 10_000;
    host
}

fn has_rebuilt_an_index(host: &Host) -> bool {
    let mut events = host.events.iter();
    events.any(|it| matches!(it, LogEvent::Notice(Event::IndexRebuilt { .. })))
}

#[test]
fn index_of_a_sealed_segment_that_turns_out_wrong_is_rebuilt_by_a_read_or_a_lookup() {
    let inside_batches: fn(&mut Vec<u8>) = |it| it.chunks_mut(8).for_each(|entry| entry[7] ^= 1);
    let too_early: fn(&mut Vec<u8>) = |it| it.chunks_mut(12).for_each(|entry| entry[7] -= 3);
    for change in [inside_batches, Vec::clear] {
        let mut host = with_wrong_index("index", change);
        let request = host.request(10);
        assert_eq!(host.read(request).unwrap().base_offset, 10);
        assert!(has_rebuilt_an_index(&host));
    }
    for (extension, change) in [("index", inside_batches), ("timeindex", too_early)] {
        let mut host = with_wrong_index(extension, change);
        let found = host.lookup(LookupTarget::Timestamp(1_006)).unwrap();
        assert_eq!(found.unwrap().offset, 11, "{extension}");
        assert!(has_rebuilt_an_index(&host), "{extension}");
    }
}

#[test]
fn retention_rebuilds_a_time_index_that_it_cannot_read() {
    let mut host = with_wrong_index("timeindex", Vec::clear);
    let (now, end) = (host.now.wall, host.log.end());
    host.with(|log, cx| log.apply_retention(cx, now, end));
    assert!(host.run() && has_rebuilt_an_index(&host));
}

#[test]
fn recovery_reports_an_invalid_index() {
    let (mut disk, hint, _) = stopped_log();
    let names = disk.names(&dir());
    let active = names.iter().rfind(|it| it.ends_with(".index")).unwrap();
    disk.overwrite(&dir().join(active), Some(vec![0xff; 16]));
    assert!(has_rebuilt_an_index(&Host::opened(
        disk,
        small_config(),
        hint
    )));
}
