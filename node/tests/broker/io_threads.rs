//! Connections on I/O threads, and their moves to and from the event loop.

use std::fs;

use seedlog_core::batch::{BatchBuilder, Compression, NewRecord};
use seedlog_test_support::{
    broker::{Process, Site, free_ports},
    features::eventually,
    paths::temp_dir,
    raw::{self, Batch, Connection},
    security::Certificates,
};

const REQUESTS: u32 = 200;

/// Every third batch is small, and the core validates it; the others compress to about 40 KB.
fn batch(number: u32) -> Vec<u8> {
    let words = if number.is_multiple_of(3) { 1 } else { 10_000 };
    let noise = (0..words).flat_map(|at: u32| crc32c::crc32c(&at.to_be_bytes()).to_be_bytes());
    let value: Vec<u8> = number.to_be_bytes().into_iter().chain(noise).collect();
    let mut builder = BatchBuilder::new(Compression::Zstd { level: 1 });
    let (timestamp, key, value, headers) = (1_700_000_000_000, None, Some(&value[..]), &[]);
    builder
        .append(&NewRecord {
            timestamp,
            key,
            value,
            headers,
        })
        .unwrap();
    builder.build().unwrap().to_vec()
}

fn connect(broker: &Process) -> Connection {
    let mut client = Connection::to(broker.address());
    client.await_topic("t");
    client
}

fn assert_stored(client: &mut Connection, numbers: impl Iterator<Item = u32>) {
    let sent: Vec<Batch> = numbers.flat_map(|it| Batch::split(&batch(it))).collect();
    let stored = client.read_all("t", 0, 0).unwrap();
    assert!(
        stored
            .iter()
            .map(Batch::immutable_bytes)
            .eq(sent.iter().map(Batch::immutable_bytes))
    );
}

/// Returns the `status` file of each I/O thread.
fn io_threads(broker: &Process) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let files = threads.filter_map(|it| fs::read_to_string(it.unwrap().path().join("status")).ok());
    files
        .filter(|it| it.starts_with("Name:\tseedlog-io\n"))
        .collect()
}

/// Returns the number of I/O threads that `num.network.threads` allows on this machine.
fn allowed(threads: usize) -> usize {
    threads.min(std::thread::available_parallelism().unwrap().get()) - 1
}

/// Runs a test without and with an I/O thread.
fn off_and_on(settings: &str, test: impl Fn(&Process, usize)) {
    for threads in [1, 2] {
        let (dir, settings) = (
            temp_dir(),
            format!("num.network.threads={threads}\n{settings}"),
        );
        test(&Site::standalone(dir.path(), &settings).start(), threads);
    }
}

#[test]
fn pipelined_requests_keep_their_order_and_their_errors() {
    off_and_on("", |broker, threads| {
        let mut client = connect(broker);
        let is_corrupt = |number: &u32| number % 7 == 5;
        for number in 0..REQUESTS {
            let mut batch = batch(number);
            *batch.last_mut().unwrap() ^= u8::from(is_corrupt(&number));
            client.send_produce("t", -1, &[(0, batch)]).unwrap();
        }
        for number in 0..REQUESTS {
            let error = raw::produced(&client.receive().unwrap().1)[0].error;
            assert_eq!(error, if is_corrupt(&number) { 2 } else { 0 });
        }
        assert_stored(&mut client, (0..REQUESTS).filter(|it| !is_corrupt(it)));
        assert_eq!(io_threads(broker).len(), allowed(threads));
    });
}

#[test]
fn requests_with_acks_0_outlive_their_connection() {
    off_and_on("", |broker, _| {
        let mut producer = connect(broker);
        let batches: Vec<_> = (0..REQUESTS).map(|number| [(0, batch(number))]).collect();
        for batch in &batches {
            producer.send_produce("t", 0, batch).unwrap();
        }
        drop(producer);
        let mut client = connect(broker);
        eventually("all records", || {
            (client.offset_at("t", 0, -1).ok()?.2 == i64::from(REQUESTS)).then_some(())
        });
        assert_stored(&mut client, 0..REQUESTS);
    });
}

#[test]
fn producer_with_acks_0_goes_on_after_it_has_waited_for_its_writes() {
    off_and_on("num.partitions=10\n", |broker, _| {
        let mut producer = connect(broker);
        // One request alone exceeds the backlog at which a producer waits.
        let batches: Vec<_> = (0..10)
            .map(|it| (it, plain_batch(it, &vec![1; 900_000])))
            .collect();
        producer.produce("t", 1, &batches).unwrap();
        for _ in 0..10 {
            producer.send_produce("t", 0, &batches).unwrap();
        }
        let produced = producer.produce("t", 1, &batches).unwrap();
        assert!(
            produced
                .iter()
                .all(|it| (it.error, it.base_offset) == (0, 11))
        );
    });
}

#[test]
fn client_that_ends_its_side_at_once_gets_a_response_that_needs_no_fsync() {
    off_and_on("log.flush.interval.messages=1000000\n", |broker, _| {
        for round in 0..20 {
            let mut client = connect(broker);
            client.produce("t", 1, &[(0, batch(1))]).unwrap();
            client.send_produce("t", 1, &[(0, batch(2))]).unwrap();
            client.finish_sending();
            let produced = raw::produced(&client.receive().unwrap().1);
            assert_eq!(produced[0].base_offset, 2 * round + 1);
            assert!(client.receive().is_err());
        }
    });
}

