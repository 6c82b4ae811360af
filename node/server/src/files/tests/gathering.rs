use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use super::*;
use crate::sys;

fn open_segment(dir: &Path) -> (RealFiles, StorageQueue, FileId) {
    let mut host = RealFiles::new(dir, 10);
    host.files.begin_service();
    let mut queue = StorageQueue::default();
    let (file, create) = (queue.new_file(), true);
    let path = FilePath::root(LogDirId(0)).join("0.log");
    run(&mut host, &mut queue, FileOp::Open { file, path, create }).unwrap();
    (host, queue, file)
}

fn records(bytes: Vec<u8>) -> WriteData {
    WriteData {
        leaves_reserve: true,
        ..WriteData::from_body(bytes.into())
    }
}

#[test]
fn writes_of_any_size_and_position_leave_exactly_their_bytes() {
    // tmpfs has no direct I/O on older kernels.
    let dirs = [
        tempfile::tempdir().ok(),
        tempfile::tempdir_in("/dev/shm").ok(),
    ];
    for dir in dirs.into_iter().flatten() {
        let (mut host, mut queue, file) = open_segment(dir.path());
        let (mut rng, mut expected) = (ChaCha8Rng::seed_from_u64(1), Vec::new());
        let sizes = [1, 61, 4095, 4096, 4097, 70_000, 2 << 20];
        for round in 0..40 {
            let (at, mut parts) = (expected.len() as u64, Vec::new());
            for number in 0..rng.random_range(1..4) {
                // Every fourth write begins or ends at a block.
                let size = match round % 4 {
                    0 => 4096 - expected.len() % 4096,
                    _ => sizes[rng.random_range(0..sizes.len())],
                };
                let bytes = vec![1 + round * 4 + number; size];
                expected.extend_from_slice(&bytes);
                parts.push(records(bytes));
            }
            let bypasses_cache = rng.random_ratio(3, 4);
            let write = FileOp::WriteMany {
                file,
                at,
                parts,
                bypasses_cache,
            };
            run(&mut host, &mut queue, write).unwrap();

            // This also caches the last block, which the next direct write must not leave stale.
            assert!(
                fs::read(dir.path().join("0.log")).unwrap() == expected,
                "{round}"
            );
        }
    }
}

#[test]
fn only_a_write_that_bypasses_the_cache_leaves_nothing_there() {
    for bypasses_cache in [false, true] {
        let dir = tempfile::tempdir().unwrap();
        let (mut host, mut queue, file) = open_segment(dir.path());
        let parts = vec![records(vec![7; 1 << 20])];
        run(
            &mut host,
            &mut queue,
            FileOp::WriteMany {
                file,
                at: 0,
                parts,
                bypasses_cache,
            },
        )
        .unwrap();

        let segment = File::open(dir.path().join("0.log")).unwrap();
        let is_cached = sys::fill_cached(&segment, 0, &mut vec![0; 1 << 20]).unwrap();
        // Some file systems have no direct I/O, or cannot tell what is cached.
        fs::read(dir.path().join("0.log")).unwrap();
        let can_tell = sys::fill_cached(&segment, 0, &mut [0]).unwrap();
        let is_direct = bypasses_cache && sys::open_direct(&segment).is_some();
        assert_eq!(is_cached, can_tell && !is_direct);
    }
}

#[test]
fn reserved_space_is_given_to_nobody_else_until_it_is_written_or_cancelled() {
    let dir = tempfile::tempdir().unwrap();
    let (mut host, mut queue, file) = open_segment(dir.path());
    // The disk's own reserve is 4 MiB.
    host.files.reserve.look = |_| {
        Some(Space {
            size: 100 << 20,
            free: (4 << 20) + 2500,
        })
    };
    let data = || records(vec![7; 1000]);
    let mut submit = |op| {
        run(&mut host, &mut queue, op)
            .map(drop)
            .map_err(|it| it.kind)
    };
    let reserve = |at| FileOp::Reserve {
        file,
        at,
        data: data(),
    };

    assert_eq!([submit(reserve(0)), submit(reserve(1000))], [Ok(()); 2]);
    assert_eq!(submit(reserve(2000)), Err(FaultKind::NoSpace));
    assert_eq!(
        submit(FileOp::Write {
            file,
            at: 0,
            data: data()
        }),
        Err(FaultKind::NoSpace)
    );

    let (parts, bypasses_cache) = (vec![WriteData::from_body(data().body)], false);
    assert_eq!(
        submit(FileOp::WriteMany {
            file,
            at: 0,
            parts,
            bypasses_cache
        }),
        Ok(())
    );
    assert_eq!(submit(reserve(2000)), Ok(()));
    let data = WriteData::from_body(Bytes::new());
    assert_eq!(
        submit(FileOp::Reserve {
            file,
            at: 2000,
            data
        }),
        Ok(())
    );
    assert_eq!(
        host.files.write_backlog(0),
        1000,
        "the last one is cancelled"
    );
    run(&mut host, &mut queue, FileOp::Close { file }).unwrap();
    assert_eq!(host.files.write_backlog(0), 0);
}

#[test]
fn no_space_is_reserved_in_a_file_that_was_removed_while_it_was_idle() {
    let dir = tempfile::tempdir().unwrap();
    let (mut host, mut queue, file) = open_segment(dir.path());
    (0..200).for_each(|_| host.files.close_unused());
    fs::remove_file(dir.path().join("0.log")).unwrap();
    let (at, data) = (0, records(vec![7; 100]));
    let result = run(&mut host, &mut queue, FileOp::Reserve { file, at, data });
    assert_eq!(result.unwrap_err().kind, FaultKind::NotFound);
}
