//! No record is skipped, or archived for a failure that was not its own.

use super::*;
use crate::{
    broker::{Call, tests::single::produce_request},
    event::Event,
    ids::ConnectionId,
    protocol::decode_response,
    storage::{FileId, Owner, RangeError},
};

/// A member with a connection of its own, which fetches from partitions 0 and 1.
struct Worker {
    member: Member,
    connection: ConnectionId,
}

/// The partition, the offset and the delivery count.
type Job = (i32, i64, i16);

impl Worker {
    fn connect(host: &mut Host, topic: KafkaUuid, number: u64) -> Self {
        let connection = ConnectionId(100 + number);
        let peer = ([127, 0, 0, 1], 5000).into();
        host.handle(Call::connected(connection, peer));
        let member = Member {
            id: number.to_string().leak(),
            topic,
            session_epoch: 0,
        };
        Self { member, connection }
    }

    fn fetch(&mut self, host: &mut Host, max_records: i32, accepted: &[Job]) -> Vec<Job> {
        let partition = |index| {
            let batches = accepted.iter().filter(|job| job.0 == index).map(|job| {
                AcknowledgementBatch::default()
                    .with_first_offset(job.1)
                    .with_last_offset(job.1)
                    .with_acknowledge_types(vec![ACCEPT])
            });
            FetchPartition::default()
                .with_partition_index(index)
                .with_acknowledgement_batches(batches.collect())
        };
        let mut request = self.member.request(None).with_max_records(max_records);
        request.topics[0].partitions = vec![partition(0), partition(1)];
        let response = host
            .round_trip_on(self.connection, 2, &request)
            .unwrap_or_else(|| {
                host.wait(0);
                let frame = host.sent.pop_front().unwrap().slice(4..);
                decode_response::<ShareFetchRequestData>(2, &frame)
                    .unwrap()
                    .1
            });
        assert_eq!(response.error_code, 0);
        let mut jobs = Vec::new();
        for found in response.responses.iter().flat_map(|it| &it.partitions) {
            assert_eq!((found.error_code, found.acknowledge_error_code), (0, 0));
            for range in &found.acquired_records {
                let job = |offset| (found.partition_index, offset, range.delivery_count);
                jobs.extend((range.first_offset..=range.last_offset).map(job));
            }
        }
        jobs
    }

    fn crash(&self, host: &mut Host) {
        host.handle(Call::Closed {
            connection: self.connection,
        });
    }
}

fn produce_to(host: &mut Host, index: i32, values: &[&str]) {
    let mut request = produce_request("orders", -1, values);
    request.topic_data[0].partition_data[0].index = index;
    let response = host.round_trip(9, &request);
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
}

/// The group runs on two empty partitions.
fn two_partitions(more: &[(&str, &str)]) -> (Host, KafkaUuid) {
    let mut host = Host::start(Disk::default(), 1, &[&PROPERTIES[..5], more].concat());
    host.create("orders");
    add_partition(&mut host);
    let topic = Member::join(&mut host, "a").topic;
    assert_eq!(
        Worker::connect(&mut host, topic, 0).fetch(&mut host, 1, &[]),
        []
    );
    (host, topic)
}

fn add_partition(host: &mut Host) {
    let topic = CreatePartitionsTopic::default()
        .with_name(text("orders"))
        .with_count(2)
        .with_assignments(None);
    let request = CreatePartitionsRequestData::default()
        .with_topics(vec![topic])
        .with_timeout_ms(1_000);
    assert_eq!(host.round_trip(3, &request).results[0].error_code, 0);
}

#[test]
fn added_partition_is_consumed_from_its_start() {
    for restarts in [false, true] {
        let mut host = Host::start(Disk::default(), 1, &PROPERTIES);
        host.create("orders");
        produce_to(&mut host, 0, &["before the group"]);
        Member::join(&mut host, "a");
        add_partition(&mut host);
        produce_to(&mut host, 1, &["first"]);
        if restarts {
            host = Host::start(host.kill(), 2, &PROPERTIES);
        }
        let host = &mut host;
        host.end_offset("orders");
        produce_to(host, 1, &["second"]);
        let topic = Member::join(host, "a").topic;
        let jobs = Worker::connect(host, topic, 1).fetch(host, 9, &[]);
        assert_eq!(jobs, [(1, 0, 1), (1, 1, 1)]);
    }
}

