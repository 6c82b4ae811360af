//! Changes of files that have another name.

use std::os::unix::fs::MetadataExt as _;

use seedlog_core::storage::LinkCounts;

use super::*;

const OLD: &[u8] = b"0123456789";

/// A log directory with one file, which the directory above it has too.
struct Site {
    dir: tempfile::TempDir,
    host: RealFiles,
    queue: StorageQueue,
}

fn path(name: &str) -> FilePath {
    FilePath::root(LogDirId(0)).join(name)
}

fn write(file: FileId, at: u64, text: &'static str) -> FileOp {
    let data = WriteData::from_body(Bytes::from(text));
    FileOp::Write { file, at, data }
}

fn host_with(dir: &Path, counts: LinkCounts) -> RealFiles {
    let mut host = RealFiles::new(dir, 100);
    host.files.table = Table::new(vec![dir.to_owned()], counts, 100);
    host
}

impl Site {
    fn new(counts: LinkCounts) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let host = host_with(&dir.path().join("log"), counts);
        fs::write(dir.path().join("log/file"), OLD).unwrap();
        let queue = StorageQueue::default();
        Self { dir, host, queue }
    }

    fn back_up(&self) {
        let dir = self.dir.path();
        fs::hard_link(dir.join("log/file"), dir.join("backup")).unwrap();
    }

    fn open(&mut self) -> FileId {
        let (file, path, create) = (self.queue.new_file(), path("file"), false);
        self.run([FileOp::Open { file, path, create }]);
        file
    }

    /// Submits all at once, and returns the result of the last to complete.
    fn run(&mut self, ops: impl IntoIterator<Item = FileOp>) -> OpResult {
        for op in ops {
            self.queue.submit(Owner(9), op);
        }
        let ops = std::iter::from_fn(|| self.queue.pop()).collect();
        let completed = self.host.run(ops).into_iter();
        Vec::from_iter(completed.map(|it| it.result.unwrap()))
            .pop()
            .unwrap()
    }

    fn content(&self, name: &str) -> Vec<u8> {
        fs::read(self.dir.path().join(name)).unwrap()
    }

    fn inode(&self) -> u64 {
        self.dir.path().join("log/file").metadata().unwrap().ino()
    }
}

#[test]
fn no_change_reaches_another_name() {
    type Case = (fn(FileId) -> FileOp, &'static str);
    let cases: [Case; 3] = [
        (|file| write(file, 10, "a"), "0123456789a"),
        (|file| write(file, 0, "a"), "a123456789"),
        (|file| FileOp::Truncate { file, len: 2 }, "01"),
    ];
    for (change, expected) in cases {
        let mut site = Site::new(LinkCounts::Exact);
        site.back_up();
        let (file, reader) = (site.open(), site.open());
        site.run([change(file), sync_of(file), FileOp::Close { file }]);
        assert_eq!(site.content("backup"), OLD);
        assert_eq!(site.content("log/file"), expected.as_bytes());

        let (file, at, len) = (reader, 0, 100);
        let read = site.run([FileOp::Read { file, at, len }]);
        assert_eq!(read.into_data(), expected);
    }
}

#[test]
fn truncation_sees_a_link_that_is_newer_than_the_descriptor() {
    let mut site = Site::new(LinkCounts::Exact);
    let file = site.open();
    site.back_up();
    site.run([FileOp::Truncate { file, len: 0 }]);
    assert_eq!(site.content("backup"), OLD);
}

#[test]
fn file_with_a_count_of_one_is_copied_only_where_that_proves_nothing() {
    for (counts, expected) in [
        (LinkCounts::Exact, [false, false, false]),
        (LinkCounts::Untested, [false, true, false]),
        (LinkCounts::Wrong, [true, false, false]),
    ] {
        let mut site = Site::new(counts);
        let file = site.open();
        let is_copied = [10, 0, 1].map(|at| {
            let before = site.inode();
            site.run([write(file, at, "a")]);
            site.inode() != before
        });
        assert_eq!(is_copied, expected, "{counts:?}");
        assert_eq!(site.content("log/file"), b"aa23456789a");
    }
}

#[test]
fn copy_follows_a_rename_and_serves_all_ids_in_order() {
    let mut site = Site::new(LinkCounts::Exact);
    site.back_up();
    let (first, second) = (site.open(), site.open());
    let (from, to) = (path("file"), path("renamed"));
    site.run([
        write(first, 0, "aa"),
        write(second, 1, "b"),
        FileOp::Rename { from, to },
    ]);
    assert_eq!(site.content("backup"), OLD);
    assert_eq!(site.content("log/renamed"), b"ab23456789");
    assert_eq!(site.host.files.list(&path("")).unwrap().len(), 1);
}

#[test]
fn file_that_is_removed_before_or_during_its_copy_stays_removed() {
    for is_removed_first in [false, true] {
        let mut site = Site::new(LinkCounts::Exact);
        site.back_up();
        let (file, name) = (site.open(), path("file"));
        let mut ops = [write(file, 0, "a"), FileOp::Remove { path: name }];
        ops.rotate_left(is_removed_first.into());
        site.run(ops);
        assert_eq!(site.content("backup"), OLD);
        assert_eq!(site.host.files.list(&path("")).unwrap(), []);
    }
}

#[test]
fn change_fails_if_no_copy_can_be_made() {
    let mut site = Site::new(LinkCounts::Exact);
    site.back_up();
    let (file, obstacle) = (site.open(), site.dir.path().join("log/file.copy.cleaned"));
    fs::create_dir(&obstacle).unwrap();
    assert!(run(&mut site.host, &mut site.queue, write(file, 0, "a")).is_err());

    // A leftover that is itself a link is not emptied.
    fs::remove_dir(&obstacle).unwrap();
    fs::hard_link(site.dir.path().join("backup"), obstacle).unwrap();
    site.run([write(file, 1, "b")]);
    assert_eq!(site.content("backup"), OLD);
    assert_eq!(site.content("log/file"), b"0b23456789");
}

#[test]
fn contract_holds_whatever_link_counts_prove() {
    for counts in [LinkCounts::Untested, LinkCounts::Wrong] {
        for (name, check) in CHECKS {
            let dir = tempfile::tempdir().unwrap();
            eprintln!("{name}");
            check(&mut host_with(dir.path(), counts));
        }
    }
}
