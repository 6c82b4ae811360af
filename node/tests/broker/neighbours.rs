//! No client and no sick node stalls the others. The timeouts that would also end a stall are an hour long, so no test needs a clock.

use std::{
    path::Path,
    sync::{
        Barrier,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use seedlog_core::protocol::messages::{
    self as m,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
};
use seedlog_test_support::{
    application::wait_until,
    broker::{Site, http},
    paths::temp_dir,
    raw::{Batch, Connection, produced},
    tiering::{LATEST, offset_in, shell},
    trio::{Trio, metadata_of},
};

const HOUR_MS: u64 = 3_600_000;

/// Node 4 is no voter, so its faults leave the quorum alone.
fn four_nodes(dir: &Path, more: &str) -> Trio {
    let settings = format!(
        "replica.lag.time.max.ms={HOUR_MS}\nbroker.heartbeat.interval.ms=200\nseedlog.http.listener=127.0.0.1:0\n{more}"
    );
    let mut trio = Trio::with(dir, HOUR_MS, None, &settings);
    trio.add_broker();
    trio.start(&[1, 2, 3, 4]);
    trio
}

/// Creates a partition that node 1 leads, and returns a connection that has written to it.
fn create(trio: &Trio, topic: &str, replicas: &[i32]) -> Connection {
    let assignment = m::CreatableReplicaAssignment::default().with_broker_ids(replicas.to_vec());
    let creatable = m::CreatableTopic::default()
        .with_name(topic.to_owned().into())
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment]);
    let request = m::CreateTopicsRequestData::default().with_topics(vec![creatable]);
    let mut client = Connection::to(trio.addresses()[0]);
    let response = client.call(7, &request.with_timeout_ms(30_000)).unwrap();
    assert_eq!(response.topics[0].error_code, 0);
    client.await_topic(topic);
    write(&mut client, topic, 1);
    client
}

fn batch(bytes: usize) -> [(i32, Vec<u8>); 1] {
    [(0, Batch::of(&[vec![7; bytes]], 1).bytes)]
}

fn write(client: &mut Connection, topic: &str, bytes: usize) {
    assert_eq!(
        client.produce(topic, -1, &batch(bytes)).unwrap()[0].error,
        0
    );
}

fn isr_size(trio: &Trio, topic: &str) -> usize {
    metadata_of(topic, trio.addresses()[0]).map_or(0, |it| it.partitions[&0].in_sync.len())
}

#[test]
fn frozen_follower_is_left_out_named_and_taken_back() {
    let dir = temp_dir();
    let trio = four_nodes(dir.path(), "");
    let mut client = create(&trio, "t", &[1, 2, 4]);
    trio.pause(4);
    write(&mut client, "t", 1);
    assert_eq!(isr_size(&trio, "t"), 2);
    let site = trio.site(1);
    wait_until("the metric", || {
        http(site, "/metrics").contains("seedlog_slow_follower{follower=\"4\"} 1")
    });
    trio.resume(4);
    wait_until("the status", || {
        let status = shell(site, site.address(), "seedlog cluster status");
        status.is_ok_and(|it| it.contains("broker 4 fetches much more slowly from broker 1"))
    });
    // The setting is dynamic, and a change ends the probation.
    client.configure_brokers("seedlog.replica.stall.timeout.ms", "0");
    wait_until("the full ISR", || isr_size(&trio, "t") == 3);
}

#[test]
fn limping_follower_is_left_out() {
    let dir = temp_dir();
    let trio = four_nodes(dir.path(), "");
    let mut client = create(&trio, "t", &[1, 2, 4]);
    let is_done = AtomicBool::new(false);
    let isr_size = thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                trio.pause(4);
                thread::sleep(Duration::from_millis(500));
                trio.resume(4);
                thread::sleep(Duration::from_millis(20));
            }
        });
        let sizes = (0..5_000).map(|_| {
            let _ = client.produce("t", -1, &batch(1));
            isr_size(&trio, "t")
        });
        let smaller = sizes.into_iter().find(|size| *size == 2);
        is_done.store(true, Ordering::Relaxed);
        smaller
    });
    assert_eq!(isr_size, Some(2));
}

/// The waiting requests are twice the memory for requests.
#[test]
fn writes_that_wait_for_a_frozen_follower_block_no_other_partition() {
    write_beside_waiting_requests(16, 500_000);
}

