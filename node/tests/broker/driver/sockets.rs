//! The shard's event loop with inbound connections: framing, ordering, limits and backpressure.

use std::{
    io::Write,
    net::Shutdown,
    time::{Duration, Instant},
};

use seedlog_core::protocol::FrameLimits;
use seedlog_server::shard::{Exit, Limits};

use super::toy::{
    self, APPEND, APPEND_DURABLY, CLOSE, Client, ECHO, LATER, MAKE_FILES, PROBE_ROUNDS, READ_OFTEN,
    STALL, START_PROBE, SYNCS, Server, TRUNCATE, ZEROS, frame,
};

#[test]
fn pipelined_requests_get_responses_in_order() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    let mut batch = Vec::new();
    for number in 0..5000_u32 {
        batch.extend(frame(ECHO, &number.to_be_bytes()));
    }
    client.stream.write_all(&batch).unwrap();
    for number in 0..5000_u32 {
        assert_eq!(client.receive().unwrap(), number.to_be_bytes());
    }
    assert_eq!(server.stop(), Exit::Clean);
}

#[test]
fn frames_survive_any_split_of_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    let body: Vec<u8> = (0..=255).cycle().take(40_000).collect();
    let bytes = [frame(ECHO, b"first"), frame(ECHO, &body), frame(ECHO, b"")].concat();
    for split in [1, 2, 3, 4, 5, 9, 10, 13, 14, 20_000, 40_013, 40_015] {
        client.stream.write_all(&bytes[..split]).unwrap();
        std::thread::sleep(Duration::from_millis(3));
        client.stream.write_all(&bytes[split..]).unwrap();
        assert_eq!(client.receive().unwrap(), b"first");
        assert_eq!(client.receive().unwrap(), body);
        assert_eq!(client.receive().unwrap(), b"");
    }
}

#[test]
fn large_frames_arrive_whole_among_small_ones() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    for size in [65_530, 65_531, 65_532, 70_000, 1 << 20, 5 << 20, 100] {
        let body: Vec<u8> = (0..=250).cycle().take(size).collect();
        assert_eq!(client.request(ECHO, b"small"), b"small");
        let mut sender = client.stream.try_clone().unwrap();
        let bytes = frame(ECHO, &body);
        let sending = std::thread::spawn(move || sender.write_all(&bytes).unwrap());
        assert!(client.receive().unwrap() == body, "{size} bytes differ");
        sending.join().unwrap();
    }
}

#[test]
fn appended_bytes_come_back_as_file_ranges() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    let body: Vec<u8> = (0..=250).cycle().take(3_000_000).collect();
    for chunk in body.chunks(50_000) {
        client.request(APPEND, chunk);
    }
    let on_disk = std::fs::read(dir.path().join("toy-0/log")).unwrap();
    assert!(on_disk == body);
    for (at, len) in [
        (0, 1),
        (10, 1000),
        (5, 40_000),
        (7, 300_000),
        (0, 3_000_000),
    ] {
        let bytes = client.range(at, len).unwrap();
        let at = usize::try_from(at).unwrap();
        assert!(
            bytes == body[at..at + len as usize],
            "{len} bytes at {at} differ"
        );
    }
}

#[test]
fn a_range_beyond_the_end_of_its_file_closes_the_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    for len in [100, 100_000] {
        let mut client = server.connect();
        client.request(APPEND, b"short");
        assert!(client.range(0, len).is_err());
        assert_eq!(server.connect().request(ECHO, b"others"), b"others");
    }
}

#[test]
fn a_range_whose_bytes_were_replaced_is_never_sent() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut writer = server.connect();
    for _ in 0..200 {
        writer.request(APPEND, &[b'x'; 100_000]);
    }
    let mut reader = server.connect();
    // Exceeds both socket buffers, so that most of it is unsent when the file is truncated and rewritten.
    let argument = [&0_u64.to_be_bytes()[..], &20_000_000_u32.to_be_bytes()].concat();
    reader.send(toy::RANGE, &argument);
    std::thread::sleep(Duration::from_millis(100));
    // Truncates at a page boundary: bytes already in the sockets refer to the page, and would change with it.
    writer.request(TRUNCATE, &(64 * 4096_u64).to_be_bytes());
    for _ in 0..200 {
        writer.request(APPEND, &[b'y'; 100_000]);
    }
    let mut seen = Vec::new();
    let ended = std::io::Read::read_to_end(&mut reader.stream, &mut seen);
    assert!(ended.is_err() || seen.len() < 20_000_004, "all was sent");
    assert!(!seen[4.min(seen.len())..].contains(&b'y'));
}

