//! Tests a single broker on an in-memory disk without latency.

use std::collections::VecDeque;

use bytes::Bytes;

use super::*;
pub(in crate::broker) use crate::log::tests::disk::Disk;
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    ids::{ConnectionId, NodeId, Uuid},
    planted::PlantedSet,
    protocol::{
        self, ClientRequest, KafkaString, decode_response, encode_request,
        messages::{
            CreatableTopic, CreatableTopicConfig, DeleteTopicsRequestData, FetchRequestData,
            ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic, MetadataRequestData,
            ProduceRequestData,
            wire::{
                fetch_request::{FetchPartition, FetchTopic},
                produce_request::{PartitionProduceData, TopicProduceData},
            },
        },
    },
    storage::{Completion, FileOp, FilePath, LogDirId, StorageOp},
    test_requests::{create_topics_request, fetch_topic, metadata_topic},
    time::Timestamp,
    work::visits,
};

pub(in crate::broker) const CLIENT: ConnectionId = ConnectionId(1);
/// A connection to the controller listener.
pub(in crate::broker) const CONTROLLER: ConnectionId = ConnectionId(2);

/// A broker, its disk and its recorded outputs.
pub(in crate::broker) struct Host {
    pub(in crate::broker) broker: Broker,
    pub(in crate::broker) disk: Disk,
    pub(in crate::broker) now: Now,
    pub(in crate::broker) sent: VecDeque<Bytes>,
    pub(in crate::broker) events: Vec<Event>,
    pub(in crate::broker) closed: Vec<ConnectionId>,
    /// No response reaches its socket.
    pub(in crate::broker) is_congested: bool,
    stopped: bool,
    correlation_id: i32,
    /// The number of sequential fsync waits; concurrent fsyncs count once.
    sync_rounds: usize,
    /// Completed reads that are withheld from the broker.
    held: Option<Vec<Completion>>,
    /// The most work that one input has caused.
    pub(in crate::broker) longest_turn: usize,
    /// If set, storage operations run and complete one at a time.
    pub(super) serial: Option<SerialDisk>,
}

/// The operations of a broker that can die between any two of them.
#[derive(Default)]
pub(super) struct SerialDisk {
    /// With the disk's tick at their submission.
    waiting: VecDeque<(u64, StorageOp)>,
    /// How many operations may still be performed before the machine dies.
    pub(super) budget: u64,
    /// Whether only the metadata log gets through to the disk.
    pub(super) is_stalled: bool,
}

impl SerialDisk {
    fn perform_next(&mut self, disk: &mut Disk) -> Option<Completion> {
        let may_run = |(_, op): &(u64, StorageOp)| !self.is_stalled || op.id.owner == RAFT;
        let next = self.waiting.iter().position(may_run)?;
        self.budget = self.budget.checked_sub(1)?;

        let (submitted, op) = self.waiting.remove(next)?;
        let result = disk.perform(&op.op, submitted);
        Some(Completion { id: op.id, result })
    }
}

impl Call {
    /// A connection to the first listener.
    pub(in crate::broker) const fn connected(
        connection: ConnectionId,
        peer: std::net::SocketAddr,
    ) -> Self {
        Self::Connected {
            connection,
            peer,
            listener: 0,
        }
    }

    /// An encoded request, with its size prefix removed.
    pub(in crate::broker) fn request(connection: ConnectionId, frame: &Bytes) -> Self {
        let bytes = frame.slice(4..);
        Self::Frame { connection, bytes }
    }
}

impl Host {
    pub(in crate::broker) fn start(disk: Disk, seed: u8, properties: &[(&str, &str)]) -> Self {
        Self::start_planted(disk, seed, properties, PlantedSet::NONE)
    }

    pub(in crate::broker) fn start_planted(
        disk: Disk,
        seed: u8,
        properties: &[(&str, &str)],
        planted: PlantedSet,
    ) -> Self {
        Self::start_on(disk, None, seed, properties, planted)
    }

    /// Starts a broker that dies after `budget` storage operations.
    pub(super) fn start_serial(
        disk: Disk,
        seed: u8,
        budget: u64,
        properties: &[(&str, &str)],
    ) -> Self {
        let serial = SerialDisk {
            budget,
            ..SerialDisk::default()
        };
        Self::start_on(disk, Some(serial), seed, properties, PlantedSet::NONE)
    }

