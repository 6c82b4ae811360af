//! Clients that close or half-close their connections while requests are pending.

use std::time::Duration;

use seedlog_core::protocol::{encode_request, messages as m};
use seedlog_test_support::{
    broker::{Site, free_ports},
    features::eventually,
    raw::{Batch, Connection, Reply, produced},
    security::Certificates,
};

/// Runs a test without and with an I/O thread, and without and with TLS. Its connections have written one record.
fn in_every_mode(test: impl Fn(&dyn Fn() -> Connection)) {
    let certificates = Certificates::generate();
    for threads in [1, 2] {
        let [plain, tls] = free_ports();
        let settings = format!(
            "listeners=PLAINTEXT://{plain},SSL://{tls}\nnum.network.threads={threads}\n{}",
            certificates.key_store("node")
        );
        let dir = certificates.directory().join(threads.to_string());
        let _broker = Site::with(&dir, plain, &settings).start();
        Connection::to(plain).await_topic("t");
        for uses_tls in [false, true] {
            test(&|| {
                let mut client = match uses_tls {
                    true => Connection::over_tls(certificates.connect(tls).unwrap()).unwrap(),
                    false => Connection::to(plain),
                };
                // A large request after the first response moves it to the I/O thread.
                client.topics().unwrap();
                client.produce("t", 1, &batch(200_000)).unwrap();
                client
            });
        }
    }
}

fn batch(bytes: usize) -> [(i32, Vec<u8>); 1] {
    [(0, Batch::of(&[vec![7; bytes]], 1).bytes)]
}

fn end_offset(client: &mut Connection) -> i64 {
    client.offset_at("t", 0, -1).unwrap().2
}

/// Sends a Fetch that waits for an hour unless there are records.
fn send_fetch(client: &mut Connection, offset: i64) {
    let partition = m::wire::fetch_request::FetchPartition::default()
        .with_fetch_offset(offset)
        .with_partition_max_bytes(50 << 20);
    let topic = m::wire::fetch_request::FetchTopic::default()
        .with_topic("t".to_owned().into())
        .with_partitions(vec![partition]);
    let request = m::FetchRequestData::default()
        .with_max_wait_ms(3_600_000)
        .with_min_bytes(1)
        .with_max_bytes(50 << 20)
        .with_topics(vec![topic]);
    let frame = encode_request(11, 0, "raw", &request).unwrap();
    client.send_bytes(&frame).unwrap();
}

fn assert_closed(client: &mut Connection) {
    let reply = client.reply(Duration::from_secs(20));
    assert!(matches!(reply, Reply::Closed), "{reply:?}");
}

#[test]
fn requests_with_acks_0_behind_a_parked_fetch_are_stored_after_a_close() {
    let [(_, records)] = batch(10);
    let partition = m::wire::produce_request::PartitionProduceData::default()
        .with_records(Some(records.into()));
    let topic = m::wire::produce_request::TopicProduceData::default()
        .with_name("t".to_owned().into())
        .with_partition_data(vec![partition]);
    let request = m::ProduceRequestData::default()
        .with_acks(0)
        .with_topic_data(vec![topic]);
    let frame = encode_request(7, 0, "raw", &request).unwrap();
    in_every_mode(|connect| {
        // The second number is over the limit of pending requests, so the Fetch is answered before the rest is read.
        for count in [50, 150] {
            let (mut observer, mut client) = (connect(), connect());
            let start = end_offset(&mut observer);
            send_fetch(&mut client, start);
            // In one write, so that nothing is left in the client's kernel however slow this thread is.
            client.send_bytes(&frame.repeat(count as usize)).unwrap();
            drop(client);
            eventually("all records", || {
                (end_offset(&mut observer) == start + count).then_some(())
            });
        }
    });
}

#[test]
fn requests_before_a_half_close_are_all_answered() {
    in_every_mode(|connect| {
        // The second number is over the limit of pending requests, so the end arrives during a pause.
        for count in [20, 200] {
            let mut client = connect();
            let start = end_offset(&mut client);
            send_fetch(&mut client, start);
            for _ in 0..count {
                client.send_produce("t", -1, &batch(100)).unwrap();
            }
            client.finish_sending();
            client.receive().unwrap();
            for offset in start..start + count {
                assert_eq!(
                    produced(&client.receive().unwrap().1)[0].base_offset,
                    offset
                );
            }
            assert_closed(&mut client);
        }
    });
}

#[test]
fn responses_larger_than_the_socket_buffer_survive_a_half_close() {
    in_every_mode(|connect| {
        let mut client = connect();
        let start = end_offset(&mut client);
        for _ in 0..10 {
            client.produce("t", 1, &batch(900_000)).unwrap();
        }
        send_fetch(&mut client, start + 10);
        send_fetch(&mut client, start);
        send_fetch(&mut client, start);
        client.finish_sending();
        let sizes = [(); 3].map(|()| client.receive().unwrap().1.len());
        assert!(
            sizes[0] < 100 && sizes[1].min(sizes[2]) > 900_000,
            "{sizes:?}"
        );
        assert_closed(&mut client);
    });
}

/// The first rebalance of the group waits for an hour.
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn half_closed_connection_does_not_wait_for_ever() {
    let dir = seedlog_test_support::paths::temp_dir();
    let settings = "group.initial.rebalance.delay.ms=3600000\n";
    let broker = Site::standalone(dir.path(), settings).start();
    let mut client = Connection::to(broker.address());
    client.await_topic("t");
    let group = || "g".to_owned().into();
    eventually("the coordinator", || {
        client
            .call(
                0,
                &m::FindCoordinatorRequestData::default().with_key(group()),
            )
            .ok()?;
        let heartbeat = m::HeartbeatRequestData::default().with_group_id(group());
        (client.call(0, &heartbeat).ok()?.error_code == 25).then_some(())
    });
    let protocol = m::join_group_request::JoinGroupRequestProtocol::default().with_name(group());
    let join = m::JoinGroupRequestData::default()
        .with_group_id(group())
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(3_600_000)
        .with_protocol_type(group())
        .with_protocols(vec![protocol]);
    client
        .send_bytes(&encode_request(2, 0, "raw", &join).unwrap())
        .unwrap();
    client.send_produce("t", 0, &batch(100)).unwrap();
    client.finish_sending();
    let reply = client.reply(Duration::from_secs(120));
    assert!(matches!(reply, Reply::Closed), "{reply:?}");
    let mut observer = Connection::to(broker.address());
    eventually("the record", || {
        (end_offset(&mut observer) == 1).then_some(())
    });
}
