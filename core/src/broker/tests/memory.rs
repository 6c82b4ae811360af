//! The memory budget, against clients that send requests and never read.

use crate::test_requests::fetch_topic;
use std::collections::{BTreeMap, VecDeque};

use super::{
    Call, Effect,
    single::{Disk, Host},
};
use crate::{
    event::Event,
    ids::ConnectionId,
    protocol::{
        ClientRequest, encode_request,
        messages::{
            DescribeConfigsRequestData, DescribeConfigsResource, FetchRequestData,
            MetadataRequestData, MetadataRequestTopic, wire::fetch_request::FetchPartition,
        },
    },
    storage::{Completion, Frame, StorageOp},
};

const BUDGET: usize = 16 << 20;
const CLIENTS: u64 = 100;
const TOPICS: usize = 20;

/// Starts a broker on existing logs of one record each.
fn restarted(record_bytes: usize) -> Host {
    restarted_with(record_bytes, "delete")
}

fn restarted_with(record_bytes: usize, cleanup_policy: &str) -> Host {
    let budget = BUDGET.to_string();
    let settings = [("seedlog.memory.budget.bytes", budget.as_str())];
    let mut host = Host::start(Disk::default(), 1, &settings);
    for topic in (0..TOPICS).map(|number| format!("t{number}")) {
        host.create(&topic);
        assert_eq!(
            host.produce(&topic, 1, &[&"x".repeat(record_bytes)]),
            (0, 0)
        );
    }
    let settings = [settings[0], ("log.cleanup.policy", cleanup_policy)];
    let mut host = Host::start(host.stop(), 2, &settings);
    // Opens the logs without reading a record.
    for topic in 0..TOPICS {
        host.fetch(&format!("t{topic}"), 1);
    }
    host
}

fn fetch_all() -> FetchRequestData {
    let topic = |number| {
        fetch_topic(
            &format!("t{number}"),
            vec![FetchPartition::default().with_partition_max_bytes(1 << 20)],
        )
    };
    FetchRequestData::default()
        .with_min_bytes(1)
        .with_topics((0..TOPICS).map(topic).collect())
}

#[derive(Default)]
struct Stalled {
    unsent: BTreeMap<ConnectionId, Frame>,
    evicted: Vec<u64>,
}

impl Stalled {
    /// Sends the request from all clients at once, then lets the disk work.
    fn after(host: &mut Host, version: i16, request: &impl ClientRequest) -> Self {
        let bytes = encode_request(version, 1, "test", request)
            .unwrap()
            .slice(4..);
        let peer = ([127, 0, 0, 1], 5000).into();
        for connection in (100..100 + CLIENTS).map(ConnectionId) {
            host.broker
                .call(host.now, Call::connected(connection, peer));
            host.broker.call(
                host.now,
                Call::Frame {
                    connection,
                    bytes: bytes.clone(),
                },
            );
        }
        let mut seen = Self::default();
        seen.settle(host);
        seen
    }

    fn settle(&mut self, host: &mut Host) {
        let mut ops: VecDeque<StorageOp> = VecDeque::new();
        loop {
            while let Some(output) = super::single::poll_local_effect(&mut host.broker) {
                match output {
                    Effect::Storage(op) => ops.push_back(op),
                    Effect::Send { connection, frame } => {
                        drop(self.unsent.insert(connection, frame))
                    }
                    Effect::Event(Event::ConnectionEvicted { connection, .. }) => {
                        self.unsent.remove(&connection);
                        self.evicted.push(connection.0);
                    }
                    _ => {}
                }
            }
            let Some(StorageOp { id, op }) = ops.pop_front() else {
                return;
            };
            let result = host.disk.run(op);
            host.broker
                .call(host.now, Call::Storage(Completion { id, result }));
        }
    }

    /// Lets the clients read one response at a time, and returns them in that order.
    fn read_all(&mut self, host: &mut Host) -> Vec<(u64, usize)> {
        let mut read = Vec::new();
        while let Some((connection, frame)) = self.unsent.pop_first() {
            assert!(self.memory() <= BUDGET / 4);
            read.push((connection.0, frame.len()));
            host.broker.call(host.now, Call::Sent { connection });
            self.settle(host);
        }
        assert_eq!(
            (&self.evicted[..], host.broker.client_bytes()),
            (&[][..], 0)
        );
        read
    }

    fn memory(&self) -> usize {
        self.unsent.values().map(Frame::memory).sum()
    }
}