    pub(super) fn serial(&mut self) -> &mut SerialDisk {
        self.serial.as_mut().expect("started with `start_serial`")
    }

    fn start_on(
        mut disk: Disk,
        serial: Option<SerialDisk>,
        seed: u8,
        properties: &[(&str, &str)],
        planted: PlantedSet,
    ) -> Self {
        disk.kill();
        let now = Now {
            instant: Instant::ORIGIN,
            wall: Timestamp::from_millis(1_700_000_000_000),
        };
        let broker = planted_broker(now, seed, properties, planted);
        let mut host = Self {
            broker,
            disk,
            now,
            sent: VecDeque::new(),
            events: Vec::new(),
            closed: Vec::new(),
            is_congested: false,
            stopped: false,
            correlation_id: 0,
            sync_rounds: 0,
            held: None,
            longest_turn: 0,
            serial,
        };
        host.drain();
        let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5000));
        for (connection, listener) in [(CLIENT, 0), (CONTROLLER, 1)] {
            host.handle(Call::Connected {
                connection,
                peer,
                listener,
            });
        }
        host
    }

    pub(in crate::broker) fn handle(&mut self, input: Call) {
        self.turn(input);
        self.drain();
    }

    fn turn(&mut self, input: Call) {
        let work = counted_turn(&mut self.broker, self.now, input);
        self.longest_turn = self.longest_turn.max(work);
    }

    pub(in crate::broker) fn end_stream(&mut self, connection: ConnectionId) {
        self.broker.call(self.now, Call::EndOfStream { connection });
        self.drain();
    }

    pub(in crate::broker) fn hold_reads(&mut self) {
        self.held = Some(Vec::new());
    }

    /// Delivers the withheld reads and returns their number.
    pub(in crate::broker) fn release_reads(&mut self) -> usize {
        let held = self.held.take().unwrap_or_default();
        let count = held.len();
        self.handle(Call::StorageMany(held));
        count
    }

    /// Performs all outputs; fsyncs run together, once nothing else is left.
    fn drain(&mut self) {
        let mut syncs = Vec::new();
        let mut sent = VecDeque::new();
        loop {
            let mut done = Vec::new();
            while let Some(effect) = poll_local_effect(&mut self.broker) {
                match effect {
                    Effect::Storage(op) if let Some(serial) = &mut self.serial => {
                        serial.waiting.push_back((self.disk.tick, op))
                    }
                    Effect::Storage(op) if matches!(op.op, FileOp::Sync { .. }) => {
                        let result = self.disk.run(op.op);
                        syncs.push(Completion { id: op.id, result });
                    }
                    Effect::Storage(op) => {
                        let is_read = matches!(op.op, FileOp::Read { .. });
                        let result = self.disk.run(op.op);
                        let held = self.held.as_mut().filter(|_| is_read);
                        held.unwrap_or(&mut done)
                            .push(Completion { id: op.id, result });
                    }
                    Effect::Send { connection, frame } => {
                        let bytes = self.disk.bytes(frame);
                        self.sent.push_back(bytes);
                        sent.extend((!self.is_congested).then_some(connection));
                    }
                    Effect::Event(event) => self.events.push(event),
                    Effect::Stopped => self.stopped = true,
                    Effect::Close { connection } => self.closed.push(connection),
                    // The test plays the other brokers, which never respond.
                    Effect::Dial { .. }
                    | Effect::LimitConnections { .. }
                    | Effect::PauseReading { .. }
                    | Effect::ResumeReading { .. } => {}
                    other => panic!("no test expects {other:?}"),
                }
            }

            if let Some(completion) = self
                .serial
                .as_mut()
                .and_then(|it| it.perform_next(&mut self.disk))
            {
                self.turn(Call::Storage(completion));
                continue;
            }
            if done.is_empty() {
                if let Some(connection) = sent.pop_front() {
                    self.turn(Call::Sent { connection });
                    continue;
                }
                if syncs.is_empty() {
                    return;
                }
                self.sync_rounds += 1;
                done = std::mem::take(&mut syncs);
            }
            self.turn(Call::StorageMany(done));
        }
    }

    pub(in crate::broker) fn round_trip<R: ClientRequest>(
        &mut self,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.round_trip_on(CLIENT, version, request)
            .expect("an immediate response")
    }

    /// Returns `None` if the broker closed the connection instead of responding.
    pub(in crate::broker) fn round_trip_on<R: ClientRequest>(
        &mut self,
        connection: ConnectionId,
        version: i16,
        request: &R,
    ) -> Option<R::Response> {
        self.correlation_id += 1;
        let frame = encode_request(version, self.correlation_id, "test", request).unwrap();
        self.handle(Call::request(connection, &frame));
        let response = self.sent.pop_front()?;
        Some(
            decode_response::<R>(version, &response.slice(4..))
                .unwrap()
                .1,
        )
    }

    /// Like [`Self::round_trip`], for a request whose wait of 0 ms ends with the next timeout.
    pub(in crate::broker) fn poll<R: ClientRequest>(
        &mut self,
        version: i16,
        request: &R,
    ) -> R::Response {
        self.round_trip_on(CLIENT, version, request)
            .unwrap_or_else(|| {
                self.wait(0);
                let response = self.sent.pop_front().expect("a response at the timeout");
                decode_response::<R>(version, &response.slice(4..))
                    .unwrap()
                    .1
            })
    }

    pub(in crate::broker) fn wait(&mut self, millis: u64) {
        self.now.instant = self.now.instant.plus_millis(millis);
        while self
            .broker
            .deadline()
            .is_some_and(|deadline| deadline <= self.now.instant)
        {
            self.handle(Call::Timeout);
        }
    }

    pub(in crate::broker) fn produce(
        &mut self,
        topic: &str,
        acks: i16,
        values: &[&str],
    ) -> (i16, i64) {
        let response = self.round_trip(9, &produce_request(topic, acks, values));
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.base_offset)
    }

    pub(in crate::broker) fn end_offset(&mut self, topic: &str) -> i64 {
        let partition = ListOffsetsPartition {
            partition_index: 0,
            timestamp: -1,
            ..ListOffsetsPartition::default()
        };
        let topic = ListOffsetsTopic {
            name: KafkaString::from(topic.to_owned()),
            partitions: vec![partition],
            ..ListOffsetsTopic::default()
        };
        let request = ListOffsetsRequestData {
            replica_id: -1,
            topics: vec![topic],
            ..ListOffsetsRequestData::default()
        };
        self.round_trip(5, &request).topics[0].partitions[0].offset
    }

    pub(in crate::broker) fn fetch(&mut self, topic: &str, offset: i64) -> Option<Bytes> {
        let partition = FetchPartition {
            fetch_offset: offset,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = fetch_topic(topic, vec![partition]);
        let request = FetchRequestData {
            max_wait_ms: 0,
            min_bytes: 1,
            max_bytes: 1 << 20,
            topics: vec![topic],
            ..FetchRequestData::default()
        };
        self.round_trip(11, &request).responses[0].partitions[0]
            .records
            .clone()
    }

    pub(in crate::broker) fn create(&mut self, topic: &str) {
        self.create_with(topic, &[]);
    }

    pub(in crate::broker) fn create_with(&mut self, topic: &str, configs: &[(&str, &str)]) {
        let text = |text: &str| KafkaString::from(text.to_owned());
        let config = |(name, value): &(&str, &str)| {
            CreatableTopicConfig::default()
                .with_name(text(name))
                .with_value(Some(text(value)))
        };
        let wanted = CreatableTopic {
            name: KafkaString::from(topic.to_owned()),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.iter().map(config).collect(),
            ..CreatableTopic::default()
        };
        let request = create_topics_request(vec![wanted], 1000);
        let response = self.round_trip(5, &request);
        assert_eq!(response.topics[0].error_code, 0);
    }

    pub(in crate::broker) const fn fill_disk(&mut self, prefix: Option<&'static str>) {
        self.disk.full = prefix;
    }

    pub(in crate::broker) const fn break_disk(&mut self, prefix: Option<&'static str>) {
        self.disk.broken = prefix;
    }

    pub(in crate::broker) const fn disk(&self) -> &Disk {
        &self.disk
    }

    pub(in crate::broker) fn pending_requests(&self) -> usize {
        self.broker.frontend.pending_requests()
    }

    /// Kills the process; its writes survive.
    pub(in crate::broker) fn kill(self) -> Disk {
        self.disk
    }

    pub(in crate::broker) fn stop(mut self) -> Disk {
        self.handle(Call::Stop);
        assert!(self.stopped, "{:?}", self.broker.stage);
        self.disk
    }
}

