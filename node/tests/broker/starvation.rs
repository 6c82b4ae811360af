//! One client cannot take the memory or the connections that others need.

use std::{
    net::SocketAddr,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use seedlog_core::protocol::{encode_request, messages::ApiVersionsRequestData};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    paths::temp_dir,
    raw::{Batch, Connection},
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
