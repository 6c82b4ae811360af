//! The import of a Kafka directory on the simulated disk.
//!
//! `kafka-4.4.0.tar.gz` is the directory of a killed Kafka, from `.ci/long import -- --fixture FILE`.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

#[path = "import/links.rs"]
mod links;

use std::{collections::BTreeMap, fs, path::Path, process::Command, sync::LazyLock};

use bytes::Bytes;
use seedlog_core::{
    batch::{BatchBuilder, BatchHeader, BatchIter, Compression, HEADER_SIZE, Marker, NewRecord},
    config::StaticConfig,
    ids::NodeId,
    import::{self, Change, DATA_DIR, Import, ImportError, KafkaFiles, Target},
    storage::{
        DirEntry, FaultKind, FileId, FileOp, FilePath, LogDirId, OpResult, StorageFault, WriteData,
    },
    time::Timestamp,
};
use seedlog_sim::{
    disk::{Disk, Survival},
    random::Streams,
};

type Files = BTreeMap<String, Vec<u8>>;

const FILE: FileId = FileId(1);
const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const METADATA: &str = "__cluster_metadata-0";
const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";

static KAFKA: LazyLock<Files> = LazyLock::new(|| {
    let dir = tempfile::tempdir().unwrap();
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/kafka-4.4.0.tar.gz");
    let mut tar = Command::new("tar");
    assert!(
        tar.arg("-xzf")
            .arg(archive)
            .current_dir(&dir)
            .status()
            .unwrap()
            .success()
    );

    let entries = |dir: &Path| fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let paths = entries(dir.path()).flat_map(|it| match it.is_dir() {
        true => Vec::from_iter(entries(&it)),
        false => vec![it],
    });
    let name = |path: &Path| path.strip_prefix(&dir).unwrap().display().to_string();
    paths.map(|it| (name(&it), fs::read(it).unwrap())).collect()
});

/// A simulated disk that fails for good after a number of changes.
struct Volume {
    disk: Disk,
    changes_left: usize,
}

fn path(relative: &str) -> FilePath {
    FilePath::root(LogDirId(0)).join(relative)
}

impl Volume {
    fn with(files: &Files) -> Self {
        let mut volume = Self {
            disk: Disk::new(2),
            changes_left: usize::MAX,
        };
        for (name, content) in files {
            let dir = path(name).parent();
            for change in [
                Change::CreateDir(dir.relative()),
                Change::Write(name, 0, content),
                Change::SyncFile(name),
                Change::SyncDir(dir.relative()),
                Change::SyncDir(""),
            ] {
                if !matches!(change, Change::CreateDir("")) {
                    import::Disk::change(&mut volume, change).unwrap();
                }
            }
        }
        volume
    }

    fn on_file(
        &mut self,
        name: &str,
        create: bool,
        action: impl FnOnce(&mut Disk) -> Result<OpResult, StorageFault>,
    ) -> Result<OpResult, StorageFault> {
        let (file, path) = (FILE, path(name));
        self.disk.apply(&FileOp::Open { file, path, create })?;
        let result = action(&mut self.disk);
        self.disk.apply(&FileOp::Close { file }).and(result)
    }

    fn write(&mut self, name: &str, at: u64, bytes: Bytes) -> Result<OpResult, StorageFault> {
        let (file, data) = (FILE, WriteData::from_body(bytes));
        self.on_file(name, true, |disk| {
            disk.apply(&FileOp::Write { file, at, data })
        })
    }

    /// Returns Kafka's files, and those of a completed import.
    fn files(&self) -> (Files, Files) {
        let names = self.disk.files().into_iter().map(|(name, _)| name);
        let names = names.filter(|name| !name.starts_with("seedlog.importing"));
        let files = names.map(|name| {
            let content = self.disk.read_file(&name).unwrap().to_vec();
            (name, content)
        });
        files.partition(|(name, _)| !name.starts_with(DATA_DIR))
    }

