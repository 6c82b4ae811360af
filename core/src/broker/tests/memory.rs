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
    storage::{Completion, FileOp, Frame, StorageOp},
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
    reads_max: usize,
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
            let reads = ops.iter().filter(|op| matches!(op.op, FileOp::Read { .. }));
            self.reads_max = self.reads_max.max(reads.count());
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
fn cold_fetches_take_turns_on_the_disk_and_get_whole_responses_as_file_ranges() {
    let stalled = Stalled::after(&mut restarted(100_000), 11, &fetch_all());
    assert_eq!(
        stalled.reads_max, 2,
        "an eighth of the budget, at 1 MiB each"
    );
    assert_eq!(stalled.unsent.len() as u64, CLIENTS);
    for response in stalled.unsent.values() {
        assert!(response.len() > TOPICS * 100_000);
        assert!(response.memory() < 2000);
    }
}

#[test]
fn responses_of_copied_records_shrink_instead_of_evicting() {
    let mut host = restarted(30_000);
    for topic in 0..TOPICS {
        host.produce(&format!("t{topic}"), 1, &[&"y".repeat(50_000)]);
    }
    // Only the first batch fits, and so few bytes are copied.
    let mut request = fetch_all();
    for topic in &mut request.topics {
        topic.partitions[0].partition_max_bytes = 30_100;
    }
    let stalled = Stalled::after(&mut host, 11, &request);
    assert_eq!(stalled.unsent.len() as u64, CLIENTS);
    assert!(stalled.unsent.values().all(|frame| frame.len() > 30_000));
    assert!(
        stalled.memory() > 0 && stalled.memory() < BUDGET / 2,
        "{}",
        stalled.memory()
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

#[test]
fn slow_readers_of_large_copied_batches_take_turns_and_status_names_the_budget() {
    let mut host = restarted_with(900_000, "compact");
    let mut request = fetch_all().with_max_wait_ms(60_000);
    request.topics.truncate(1);
    let mut stalled = Stalled::after(&mut host, 11, &request);
    assert_eq!(stalled.unsent.len(), 4);

    host.wait(11_000);
    let kinds = Vec::from_iter(host.broker.conditions().iter().map(|it| it.kind.name()));
    assert_eq!(kinds, ["budget_full"]);

    let read = stalled.read_all(&mut host);
    assert!(read.iter().all(|(_, bytes)| *bytes > 900_000));
    assert!(
        read.iter().map(|(it, _)| *it).eq(100..100 + CLIENTS),
        "{read:?}"
    );
    host.wait(31_000);
    assert_eq!(host.broker.conditions(), []);
}

#[test]
fn large_descriptions_wait_for_their_turn_instead_of_evicting() {
    let mut host = restarted(10);
    let resource = |number| {
        DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(format!("t{number}").into())
            .with_configuration_keys(None)
    };
    let request = DescribeConfigsRequestData::default()
        .with_include_documentation(true)
        .with_include_synonyms(true)
        .with_resources((0..TOPICS).map(resource).collect());
    let mut stalled = Stalled::after(&mut host, 3, &request);
    assert!(stalled.unsent.len() < CLIENTS as usize);

    let read = stalled.read_all(&mut host);
    assert!(
        read.iter().map(|(it, _)| *it).eq(100..100 + CLIENTS),
        "{read:?}"
    );
}

#[test]
fn large_response_to_a_half_closed_connection_counts_until_it_has_left() {
    let mut host = restarted_with(900_000, "compact");
    let mut request = fetch_all();
    request.topics.truncate(1);
    let bytes = encode_request(11, 1, "test", &request).unwrap().slice(4..);
    let (connection, peer) = (ConnectionId(100), ([127, 0, 0, 1], 5000).into());
    let now = host.now;
    host.broker.call(now, Call::connected(connection, peer));
    host.broker.call(now, Call::Frame { connection, bytes });
    host.broker.call(now, Call::EndOfStream { connection });
    let mut stalled = Stalled::default();
    stalled.settle(&mut host);
    assert!(stalled.memory() > 900_000 && host.broker.client_bytes() > 900_000);

    host.broker.call(now, Call::Sent { connection });
    assert!(matches!(
        super::single::poll_local_effect(&mut host.broker),
        Some(Effect::Close { .. })
    ));
    assert_eq!(host.broker.client_bytes(), 0);
}

#[test]
fn large_batch_behind_a_small_one_gets_its_turn() {
    let mut host = restarted_with(900_000, "delete");
    host.create("small");
    host.produce("small", 1, &["x"]);
    let budget = BUDGET.to_string();
    let settings = [
        ("seedlog.memory.budget.bytes", &*budget),
        ("log.cleanup.policy", "compact"),
    ];
    let mut host = Host::start(host.stop(), 3, &settings);
    let mut request = fetch_all().with_max_wait_ms(60_000);
    request.topics.truncate(1);
    for topic in ["t0", "small"] {
        host.fetch(topic, 1);
    }
    let mut stalled = Stalled::after(&mut host, 11, &request);

    // This client always names its partitions in the same order, and the first always has records.
    let first = fetch_topic("small", request.topics[0].partitions.clone());
    request.topics.insert(0, first);
    let mut sizes = Vec::new();
    while sizes.len() <= CLIENTS as usize && sizes.last() < Some(&900_000) {
        let response = host.round_trip(11, &request);
        let second = &response.responses[1].partitions[0];
        sizes.push(second.records.as_ref().map_or(0, |it| it.len()));
        let (connection, _) = stalled.unsent.pop_first().unwrap();
        host.broker.call(host.now, Call::Sent { connection });
        stalled.settle(&mut host);

        // The others keep asking.
        let bytes = encode_request(
            11,
            1,
            "test",
            &FetchRequestData {
                topics: request.topics[1..].to_vec(),
                ..request.clone()
            },
        );
        let bytes = bytes.unwrap().slice(4..);
        host.broker
            .call(host.now, Call::Frame { connection, bytes });
        stalled.settle(&mut host);
    }
    assert!(sizes[0] == 0 && sizes.last() > Some(&900_000), "{sizes:?}");
}
