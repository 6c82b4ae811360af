//! The checks of operations on directories.

use super::{Harness, Host, entry, root};
use crate::storage::{EntryKind, FaultKind, FileOp};

pub(super) fn folder_is_created_once_under_an_existing_parent(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let dir = root().join("orders-0");
    bench.done(FileOp::CreateDir { dir: dir.clone() });
    bench.file(&dir.join("log"), b"kept");
    bench.done(FileOp::CreateDir { dir: dir.clone() });
    assert_eq!(
        bench.list(&dir).len(),
        1,
        "creating it again changes nothing"
    );
    let orphan = root().join("nowhere").join("orders-0");
    bench.fails(FileOp::CreateDir { dir: orphan }, FaultKind::NotFound);
}

pub(super) fn missing_directory_is_not_listed(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let dir = root().join("nowhere");
    bench.fails(FileOp::List { dir }, FaultKind::NotFound);
}

pub(super) fn listing_tells_files_from_directories(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let dir = root().join("orders-0");
    bench.done(FileOp::CreateDir { dir: dir.clone() });
    bench.file(&dir.join("inner"), b"not listed above");
    bench.file(&root().join("meta.properties"), b"seven b");
    let listed = bench.list(&root());
    let wanted = [
        entry("meta.properties", EntryKind::File { len: 7 }),
        entry("orders-0", EntryKind::Dir),
    ];
    assert_eq!(listed, wanted);
}

pub(super) fn renamed_folder_keeps_its_files_bound(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let (from, to) = (root().join("orders-0"), root().join("orders-0.deleted"));
    // A sibling with the same name prefix must not be renamed.
    let neighbour = root().join("orders-01");
    bench.done(FileOp::CreateDir { dir: from.clone() });
    bench.done(FileOp::CreateDir {
        dir: neighbour.clone(),
    });
    let file = bench.file(&from.join("log"), b"bound");
    let other = bench.file(&neighbour.join("log"), b"other");
    bench.done(FileOp::Rename {
        from,
        to: to.clone(),
    });
    bench.write(file, 5, b" still");
    bench.write(other, 5, b" too");
    let moved = bench.open(&to.join("log"), false);
    assert_eq!(moved.map(|(_, len)| len), Ok(11));
    let stayed = bench.open(&neighbour.join("log"), false);
    assert_eq!(stayed.map(|(_, len)| len), Ok(9));
}

pub(super) fn removed_folder_takes_its_contents_along(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let dir = root().join("orders-0.deleted");
    let inner = dir.join("inner");
    bench.done(FileOp::CreateDir { dir: dir.clone() });
    bench.done(FileOp::CreateDir { dir: inner.clone() });
    bench.file(&dir.join("log"), b"gone");
    bench.file(&inner.join("log"), b"gone too");
    bench.done(FileOp::RemoveDir { dir: dir.clone() });
    assert_eq!(bench.list(&root()), []);
    bench.done(FileOp::CreateDir { dir: dir.clone() });
    assert_eq!(bench.list(&dir), []);
}
