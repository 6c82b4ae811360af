use super::*;

fn open_journal(dir: &Path) -> (RealFiles, StorageQueue, FileId) {
    let mut host = RealFiles::new(dir, 10);
    host.files.begin_service();
    let mut queue = StorageQueue::default();
    let (file, create) = (queue.new_file(), true);
    let path = FilePath::root(LogDirId(0)).join("journal");
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    (host, queue, file)
}

/// A record of two parts. With `bypasses_cache` false it is an ordinary write.
fn record(file: FileId, byte: u8, (size, bypasses_cache): (usize, bool)) -> FileOp {
    let part = |len| WriteData::from_body(Bytes::from(vec![byte; len]));
    let (at, parts) = (8192, vec![part(7), part(size - 7)]);
    let op = FileOp::WriteMany {
        file,
        at,
        parts,
        bypasses_cache,
    };
    if bypasses_cache { op } else { op.joined() }
}

#[test]
fn inline_committed_and_buffered_writes_overwrite_each_other_in_order() {
    for is_single_client in [true, false] {
        let dir = tempfile::tempdir().unwrap();
        let (mut host, mut queue, file) = open_journal(dir.path());
        host.files.set_single_client(is_single_client);
        for _ in 0..2 {
            run(&mut host, &mut queue, sync_of(file)).unwrap();
        }
        // 64 KiB are too many for the event loop, and 100 bytes are no whole block.
        let shapes = [(65_536, true), (4096, true), (100, true), (8192, false)];
        let pairs = shapes.map(|first| shapes.map(|second| [first, second]));
        let (mut expected, mut byte) = (vec![0; 65_536], 0);
        for pair in pairs.into_iter().flatten() {
            for shape in pair {
                byte += 1;
                expected[..shape.0].fill(byte);
                queue.submit(Owner(9), record(file, byte, shape));
            }
            let (at, len) = (8192, 65_536);
            queue.submit(Owner(9), FileOp::Read { file, at, len });
            let completed = host.run(std::iter::from_fn(|| queue.pop()).collect());
            assert!(completed.is_sorted_by_key(|it| it.id));
            assert!(completed.iter().all(|it| it.result.is_ok()));
            let found = completed[2].result.clone().unwrap().into_data();
            assert!(found == expected, "after {pair:?}");
        }
    }
}

#[test]
fn fsync_is_skipped_only_right_after_a_commit() {
    for change in 0..3 {
        let dir = tempfile::tempdir().unwrap();
        let (mut host, mut queue, file) = open_journal(dir.path());
        run(&mut host, &mut queue, sync_of(file)).unwrap();
        let changes = [
            record(file, 2, (4096, false)),
            FileOp::Truncate { file, len: 9 },
        ];
        for op in [&record(file, 1, (4096, true))]
            .into_iter()
            .chain(changes.get(change))
        {
            run(&mut host, &mut queue, op.clone()).unwrap();
        }
        let mut completed = Vec::new();
        queue.submit(Owner(9), sync_of(file));
        host.files.submit(queue.pop().unwrap(), &mut completed);
        assert_eq!(completed.len(), usize::from(change == changes.len()));
    }
}

#[test]
fn commit_reports_a_failed_write_and_a_failed_fsync() {
    for (device, kind) in [
        ("/dev/full", FaultKind::NoSpace),
        ("/dev/null", FaultKind::Io),
    ] {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(device, dir.path().join("journal")).unwrap();
        let (mut host, mut queue, file) = open_journal(dir.path());
        let result = run(&mut host, &mut queue, record(file, 1, (4096, true)));
        assert_eq!(result.unwrap_err().kind, kind);
        assert!(run(&mut host, &mut queue, sync_of(file)).is_err());
    }
}