#[test]
fn unread_responses_are_whole_and_hold_no_records() {
    for (record_bytes, cleanup_policy) in
        [(3_000, "delete"), (100_000, "delete"), (900_000, "compact")]
    {
        let mut host = restarted_with(record_bytes, cleanup_policy);
        let stalled = Stalled::after(&mut host, 11, &fetch_all());
        assert_eq!(
            (stalled.unsent.len() as u64, &stalled.evicted[..]),
            (CLIENTS, &[][..])
        );
        for response in stalled.unsent.values() {
            assert!(response.len() > TOPICS * record_bytes);
            assert!(response.memory() < 2000);
        }
        assert_eq!(host.broker.client_bytes(), 0);
        assert!(host.broker.fetch_reads().bytes < CLIENTS * TOPICS as u64 * 100);
    }
}

#[test]
fn full_response_reads_nothing_of_the_remaining_partitions() {
    let mut host = restarted(300_000);
    let response = host.round_trip(11, &fetch_all().with_max_bytes(1 << 20));
    let topics = response.responses.iter();
    let served = topics.filter(|it| {
        it.partitions[0]
            .records
            .as_ref()
            .is_some_and(|it| !it.is_empty())
    });
    assert_eq!((served.count(), host.broker.fetch_reads().bytes), (3, 61));
}

#[test]
fn fetch_that_waits_for_min_bytes_reads_nothing_meanwhile() {
    let mut host = restarted(1_000);
    let request = fetch_all()
        .with_min_bytes(2_000_000)
        .with_max_wait_ms(600_000);
    let mut stalled = Stalled::after(&mut host, 11, &request);
    // More batches than a log remembers, and for longer than it stays busy.
    for round in 0..1_500 {
        assert_eq!(host.produce("t0", 1, &["x"]).0, 0);
        host.wait(if round % 100 == 0 { 3_000 } else { 0 });
    }
    stalled.settle(&mut host);
    assert_eq!(
        (stalled.unsent.len(), host.broker.fetch_reads().bytes),
        (0, 0)
    );
}

#[test]
fn oldest_unread_responses_are_evicted_and_other_clients_are_served() {
    let mut host = restarted(10);
    let topic =
        |number| MetadataRequestTopic::default().with_name(Some(format!("{number:0200}").into()));
    let request = MetadataRequestData::default()
        .with_allow_auto_topic_creation(false)
        .with_topics(Some((0..1000).map(topic).collect()));
    let stalled = Stalled::after(&mut host, 9, &request);
    assert!(stalled.memory() <= BUDGET / 4);
    assert!(stalled.unsent.len() > 10 && stalled.evicted.len() > 50);
    assert!(
        stalled
            .evicted
            .iter()
            .copied()
            .eq(100..100 + stalled.evicted.len() as u64)
    );
    assert_eq!(host.round_trip(9, &request).topics.len(), 1000);
}

fn describe_all() -> DescribeConfigsRequestData {
    let resource = |number| {
        DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(format!("t{number}").into())
            .with_configuration_keys(None)
    };
    DescribeConfigsRequestData::default()
        .with_include_documentation(true)
        .with_include_synonyms(true)
        .with_resources((0..TOPICS).map(resource).collect())
}

#[test]
fn large_descriptions_wait_for_their_turn_and_status_names_the_budget() {
    let mut host = restarted(10);
    let mut stalled = Stalled::after(&mut host, 3, &describe_all());
    assert!(stalled.unsent.len() < CLIENTS as usize);

    host.wait(11_000);
    let kinds = Vec::from_iter(host.broker.conditions().iter().map(|it| it.kind.name()));
    assert_eq!(kinds, ["budget_full"]);

    let read = stalled.read_all(&mut host);
    assert!(
        read.iter().map(|(it, _)| *it).eq(100..100 + CLIENTS),
        "{read:?}"
    );
    host.wait(31_000);
    assert_eq!(host.broker.conditions(), []);
}

#[test]
fn large_response_to_a_half_closed_connection_counts_until_it_has_left() {
    let mut host = restarted(10);
    let bytes = encode_request(3, 1, "test", &describe_all())
        .unwrap()
        .slice(4..);
    let (connection, peer) = (ConnectionId(100), ([127, 0, 0, 1], 5000).into());
    let now = host.now;
    host.broker.call(now, Call::connected(connection, peer));
    host.broker.call(now, Call::Frame { connection, bytes });
    host.broker.call(now, Call::EndOfStream { connection });
    let mut stalled = Stalled::default();
    stalled.settle(&mut host);
    assert!(stalled.memory() > 64 << 10 && host.broker.client_bytes() > 64 << 10);

    host.broker.call(now, Call::Sent { connection });
    assert!(matches!(
        super::single::poll_local_effect(&mut host.broker),
        Some(Effect::Close { .. })
    ));
    assert_eq!(host.broker.client_bytes(), 0);
}
