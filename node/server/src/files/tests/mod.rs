use std::{
    fs::{self, File},
    ops::Range,
    path::Path,
};

use bytes::Bytes;
use seedlog_core::storage::{
    FaultKind, FileRange, Generation, LogDirId, Owner, StorageFault, StorageQueue, SyncTarget,
    contract::{CHECKS, Host},
};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::{reserve::Space, *};

mod copying;
mod gathering;
mod journal;
mod unsharing;

/// Real files, driven as the shard drives them.
struct RealFiles {
    files: Files,
    done: UnboundedReceiver<Done>,
    /// Performs each write before the next one joins it.
    early: bool,
}

impl RealFiles {
    fn new(dir: &Path, open_max: usize) -> Self {
        let (sender, done) = unbounded_channel();
        let files = Files::open(&[dir.to_owned()], open_max, sender).unwrap();
        let early = false;
        Self { files, done, early }
    }
}

impl Host for RealFiles {
    fn run(&mut self, ops: Vec<StorageOp>) -> Vec<Completion> {
        let count = ops.len();
        let mut completed = Vec::new();
        for op in ops {
            self.files.submit(op, &mut completed);
            if self.early {
                self.files.write_early();
            }
        }
        self.files.write_pending(&mut completed);
        self.files.sync_waiting(&mut completed);
        while completed.len() < count {
            match self.done.blocking_recv() {
                Some(Done::Storage(completion, file)) => {
                    self.files.on_done(completion, file, &mut completed);
                }
                Some(Done::Gathered(completion, file, end)) => {
                    self.files
                        .on_gathered(completion, (file, end), &mut completed);
                }
                Some(Done::Copied(copied)) => self.files.on_copied(copied, &mut completed),
                Some(Done::Unshared(replacement, result)) => {
                    self.files.on_unshared(replacement, result, &mut completed);
                    self.files.sync_waiting(&mut completed);
                }
                other => panic!("unexpected worker result: {other:?}"),
            }
        }
        completed
    }
}

#[test]
fn real_files_keep_the_storage_contract() {
    for (name, check) in CHECKS {
        let dir = tempfile::tempdir().unwrap();
        eprintln!("{name}");
        check(&mut RealFiles::new(dir.path(), 1000));
    }
}

#[test]
fn syncs_of_a_node_that_serves_keep_the_contract_too() {
    for (name, check) in CHECKS {
        let dir = tempfile::tempdir().unwrap();
        eprintln!("{name}");
        let mut host = RealFiles::new(dir.path(), 1000);
        host.files.begin_service();
        check(&mut host);
        let dir = tempfile::tempdir().unwrap();
        let mut host = RealFiles::new(dir.path(), 1000);
        host.files.begin_service();
        host.files.set_single_client(true);
        check(&mut host);
    }
}

#[test]
fn early_writes_keep_the_contract_too() {
    for (name, check) in CHECKS {
        let dir = tempfile::tempdir().unwrap();
        eprintln!("{name}");
        let mut host = RealFiles::new(dir.path(), 1000);
        host.early = true;
        check(&mut host);
    }
}

#[test]
fn a_single_descriptor_suffices_for_the_contract() {
    for (name, check) in CHECKS {
        let dir = tempfile::tempdir().unwrap();
        eprintln!("{name}");
        check(&mut RealFiles::new(dir.path(), 1));
    }
}

fn run(
    host: &mut RealFiles,
    queue: &mut StorageQueue,
    op: FileOp,
) -> Result<OpResult, StorageFault> {
    queue.submit(Owner(9), op);
    let ops = queue.pop().into_iter().collect();
    host.run(ops).remove(0).result
}

/// Creates files that contain their own numbers.
fn make_files(host: &mut RealFiles, queue: &mut StorageQueue, numbers: Range<u32>) -> Vec<FileId> {
    let make = |number: u32| {
        let file = queue.new_file();
        let path = FilePath::root(LogDirId(0)).join(&format!("{number}.log"));
        let create = true;
        run(host, queue, FileOp::Open { file, path, create }).unwrap();
        let data = WriteData::from_body(Bytes::from(format!("file {number}")));
        run(host, queue, FileOp::Write { file, at: 0, data }).unwrap();
        file
    };
    numbers.map(make).collect()
}

/// Counts this process's open files below a directory, including the lock file.
fn count_open(dir: &Path) -> usize {
    let os_path = fs::canonicalize(dir).unwrap();
    let open = fs::read_dir("/proc/self/fd").unwrap().filter(|entry| {
        let target = fs::read_link(entry.as_ref().unwrap().path());
        target.is_ok_and(|target| target.starts_with(&os_path))
    });
    open.count()
}

fn sync_of(file: FileId) -> FileOp {
    let generation = Generation(0);
    FileOp::Sync {
        files: vec![SyncTarget { file, generation }],
        dirs: Vec::new(),
    }
}