#[test]
fn node_that_may_start_no_thread_serves_on_its_event_loop() {
    let dir = temp_dir();
    let mut site = Site::standalone(dir.path(), "num.network.threads=2\n");
    // No thread gets a stack of this size, except those that name a size of their own.
    site.set_environment(&[("RUST_MIN_STACK", (1_u64 << 60).to_string().into())]);
    let broker = site.start();
    let mut client = connect(&broker);
    for number in [1, 2] {
        client.produce("t", -1, &[(0, batch(number))]).unwrap();
    }
    assert_stored(&mut client, [1, 2].into_iter());
    assert_eq!(io_threads(&broker).len(), 0);
    let has_warned = site.read_log().contains("cannot start the I/O threads");
    assert_eq!(has_warned, allowed(2) > 0);
}

#[test]
fn by_default_two_cores_start_a_thread_only_for_compressed_batches() {
    let (dir, cores) = (temp_dir(), allowed(usize::MAX) + 1);
    let site = Site::standalone(dir.path(), "");
    site.unset("num.network.threads");
    site.unset("seedlog.network.handoff.min.bytes");
    let broker = site.start();
    let mut client = connect(&broker);
    for (batch, cores_min) in [(plain_batch(0, &[1; 100_000]), 3), (batch(1), 2)] {
        // The second response follows the move.
        for _ in 0..2 {
            client.produce("t", -1, &[(0, batch.clone())]).unwrap();
        }
        assert_eq!(!io_threads(&broker).is_empty(), cores >= cores_min);
    }
}

#[test]
fn invalid_frame_closes_its_connection_and_no_other() {
    off_and_on("", |broker, _| {
        let mut clients = [(); 2].map(|()| connect(broker));
        for client in &mut clients {
            client.produce("t", -1, &[(0, batch(1))]).unwrap();
        }
        // Only a request with records may be this large. The broker may close before it has been sent.
        let _ = clients[0].send(18, 0, &vec![0; 20 << 20]);
        assert!(clients[0].receive().is_err());
        assert_stored(&mut clients[1], [1, 1].into_iter());
    });
}

#[test]
fn small_requests_start_no_thread_and_wake_none_once_their_connection_is_quiet() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "num.network.threads=2\n").start();
    let mut client = connect(&broker);
    let mut produce = |number| {
        let produced = client.produce("t", -1, &[(0, batch(number))]).unwrap();
        assert_eq!(produced[0].error, 0);
    };
    produce(0);
    assert_eq!(io_threads(&broker).len(), 0);
    let sleeps = || -> Vec<String> {
        let status = io_threads(&broker).concat();
        let lines = status.lines().filter(|it| it.starts_with("voluntary_ctxt"));
        lines.map(str::to_owned).collect()
    };
    for _ in 0..2 {
        let before = sleeps();
        eventually("work for the thread", || {
            produce(1);
            (sleeps() != before || allowed(2) == 0).then_some(())
        });
        eventually("small requests without the thread", || {
            let before = sleeps();
            (0..20).for_each(|_| produce(0));
            (sleeps() == before).then_some(())
        });
    }
}

fn plain_batch(partition: i32, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(Compression::None);
    let key = partition.to_be_bytes();
    let record = NewRecord::new(1_700_000_000_000, Some(&key), Some(value));
    builder.append(&record).unwrap();
    builder.build().unwrap().to_vec()
}

/// Pipelines uncompressed batches of many sizes, and reads them back.
fn round_trip(client: &mut Connection, partition: i32) {
    let sent: Vec<Vec<u8>> = (0..48_u8)
        .map(|number| {
            let value = vec![
                number;
                [10, 20_000, 60_000, 70_000, 300_000, 900_000][usize::from(number % 6)]
            ];
            plain_batch(partition, &value)
        })
        .collect();
    let start = client.offset_at("t", partition, -1).unwrap().2;
    for batch in &sent {
        client
            .send_produce("t", -1, &[(partition, batch.clone())])
            .unwrap();
    }
    for offset in (start..).take(sent.len()) {
        assert_eq!(
            raw::produced(&client.receive().unwrap().1)[0].base_offset,
            offset
        );
    }
    let (sent, stored) = (
        Batch::split(&sent.concat()),
        client.read_all("t", partition, start).unwrap(),
    );
    assert!(
        stored
            .iter()
            .map(Batch::immutable_bytes)
            .eq(sent.iter().map(Batch::immutable_bytes))
    );
}

#[test]
fn busy_plaintext_and_tls_connections_share_the_threads() {
    let (dir, certificates, [plain, tls]) = (temp_dir(), Certificates::generate(), free_ports());
    let settings = format!(
        "listeners=PLAINTEXT://{plain},SSL://{tls}\nnum.network.threads=3\nnum.partitions=4\n{}",
        certificates.key_store("node")
    );
    let broker = Site::with(dir.path(), plain, &settings).start();
    let over_tls = || Connection::over_tls(certificates.connect(tls).unwrap()).unwrap();
    let mut clients = [connect(&broker), connect(&broker), over_tls(), over_tls()];
    std::thread::scope(|scope| {
        for (client, partition) in clients.iter_mut().zip(0..) {
            scope.spawn(move || round_trip(client, partition));
        }
    });
    assert_eq!(io_threads(&broker).len(), allowed(3));
}