#[test]
fn stalled_reader_blocks_no_other_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut lazy = server.connect();
    for _ in 0..50 {
        lazy.send(ZEROS, &4_000_000_u32.to_be_bytes());
    }
    let mut quick = server.connect();
    let begin = Instant::now();
    for _ in 0..100 {
        assert_eq!(quick.request(ECHO, b"quick"), b"quick");
    }
    assert!(begin.elapsed() < Duration::from_secs(5));
    for _ in 0..50 {
        assert_eq!(lazy.receive().unwrap().len(), 4_000_000);
    }
}

#[test]
fn unread_responses_pause_the_reading_of_requests() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut lazy = server.connect();
    lazy.stream
        .set_write_timeout(Some(Duration::from_millis(500)))
        .unwrap();
    let request = frame(ECHO, &[7; 100_000]);
    let stuck = (0..1000).find(|_| lazy.stream.write_all(&request).is_err());
    assert!(stuck.is_some(), "a hundred megabytes were taken in");
}

#[test]
fn oversized_and_negative_frames_close_the_connection_at_once() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        frames: FrameLimits {
            request_max: 1000,
            first_max: 100,
            ..FrameLimits::default()
        },
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let mut first = server.connect();
    first.stream.write_all(&101_u32.to_be_bytes()).unwrap();
    assert!(first.is_closed());

    let mut later = server.connect();
    later.request(ECHO, b"hello");
    assert_eq!(later.request(ECHO, &[1; 999]).len(), 999);
    later.stream.write_all(&1001_u32.to_be_bytes()).unwrap();
    assert!(later.is_closed());

    let mut negative = server.connect();
    negative.stream.write_all(&[0xff; 4]).unwrap();
    assert!(negative.is_closed());
    assert_eq!(server.connect().request(ECHO, b"others"), b"others");
}

#[test]
fn close_follows_earlier_responses() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    client.send(ZEROS, &3_000_000_u32.to_be_bytes());
    client.send(CLOSE, b"");
    assert_eq!(client.receive().unwrap().len(), 3_000_000);
    assert!(client.is_closed());
}

#[test]
fn half_closed_client_still_gets_its_response() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut client = server.connect();
    client.send(ECHO, b"last words");
    client.stream.shutdown(Shutdown::Write).unwrap();
    assert_eq!(client.receive().unwrap(), b"last words");
    assert!(client.is_closed());
}

#[test]
fn timeouts_come_when_they_are_due() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut long = server.connect();
    let mut short = server.connect();
    let begin = Instant::now();
    long.send(LATER, &400_u64.to_be_bytes());
    short.send(LATER, &50_u64.to_be_bytes());
    assert_eq!(short.receive().unwrap(), b"later");
    let after = begin.elapsed();
    assert!(after >= Duration::from_millis(50), "too early: {after:?}");
    assert!(after < Duration::from_millis(390), "too late: {after:?}");
    assert_eq!(long.receive().unwrap(), b"later");
    assert!(begin.elapsed() >= Duration::from_millis(400));
}

#[test]
fn durable_appends_of_many_connections_are_all_acknowledged() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let address = server.address;
    let clients: Vec<_> = (0..8)
        .map(|_| {
            std::thread::spawn(move || {
                let mut client = Client::connect(address);
                for _ in 0..20 {
                    client.request(APPEND_DURABLY, &[b'd'; 500]);
                }
            })
        })
        .collect();
    for client in clients {
        client.join().unwrap();
    }
    let on_disk = std::fs::metadata(dir.path().join("toy-0/log")).unwrap();
    assert_eq!(on_disk.len(), 8 * 20 * 500);
}