    fn import_as(
        &mut self,
        node_id: i32,
        settings: &[(&str, &str)],
    ) -> Result<Import, ImportError> {
        let settings = settings.iter().map(|it| (it.0.to_owned(), it.1.to_owned()));
        let target = Target {
            node_id: NodeId(node_id),
            settings: StaticConfig::new(settings).unwrap(),
            random: [[1; 16], [2; 16]],
            now: Timestamp::from_millis(1),
        };
        let import = Import::survey(self, &target)?;
        import.write(self).map(|()| import)
    }

    fn import(&mut self) -> Result<Import, ImportError> {
        self.import_as(1, &[("authorizer.class.name", AUTHORIZER)])
    }
}

impl import::Disk for Volume {
    fn list(&mut self, dir: &str) -> Result<Vec<DirEntry>, StorageFault> {
        match self.disk.apply(&FileOp::List { dir: path(dir) })? {
            OpResult::Listing(entries) => Ok(entries),
            other => panic!("{other:?} is no listing"),
        }
    }

    fn read(&mut self, name: &str, at: u64, len: usize) -> Result<Bytes, StorageFault> {
        let read = |disk: &mut Disk| disk.read(FILE, at, len as u32).map(OpResult::Data);
        self.on_file(name, false, read).map(OpResult::into_data)
    }

    fn can_share(&mut self, _: &str) -> bool {
        true
    }

    fn link_count(&mut self, name: &str) -> Result<u64, StorageFault> {
        self.disk.link_count(&path(name))
    }

    fn change(&mut self, change: Change<'_>) -> Result<(), StorageFault> {
        let left = self.changes_left.checked_sub(1);
        self.changes_left = left.ok_or(StorageFault::new(FaultKind::Io))?;
        let result = match change {
            Change::CreateDir(dir) => self.disk.apply(&FileOp::CreateDir { dir: path(dir) }),
            Change::Write(name, 0, _) if self.disk.read_file(name).is_some() => {
                panic!("{name} exists")
            }
            Change::Write(name, at, bytes) => self.write(name, at, Bytes::copy_from_slice(bytes)),
            Change::Link(from, to) => return self.disk.link(&path(from), &path(to)),
            Change::SyncFile(name) => self.on_file(name, false, |disk| {
                disk.sync_at_once(&[FILE], &[]);
                Ok(OpResult::Done)
            }),
            Change::SyncDir(dir) => {
                self.disk.sync_at_once(&[], &[path(dir)]);
                Ok(OpResult::Done)
            }
            Change::Rename(from, to) => {
                let (from, to) = (path(from), path(to));
                self.disk.apply(&FileOp::Rename { from, to })
            }
            Change::Remove(name) if self.disk.read_file(name).is_some() => {
                self.disk.apply(&FileOp::Remove { path: path(name) })
            }
            Change::Remove(dir) => self.disk.apply(&FileOp::RemoveDir { dir: path(dir) }),
        };
        result.map(drop)
    }

    fn progress(&mut self, _: &str, _: u64, _: u64) {}
}

/// Returns the files that an import writes, without the fingerprint of its source.
fn imported(kafka: &Files) -> Files {
    let mut volume = Volume::with(kafka);
    volume.import().unwrap();
    let mut files = volume.files().1;
    files.retain(|name, _| !name.contains("imported-from-kafka"));
    files
}

fn rejection(edit: impl FnOnce(&mut Files)) -> String {
    let mut kafka = KAFKA.clone();
    edit(&mut kafka);
    let mut volume = Volume::with(&kafka);
    // A write would fail with another error.
    volume.changes_left = 0;
    volume.import().unwrap_err().to_string()
}

/// Returns the names of a partition's segments, in order.
fn segments(files: &Files, dir: &str) -> Vec<String> {
    let names = files
        .keys()
        .filter(|it| it.starts_with(dir) && it.ends_with(".log"));
    names.cloned().collect()
}

/// Appends a batch with one record to a partition's last segment.
fn append(files: &mut Files, dir: &str, key: Option<&[u8]>, value: Option<&[u8]>) {
    let name = segments(files, dir).pop().unwrap();
    let segment = files.get_mut(&name).unwrap();
    let last = BatchIter::new(segment, 0).last().unwrap().unwrap();
    let mut batch = BatchBuilder::new(Compression::None)
        .base_offset(last.header().next_offset().unwrap())
        .leader_epoch(last.header().partition_leader_epoch());
    batch.append(&NewRecord::new(0, key, value)).unwrap();
    segment.extend(batch.build().unwrap());
}