#[test]
fn delivery_counts_only_once_its_response_has_reached_the_socket() {
    let (ref mut host, topic) = two_partitions(&[]);
    produce_to(host, 0, &["job"]);
    host.is_congested = true;
    let [mut a, mut b, mut c, mut d] = [1, 2, 3, 4].map(|it| Worker::connect(host, topic, it));
    assert_eq!(a.fetch(host, 1, &[]), [(0, 0, 1)]);
    a.crash(host);
    assert_eq!(b.fetch(host, 1, &[]), [(0, 0, 1)]);
    host.wait(30_000);
    assert_eq!(c.fetch(host, 1, &[]), [(0, 0, 1)]);
    host.wait(20_000);
    host.handle(Call::Sent {
        connection: c.connection,
    });
    host.wait(29_999);
    assert_eq!(d.fetch(host, 1, &[]), []);
    host.wait(1);
    assert_eq!(d.fetch(host, 1, &[]), [(0, 0, 2)]);
}

#[test]
fn connection_that_the_broker_closes_uses_up_no_delivery() {
    let (ref mut host, topic) = two_partitions(&[]);
    produce_to(host, 0, &["job"]);
    for number in 1..3 {
        let mut worker = Worker::connect(host, topic, number);
        assert_eq!(worker.fetch(host, 1, &[]), [(0, 0, 1)]);
        host.handle(Call::Frame {
            connection: worker.connection,
            bytes: "not a request".into(),
        });
    }
}

#[test]
fn response_that_the_driver_cannot_read_uses_up_no_delivery() {
    let (ref mut host, topic) = two_partitions(&[]);
    produce_to(host, 0, &["job"]);
    for number in 1..3 {
        let mut worker = Worker::connect(host, topic, number);
        assert_eq!(worker.fetch(host, 1, &[]), [(0, 0, 1)]);
        let (connection, log) = (worker.connection, Owner::NOBODY);
        let error = RangeError {
            file: FileId(0),
            log,
            start: 0,
            end: 1,
            fault: None,
        };
        host.handle(Call::RangeUnreadable { connection, error });
        worker.crash(host);
    }
}

#[test]
fn members_that_do_not_read_hold_no_memory_and_delay_no_other() {
    let (ref mut host, topic) = two_partitions(&[("seedlog.memory.budget.bytes", "16777216")]);
    for _ in 0..8 {
        produce_to(host, 0, &[&"x".repeat(1_000_000)]);
    }
    host.is_congested = true;
    let mut workers = [1, 2, 3, 4, 5, 6, 7, 8].map(|it| Worker::connect(host, topic, it));
    let counts = workers.each_mut().map(|it| it.fetch(host, 1, &[]).len());
    assert_eq!((counts, host.broker.client_bytes()), ([1; 8], 0));

    let mut events = host.events.iter();
    assert!(!events.any(|it| matches!(it, Event::ConnectionEvicted { .. })));
}

#[test]
fn record_that_crashes_prefetching_members_is_archived_alone() {
    for (limit, poison) in [(2, (0, 3)), (3, (1, 0)), (5, (0, 0)), (5, (1, 5))] {
        let setting = limit.to_string();
        let (ref mut host, topic) =
            two_partitions(&[("group.share.delivery.count.limit", &setting)]);
        (0..2).for_each(|index| produce_to(host, index, &["job"; 8]));
        let (mut accepted, mut crashes) = (0, 0);
        let mut worker = Worker::connect(host, topic, 1);
        for _ in 0..50 {
            let mut jobs = [worker.fetch(host, 99, &[]), worker.fetch(host, 99, &[])].concat();
            jobs.sort_unstable();
            if jobs.iter().any(|job| (job.0, job.1) == poison) {
                worker.crash(host);
                crashes += 1;
                worker = Worker::connect(host, topic, 1 + crashes);
            } else {
                worker.fetch(host, 0, &jobs);
                accepted += jobs.len();
            }
        }
        assert_eq!((accepted, crashes), (15, limit), "{poison:?}");
    }
}

#[test]
fn end_of_stream_ends_the_waits_of_share_fetches_and_uses_up_no_delivery() {
    let (ref mut host, topic) = two_partitions(&[]);
    let [mut leaving, mut staying] = [1, 2].map(|it| Worker::connect(host, topic, it));
    for _ in 0..2 {
        let request = leaving.member.request(None).with_max_wait_ms(i32::MAX);
        let request = request.with_min_bytes(1 << 20).with_max_bytes(1 << 20);
        assert!(
            host.round_trip_on(leaving.connection, 2, &request)
                .is_none()
        );
    }
    produce_to(host, 0, &["job"]);
    host.end_stream(leaving.connection);
    host.wait(0);
    assert_eq!(host.sent.drain(..).count(), 2);
    assert_eq!(host.closed, [leaving.connection]);
    assert_eq!(staying.fetch(host, 1, &[]), [(0, 0, 1)]);
}