#[test]
fn pipelined_appends_share_an_fsync() {
    const ROUNDS: u64 = 20;
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_without_io_threads(dir.path());
    let mut client = server.connect();
    // A connection that has been idle for a while does not count as another client.
    let mut silent = server.connect();
    assert_eq!(silent.request(ECHO, b"for now"), b"for now");
    std::thread::sleep(Duration::from_millis(1100));
    let body: Vec<u8> = (0..=250).cycle().take(16 << 10).collect();
    client.request(ECHO, b"first");
    std::thread::sleep(Duration::from_millis(1100));
    for _ in 0..10 {
        client.request(APPEND_DURABLY, &body);
    }
    let count = |client: &mut Client| -> u64 {
        let response = client.request(SYNCS, b"");
        u64::from_be_bytes(response.try_into().unwrap())
    };
    let before = count(&mut client);
    // Too large for one read, and fully buffered before the thread polls.
    let appends = frame(APPEND_DURABLY, &body).repeat(5);
    for _ in 0..ROUNDS {
        client.send(STALL, &30_u64.to_be_bytes());
        client.stream.write_all(&appends).unwrap();
        for _ in 0..6 {
            client.receive().unwrap();
        }
    }
    let syncs = count(&mut client) - before;
    // The system may deliver some of them in two parts.
    assert!(syncs <= ROUNDS * 3 / 2, "{syncs} syncs in {ROUNDS} rounds");
    let on_disk = std::fs::read(dir.path().join("toy-0/log")).unwrap();
    assert!(on_disk == body.repeat(10 + 5 * 20));
    assert_eq!(silent.request(ECHO, b"again"), b"again");
}

/// Runs a long job, and returns how many requests of another connection were served meanwhile, each with a write to the log.
fn requests_served_during(server: &Server, job: u8, count: u32) -> u32 {
    let mut client = server.connect();
    client.request(START_PROBE, &server.address.port().to_be_bytes());
    client.request(job, &count.to_be_bytes());
    u32::from_be_bytes(client.request(PROBE_ROUNDS, &[]).try_into().unwrap())
}

#[test]
fn creating_many_files_blocks_no_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_without_io_threads(dir.path());
    let served = requests_served_during(&server, MAKE_FILES, 5000);
    assert!(served > 5, "{served}");
    assert_eq!(server.stop(), Exit::Clean);
}

#[test]
fn reading_a_whole_cached_log_blocks_no_connection() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start_without_io_threads(dir.path());
    let mut writer = server.connect();
    for _ in 0..20 {
        writer.request(APPEND, &[b'x'; 100_000]);
    }
    let served = requests_served_during(&server, READ_OFTEN, 2000);
    assert!(served > 5, "{served}");
}

#[test]
fn half_sent_frames_hold_no_more_memory_than_their_share() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        partial_bytes_max: 4 << 20,
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let half = &frame(ECHO, &vec![1; 1_500_000])[..1_000_000];
    let mut slow: Vec<Client> = Vec::new();
    for _ in 0..6 {
        let mut client = server.connect();
        client
            .stream
            .set_write_timeout(Some(Duration::from_millis(50)))
            .unwrap();
        // Bytes beyond the memory budget stay in the sockets, so the write may not complete.
        let _ = client.stream.write_all(half);
        slow.push(client);
    }
    assert_eq!(server.connect().request(ECHO, b"others"), b"others");
    // Stalled connections yield to an active client.
    let mut honest = server.connect();
    let body = vec![2; 1_900_000];
    let mut sender = honest.stream.try_clone().unwrap();
    let bytes = frame(ECHO, &body);
    let sending = std::thread::spawn(move || sender.write_all(&bytes));
    honest
        .stream
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    assert!(honest.receive().unwrap() == body);
    sending.join().unwrap().unwrap();
}

#[test]
fn frames_larger_than_the_share_are_received_in_turn() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        partial_bytes_max: 1 << 20,
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let body = vec![1; 1_500_000];
    let bytes = frame(ECHO, &body);
    let mut clients = [(); 4].map(|()| server.connect());
    for client in &mut clients {
        client.stream.write_all(&bytes[..10_000]).unwrap();
    }
    assert_eq!(server.connect().request(ECHO, b"small"), b"small");
    std::thread::scope(|scope| {
        for client in &mut clients {
            scope.spawn(|| {
                client.stream.write_all(&bytes[10_000..]).unwrap();
                assert!(client.receive().unwrap() == body);
            });
        }
    });
}