/// Takes the next effect, but leaves the store requests and the schema registry's outcomes to the tests that look at them.
pub(in crate::broker) fn poll_local_effect(broker: &mut Broker) -> Option<Effect> {
    broker.outputs.pop_front()
}

/// Handles an input and returns its work: the visited entries, the outputs, and every 8 bytes that are sent.
pub(in crate::broker) fn counted_turn(broker: &mut Broker, now: Now, input: Call) -> usize {
    visits::take();
    broker.call(now, input);
    let outputs = broker.outputs.iter().map(|output| match output {
        Effect::Send { frame, .. } => 1 + frame.len() / 8,
        _ => 1,
    });
    visits::take() + outputs.sum::<usize>()
}

/// Creates a broker that is the only voter.
pub(in crate::broker) fn lone_broker(now: Now, seed: u8, properties: &[(&str, &str)]) -> Broker {
    planted_broker(now, seed, properties, PlantedSet::NONE)
}

fn planted_broker(now: Now, seed: u8, properties: &[(&str, &str)], planted: PlantedSet) -> Broker {
    let listener = |name: &str, advertised_port, kind| Listener {
        name: name.into(),
        advertised_host: "localhost".into(),
        advertised_port,
        kind,
    };
    let listeners = vec![
        listener("PLAINTEXT", 9092, protocol::Listener::Broker),
        listener("CONTROLLER", 9093, protocol::Listener::Controller),
    ];
    let own = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
    let config = BrokerConfig {
        node_id: NodeId(1),
        listeners,
        voters: Vec::new(),
        rack: None,
        log_dirs: 1,
        properties: properties.iter().map(own).collect(),
        planted,
    };
    let identity = Identity {
        incarnation: Uuid::from_random([seed; 16]),
        seed: [seed; 32],
    };
    Broker::new(config, identity, now)
}

