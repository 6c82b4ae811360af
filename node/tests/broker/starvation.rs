//! One client cannot take the memory or the connections that others need.

use std::{
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpStream},
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::{
    encode_request,
    messages::{ApiVersionsRequestData, DescribeConfigsRequestData, DescribeConfigsResource},
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    features::text,
    paths::temp_dir,
    raw::{Batch, Connection, Output, framed, produced},
    trio::{TOPIC, Trio},
};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Announces a Produce, sends a part of it, and then single bytes until the result is dropped.
fn trickle(address: SocketAddr, announced: u32, sent: usize) -> mpsc::Sender<()> {
    let mut client = Connection::to(address);
    client.brokers().unwrap();
    client
        .send_bytes(&[&announced.to_be_bytes()[..], &vec![0; sent]].concat())
        .unwrap();
    let (guard, dropped) = mpsc::channel();
    thread::spawn(move || {
        while dropped.recv_timeout(Duration::from_millis(200))
            == Err(mpsc::RecvTimeoutError::Timeout)
            && client.send_bytes(&[0]).is_ok()
        {}
    });
    guard
}

fn has_logged(site: &Site, text: &str) -> bool {
    site.read_log().contains(text)
}

/// Connects and sends a request, without waiting for the response.
fn request(address: SocketAddr) -> Connection {
    let mut client = Connection::to(address);
    let frame = encode_request(0, 1, "test", &ApiVersionsRequestData::default());
    client.send_bytes(&frame.unwrap()).unwrap();
    client
}

#[test]
fn announced_requests_delay_neither_producers_nor_followers() {
    let dir = temp_dir();
    let mut trio = Trio::with(dir.path(), 60_000, None, "min.insync.replicas=3\n");
    trio.begin();
    let _slow: Vec<_> = trio
        .addresses()
        .repeat(3)
        .into_iter()
        .map(|it| trickle(it, 100_000_000, 40_000))
        .collect();
    let mut client = Connection::to(trio.addresses()[trio.leader(0) - 1]);
    for _ in 0..10 {
        let batch = Batch::of(&[vec![7; 200_000]], 1).bytes;
        assert_eq!(
            client.produce(TOPIC, -1, &[(0, batch)]).unwrap()[0].error,
            0
        );
    }
}

#[test]
fn slow_senders_that_fill_the_memory_are_closed_with_a_warning() {
    let dir = temp_dir();
    let site = Site::standalone(
        dir.path(),
        "queued.max.request.bytes=1000000\nsocket.request.max.bytes=1000000\n",
    );
    let broker = site.start();
    let _slow = [(); 2].map(|()| trickle(broker.address(), 900_000, 800_000));
    let mut client = Connection::to(broker.address());
    client.await_topic("t");
    wait_until("the warning", || {
        client.append("t", &vec![7; 200_000]).unwrap();
        has_logged(&site, "arrives too slowly")
    });
}

/// Keeps the memory for requests scarce for longer than a stopped sender may stay.
#[test]
fn slow_sender_is_not_closed_and_its_request_is_stored() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "seedlog.memory.budget.bytes=1048576\n");
    let broker = site.start();
    let mut slow = Connection::to(broker.address());
    slow.await_topic("t");
    let mut request = Output::default();
    request
        .i16(0)
        .i16(7)
        .i32(1)
        .text("slow")
        .i16(-1)
        .i16(1)
        .i32(30_000);
    let records = Batch::of(&[vec![7; 900_000]], 1).bytes;
    request
        .i32(1)
        .text("t")
        .i32(1)
        .i32(0)
        .i32(records.len().try_into().unwrap());
    let frame = framed(&[request.bytes, records].concat());
    let (most, rest) = frame.split_at(frame.len() - 60_000);
    slow.send_bytes(most).unwrap();
    thread::scope(|scope| {
        for _ in 0..3 {
            scope.spawn(|| {
                Connection::to(broker.address())
                    .append("t", &vec![7; 900_000])
                    .unwrap()
            });
        }
        for part in rest.chunks(1_000) {
            slow.send_bytes(part).unwrap();
            thread::sleep(Duration::from_millis(100));
        }
    });
    assert_eq!(produced(&slow.receive().unwrap().1)[0].error, 0);
    assert!(!has_logged(&site, "closed connection"));
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn stopped_reader_is_closed_for_others_and_a_slow_one_is_not() {
    thread::scope(|scope| {
        for cores in [1, 4] {
            scope.spawn(move || read_beside_a_stopped_and_a_slow_reader(cores));
        }
    });
}