#[test]
fn descriptors_in_use_stay_below_their_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let ids = make_files(&mut host, &mut queue, 0..50);
    assert!(count_open(dir.path()) <= 11);
    for (number, file) in ids.into_iter().enumerate() {
        let (at, len) = (0, 100);
        let read = run(&mut host, &mut queue, FileOp::Read { file, at, len });
        let wanted = format!("file {number}").into_bytes();
        assert_eq!(read.unwrap().into_data(), wanted);
    }
}

#[test]
fn descriptors_that_slow_readers_hold_count_too() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let ids = make_files(&mut host, &mut queue, 0..5);
    let range = |file| FileRange {
        file,
        generation: Generation(0),
        at: 0,
        len: 4,
        batches: None,
    };
    let held: Vec<OpenRange> = ids
        .into_iter()
        .map(|file| host.files.resolve(range(file)).unwrap())
        .collect();
    make_files(&mut host, &mut queue, 5..50);
    assert!(count_open(dir.path()) <= 11);
    assert!(held.iter().all(OpenRange::is_intact));
}

#[test]
fn ranges_of_more_files_than_may_be_open_stay_readable_through_every_change_of_their_paths() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 48);
    let (files, root) = (&mut host.files, FilePath::root(LogDirId(0)));
    let path = |number: u64| root.join(&number.to_string());
    let mut ranges = Vec::new();
    for number in 0..100 {
        fs::write(dir.path().join(number.to_string()), number.to_string()).unwrap();
        let file = FileId(number);
        files.table.open(file, path(number), false).unwrap();
        let (generation, at, len) = (Generation(0), 0, 2);
        let range = FileRange {
            file,
            generation,
            at,
            len,
            batches: None,
        };
        ranges.push(files.resolve(range).unwrap());
    }
    assert!(count_open(dir.path()) <= 49);
    files.rename(&path(50), &path(51)).unwrap();
    files.remove(&path(52)).unwrap();
    files.table.close(FileId(53));
    files.remove(&path(53)).unwrap();
    for (number, range) in ranges.iter().enumerate() {
        let file = range.source().open().unwrap();
        let bytes = workers::read_at_most(files.buffers(), &file, 0, 2).unwrap();
        assert_eq!(bytes, number.to_string());
    }

    for number in 54..100 {
        files.table.close(FileId(number));
    }
    assert!(count_open(dir.path()) <= 50);
    let lost = ranges[99].source().open().unwrap_err();
    assert_eq!(lost.kind(), io::ErrorKind::ConnectionAborted);
}

#[test]
fn removed_files_that_wait_for_a_thread_leave_descriptors_to_others() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let os_path = dir.path().join("large");
    File::create(&os_path).unwrap().set_len(8 << 20).unwrap();
    let held: Vec<_> = (0..50)
        .map(|_| host.files.table.hold_large(&os_path))
        .collect();
    assert!(held.iter().flatten().count() > 5);
    assert!(count_open(dir.path()) <= 11);
}

#[test]
fn syncs_may_name_more_files_than_can_be_open() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let ids = make_files(&mut host, &mut queue, 0..50);
    let mut completed = Vec::new();
    for file in ids {
        let data = WriteData::from_body(Bytes::from_static(b"more"));
        queue.submit(Owner(9), FileOp::Write { file, at: 0, data });
        queue.submit(Owner(9), sync_of(file));
        while let Some(op) = queue.pop() {
            host.files.submit(op, &mut completed);
        }
    }
    assert!(count_open(dir.path()) <= 12);
    assert!(host.files.sync_waiting(&mut completed));
    assert_eq!(completed.len(), 100);
    assert!(completed.iter().all(|done| done.result.is_ok()));
}

#[test]
fn a_descriptor_shortage_closes_idle_files() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 100);
    let mut queue = StorageQueue::default();
    make_files(&mut host, &mut queue, 0..20);
    assert_eq!(count_open(dir.path()), 21);
    let mut failures = 3;
    let left = host.files.table.with_descriptor(|| {
        if failures > 0 {
            failures -= 1;
            return Err(Errno::MFILE.into());
        }
        Ok(count_open(dir.path()))
    });
    assert_eq!(left.unwrap(), 1, "the lock file");
}

