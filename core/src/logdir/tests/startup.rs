//! What a start finds in a log directory.

use super::{Driver, OWNER, meta, root, unrelated};
use crate::{
    config::{StaticConfig, broker_keys},
    logdir::{
        BootstrapDenial, Found, IDENTITY_BACKUP, IdentityBackup, StartError, Startup,
        files::{self, META_PROPERTIES, MetaProperties},
    },
    planted::PlantedSet,
    storage::{FaultKind, FileOp, StorageFault},
};

fn start(driver: &mut Driver, is_alone: bool) -> Result<(Startup, Found), StartError> {
    let mut startup = Startup::start(
        &mut driver.storage,
        OWNER,
        root(),
        PlantedSet::NONE,
        is_alone,
    );
    let found = driver.run(|storage, completion| {
        assert!(matches!(
            startup.on_completion(storage, unrelated()),
            Ok(None)
        ));
        startup.on_completion(storage, completion)
    })?;
    Ok((startup, found))
}

#[test]
fn each_file_reaches_its_own_field() {
    let mut driver = Driver::with(&[
        (META_PROPERTIES, &meta().encode()),
        (files::CLEAN_SHUTDOWN, &files::encode_clean_shutdown(0)),
        (files::RECOVERY_POINT, b"1"),
        (files::LOG_START, b"2"),
        (files::HIGH_WATERMARK, b"3"),
        (files::FLUSHED_OFFSETS_FILE, b"4"),
    ]);
    let (_, found) = start(&mut driver, false).unwrap();
    assert_eq!((found.meta, found.clean), (Some(meta()), Some(0)));
    let contents = [
        found.recovery_points,
        found.log_starts,
        found.high_watermarks,
        found.flushed_offsets_file,
    ];
    assert_eq!(contents.map(Option::unwrap), ["1", "2", "3", "4"]);
}

#[test]
fn corrupt_identity_passes_for_a_first_start_only_without_data() {
    for (other, is_alone, is_accepted) in [
        ("meta.properties.tmp", false, true),
        ("lost+found/file", false, true),
        ("__cluster_metadata-0/partition.metadata", true, true),
        ("__cluster_metadata-0/partition.metadata", false, false),
        ("orders-0/partition.metadata", true, false),
        (files::LOG_START, true, false),
    ] {
        let mut driver = Driver::with(&[(META_PROPERTIES, b"torn"), (other, b"")]);
        let found = start(&mut driver, is_alone).map(|(_, found)| found.meta);
        assert_eq!(
            found.ok(),
            is_accepted.then_some(None),
            "{other}, {is_alone}"
        );
    }
}

#[test]
fn only_an_intact_backup_stands_in_for_a_corrupt_identity() {
    let mut driver = Driver::with(&[(META_PROPERTIES, b"torn"), (files::LOG_START, b"")]);
    let mut backup = IdentityBackup::default();
    backup.write_if_missing(&mut driver.storage, OWNER, &meta());
    let written = driver.run(|storage, completion| {
        let result = backup.on_completion(storage, completion);
        result.map(|()| matches!(backup, IdentityBackup::Done).then_some(()))
    });
    assert_eq!(written, Ok(()));
    let (startup, found) = start(&mut driver, false).unwrap();
    assert_eq!((startup.backup(), found.meta), (Some(&meta()), None));

    // The first letter of the cluster id.
    driver.disk.tamper(IDENTITY_BACKUP, |file| file[13] = b'f');
    assert!(matches!(
        start(&mut driver, false),
        Err(StartError::Meta(_))
    ));
}

#[test]
fn partition_is_a_directory_with_its_name_and_with_its_files() {
    let mut driver = Driver::with(&[
        ("__cluster_metadata-0/partition.metadata", b""),
        ("a-0/notes", b""),
        ("b-0", b""),
        ("backup/partition.metadata", b""),
        ("c-0/00000000000000000000.log", b""),
        ("d-0/partition.metadata", b""),
    ]);
    let (startup, _) = start(&mut driver, false).unwrap();
    assert_eq!(startup.partition(), Some("c-0"));
    let listed = driver.performed.iter().map(|op| match op {
        FileOp::List { dir } => dir.relative(),
        other => panic!("{other:?}"),
    });
    assert_eq!(Vec::from_iter(listed), ["", "a-0", "c-0"]);
}

#[test]
fn failure_names_its_file() {
    for (at, path) in [(0, root()), (2, root().join(files::LOG_START))] {
        let mut driver = Driver::with(&[(files::LOG_START, b"")]);
        driver.fault = Some((at, FaultKind::Io));
        let fault = StorageFault::new(FaultKind::Io);
        assert_eq!(
            start(&mut driver, false).err(),
            Some(StartError::Fault { path, fault })
        );
    }
}

#[test]
fn identity_counts_as_formatted_only_with_a_cluster_id() {
    let name = broker_keys::SEEDLOG_FORMAT_REQUIRED.name();
    let fixed = StaticConfig::unchecked([(name.into(), "true".into())].into());
    for (cluster_id, is_denied) in [(meta().cluster_id, false), (None, true)] {
        let identity = MetaProperties {
            cluster_id,
            ..meta()
        }
        .encode();
        let (_, found) = start(&mut Driver::with(&[(META_PROPERTIES, &identity)]), false).unwrap();
        assert_eq!(BootstrapDenial::of(&fixed, &found).is_some(), is_denied);
    }
}
