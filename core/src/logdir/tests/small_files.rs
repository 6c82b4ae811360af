//! The machines that write, remove or measure a few files: their result is durable, and they tolerate only the harmless faults.

use super::{Driver, OWNER, meta, root, unrelated};
use crate::{
    capacity::Capacity,
    ids::Uuid,
    log::tests::disk::Keep,
    logdir::{
        CheckpointKind, Checkpoints, ClosedSize, ClosedSizes, FlushedOffsetsRewrite,
        IDENTITY_BACKUP, IdentityBackup, MarkerRemoval, Repair, StartError,
        files::{CLEAN_SHUTDOWN, FLUSHED_OFFSETS_FILE, LOG_START, META_PROPERTIES, MetaProperties},
    },
    planted::PlantedSet,
    storage::{Completion, FaultKind, FileOp, FilePath, StorageFault},
};

const NEW_ID: Uuid = Uuid([9; 16]);

fn remove_marker(driver: &mut Driver) -> Result<(), StorageFault> {
    let mut removal = MarkerRemoval::start(&mut driver.storage, OWNER, root());
    driver.run(|storage, completion| {
        assert!(removal.awaits(completion.id) && !removal.awaits(unrelated().id));
        Ok(removal.on_completion(storage, completion)?.then_some(()))
    })
}

fn rewrite_offsets(driver: &mut Driver) -> Result<(), StartError> {
    let mut rewrite =
        FlushedOffsetsRewrite::start(&mut driver.storage, OWNER, &root(), "new".into());
    driver.run(|storage, completion| {
        assert_eq!(rewrite.on_completion(storage, unrelated()), Ok(false));
        Ok(rewrite.on_completion(storage, completion)?.then_some(()))
    })
}

/// Returns the driver after the repair, and the new path of the metadata log.
fn reset_metadata_log(
    is_controller: bool,
    fault: Option<(usize, FaultKind)>,
) -> Result<(Driver, FilePath), StartError> {
    let mut driver = Driver::with(&[
        (META_PROPERTIES, &meta().encode()),
        (IDENTITY_BACKUP, b""),
        ("__cluster_metadata-0/quorum-state", b""),
    ]);
    driver.fault = fault;
    let (mut repair, to) = Repair::reset_metadata_log(&meta(), NEW_ID, is_controller);
    repair.advance(&mut driver.storage, OWNER);
    let result = driver.run(|storage, completion| {
        repair
            .on_completion(storage, completion)
            .map(|it| it.then_some(()))
    });
    result.map(|()| (driver, to))
}

#[test]
fn marker_removal_is_durable_even_if_an_earlier_process_has_begun_it() {
    for is_unlinked in [false, true] {
        let mut driver = Driver::with(&[(CLEAN_SHUTDOWN, b"")]);
        if is_unlinked {
            let path = root().join(CLEAN_SHUTDOWN);
            driver.disk.run(FileOp::Remove { path }).unwrap();
        }
        assert_eq!(remove_marker(&mut driver), Ok(()));
        assert_eq!(driver.disk.durable_content(CLEAN_SHUTDOWN), None);
    }
}

#[test]
fn marker_that_may_remain_fails_the_start() {
    for at in 0..2 {
        let mut driver = Driver::with(&[(CLEAN_SHUTDOWN, b"")]);
        driver.fault = Some((at, FaultKind::Io));
        assert!(remove_marker(&mut driver).is_err(), "{at}");
    }
}

#[test]
fn rewrite_of_the_flushed_offsets_tolerates_only_a_write_without_space() {
    for (fault, durable) in [
        (None, Some(&b"new"[..])),
        (Some((1, FaultKind::NoSpace)), Some(&b"old"[..])),
        (Some((0, FaultKind::NoSpace)), None),
        (Some((1, FaultKind::Io)), None),
        (Some((2, FaultKind::NoSpace)), None),
    ] {
        let mut driver = Driver::with(&[(FLUSHED_OFFSETS_FILE, b"old")]);
        driver.fault = fault;
        let result = rewrite_offsets(&mut driver).ok();
        assert_eq!(
            result.and_then(|()| driver.disk.durable_content(FLUSHED_OFFSETS_FILE)),
            durable,
            "{fault:?}"
        );
    }
    assert!(
        rewrite_offsets(&mut Driver::default()).is_err(),
        "the file has vanished"
    );
}