fn offsets_partition(files: &Files) -> &'static str {
    let has_records = |dir: &&str| !files[&segments(files, dir)[0]].is_empty();
    let dirs = ["__consumer_offsets-0", "__consumer_offsets-1"];
    dirs.into_iter().find(has_records).unwrap()
}

#[test]
fn power_loss_at_any_operation_leaves_a_whole_import_or_none() {
    let mut volume = Volume::with(&KAFKA);
    volume.changes_left = usize::MAX;
    volume.import().unwrap();
    let (changes, whole) = (usize::MAX - volume.changes_left, volume.files().1);
    assert!(changes > 100, "{changes}");

    let mut stream = Streams::new(0).stream("power");
    for done in 0..=changes {
        for survival in [Survival::Nothing, Survival::Everything, Survival::Mixed] {
            let mut volume = Volume::with(&KAFKA);
            volume.changes_left = done;
            assert_eq!(volume.import().is_ok(), done == changes);
            volume.disk.lose_power(survival, &mut stream);

            volume.changes_left = usize::MAX;
            if volume.files().1.is_empty() {
                assert!(done < changes, "a completed import is durable");
                volume.import().unwrap();
                volume.disk.lose_power(Survival::Nothing, &mut stream);
            }
            let (kafka, own) = volume.files();
            assert!(kafka == *KAFKA && own == whole, "{survival:?} after {done}");
        }
    }
}

#[test]
fn full_disk_leaves_nothing_behind() {
    let mut volume = Volume::with(&KAFKA);
    let used = volume.disk.used();
    for free in [0, 100_000, 2_000_000] {
        volume.disk.limit(Some(used + free));
        let error = volume.import().unwrap_err();
        assert_eq!(error.storage_fault().unwrap().1.kind, FaultKind::NoSpace);
        assert_eq!(volume.disk.files().len(), KAFKA.len());
    }
    volume.disk.limit(None);
    volume.import().unwrap();
}

#[test]
fn interrupted_removal_leaves_the_import_usable_and_can_be_repeated() {
    let whole = imported(&KAFKA);
    for done in 0.. {
        let mut volume = Volume::with(&KAFKA);
        volume.import().unwrap();
        volume.write("notes.txt", 0, Bytes::new()).unwrap();
        volume.disk.sync_at_once(&[], &[path("")]);
        volume.changes_left = done;
        let is_complete = KafkaFiles::read(&mut volume)
            .unwrap()
            .remove(&mut volume)
            .is_ok();
        (volume.disk).lose_power(
            Survival::Mixed,
            &mut Streams::new(done as u64).stream("power"),
        );

        volume.changes_left = usize::MAX;
        let files = KafkaFiles::read(&mut volume).unwrap();
        assert!(!files.have_changed(&mut volume).unwrap(), "{done}");
        files.remove(&mut volume).unwrap();
        let (kafka, own) = volume.files();
        assert_eq!(Vec::from_iter(kafka.keys()), ["notes.txt"]);
        assert_eq!(Vec::from_iter(own.keys()), Vec::from_iter(whole.keys()));
        if is_complete {
            break;
        }
    }
}

#[test]
fn torn_tails_and_leftovers_change_nothing() {
    let whole = imported(&KAFKA);
    for dir in ["orders-0", "payments-0", METADATA] {
        let name = segments(&KAFKA, dir).pop().unwrap();
        let mut longer = KAFKA.clone();
        append(&mut longer, dir, None, Some(b"torn"));
        let batch = &longer[&name][KAFKA[&name].len()..];
        let zeroed = [&batch[..30], &vec![0; batch.len()]].concat();
        for tail in [&batch[..5], &batch[..batch.len() - 1], &zeroed, &[0; 4096]] {
            let mut kafka = KAFKA.clone();
            kafka.get_mut(&name).unwrap().extend(tail);
            for suffix in [".deleted", ".cleaned"] {
                kafka.insert(format!("{name}{suffix}"), b"anything".to_vec());
            }
            assert!(imported(&kafka) == whole, "{dir}, {} bytes", tail.len());
        }
    }
}

