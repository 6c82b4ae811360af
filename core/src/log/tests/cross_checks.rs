//! Values that no checksum covers are compared with a second source, also in the formats of feature level 4.

use super::{
    disk::{Disk, Keep},
    host::{Host, TOPIC_ID, batch, dir, fresh, small_config},
};
use crate::{
    event::StartReason,
    ids::Epoch,
    log::{
        AppendBatch, Integrity, OpenHint, Replicas,
        checkpoint::{parse_offsets, with_checksum},
    },
    storage::{FaultKind, FileOp},
};

fn open(disk: Disk, hint: OpenHint, integrity: Integrity) -> Host {
    let mut host = Host::on(disk, small_config(), hint);
    host.log.integrity = integrity;
    host.open();
    host.run();
    host
}

/// Returns a stopped log of several segments with the offsets 4 to 79.
fn stopped(integrity: Integrity) -> (Disk, OpenHint) {
    let mut host = open(Disk::new(), fresh(), integrity);
    for at in 0..40 {
        host.append(&batch(at)).unwrap();
    }
    host.flush_all();
    host.with(|log, cx| log.delete_before(cx, 4, StartReason::DeleteRecords));
    let (disk, mut hint) = host.stop();
    (hint.fresh, hint.shared_name) = (Some(TOPIC_ID), true);
    (disk, hint)
}

#[test]
fn no_flipped_bit_changes_an_offset_of_a_checksummed_checkpoint() {
    let text = with_checksum("0\n2\norders 0 100\norders 1 7\n");
    let offsets = parse_offsets(text.as_bytes()).unwrap();
    assert_eq!(offsets.len(), 2);
    for bit in 0..text.len() * 8 {
        let mut bytes = text.clone().into_bytes();
        bytes[bit / 8] ^= 1 << (bit % 8);
        if let Ok(read) = parse_offsets(&bytes) {
            assert!(
                offsets
                    .iter()
                    .all(|(partition, offset)| read.get(partition) == Some(offset)),
                "{bit}"
            );
        }
    }
}

#[test]
fn unverified_log_start_offset_deletes_nothing() {
    for writes_checksums in [false, true] {
        let integrity = Integrity {
            writes_checksums,
            is_start_unverified: true,
            ..Integrity::default()
        };
        let (disk, hint) = stopped(integrity);
        for log_start in [4, 5, 44, 400] {
            let host = open(disk.clone(), OpenHint { log_start, ..hint }, integrity);
            assert_eq!((host.log.start(), host.log.end()), (4, 80), "{log_start}");
        }
    }
}

#[test]
fn unverified_log_start_offset_stays_inside_a_log_without_epochs() {
    let integrity = Integrity {
        is_start_unverified: true,
        ..Integrity::default()
    };
    let (mut disk, mut hint) = stopped(integrity);
    disk.overwrite(
        &dir().join("leader-epoch-checkpoint"),
        Some(b"0\n0\n".to_vec()),
    );
    hint.log_start = 90;
    let host = open(disk, hint, integrity);
    assert_eq!((host.log.start(), host.log.end()), (80, 80));
}

#[test]
fn emptied_partition_keeps_an_epoch_that_is_not_from_the_future() {
    for (writes_checksums, leader_epoch, expected) in [
        (true, Some(Epoch(1)), Some(Epoch(1))),
        (true, Some(Epoch(9)), Some(Epoch(1))),
        (true, Some(Epoch(0)), None),
        (true, None, None),
        (false, Some(Epoch(9)), Some(Epoch(1))),
    ] {
        let integrity = Integrity {
            writes_checksums,
            ..Integrity::default()
        };
        let (disk, hint) = stopped(integrity);
        let mut host = open(disk, hint, integrity);
        host.with(|log, cx| log.delete_before(cx, 80, StartReason::DeleteRecords));
        let (disk, hint) = host.stop();

        let mut host = Host::on(disk, small_config(), hint);
        host.log.integrity = integrity;
        host.with(|log, cx| match leader_epoch {
            Some(epoch) => log.open_in_epoch(cx, epoch),
            None => log.open(cx),
        });
        host.run();
        assert_eq!((host.log.start(), host.log.end()), (80, 80));
        assert_eq!(host.log.latest_epoch(), expected, "{leader_epoch:?}");
        assert!(host.log.has_begun_no_epoch());
        host.with(|log, cx| log.assign_epoch(cx, Epoch(10)));
        assert!(!host.log.has_begun_no_epoch());
    }
}