/// Two descriptions of all topics fill the share for responses.
fn read_beside_a_stopped_and_a_slow_reader(cores: usize) {
    const BYTES: usize = 15_000_000;
    let dir = temp_dir();
    let mut site = Site::standalone(dir.path(), "seedlog.memory.budget.bytes=100000000\n");
    site.pretend_cores(cores);
    let broker = site.start();
    let mut client = Connection::to(broker.address());
    let mut request = DescribeConfigsRequestData::default()
        .with_include_documentation(true)
        .with_include_synonyms(true);
    let frame = loop {
        for _ in 0..200 {
            let name = format!("t{}", request.resources.len());
            assert_eq!(client.create_topic(&name, 1, &[]).unwrap(), 0);
            let topic = DescribeConfigsResource::default().with_resource_type(2);
            (request.resources).push(
                topic
                    .with_resource_name(text(&name))
                    .with_configuration_keys(None),
            );
        }
        let frame = encode_request(3, 1, "reader", &request).unwrap();
        client.send_bytes(&frame).unwrap();
        if client.receive().unwrap().1.len() > BYTES {
            break frame;
        }
    };

    let [mut stopped, mut slow] = [(); 2].map(|()| {
        let (mut stream, mut size) = (TcpStream::connect(broker.address()).unwrap(), [0; 4]);
        stream.write_all(&frame).unwrap();
        stream.read_exact(&mut size).unwrap();
        stream.take(BYTES as u64)
    });
    // 50 kB/s
    let mut read_a_little = || {
        slow.read_exact(&mut [0; 5_000]).unwrap();
        thread::sleep(Duration::from_millis(100));
    };
    thread::scope(|scope| {
        let other = scope.spawn(|| {
            client.send_bytes(&frame).unwrap();
            assert!(client.wait(TIMEOUT).unwrap());
            assert!(client.receive().unwrap().1.len() > BYTES);
        });
        while !other.is_finished() {
            read_a_little();
        }
    });
    assert!(has_logged(&site, "has stopped reading"));
    let _ended = io::copy(&mut stopped, &mut io::sink());
    io::copy(&mut slow, &mut io::sink()).unwrap();
    assert!(stopped.limit() > 0 && slow.limit() == 0);
}

#[test]
fn full_listener_leaves_connections_for_the_others() {
    let (dir, [inside, outside]) = (temp_dir(), free_ports());
    let settings = format!(
        "listeners=INT://{inside},EXT://{outside}\nlistener.security.protocol.map=INT:PLAINTEXT,EXT:PLAINTEXT\n\
         max.connections=40\nlistener.name.ext.max.connections=10\n"
    );
    let site = Site::with(dir.path(), inside, &settings);
    let _broker = site.start();
    let mut clients: Vec<Connection> = (0..50).map(|_| request(outside)).collect();
    assert!(clients[9].wait(TIMEOUT).unwrap());
    wait_until("the warning", || {
        has_logged(&site, "max.connections of the listener")
    });
    assert!(
        !clients[10].wait(Duration::from_millis(200)).unwrap() && !has_logged(&site, "no effect")
    );
    clients.remove(0);
    assert!(clients[9].wait(TIMEOUT).unwrap());

    Connection::to(inside).configure_brokers("listener.name.ext.max.connections", "35");
    assert!(clients[34].wait(TIMEOUT).unwrap());
    wait_until("the early warning", || has_logged(&site, "near its limit"));
}

#[test]
fn connections_wait_for_the_creation_rate() {
    let dir = temp_dir();
    let broker = Site::standalone(dir.path(), "max.connection.creation.rate=5\n").start();
    let start = Instant::now();
    for _ in 0..11 {
        assert!(request(broker.address()).wait(TIMEOUT).unwrap());
    }
    assert!(start.elapsed() >= Duration::from_secs(1));
}

#[test]
fn leaked_connections_are_closed_when_descriptors_run_out() {
    let dir = temp_dir();
    let site = Site::standalone(dir.path(), "");
    let broker = site.start_under(&["sh", "-c", "ulimit -n 256; \"$@\"; exit", "sh"]);
    let _leaked = [(); 140].map(|()| Connection::to(broker.address()));
    assert!(request(broker.address()).wait(TIMEOUT).unwrap());
    assert!(has_logged(&site, "set max.connections.per.ip"));
}