#[test]
fn interrupted_compaction_is_completed_or_undone() {
    let [first, second, ..] = &segments(&KAFKA, "orders-0")[..] else {
        panic!("the fixture has several segments");
    };
    // The compacted segment lacks the last batch of the first one, and the first batch of the second.
    let batches = |name: &String| {
        Vec::from_iter(BatchIter::new(&KAFKA[name], 0).map(|it| it.unwrap().bytes()))
    };
    let compacted = [
        batches(first).split_last().unwrap().1,
        &batches(second)[1..],
    ]
    .concat()
    .concat();
    let mut cleaned = KAFKA.clone();
    let checkpoint = b"0\n1\norders 0 20\n".to_vec();
    cleaned.insert("cleaner-offset-checkpoint".to_owned(), checkpoint);
    let mut done = cleaned.clone();
    done.retain(|name, _| !name.starts_with(second.trim_end_matches("log")));
    done.insert(first.clone(), compacted.clone());

    let mut swapping = cleaned;
    swapping.insert(format!("{first}.swap"), compacted);
    assert!(imported(&swapping) == imported(&done));
    swapping.insert(first.replace(".log", ".index.cleaned"), Vec::new());
    assert!(imported(&swapping) == imported(&KAFKA));
}

#[test]
fn gaps_are_filled_even_at_the_end_of_a_log_and_beyond_the_range_of_an_index() {
    let end = 5 << 30;
    let mut kafka = KAFKA.clone();
    kafka.insert(format!("table-0/{end:020}.log"), Vec::new());
    let files = imported(&kafka);

    let mut next = 0;
    for name in segments(&files, &format!("{DATA_DIR}/table-0")) {
        let base = next;
        assert!(name.ends_with(&format!("{base:020}.log")), "{name}");
        for batch in BatchIter::new(&files[&name], 0) {
            let header: BatchHeader<'_> = batch.unwrap().header();
            assert_eq!(header.base_offset(), next);
            next = header.next_offset().unwrap();
        }
        assert!(next - base <= 1 << 31);
    }
    assert_eq!(next, end);
}

#[test]
fn corruption_is_not_taken_for_a_torn_tail() {
    for (dir, index) in [("orders-0", 1), (METADATA, usize::MAX)] {
        let names = segments(&KAFKA, dir);
        let name = &names[index.min(names.len() - 1)];
        let error = rejection(|files| files.get_mut(name).unwrap()[65] ^= 1);
        assert!(error.starts_with(&format!("{name} is corrupt")), "{error}");
    }
}

#[test]
fn what_cannot_be_carried_over_is_named_before_any_write() {
    let text = |text: &str| [&[text.len() as u8 + 1], text.as_bytes()].concat();
    let tiered = [
        &[1, 4, 0, 2][..],
        &text("orders"),
        &text("remote.storage.enable"),
        &text("true"),
        &[0],
    ];
    let feature = [&[1, 12, 0][..], &text("metadata.version"), &[0, 99, 0]];
    for (record, expected) in [
        (vec![1, 99, 0, 0], "type 99, version 0"),
        (vec![1, 2, 7, 0], "type 2, version 7"),
        (vec![1, 21, 0, 1, 0], "migration from ZooKeeper"),
        (tiered.concat(), "topic orders is tiered"),
        (feature.concat(), "metadata.version=99"),
    ] {
        let error = rejection(|files| append(files, METADATA, None, Some(&record)));
        assert!(error.contains(expected), "{error}");
    }

    for (key, value, expected) in [
        (b"\0\x11\0\x03app", &[0, 0][..], "app is a streams group"),
        (b"\0\x63\0\x03app", &[0, 0], "whose type or version"),
        (b"\0\x02\0\x03app", &[0, 9], "whose type or version"),
    ] {
        let error =
            rejection(|files| append(files, offsets_partition(files), Some(key), Some(value)));
        assert!(error.contains(expected), "{error}");
    }

    let voters = r#"{"currentVoters":[{"voterId":1},{"voterId":2}]}"#;
    let old_format = [&[0; 8][..], &[0, 0, 0, 22, 1, 2, 3, 4, 1], &[0; 17]].concat();
    for (name, content, expected) in [
        (
            "meta.properties",
            &b"version=0\nbroker.id=1"[..],
            "ZooKeeper",
        ),
        (
            "__cluster_metadata-0/quorum-state",
            voters.as_bytes(),
            "only controller",
        ),
        (
            "payments-0/00000000000000000000.log",
            &old_format,
            "message format v1",
        ),
    ] {
        let error = rejection(|files| drop(files.insert(name.to_owned(), content.to_vec())));
        assert!(error.contains(expected), "{error}");
    }

    let error = rejection(|files| files.retain(|name, _| !name.starts_with("orders-0")));
    assert!(error.contains("orders-0 is missing"), "{error}");
}