#[test]
fn emptied_log_opens_without_the_log_start_checkpoint() {
    let integrity = Integrity {
        writes_checksums: true,
        is_start_unverified: true,
        ..Integrity::default()
    };
    // Cluster seed 0xc102905 had a replica that led.
    for has_led in [false, true] {
        let (disk, hint) = stopped(integrity);
        let mut host = open(disk, hint, integrity);
        host.with(|log, cx| log.truncate_fully_and_start_at(cx, 500));
        if has_led {
            host.with(|log, cx| log.start_leader_epoch(cx, Epoch(9)));
        }
        host.flush_all();
        let (disk, mut hint) = host.stop();
        (hint.fresh, hint.shared_name, hint.log_start) = (Some(TOPIC_ID), true, 0);
        let host = open(disk, hint, integrity);
        assert!(host.log.is_open());
        assert_eq!((host.log.start(), host.log.end()), (500, 500));
    }
}

#[test]
fn no_power_loss_lowers_a_visible_log_start_offset_at_level_4() {
    let integrity = Integrity {
        is_start_unverified: true,
        replicas: Some(Replicas::One),
        ..Integrity::default()
    };
    let (disk, hint) = stopped(integrity);
    for budget in 0.. {
        let mut host = open(disk.clone(), hint, integrity);
        host.budget = budget;
        host.with(|log, cx| log.delete_before(cx, 45, StartReason::DeleteRecords));
        let is_done = host.run();
        let recorded = host.log.start();
        host.disk.crash(Keep::None);
        let crashed = OpenHint {
            clean: false,
            log_start: 45,
            ..hint
        };
        let host = open(host.disk, crashed, integrity);
        assert!(
            host.log.is_open() && host.log.start() >= recorded,
            "{budget}"
        );
        if is_done {
            assert_eq!(recorded, 45);
            break;
        }
    }
}

#[test]
fn log_start_offset_stays_until_a_full_disk_takes_its_witness() {
    let integrity = Integrity {
        is_start_unverified: true,
        replicas: Some(Replicas::One),
        ..Integrity::default()
    };
    let (disk, mut hint) = stopped(integrity);
    let mut host = open(disk, hint, integrity);
    host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::NoSpace));
    host.with(|log, cx| log.delete_before(cx, 45, StartReason::DeleteRecords));
    host.run();
    assert!(host.fail.take().is_some() && host.failed > 0);
    assert_eq!(host.log.start(), 4);
    host.with(|log, cx| log.delete_before(cx, 45, StartReason::DeleteRecords));
    host.run();
    assert_eq!(host.log.start(), 45);
    host.disk.crash(Keep::None);
    (hint.clean, hint.log_start) = (false, 45);
    assert_eq!(open(host.disk, hint, integrity).log.start(), 45);
}

#[test]
fn replica_without_a_middle_segment_does_not_open() {
    let integrity = Integrity {
        replicas: Some(Replicas::Multiple),
        ..Integrity::default()
    };
    let (mut disk, hint) = stopped(integrity);
    let whole = open(disk.clone(), hint, integrity);
    assert!(whole.log.is_open());
    let base = whole.log.probe().segments[1].0;
    for suffix in ["log", "index", "timeindex"] {
        disk.overwrite(&dir().join(&format!("{base:020}.{suffix}")), None);
    }
    assert!(!open(disk, hint, integrity).log.is_open());
}

#[test]
fn only_replica_rebuilds_an_epoch_checkpoint_that_contradicts_its_batches() {
    let integrity = Integrity {
        replicas: Some(Replicas::One),
        ..Integrity::default()
    };
    let (mut disk, hint) = stopped(integrity);
    let name = "leader-epoch-checkpoint";
    let intact = disk.files(&dir())[name].clone();
    disk.overwrite(&dir().join(name), Some(b"0\n1\n3 4\n".to_vec()));
    let host = open(disk, hint, integrity);
    assert!(host.log.is_open());
    assert_eq!(host.stop().0.files(&dir())[name], intact);
}

