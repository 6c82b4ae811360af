//! The checks of the operations that a log's tail uses.

use bytes::Bytes;

use super::{Harness, Host, root};
use crate::storage::{FileOp, WriteData};

pub(super) fn many_parts_are_one_write(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let mut expected = b"odd".to_vec();
    let file = bench.file(&root().join("log"), &expected);
    for bypasses_cache in [true, false, true] {
        let bodies = [vec![1; 70_001], vec![], vec![2; 5], vec![3; 8_192]];
        let at = expected.len() as u64;
        expected.extend(bodies.concat());
        bench.done(FileOp::WriteMany {
            file,
            at,
            parts: bodies.map(|it| WriteData::from_body(it.into())).into(),
            bypasses_cache,
        });
        assert!(bench.read(file, 0, 1 << 20) == expected);
    }
}

pub(super) fn reservation_changes_no_file(host: &mut dyn Host) {
    let mut bench = Harness::new(host);
    let file = bench.file(&root().join("log"), b"0123");
    for body in [&b"reserved"[..], b""] {
        let data = WriteData::from_body(Bytes::from_static(body));
        bench.done(FileOp::Reserve { file, at: 4, data });
        assert_eq!(&bench.read(file, 0, 100)[..], b"0123");
    }
}