/// The waiting requests take just over half of the memory for requests, and the new one does not fit beside them.
#[test]
fn waiting_writes_that_stay_in_memory_block_no_large_write() {
    write_beside_waiting_requests(5, 1_900_000);
}

fn write_beside_waiting_requests(count: u64, bytes: usize) {
    let dir = temp_dir();
    let settings = "seedlog.memory.budget.bytes=8388608\nmessage.max.bytes=2000000\n";
    let trio = four_nodes(dir.path(), settings);
    let mut bystander = create(&trio, "other", &[1, 2]);
    create(&trio, "stuck", &[1, 4]);
    trio.pause(4);
    let mut waiting: Vec<_> = (0..count)
        .map(|_| Connection::to(trio.addresses()[0]))
        .collect();
    for producer in &mut waiting {
        producer.send_produce("stuck", -1, &batch(500_000)).unwrap();
    }
    wait_until("all appends", || {
        trio.site(1).partition("stuck", 0).exists() && log_bytes(&trio) > count * 500_000
    });
    for _ in 0..10 {
        write(&mut bystander, "other", bytes);
    }
    assert!(
        !waiting[0].wait(Duration::from_millis(1)).unwrap(),
        "it still waits"
    );
}

fn log_bytes(trio: &Trio) -> u64 {
    let segment = trio
        .site(1)
        .partition("stuck", 0)
        .join("00000000000000000000.log");
    segment.metadata().map_or(0, |it| it.len())
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn record_of_110_mb_is_replicated() {
    let dir = temp_dir();
    let limits = [
        "message.max.bytes",
        "socket.request.max.bytes",
        "replica.fetch.max.bytes",
    ];
    let limits = limits.map(|name| format!("{name}=200000000\n")).concat();
    let trio = four_nodes(dir.path(), &format!("{limits}min.insync.replicas=3\n"));
    let mut client = create(&trio, "t", &[1, 2, 3]);
    write(&mut client, "t", 110_000_000);
    write(&mut client, "t", 1);
}

fn set_produce_quota(admin: &mut Connection, rate: Option<f64>) {
    let entity = EntityData::default()
        .with_entity_type("client-id".to_owned().into())
        .with_entity_name(Some("raw".to_owned().into()));
    let op = OpData::default()
        .with_key("producer_byte_rate".to_owned().into())
        .with_value(rate.unwrap_or_default())
        .with_remove(rate.is_none());
    let entry = EntryData::default()
        .with_entity(vec![entity])
        .with_ops(vec![op]);
    let request = m::AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    assert_eq!(admin.call(1, &request).unwrap().entries[0].error_code, 0);
}

/// One request is worth the longest throttle time, and the requests that wait are several times the memory for them.
#[test]
fn quota_cuts_off_no_producer_and_its_change_applies_at_once() {
    for (threads, next_rate) in [(1, None), (2, Some(1e12))] {
        let dir = temp_dir();
        let settings =
            format!("num.network.threads={threads}\nseedlog.memory.budget.bytes=8388608\n");
        let broker = Site::standalone(dir.path(), &settings).start();
        let mut admin = Connection::to(broker.address());
        admin.await_topic("t");
        let mut producers = Vec::from_iter((0..100).map(|_| Connection::to(broker.address())));
        for producer in &mut producers[..50] {
            write(producer, "t", 40_000);
        }
        set_produce_quota(&mut admin, Some(100.0));
        let (first_responses, all) = (Barrier::new(101), batch(40_000));
        thread::scope(|scope| {
            for producer in &mut producers {
                scope.spawn(|| {
                    let sent =
                        (0..3).try_for_each(|_| producer.send_produce("t", 1, &all).map(drop));
                    let first = producer.receive();
                    first_responses.wait();
                    sent.unwrap();
                    let (_, body) = first.unwrap();
                    assert_eq!(body.last_chunk(), Some(&300_000_i32.to_be_bytes()));
                    for _ in 0..2 {
                        assert_eq!(produced(&producer.receive().unwrap().1)[0].error, 0);
                    }
                    write(producer, "t", 1);
                });
            }
            first_responses.wait();
            set_produce_quota(&mut admin, next_rate);
        });
        assert_eq!(offset_in(&[broker.address()], ("t", 0), LATEST), 450);
    }
}