pub(in crate::broker) fn produce_request(
    topic: &str,
    acks: i16,
    values: &[&str],
) -> ProduceRequestData {
    let mut batch = BatchBuilder::new(Compression::None);
    for value in values {
        let record = NewRecord::new(1_700_000_000_000, None, Some(value.as_bytes()));
        batch.append(&record).unwrap();
    }
    let partition = PartitionProduceData {
        index: 0,
        records: Some(batch.build().unwrap()),
        ..PartitionProduceData::default()
    };
    let topic = TopicProduceData {
        name: KafkaString::from(topic.to_owned()),
        partition_data: vec![partition],
        ..TopicProduceData::default()
    };
    ProduceRequestData {
        acks,
        timeout_ms: 1000,
        topic_data: vec![topic],
        ..ProduceRequestData::default()
    }
}

#[test]
fn empty_directory_becomes_a_serving_broker() {
    let host = Host::start(Disk::default(), 1, &[]);
    assert!(host.events.contains(&Event::Ready), "{:?}", host.events);
    assert!(host.disk.content("meta.properties").is_some());
}

#[test]
fn first_batch_on_an_empty_directory_waits_for_few_syncs_in_a_row() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    let ready = host.events.iter().position(|event| *event == Event::Ready);
    assert!(ready.is_some(), "{:?}", host.events);
    // The identity, vote, bootstrap records, their epoch and the registration are fsynced concurrently.
    assert_eq!(host.sync_rounds, 1);
    host.create("orders");
    assert_eq!(host.sync_rounds, 2);
    // The batch and its epoch.
    assert_eq!(host.produce("orders", 1, &["a"]), (0, 0));
    assert_eq!(host.sync_rounds, 3);
}

#[test]
fn writes_that_end_together_share_a_sync() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    // The second one creates the journal.
    for at in 0..2 {
        assert_eq!(host.produce("orders", 1, &["a"]), (0, at));
    }
    let before = host.disk.syncs;
    for number in 0..5 {
        let request = produce_request("orders", 1, &["b"]);
        let frame = encode_request(9, 100 + number, "test", &request).unwrap();
        let input = Call::request(CLIENT, &frame);
        host.broker.call(host.now, input);
    }
    host.drain();
    assert_eq!(host.sent.len(), 5);
    assert_eq!(host.disk.syncs, before + 1);
}