#[test]
fn sockets_are_polled_between_the_long_turns_of_a_busy_connection() {
    const TURNS: usize = 120;
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let (mut busy, mut other) = (server.connect(), server.connect());
    let requests = frame(STALL, &10_u64.to_be_bytes()).repeat(TURNS);
    busy.stream.write_all(&requests).unwrap();
    busy.receive().unwrap();
    let busy = std::thread::spawn(move || (1..TURNS).for_each(|_| drop(busy.receive().unwrap())));
    let mut served = 0;
    while !busy.is_finished() {
        other.request(ECHO, b"");
        served += 1;
    }
    // A task that only wakes itself runs 61 turns per poll of the sockets.
    assert!(served > 15, "{served}");
}

#[test]
fn connections_beyond_the_limit_wait_for_a_slot() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        connections_max: 2,
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let mut first = server.connect();
    let mut second = server.connect();
    assert_eq!(first.request(ECHO, b"1"), b"1");
    assert_eq!(second.request(ECHO, b"2"), b"2");
    let mut third = server.connect();
    third.send(ECHO, b"3");
    third
        .stream
        .set_read_timeout(Some(Duration::from_millis(200)))
        .unwrap();
    assert!(third.receive().is_err());
    drop(first);
    third.stream.set_read_timeout(Some(toy::TIMEOUT)).unwrap();
    assert_eq!(third.receive().unwrap(), b"3");
}

#[test]
fn peers_connect_despite_the_client_connection_limit() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        connections_max: 0,
        connections_per_address_max: 0,
        listeners_of_nodes: vec![0],
        listeners_of_controllers: vec![0],
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    assert_eq!(server.connect().request(ECHO, b"1"), b"1");
}

#[test]
fn ranges_that_miss_the_page_cache_arrive_whole() {
    for (at, len) in [(0, 2_000_000), (1_000_000, 20_000), (3, 500_000)] {
        // Each case has its own file. Sent pages may stay cached indefinitely, because the kernel frees sent buffers only when the
        // core that allocated them next handles packets.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        let server = Server::start(dir.path());
        let mut client = server.connect();
        let body: Vec<u8> = (0..=250).cycle().take(2_000_000).collect();
        client.request(APPEND_DURABLY, &body);
        let log = std::fs::File::open(dir.path().join("toy-0/log")).unwrap();
        // Eviction is only advice, and the probe's own readahead may finish before it looks.
        let is_evicted = (0..200).any(|attempt| {
            std::thread::sleep(Duration::from_millis(attempt));
            rustix::fs::fadvise(&log, 0, None, rustix::fs::Advice::DontNeed).unwrap();
            let mut first = [0];
            let slices = &mut [std::io::IoSliceMut::new(&mut first)];
            rustix::io::preadv2(&log, slices, at, rustix::io::ReadWriteFlags::NOWAIT).is_err()
        });
        assert!(is_evicted, "byte {at} is still cached");
        let bytes = client.range(at, len).unwrap();
        let at = usize::try_from(at).unwrap();
        assert!(
            bytes == body[at..at + len as usize],
            "{len} bytes at {at} differ"
        );
    }
}

#[test]
fn connections_of_one_address_are_limited() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        connections_per_address_max: 1,
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let mut first = server.connect();
    assert_eq!(first.request(ECHO, b"1"), b"1");
    assert!(server.connect().is_closed());
    drop(first);
    std::thread::sleep(Duration::from_millis(100));
    assert_eq!(server.connect().request(ECHO, b"2"), b"2");
}

#[test]
fn silent_connections_are_closed() {
    let dir = tempfile::tempdir().unwrap();
    let limits = Limits {
        idle_max: Some(Duration::from_millis(500)),
        ..Limits::default()
    };
    let server = Server::start_with(dir.path(), limits);
    let mut silent = server.connect();
    let mut half = server.connect();
    half.stream.write_all(&frame(ECHO, b"half")[..6]).unwrap();
    assert!(silent.is_closed());
    assert!(half.is_closed());
}

#[test]
fn thousands_of_open_connections_are_served() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let mut clients: Vec<Client> = (0..2000).map(|_| server.connect()).collect();
    for client in &mut clients {
        client.send(ECHO, b"one of many");
    }
    for client in &mut clients {
        assert_eq!(client.receive().unwrap(), b"one of many");
    }
    drop(clients);
    assert_eq!(server.stop(), Exit::Clean);
}