#[test]
fn marker_that_kafka_skipped_is_added_with_the_outcome_of_its_own_transaction() {
    // The producer commits at offset 1, aborts at 3 and commits at 5. Each transaction has three state records, after one initial.
    for (batches, states, expected) in [
        (5, 10, Some((3, true))),
        (5, 11, Some((3, true))),
        (3, 7, Some((2, false))),
        (3, 6, None),
        (3, 11, Some((2, false))),
        (6, 11, None),
        (7, 11, None),
    ] {
        let mut kafka = KAFKA.clone();
        kafka.remove(HIGH_WATERMARKS);
        for (dir, count) in [("payments-0", batches), ("__transaction_state-1", states)] {
            let name = segments(&kafka, dir).remove(0);
            let kept = BatchIter::new(&KAFKA[&name], 0).take(count);
            let kept = kept.flat_map(|it| it.unwrap().bytes().to_vec()).collect();
            kafka.insert(name, kept);
        }

        let files = imported(&kafka);
        let name = segments(&files, &format!("{DATA_DIR}/payments-0")).remove(0);
        let added = BatchIter::new(&files[&name], 0).nth(batches).map(|batch| {
            let batch = batch.unwrap();
            let marker = Marker::read(batch.header(), &batch.bytes()[HEADER_SIZE..]).unwrap();
            (marker.producer_epoch, marker.is_commit)
        });
        assert_eq!(added, expected, "{batches} batches, {states} states");
    }
}

#[test]
fn unfinished_metadata_transaction_is_aborted() {
    let mut kafka = KAFKA.clone();
    let topic = [&[1, 2, 0, 2, b't'][..], &[7; 16], &[0]].concat();
    for record in [&[1, 23, 0, 0][..], &topic] {
        append(&mut kafka, METADATA, None, Some(record));
    }
    assert!(imported(&kafka) == imported(&KAFKA));
}

#[test]
fn settings_that_differ_from_kafkas_are_rejected() {
    let error = |node_id, settings: &[_]| {
        Volume::with(&KAFKA)
            .import_as(node_id, settings)
            .unwrap_err()
            .to_string()
    };
    assert!(error(2, &[]).contains("set node.id=1"));
    assert!(error(1, &[]).contains("without authorizer.class.name"));
    Volume::with(&KAFKA)
        .import_as(1, &[("authorizer.class.name", "")])
        .unwrap();

    // The topic loses its unlimited retention, and its first record is from 1970.
    let mut kafka = KAFKA.clone();
    kafka.remove(HIGH_WATERMARKS);
    let unset = b"\x01\x04\x00\x02\x09payments\x0dretention.ms\x00\x00";
    append(&mut kafka, METADATA, None, Some(unset));
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(&NewRecord::new(5, None, None)).unwrap();
    kafka.insert(
        segments(&kafka, "payments-0").remove(0),
        batch.build().unwrap().into(),
    );
    let error = Volume::with(&kafka).import().unwrap_err().to_string();
    assert!(error.contains("set log.retention.ms"), "{error}");
    let kept = [
        ("authorizer.class.name", AUTHORIZER),
        ("log.retention.hours", "-1"),
    ];
    Volume::with(&kafka).import_as(1, &kept).unwrap();
}