#[test]
fn first_start_that_died_over_its_meta_properties_is_repeated() {
    for torn in ["", "#\ncluster.id=x", "\0\0\0\0"] {
        let mut disk = Disk::default();
        disk.put("meta.properties", torn.as_bytes());
        let dir = FilePath::root(LogDirId(0)).join("lost+found");
        disk.run(FileOp::CreateDir { dir }).unwrap();
        let host = Host::start(disk, 1, &[]);
        assert!(host.events.contains(&Event::Ready), "{:?}", host.events);
    }
}

#[test]
fn corrupt_meta_properties_is_restored_from_its_backup_or_rejected() {
    let host = Host::start(Disk::default(), 1, &[]);
    let mut disk = host.stop();
    let intact = disk.content("meta.properties").unwrap().to_vec();
    disk.tamper("meta.properties", |bytes| bytes.truncate(20));
    let mut disk = Host::start(disk, 2, &[]).stop();
    assert_eq!(disk.content("meta.properties").unwrap(), intact);

    for name in ["meta.properties", "meta.properties.backup"] {
        disk.tamper(name, |bytes| bytes.truncate(20));
    }
    let host = Host::start(disk, 2, &[]);
    assert!(host.stopped);
    assert!(!host.events.contains(&Event::Ready), "{:?}", host.events);
}

#[test]
fn produced_records_come_back_byte_for_byte_and_after_a_clean_restart_too() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    assert_eq!(host.produce("orders", -1, &["a", "b"]), (0, 0));
    assert_eq!(host.produce("orders", 1, &["c"]), (0, 2));
    assert_eq!(host.end_offset("orders"), 3);
    let before = host.fetch("orders", 0).unwrap();
    let disk = host.stop();
    assert!(disk.content(".kafka_cleanshutdown").is_some());
    let mut host = Host::start(disk, 2, &[]);
    assert!(
        host.disk.content(".kafka_cleanshutdown").is_none(),
        "removed before the first write"
    );
    assert!(
        host.events.contains(&Event::CleanShutdown { found: true }),
        "{:?}",
        host.events
    );
    assert_eq!(host.end_offset("orders"), 3);
    assert_eq!(host.fetch("orders", 0).unwrap(), before);
    assert_eq!(host.produce("orders", -1, &["d"]), (0, 3));
}

#[test]
fn killed_process_recovers_what_it_acknowledged() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    assert_eq!(host.produce("orders", 1, &["a", "b"]), (0, 0));
    let mut host = Host::start(host.disk, 2, &[]);
    assert_eq!(host.end_offset("orders"), 2);
    assert_eq!(host.produce("orders", 1, &["c"]), (0, 2));
}

#[test]
fn metadata_request_creates_a_missing_topic_and_returns_its_leader() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    let topic = metadata_topic("fresh");
    let request = MetadataRequestData {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequestData::default()
    };
    let response = host.round_trip(8, &request);
    assert_eq!(response.topics[0].error_code, 0);
    assert_eq!(response.topics[0].partitions[0].leader_id, 1);
    assert_eq!(response.brokers[0].port, 9092);
    let request = MetadataRequestData {
        allow_auto_topic_creation: false,
        ..request
    };
    let request = MetadataRequestData {
        topics: request.topics.map(|mut topics| {
            topics[0].name = Some(KafkaString::from("absent".to_owned()));
            topics
        }),
        ..request
    };
    assert_eq!(host.round_trip(8, &request).topics[0].error_code, 3);
}

#[test]
fn recreated_topic_starts_empty_even_after_a_crash() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    assert_eq!(host.produce("orders", -1, &["a", "b"]), (0, 0));
    host.wait(61_000);
    let checkpoint = host
        .disk
        .content("recovery-point-offset-checkpoint")
        .unwrap();
    assert!(String::from_utf8_lossy(checkpoint).contains("orders 0 2"));
    let request = DeleteTopicsRequestData {
        topic_names: vec![KafkaString::from("orders".to_owned())],
        timeout_ms: 1000,
        ..DeleteTopicsRequestData::default()
    };
    assert_eq!(host.round_trip(3, &request).responses[0].error_code, 0);
    host.create("orders");
    assert_eq!(host.produce("orders", -1, &["c"]), (0, 0));
    let mut host = Host::start(host.disk, 2, &[]);
    assert_eq!(host.end_offset("orders"), 1);
    let names = host.disk.names(&FilePath::root(LogDirId(0)));
    let left = names
        .iter()
        .filter(|dir| dir.starts_with("orders-0"))
        .count();
    assert_eq!(left, 1, "{names:?}");
}

