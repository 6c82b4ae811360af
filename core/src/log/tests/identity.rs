//! A log opens only a directory of its own topic id, and never modifies another.

use crate::{
    event::OfflineReason,
    ids::Uuid,
    log::{LogEvent, LogState, OpenHint},
    storage::{FaultKind, FileOp},
};

use super::{
    disk::{Disk, Keep},
    host::{Host, TOPIC_ID, batch, dir, fresh, small_config},
};

const OTHER: Uuid = Uuid([9; 16]);

/// Returns the disk and checkpoints of a cleanly stopped log with thirteen batches.
fn stopped() -> (Disk, OpenHint) {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    for at in 0..13 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    host.stop()
}

/// Returns the hint for an existing directory at startup. Checkpoints are keyed by name, the flushed offset by topic
/// id.
fn at_startup(hint: OpenHint, topic_id: Uuid, synced: i64) -> OpenHint {
    OpenHint {
        fresh: Some(topic_id),
        shared_name: true,
        synced,
        ..hint
    }
}

fn foreign(host: &Host) -> Option<(Option<Uuid>, bool)> {
    host.events.iter().find_map(|event| match event {
        LogEvent::Foreign { owner, is_empty } => Some((*owner, *is_empty)),
        _ => None,
    })
}

#[test]
fn directory_of_another_topic_is_not_modified() {
    let (disk, hint) = stopped();
    for clean in [true, false] {
        let hint = OpenHint {
            clean,
            ..at_startup(hint, OTHER, 0)
        };
        let host = Host::opened(disk.clone(), small_config(), hint);
        assert_eq!(foreign(&host), Some((Some(TOPIC_ID), false)));
        assert_eq!(host.log.probe().state, LogState::Deleted);
        assert_eq!(host.files(), disk.files(&dir()));
        assert_eq!(host.disk.open_files(), 0);
    }
}

#[test]
fn mismatched_topic_id_with_a_flushed_offset_is_corruption() {
    let (disk, hint) = stopped();
    let host = Host::opened(disk, small_config(), at_startup(hint, OTHER, 26));
    assert_eq!(foreign(&host), None);
    let offline = host.events.iter().any(|event| {
        matches!(event, LogEvent::Offline { file, reason: OfflineReason::Corrupt, .. }
            if file.name() == "partition.metadata")
    });
    assert!(offline, "{:?}", host.events);
}

#[test]
fn directory_without_a_topic_id_is_adopted_only_with_a_flushed_offset() {
    let (whole_disk, hint) = stopped();
    let path = dir().join("partition.metadata");
    let whole = whole_disk.files(&dir())["partition.metadata"].clone();
    for content in [None, Some(Vec::new()), Some(whole[..20].to_vec())] {
        let mut disk = whole_disk.clone();
        disk.overwrite(&path, content);
        let host = Host::opened(disk.clone(), small_config(), at_startup(hint, TOPIC_ID, 0));
        assert_eq!(foreign(&host), Some((None, false)));
        let host = Host::opened(disk.clone(), small_config(), at_startup(hint, TOPIC_ID, 26));
        assert!(host.log.is_open(), "{:?}", host.events);
        assert_eq!(host.log.end(), 26);
        assert_eq!(host.files()["partition.metadata"], whole);
    }
}

#[test]
fn no_record_is_written_before_the_topic_id() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    while !host.log.is_open() {
        assert!(host.append(&batch(0)).is_err());
        host.step();
    }
    assert_eq!(host.files()["partition.metadata"].len(), 43);
}

#[test]
fn topic_id_that_survived_a_kill_is_fsynced_with_the_next_record() {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    assert!(!host.log.is_named());
    host.disk.crash(Keep::All);
    let mut host = Host::opened(host.disk, small_config(), at_startup(fresh(), TOPIC_ID, 0));
    assert!(host.log.is_open() && !host.log.is_named());
    host.append(&batch(0)).unwrap();
    host.flush_all();
    assert!(host.log.is_named());
    host.disk.crash(Keep::None);
    let host = Host::opened(host.disk, small_config(), at_startup(fresh(), TOPIC_ID, 0));
    assert_eq!((foreign(&host), host.log.end()), (None, 2));
}

