//! Whose folder it is: a log opens in its own topic's folder, and leaves any other as it is.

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

/// A folder with thirteen batches, stopped in good order, and what checkpoints say under its name.
fn stopped() -> (Disk, OpenHint) {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    for at in 0..13 {
        host.append(&batch(at)).unwrap();
    }
    host.run();
    host.stop()
}

/// What a broker knows that finds the folder at its start: marks go by name, but for the synced one.
fn found(hint: OpenHint, topic_id: Uuid, synced: i64) -> OpenHint {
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
fn folder_of_another_topic_is_left_as_it_is() {
    let (disk, hint) = stopped();
    for clean in [true, false] {
        let hint = OpenHint {
            clean,
            ..found(hint, OTHER, 0)
        };
        let host = Host::opened(disk.clone(), small_config(), hint);
        assert_eq!(foreign(&host), Some((Some(TOPIC_ID), false)));
        assert_eq!(host.log.probe().state, LogState::Deleted);
        assert_eq!(host.files(), disk.files(&dir()));
        assert_eq!(host.disk.open_files(), 0);
    }
}

#[test]
fn topic_that_is_known_to_be_synced_here_finds_its_id_damaged_and_not_another_topic() {
    let (disk, hint) = stopped();
    let host = Host::opened(disk, small_config(), found(hint, OTHER, 26));
    assert_eq!(foreign(&host), None);
    let offline = host.events.iter().any(|event| {
        matches!(event, LogEvent::Offline { file, reason: OfflineReason::Damaged, .. }
            if file.name() == "partition.metadata")
    });
    assert!(offline, "{:?}", host.events);
}

#[test]
fn folder_without_an_id_is_taken_only_by_a_topic_that_is_known_to_be_synced_here() {
    let (whole_disk, hint) = stopped();
    let path = dir().join("partition.metadata");
    let whole = whole_disk.files(&dir())["partition.metadata"].clone();
    for left in [None, Some(Vec::new()), Some(whole[..20].to_vec())] {
        let mut disk = whole_disk.clone();
        disk.damage(&path, left);
        let host = Host::opened(disk.clone(), small_config(), found(hint, TOPIC_ID, 0));
        assert_eq!(foreign(&host), Some((None, false)));
        let host = Host::opened(disk.clone(), small_config(), found(hint, TOPIC_ID, 26));
        assert!(host.log.is_open(), "{:?}", host.events);
        assert_eq!(host.log.end(), 26);
        assert_eq!(host.files()["partition.metadata"], whole);
    }
}

#[test]
fn no_record_is_written_before_its_topic_s_id() {
    let mut host = Host::new(small_config(), fresh());
    host.open();
    while !host.log.is_open() {
        assert!(host.append(&batch(0)).is_err());
        host.step();
    }
    assert_eq!(host.files()["partition.metadata"].len(), 43);
}

#[test]
fn id_that_outlived_a_kill_is_synced_with_the_next_record() {
    let mut host = Host::opened(Disk::new(), small_config(), fresh());
    assert!(!host.log.is_named());
    host.disk.crash(Keep::All);
    let mut host = Host::opened(host.disk, small_config(), found(fresh(), TOPIC_ID, 0));
    assert!(host.log.is_open() && !host.log.is_named());
    host.append(&batch(0)).unwrap();
    host.flush_all();
    assert!(host.log.is_named());
    host.disk.crash(Keep::None);
    let host = Host::opened(host.disk, small_config(), found(fresh(), TOPIC_ID, 0));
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
        disk.damage(&dir().join("00000000000000000000.log"), None);
        if is_deleted {
            disk.damage(
                &dir().join("leader-epoch-checkpoint"),
                Some(b"0\n1\n0 2\n".to_vec()),
            );
        }
        let host = Host::opened(disk, small_config(), found(fresh(), TOPIC_ID, 0));
        assert!(host.log.is_open());
        assert_eq!(host.log.end(), if is_deleted { 26 } else { 0 });
        assert_ne!(
            host.files().keys().any(|name| name.ends_with(".log.stray")),
            is_deleted
        );
    }
}

#[test]
fn id_that_is_not_known_to_be_durable_is_written_again() {
    let mut disk = Host::opened(Disk::new(), small_config(), fresh()).disk;
    disk.crash(Keep::All);
    let mut host = Host::new(small_config(), found(fresh(), TOPIC_ID, 0));
    host.disk = disk;
    host.fail = Some((|op| matches!(op, FileOp::Write { .. }), FaultKind::Io));
    host.open();
    host.run();
    assert!(host.events.iter().any(|event| matches!(event, LogEvent::Offline { file, .. } if file.name() == "partition.metadata")));
}