#[test]
fn batch_that_was_just_written_is_verified() {
    let mut host = open(Disk::new(), fresh(), Integrity::default());
    host.append(&batch(0)).unwrap();
    host.flush_all();
    host.read_all().unwrap();

    let name = "00000000000000000000.log";
    let mut bytes = host.files()[name].clone();
    *bytes.last_mut().unwrap() ^= 1;
    host.disk.overwrite(&dir().join(name), Some(bytes));
    assert!(host.read_all().is_err() && !host.log.is_open());
}

/// Cluster seeds 0x77133 and 0x62855. Checkpoints are also written during the truncation.
#[test]
fn crash_during_a_truncation_inside_a_batch_leaves_a_log_that_opens() {
    let (disk, hint) = stopped(Integrity::default());
    for to in [5, 31, 79] {
        for budget in 0.. {
            let mut host = open(disk.clone(), hint, Integrity::default());
            let retained = host.log.end_after_truncation(to, true);
            host.budget = budget;
            host.with(|log, cx| log.truncate_to(cx, to));
            let is_done = host.run();
            host.disk.crash(Keep::All);
            let crashed = OpenHint {
                clean: false,
                recovery_point: retained.max(host.log.recovery_point()),
                synced: retained.max(host.log.flushed_checkpoint()),
                ..hint
            };
            let host = open(host.disk, crashed, Integrity::default());
            assert!(
                host.log.is_open() && host.log.end() >= to - 1,
                "{to} {budget}"
            );
            if is_done {
                break;
            }
        }
    }
}

/// Returns a stopped log of several segments, each of whose `epochs` has an equal share of the offsets 0 to 79.
fn with_epochs(epochs: i64, integrity: Integrity) -> (Disk, OpenHint) {
    let mut host = open(Disk::new(), fresh(), integrity);
    for at in 0..40 {
        let (batch, epoch) = (
            AppendBatch::split(&batch(at)).unwrap(),
            1 + at * epochs / 40,
        );
        let appended = host.with(|log, cx| log.append(cx, batch, Epoch(epoch as i32)));
        appended.unwrap();
    }
    let (disk, mut hint) = host.stop();
    (hint.fresh, hint.shared_name) = (Some(TOPIC_ID), true);
    (disk, hint)
}

#[test]
fn epochs_come_from_the_batches_if_their_checkpoint_is_lost_or_wrong() {
    let integrity = Integrity {
        replicas: Some(Replicas::One),
        ..Integrity::default()
    };
    let (disk, clean) = with_epochs(2, integrity);
    let unclean = OpenHint {
        clean: false,
        recovery_point: 0,
        ..clean
    };
    for (hint, content) in [
        (clean, None),
        (clean, Some("0\n2\n1 0\n2 20\n")),
        (unclean, Some("0\n2\n1 0\n5 20\n")),
    ] {
        let mut disk = disk.clone();
        let path = dir().join("leader-epoch-checkpoint");
        disk.overwrite(&path, content.map(Vec::from));
        let host = open(disk, hint, integrity);
        let ends = [1, 2].map(|epoch| host.log.epoch_end(Epoch(epoch)));
        assert_eq!(
            ends,
            [Some((Epoch(1), 40)), Some((Epoch(2), 80))],
            "{content:?}"
        );
    }
}

#[test]
fn epochs_with_a_checksum_cost_no_reads_at_a_start() {
    let integrity = Integrity {
        writes_checksums: true,
        replicas: Some(Replicas::One),
        ..Integrity::default()
    };
    let [few, many] = [1, 20].map(|epochs| {
        let (disk, hint) = with_epochs(epochs, integrity);
        open(disk, hint, integrity).reads
    });
    assert_eq!(few, many);
}

#[test]
fn log_without_a_topic_id_does_not_create_its_missing_directory() {
    let host = Host::opened(Disk::new(), small_config(), OpenHint::default());
    assert_eq!(host.disk.names(&dir().parent()), [""; 0]);
}