#[test]
fn deleted_log_frees_its_name_even_if_the_disk_was_full() {
    let is_rename = |op: &FileOp| matches!(op, FileOp::Rename { .. });
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    host.fail = Some((is_rename, FaultKind::NoSpace));
    host.with(|log, cx| log.delete(cx));
    host.run();
    assert!(!host.events.contains(&LogEvent::Unlinked));
    host.fail = None;
    host.now.instant = host.log.deadline().unwrap();
    host.with(|log, cx| log.on_timeout(cx));
    host.run();
    assert!(host.events.contains(&LogEvent::Unlinked));
}

#[test]
fn unsynced_log_without_its_first_segment_is_empty_unless_that_was_deleted() {
    for is_deleted in [false, true] {
        let (mut disk, _) = stopped();
        disk.overwrite(&dir().join("00000000000000000000.log"), None);
        if is_deleted {
            disk.overwrite(
                &dir().join("leader-epoch-checkpoint"),
                Some(b"0\n1\n0 2\n".to_vec()),
            );
        }
        let host = Host::opened(disk, small_config(), at_startup(fresh(), TOPIC_ID, 0));
        assert!(host.log.is_open());
        assert_eq!(host.log.end(), if is_deleted { 26 } else { 0 });
        assert_ne!(
            host.files().keys().any(|name| name.ends_with(".log.stray")),
            is_deleted
        );
    }
}

#[test]
fn topic_id_that_may_not_be_durable_is_rewritten() {
    let mut disk = Host::opened(Disk::new(), small_config(), fresh()).disk;
    disk.crash(Keep::All);
    let mut host = Host::new(small_config(), at_startup(fresh(), TOPIC_ID, 0));
    host.disk = disk;
    host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::Io));
    host.open();
    host.run();
    assert!(host.events.iter().any(|event| matches!(event, LogEvent::Offline { file, .. } if file.name() == "partition.metadata")));
}

#[test]
fn deletion_leaves_a_directory_with_another_topic_id_in_any_state() {
    let (disk, hint) = stopped();
    let closed = Host::on(disk.clone(), small_config(), at_startup(hint, OTHER, 0));
    let offline = Host::opened(disk.clone(), small_config(), at_startup(hint, OTHER, 26));
    let mut open = Host::opened(disk, small_config(), at_startup(hint, TOPIC_ID, 26));
    let text = crate::log::partition_metadata::encode(OTHER);
    (open.disk).overwrite(&dir().join("partition.metadata"), Some(text.into()));
    for mut host in [closed, offline, open] {
        let before = host.files();
        host.with(|log, cx| log.delete(cx));
        host.run();
        host.now.instant = host.log.deadline().unwrap();
        host.with(|log, cx| log.on_timeout(cx));
        host.run();
        assert!(
            host.events
                .ends_with(&[LogEvent::Unlinked, LogEvent::Deleted])
        );
        assert_eq!(host.files(), before);
    }
}

#[test]
fn deletion_of_a_log_that_was_never_created_leaves_a_directory_of_its_name() {
    let (mut disk, _) = stopped();
    disk.overwrite(&dir().join("partition.metadata"), None);
    let mut host = Host::on(disk.clone(), small_config(), fresh());
    host.with(|log, cx| log.delete(cx));
    host.run();
    assert!(host.events.contains(&LogEvent::Unlinked));
    assert_eq!(host.files(), disk.files(&dir()));
}

#[test]
fn new_log_does_not_take_another_topic_id_for_corruption() {
    let hint = OpenHint {
        fresh: Some(OTHER),
        ..fresh()
    };
    let host = Host::opened(stopped().0, small_config(), hint);
    assert_eq!(foreign(&host), Some((Some(TOPIC_ID), false)));
}
