//! Validation of Produce requests and TLS on I/O threads, off the event loop.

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

/// Every third batch is small and stays on the event loop; the others compress to about 40 KB.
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

fn io_threads(broker: &Process) -> usize {
    let threads = fs::read_dir(format!("/proc/{}/task", broker.pid())).unwrap();
    let names = threads.filter_map(|it| fs::read_to_string(it.unwrap().path().join("comm")).ok());
    names.filter(|name| name.trim() == "seedlog-io").count()
}

#[test]
fn pipelined_requests_keep_their_order_and_their_errors() {
    let cores = std::thread::available_parallelism().unwrap().get();
    for threads in [1, 2] {
        let dir = temp_dir();
        let broker =
            Site::standalone(dir.path(), &format!("num.network.threads={threads}\n")).start();
        let mut client = connect(&broker);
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
        assert_eq!(io_threads(&broker), threads.min(cores) - 1);
    }
}

#[test]
fn requests_with_acks_0_outlive_their_connection() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    let mut producer = connect(&broker);
    let batches: Vec<_> = (0..REQUESTS).map(|number| [(0, batch(number))]).collect();
    for batch in &batches {
        producer.send_produce("t", 0, batch).unwrap();
    }
    drop(producer);
    let mut client = connect(&broker);
    eventually("all records", || {
        (client.offset_at("t", 0, -1).ok()?.2 == i64::from(REQUESTS)).then_some(())
    });
    assert_stored(&mut client, 0..REQUESTS);
}

#[test]
fn client_that_ends_its_side_at_once_gets_a_response_that_needs_no_fsync() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "log.flush.interval.messages=1000000\n").start();
    let mut client = connect(&broker);
    client.produce("t", 1, &[(0, batch(0))]).unwrap();
    client.send_produce("t", 1, &[(0, batch(1))]).unwrap();
    client.finish_sending();
    assert_eq!(
        raw::produced(&client.receive().unwrap().1)[0].base_offset,
        1
    );
}

#[test]
fn small_requests_start_no_thread() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "").start();
    let produced = connect(&broker).produce("t", -1, &[(0, batch(0))]).unwrap();
    assert_eq!((produced[0].error, io_threads(&broker)), (0, 0));
}

/// Pipelines uncompressed batches of many sizes, and reads them back.
fn round_trip(client: &mut Connection, partition: i32) {
    let sent: Vec<Vec<u8>> = (0..48_u8)
        .map(|number| {
            let value = vec![
                number;
                [10, 20_000, 60_000, 70_000, 300_000, 900_000][usize::from(number % 6)]
            ];
            let mut builder = BatchBuilder::new(Compression::None);
            let record = NewRecord {
                timestamp: 1_700_000_000_000,
                key: Some(&partition.to_be_bytes()),
                value: Some(&value),
                headers: &[],
            };
            builder.append(&record).unwrap();
            builder.build().unwrap().to_vec()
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
fn several_busy_tls_connections_use_an_io_thread_and_a_single_one_does_not() {
    let cores = std::thread::available_parallelism().unwrap().get();
    let (dir, certificates, [plain, tls]) = (temp_dir(), Certificates::generate(), free_ports());
    let settings = format!(
        "listeners=PLAINTEXT://{plain},SSL://{tls}\nnum.network.threads=2\nnum.partitions=4\n{}",
        certificates.key_store("node")
    );
    let broker = Site::with(dir.path(), plain, &settings).start();
    connect(&broker);
    let mut clients =
        [(); 4].map(|()| Connection::over_tls(certificates.connect(tls).unwrap()).unwrap());
    round_trip(&mut clients[0], 0);
    assert_eq!(io_threads(&broker), 0);
    eventually("an I/O thread", || {
        std::thread::scope(|scope| {
            for (client, partition) in clients.iter_mut().zip(0..) {
                scope.spawn(move || round_trip(client, partition));
            }
        });
        (io_threads(&broker) == cores.min(2) - 1).then_some(())
    });
}
