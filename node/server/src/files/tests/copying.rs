//! Writes and reads on I/O threads.

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use tokio::runtime::{Builder, Runtime};

use super::*;

fn threads() -> Runtime {
    Builder::new_multi_thread()
        .worker_threads(3)
        .build()
        .unwrap()
}

fn host_with(runtime: &Runtime, dir: &Path, open_max: usize) -> RealFiles {
    let mut host = RealFiles::new(dir, open_max);
    host.files.reserve.look = |_| None;
    // Learns that the disk has room, as the first append does.
    host.files.reserve.admits(1, &[dir.to_owned()], || None);
    host.files.set_copy_threads(Some(CopyThreads {
        runtime: runtime.handle().clone(),
        bytes_min: 0,
    }));
    host
}

#[test]
fn threads_keep_the_storage_contract() {
    let runtime = threads();
    for (name, check) in CHECKS {
        let dir = tempfile::tempdir().unwrap();
        eprintln!("{name}");
        check(&mut host_with(&runtime, dir.path(), 1000));
    }
}

/// Returns an operation and the bytes that it must return, and applies it to `content`.
fn draw(rng: &mut ChaCha8Rng, file: FileId, content: &mut Vec<u8>) -> (FileOp, Bytes) {
    let start = match rng.random() {
        true => content.len(),
        false => rng.random_range(content.len() / 2..=content.len()),
    };
    let (at, len) = (start as u64, 1 << rng.random_range(6..19));
    match rng.random_range(0..12) {
        0 => {
            content.truncate(start);
            (FileOp::Truncate { file, len: at }, Bytes::new())
        }
        1 => {
            let bytes = Bytes::copy_from_slice(&content[..len.min(content.len())]);
            let len = len as u32;
            (FileOp::Read { file, at: 0, len }, bytes)
        }
        _ => {
            content.resize(content.len().max(start + len), 0);
            content[start..][..len].fill(rng.random());
            let data = WriteData {
                leaves_reserve: true,
                ..WriteData::from_body(Bytes::copy_from_slice(&content[start..][..len]))
            };
            (FileOp::Write { file, at, data }, Bytes::new())
        }
    }
}

#[test]
fn operations_on_a_file_keep_their_order_across_threads() {
    let runtime = threads();
    // The first limit makes the event loop write too.
    for (seed, file_count, open_max) in [(1, 5, 8), (2, 1, 1000), (3, 100, 1000)] {
        let (dir, mut queue) = (tempfile::tempdir().unwrap(), StorageQueue::default());
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut host = host_with(&runtime, dir.path(), open_max);
        let files = make_files(&mut host, &mut queue, 0..file_count);
        let path = |number| dir.path().join(format!("{number}.log"));
        let mut contents = Vec::from_iter((0..files.len()).map(|it| fs::read(path(it)).unwrap()));
        for _ in 0..4 {
            let mut expected = std::collections::BTreeMap::new();
            for _ in 0..200 {
                let number = rng.random_range(0..files.len());
                let (op, bytes) = draw(&mut rng, files[number], &mut contents[number]);
                let is_change = !matches!(op, FileOp::Read { .. });
                expected.insert(queue.submit(Owner(9), op), (number, is_change, bytes));
            }
            let mut last_changes = vec![0; files.len()];
            for completion in host.run(std::iter::from_fn(|| queue.pop()).collect()) {
                let (number, is_change, bytes) = expected.remove(&completion.id).unwrap();
                assert!(completion.result.unwrap().into_data() == bytes);
                if is_change {
                    assert!(last_changes[number] < completion.id.seq);
                    last_changes[number] = completion.id.seq;
                }
            }
            assert!(expected.is_empty() && !host.files.is_copying());
            assert_eq!(host.files.write_backlog(0), 0);
        }
        for (number, content) in contents.iter().enumerate() {
            assert!(fs::read(path(number)).unwrap() == *content);
        }
    }
}

#[test]
fn writes_count_as_backlog_until_a_thread_has_ended_them_and_dirty_their_file_then() {
    let (runtime, dir) = (threads(), tempfile::tempdir().unwrap());
    let (mut host, mut queue) = (
        host_with(&runtime, dir.path(), 100),
        StorageQueue::default(),
    );
    let file = make_files(&mut host, &mut queue, 0..1)[0];
    let mut completed = Vec::new();
    for at in [0, 1000] {
        let data = WriteData::from_body(vec![1; 1000].into());
        queue.submit(Owner(9), FileOp::Write { file, at, data });
        host.files.submit(queue.pop().unwrap(), &mut completed);
        host.files.write_pending(&mut completed);
    }
    assert_eq!((completed.len(), host.files.write_backlog(0)), (0, 2000));
    for left in [1000, 0] {
        host.files.table.begin_sync(file).unwrap();
        let Some(Done::Copied(copied)) = host.done.blocking_recv() else {
            panic!("no thread has written");
        };
        host.files.on_copied(copied, &mut completed);
        assert!(host.files.table.entry(file).unwrap().dirty);
        assert_eq!(host.files.write_backlog(0), left);
    }
    assert_eq!(completed.len(), 2);
}