#[test]
fn appends_overtake_a_read_that_a_worker_does_and_changes_of_its_bytes_do_not() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let file = make_files(&mut host, &mut queue, 7..8)[0];
    let mut completed = Vec::new();
    let mut submit = |host: &mut RealFiles, completed: &mut Vec<Completion>, op| {
        let id = queue.submit(Owner(9), op);
        host.files.submit(queue.pop().unwrap(), completed);
        host.files.write_pending(completed);
        id
    };
    let write = |at| {
        let data = WriteData::from_body(Bytes::from_static(b"new"));
        FileOp::Write { file, at, data }
    };
    let (at, len) = (0, 6);
    let read = FileOp::Read { file, at, len };
    // As at the end of a long turn, which leaves reads to workers.
    host.files.end_reads();
    let first = submit(&mut host, &mut completed, read.clone());
    let change = submit(&mut host, &mut completed, write(0));
    assert!(completed.is_empty());
    let Some(Done::Storage(done, of)) = host.done.blocking_recv() else {
        panic!("unexpected worker result");
    };
    assert_eq!(
        done.result,
        Ok(OpResult::Data(Bytes::from_static(b"file 7")))
    );
    host.files.on_done(done, of, &mut completed);
    let ended: Vec<OpId> = completed.drain(..).map(|done| done.id).collect();
    assert_eq!(ended, [first, change]);

    submit(&mut host, &mut completed, read.clone());
    let append = submit(&mut host, &mut completed, write(6));
    assert_eq!(completed.pop().map(|done| done.id), Some(append));
    host.files.begin_turn();
    let cached = submit(&mut host, &mut completed, read);
    assert_eq!(completed.pop().map(|done| done.id), Some(cached));
}

#[test]
fn appends_leave_the_disk_reserve_free() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let file = make_files(&mut host, &mut queue, 0..1)[0];
    let mut write = |host: &mut RealFiles, leaves_reserve| {
        let data = WriteData {
            leaves_reserve,
            ..WriteData::from_body(Bytes::from_static(b"bytes"))
        };
        run(host, &mut queue, FileOp::Write { file, at: 0, data })
    };
    host.files.reserve.look = |_| {
        Some(Space {
            size: 1 << 30,
            free: 1 << 20,
        })
    };
    let rejected = StorageFault {
        kind: FaultKind::NoSpace,
        os_code: Errno::NOSPC.raw_os_error(),
    };
    assert_eq!(write(&mut host, true), Err(rejected));
    assert_eq!(write(&mut host, false), Ok(OpResult::Done));
    host.files.reserve.look = |_| {
        Some(Space {
            size: 1 << 30,
            free: 1 << 29,
        })
    };
    assert_eq!(write(&mut host, true), Ok(OpResult::Done));
}

#[test]
fn a_failed_fsync_reports_its_cause() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let op = FileOp::Sync {
        files: Vec::new(),
        dirs: vec![FilePath::root(LogDirId(0)).join("nowhere")],
    };
    let fault = run(&mut host, &mut queue, op.clone()).unwrap_err();
    assert_eq!(fault.kind, FaultKind::NotFound);
    host.files.begin_service();
    let fault = run(&mut host, &mut queue, op).unwrap_err();
    assert_eq!(fault.kind, FaultKind::NotFound);
}

#[test]
fn enospc_is_distinguished_from_other_errors() {
    // A device that is always full.
    let full = File::options().write(true).open("/dev/full").unwrap();
    let slices = &mut [io::IoSlice::new(b"head"), io::IoSlice::new(b"body")];
    let (written, result) = write_all(&full, 0, slices);
    assert_eq!(written, 0);
    let error = result.unwrap_err();
    assert_eq!(fault(&error).kind, FaultKind::NoSpace);
}

#[test]
fn a_missing_log_directory_is_a_fault_and_not_a_panic() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let dir = FilePath::root(LogDirId(7));
    let fault = run(&mut host, &mut queue, FileOp::List { dir }).unwrap_err();
    assert_eq!(fault.kind, FaultKind::NotFound);
}

#[test]
fn a_range_detects_truncation_below_its_end() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    let mut queue = StorageQueue::default();
    let file = queue.new_file();
    let path = FilePath::root(LogDirId(0)).join("log");
    let create = true;
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    let data = WriteData::from_body(Bytes::from_static(&[1; 100]));
    run(&mut host, &mut queue, FileOp::Write { file, at: 0, data }).unwrap();
    let range = |at, len| FileRange {
        file,
        generation: Generation(0),
        at,
        len,
        batches: None,
    };
    let low = host.files.resolve(range(0, 40)).unwrap();
    let high = host.files.resolve(range(40, 40)).unwrap();
    run(&mut host, &mut queue, FileOp::Truncate { file, len: 50 }).unwrap();
    assert!(low.is_intact());
    assert!(!high.is_intact());
    let later = host.files.resolve(range(40, 10)).unwrap();
    assert!(later.is_intact());
    let data = WriteData::from_body(Bytes::from_static(&[1; 50]));
    run(&mut host, &mut queue, FileOp::Write { file, at: 50, data }).unwrap();
    let grown = host.files.resolve(range(50, 40)).unwrap();
    run(&mut host, &mut queue, FileOp::Truncate { file, len: 90 }).unwrap();
    assert!(grown.is_intact(), "the lower truncation preceded it");
    assert!(low.is_intact() && !high.is_intact());
}