#[test]
fn heartbeats_keep_a_lone_broker_unfenced_for_ever() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    for _ in 0..60 {
        host.wait(1_000);
    }
    // Even if the whole process slept longer than its session.
    host.wait(60_000);
    assert_eq!(host.produce("orders", -1, &["a"]), (0, 0));
    let epochs: Vec<_> = host
        .broker
        .probe()
        .partitions
        .iter()
        .map(|p| p.leader_epoch)
        .collect();
    assert_eq!(epochs, [Some(crate::ids::Epoch(0))]);
}

const ORDERS_LOG: &str = "orders-0/00000000000000000000.log";

/// Produces three batches, kills the broker, corrupts the log and restarts; the recovery point is still 0.
fn killed_and_corrupted(corrupt: impl FnOnce(&mut Vec<u8>)) -> (Host, Vec<u8>) {
    // A journal would repair the last batch.
    let mut host = Host::start(Disk::default(), 1, &[("seedlog.journal.bytes", "0")]);
    host.create("orders");
    for at in 0..3 {
        assert_eq!(host.produce("orders", -1, &["a"]), (0, at));
    }
    host.disk.tamper(ORDERS_LOG, corrupt);
    let left = host.disk.content(ORDERS_LOG).unwrap().to_vec();
    (Host::start(host.disk, 2, &[]), left)
}

#[test]
fn corrupt_last_acknowledged_record_is_reported_and_not_truncated() {
    let last_batch = |log: &[u8]| log.len() / 3 * 2;
    let (host, left) = killed_and_corrupted(|log| *log.last_mut().unwrap() ^= 1);
    let offline = host.events.iter().find_map(|event| match event {
        Event::PartitionOffline { at, .. } => *at,
        _ => None,
    });
    assert_eq!(offline, Some(last_batch(&left) as u64), "{:?}", host.events);
    assert_eq!(host.disk.content(ORDERS_LOG).unwrap(), left);
    let (host, left) = killed_and_corrupted(|log| log.truncate(last_batch(log)));
    assert!(
        host.events
            .iter()
            .any(|event| matches!(event, Event::PartitionOffline { .. })),
        "{:?}",
        host.events
    );
    assert_eq!(host.disk.content(ORDERS_LOG).unwrap(), left);
}

#[test]
fn torn_tail_after_the_last_acknowledged_record_is_truncated() {
    let (mut host, _) = killed_and_corrupted(|log| log.extend([0; 40]));
    assert_eq!(host.produce("orders", -1, &["b"]), (0, 3));
}

#[test]
fn flushed_offset_costs_a_group_commit_one_write_and_no_fsync() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create("orders");
    for at in 0..2 {
        assert_eq!(host.produce("orders", -1, &["a"]), (0, at));
    }
    host.wait(1_000);
    let before = (host.disk.writes, host.disk.syncs);
    for at in 2..52 {
        assert_eq!(host.produce("orders", -1, &["a"]), (0, at));
    }
    let after = (host.disk.writes - before.0, host.disk.syncs - before.1);
    assert_eq!(after, (100, 50), "journal and flushed offset");
    let syncs = host.disk.syncs;
    host.wait(100);
    assert_eq!(host.disk.syncs, syncs + 1, "one for all flushed offsets");
    host.wait(400);
    assert_eq!(host.disk.syncs, syncs + 1, "none while nothing changes");
}

#[test]
fn fetch_waits_for_min_bytes_only_in_the_newest_segment() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    host.create_with("t", &[("internal.segment.bytes", "1024")]);
    let value = "x".repeat(600);
    let fetch = |offset| {
        let partition = FetchPartition::default()
            .with_fetch_offset(offset)
            .with_partition_max_bytes(1 << 20);
        let topic = FetchTopic::default()
            .with_topic("t".to_owned().into())
            .with_partitions(vec![partition]);
        FetchRequestData::default()
            .with_min_bytes(10_000)
            .with_max_wait_ms(500)
            .with_topics(vec![topic])
    };
    host.produce("t", 1, &[&value]);
    host.produce("t", 1, &[&value]);
    assert!(host.round_trip_on(CLIENT, 11, &fetch(0)).is_some());
    assert!(host.round_trip_on(CLIENT, 11, &fetch(1)).is_none());
}
