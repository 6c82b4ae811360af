use std::{io::Read, net::TcpListener, thread};

use seedlog_core::storage::{
    FileOp, FilePath, FileRange, Generation, LogDirId, Owner, StorageQueue,
};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};

use super::*;

/// Sends downloads to a peer that begins to read only when the socket is full. Returns the bytes that were in memory then.
fn send_downloads(open_max: usize, memory_bytes_max: usize) -> Result<usize, Flushed> {
    let dir = tempfile::tempdir().unwrap();
    let mut files = Files::open(&[dir.path().to_owned()], open_max, unbounded_channel().0).unwrap();
    let area = Arc::new(files.spill_area(memory_bytes_max));
    let block = Bytes::from_iter((0..=250).cycle().take(12 << 20));
    let parts = [
        Part::Cached(block.clone()),
        Part::Bytes("head".into()),
        Part::Cached(block.slice(7..)),
    ];
    let expected = parts.each_ref().map(|it| &it.bytes().unwrap()[..]).concat();

    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let runtime = Builder::new_current_thread().enable_io().build().unwrap();
    runtime.block_on(async {
        let stream = TcpStream::connect(listener.local_addr().unwrap())
            .await
            .unwrap();
        let mut outbound = Outbound::default();
        outbound
            .push(Frame::Parts(parts.into()), &mut files, &area)
            .unwrap();
        loop {
            match outbound.flush(&stream, None) {
                Flushed::Share => {}
                Flushed::Blocked => break,
                other => return Err(other),
            }
        }
        assert!(block.is_unique(), "the block is not pinned");
        let in_memory = outbound.pieces.iter().map(|piece| match piece {
            Piece::Bytes(bytes) | Piece::Cached(bytes) => bytes.len(),
            Piece::Range(_) => 0,
        });
        let in_memory = in_memory.sum();

        let (mut peer, mut received) = (listener.accept().unwrap().0, Vec::new());
        let reader = thread::spawn(move || peer.read_to_end(&mut received).map(|_| received));
        while !outbound.is_empty() {
            stream.writable().await.unwrap();
            outbound.flush(&stream, None);
            outbound.on_warm();
        }
        drop(stream);
        assert!(reader.join().unwrap().unwrap() == expected);
        Ok(in_memory)
    })
}

#[test]
fn downloads_wait_in_a_file() {
    assert_eq!(send_downloads(100, 0).unwrap(), 4);
}

#[test]
fn downloads_without_a_file_wait_in_memory_up_to_its_limit() {
    assert!(send_downloads(1, 1).unwrap() > 12 << 20);
    assert!(matches!(send_downloads(1, 0), Err(Flushed::Gone(_))));
}

#[test]
fn read_ahead_takes_the_rest_of_the_response_and_then_guesses_within_one_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut files = Files::open(&[dir.path().to_owned()], 100, unbounded_channel().0).unwrap();
    let area = Arc::new(files.spill_area(0));
    let mut queue = StorageQueue::default();
    let (file, path) = (queue.new_file(), FilePath::root(LogDirId(0)).join("log"));
    std::fs::write(dir.path().join("log"), "").unwrap();
    let create = false;
    queue.submit(Owner(1), FileOp::Open { file, path, create });
    files.submit(queue.pop().unwrap(), &mut Vec::new());
    let mut wanted_kib = |kib: u32, count: usize| {
        let range = Part::File(FileRange {
            file,
            generation: Generation(0),
            at: 0,
            len: kib << 10,
            batches: None,
        });
        let (mut outbound, frame) = (Outbound::default(), Frame::Parts(vec![range; count]));
        outbound.push(frame, &mut files, &area).unwrap();
        let Piece::Range(first) = &outbound.pieces[0] else {
            unreachable!()
        };
        let wanted = read_ahead::wanted_after(&outbound, &first.unread(1 << 20).unwrap());
        Vec::from_iter(wanted.iter().map(|it| it.len >> 10))
    };

    assert_eq!(wanted_kib(10, 1), [10, 60]);
    assert_eq!(wanted_kib(1024, 3), [1024, 1024, 1024, 3072]);
    assert_eq!(wanted_kib(8192, 2), [6144]);
    assert_eq!(wanted_kib(1024, 50), [1024; 6]);
    assert_eq!(wanted_kib(10, 1000).len(), 17);
}