#[test]
fn writes_that_follow_each_other_complete_one_by_one() {
    for early in [false, true] {
        complete_one_by_one(early);
    }
}

fn complete_one_by_one(early: bool) {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    host.early = early;
    let mut queue = StorageQueue::default();
    let file = queue.new_file();
    let path = FilePath::root(LogDirId(0)).join("log");
    let create = true;
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    let mut ops = Vec::new();
    // Neighbours, then one that overlaps, then one far away.
    for (at, text) in [
        (0, "aaaa"),
        (4, "bbbb"),
        (8, "cccc"),
        (6, "dd"),
        (100, "eeee"),
    ] {
        let data = WriteData::from_body(Bytes::from_static(text.as_bytes()));
        queue.submit(Owner(9), FileOp::Write { file, at, data });
        ops.extend(queue.pop());
    }
    let seqs: Vec<u64> = ops.iter().map(|op| op.id.seq).collect();
    let completions = host.run(ops);
    assert!(
        completions
            .iter()
            .all(|done| done.result == Ok(OpResult::Done))
    );
    let completed: Vec<u64> = completions.iter().map(|done| done.id.seq).collect();
    assert_eq!(completed, seqs);
    let bytes = fs::read(dir.path().join("log")).unwrap();
    assert_eq!(&bytes[..12], b"aaaabbddcccc");
    assert_eq!(&bytes[100..], b"eeee");
}

#[test]
fn writes_are_gathered_only_where_one_file_is_synced_for_one_connection() {
    let dir = tempfile::tempdir().unwrap();
    let mut host = RealFiles::new(dir.path(), 10);
    host.files.begin_service();
    let mut queue = StorageQueue::default();
    let file = queue.new_file();
    let path = FilePath::root(LogDirId(0)).join("log");
    let create = true;
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    let data = WriteData::from_body(Bytes::from(vec![1; 16 << 10]));
    let mut at = 0;
    let mut write = |host: &mut RealFiles, completed: &mut Vec<Completion>| {
        let data = data.clone();
        queue.submit(Owner(9), FileOp::Write { file, at, data });
        at += 16 << 10;
        host.files.submit(queue.pop().unwrap(), completed);
    };
    let mut completed = Vec::new();
    write(&mut host, &mut completed);
    assert!(!host.files.can_batch_writes(), "never synced");
    host.files.write_pending(&mut completed);
    let mut syncs = StorageQueue::default();
    for _ in 0..2 {
        run(&mut host, &mut syncs, sync_of(file)).unwrap();
    }
    host.files.set_single_client(true);
    assert!(!host.files.can_batch_writes(), "nothing waits");
    completed.clear();
    let mut count = 0;
    loop {
        write(&mut host, &mut completed);
        count += 1;
        if !host.files.can_batch_writes() {
            break;
        }
        host.files.set_single_client(false);
        assert!(!host.files.can_batch_writes());
        host.files.set_single_client(true);
        host.files.write_early();
        assert!(completed.is_empty(), "a write completed early");
    }
    assert_eq!(count, 13, "another buffer of them would be too many");
    host.files.write_pending(&mut completed);
    assert_eq!(completed.len(), count);
    let on_disk = fs::metadata(dir.path().join("log")).unwrap();
    assert_eq!(on_disk.len(), 14 * (16 << 10));
}

#[test]
fn unsent_range_of_a_closed_file_survives_the_removal_of_its_partition() {
    let (dir, mut queue) = (tempfile::tempdir().unwrap(), StorageQueue::default());
    let mut host = RealFiles::new(dir.path(), 10);
    let (os_path, content) = (dir.path().join("t-0.1-delete"), vec![7; 3 << 20]);
    fs::create_dir(&os_path).unwrap();
    for name in ["0.log", "1.log"] {
        fs::write(os_path.join(name), &content).unwrap();
    }
    let (file, dir) = (
        queue.new_file(),
        FilePath::root(LogDirId(0)).join("t-0.1-delete"),
    );
    let (path, create) = (dir.join("0.log"), false);
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    let range = host
        .files
        .resolve(FileRange {
            file,
            generation: Generation::default(),
            at: 0,
            len: 3 << 20,
            batches: None,
        })
        .unwrap();
    run(&mut host, &mut queue, FileOp::Close { file }).unwrap();
    run(&mut host, &mut queue, FileOp::RemoveDir { dir }).unwrap();
    assert!(!os_path.exists());
    assert!(
        workers::read_at_most(
            &Buffers::default(),
            &range.source().open().unwrap(),
            0,
            4 << 20
        )
        .unwrap()
            == content
    );
}