#[test]
fn identity_backup_is_tried_once_and_tolerates_only_a_full_disk() {
    for (kind, is_tolerated) in [(FaultKind::NoSpace, true), (FaultKind::Io, false)] {
        let (mut driver, mut backup) = (Driver::with(&[]), IdentityBackup::default());
        driver.fault = Some((2, kind));
        backup.write_if_missing(&mut driver.storage, OWNER, &meta());
        let result = driver.run(|storage, completion| {
            let result = backup.on_completion(storage, completion);
            result.map(|()| matches!(backup, IdentityBackup::Done).then_some(()))
        });
        assert_eq!(result.is_ok(), is_tolerated);
        backup.write_if_missing(&mut driver.storage, OWNER, &meta());
        assert!(driver.storage.is_empty());
    }
}

#[test]
fn only_a_controller_changes_its_directory_id_with_its_metadata_log() {
    for (is_controller, directory_id) in [(true, NEW_ID), (false, meta().directory_id)] {
        let (mut driver, to) = reset_metadata_log(is_controller, None).unwrap();
        let disk = &mut driver.disk;
        disk.crash(Keep::None);
        let identity = MetaProperties::parse(disk.content(META_PROPERTIES).unwrap());
        assert_eq!(
            identity,
            Ok(MetaProperties {
                directory_id,
                ..meta()
            })
        );
        assert_eq!(disk.content(IDENTITY_BACKUP).is_none(), is_controller);
        assert!(disk.files(&to).contains_key("quorum-state"));
    }
}

#[test]
fn repair_stops_at_any_failed_operation() {
    for at in 0..reset_metadata_log(true, None).unwrap().0.performed.len() {
        assert!(
            reset_metadata_log(true, Some((at, FaultKind::Io))).is_err(),
            "{at}"
        );
    }
}

#[test]
fn checkpoint_file_has_one_write_in_flight() {
    let (mut driver, mut checkpoints) = (Driver::default(), Checkpoints::new(OWNER, root()));
    for content in ["first", "second"] {
        checkpoints.write(
            &mut driver.storage,
            CheckpointKind::LogStart,
            content.into(),
        );
    }
    assert_eq!(driver.storage.len(), 1);
    assert!(!checkpoints.is_writing(CheckpointKind::RecoveryPoint));
    let written = driver.run(|storage, completion| checkpoints.on_completion(storage, completion));
    assert_eq!(written, Ok(CheckpointKind::LogStart));
    assert_eq!(driver.disk.durable_content(LOG_START).unwrap(), b"first");
}

#[test]
fn closed_log_without_a_directory_is_empty_and_an_unreadable_one_has_no_size() {
    let mut driver = Driver::with(&[
        ("t-0/00000000000000000000.log", b"12345"),
        ("t-0/00000000000000000000.index", b"1"),
    ]);
    let mut sizes = ClosedSizes::new();
    for (name, fault, expected) in [
        ("t-0", Some((0, FaultKind::Io)), ClosedSize::Unreadable),
        ("t-0", None, ClosedSize::Known(5)),
        ("t-1", None, ClosedSize::Known(0)),
    ] {
        driver.fault = fault;
        assert_eq!(sizes.find(0_u8, &root().join(name)), ClosedSize::Pending);
        sizes.submit(&mut driver.storage, OWNER, PlantedSet::NONE);
        driver
            .run(|_, completion| Ok::<_, ()>(sizes.on_completion(completion).then_some(())))
            .unwrap();
        assert_eq!(sizes.find(0, &root().join(name)), expected);
        sizes.forget(0);
    }
}

#[test]
fn closed_logs_are_listed_a_few_at_a_time_and_reported_after_the_last() {
    let limit = Capacity::BackgroundRecoveries.default_size();
    let (mut driver, mut sizes) = (Driver::default(), ClosedSizes::new());
    for log in 0..limit + 2 {
        sizes.find(log, &root());
    }
    for (count, is_last_round) in [(limit, false), (2, true)] {
        sizes.submit(&mut driver.storage, OWNER, PlantedSet::NONE);
        assert_eq!(driver.storage.len(), count);
        while let Some(op) = driver.storage.pop() {
            let (id, result) = (op.id, driver.disk.run(op.op));
            assert_eq!(
                sizes.on_completion(Completion { id, result }),
                is_last_round && driver.storage.is_empty()
            );
        }
    }
}
