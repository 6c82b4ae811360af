//! Tests a leader against a scripted follower: fetch offsets, and the requests that wait for them.

use crate::test_requests::create_topics_request;
use bytes::Bytes;

use super::{
    Call,
    single::{CLIENT, CONTROLLER, Disk, Host, produce_request},
};
use crate::{
    controller::records::{
        ELIGIBLE_LEADER_REPLICAS_VERSION, METADATA_VERSION, METADATA_VERSION_MAX,
    },
    ids::{ConnectionId, Uuid},
    protocol::{
        ClientRequest, ErrorCode, KafkaUuid, decode_response, encode_request,
        messages::{
            AlterPartitionReassignmentsRequestData, BrokerFeature, BrokerHeartbeatRequestData,
            BrokerListener, BrokerRegistrationRequestData, CreatableReplicaAssignment,
            CreatableTopic, DeleteRecordsPartition, DeleteRecordsRequestData, DeleteRecordsTopic,
            FetchRequestData, ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic,
            MetadataRequestData, ProduceRequestData,
            alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
            wire::{
                fetch_request::{FetchPartition, FetchTopic, ReplicaState},
                fetch_response::PartitionData,
            },
        },
        text,
    },
};

const FOLLOWER: ConnectionId = ConnectionId(5);
const FETCH: i16 = 17;

/// A broker that leads `orders`, and its follower's identity.
pub(super) struct Pair {
    pub(super) host: Host,
    topic_id: KafkaUuid,
    epoch: i64,
}

impl Pair {
    pub(super) fn new() -> Self {
        let mut host = Host::start(Disk::default(), 1, &[]);
        let peer = std::net::SocketAddr::from(([127, 0, 0, 1], 5002));
        host.handle(Call::connected(FOLLOWER, peer));
        let epoch = register(&mut host);
        let topic = CreatableTopic {
            name: text("orders"),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: [1, 2].to_vec(),
                ..CreatableReplicaAssignment::default()
            }],
            ..CreatableTopic::default()
        };
        let request = create_topics_request(vec![topic], 1000);
        let response = host.round_trip(7, &request);
        assert_eq!(response.topics[0].error_code, 0, "{response:?}");
        Self {
            topic_id: response.topics[0].topic_id,
            host,
            epoch,
        }
    }

    pub(super) fn fetch(&mut self, partition: FetchPartition) -> PartitionData {
        self.fetch_in(self.epoch, partition)
    }

    fn fetch_in(&mut self, epoch: i64, partition: FetchPartition) -> PartitionData {
        let replica = ReplicaState {
            replica_id: 2,
            replica_epoch: epoch,
            ..ReplicaState::default()
        };
        let topic = FetchTopic {
            topic_id: self.topic_id,
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequestData {
            replica_state: replica,
            min_bytes: 1,
            max_bytes: 1 << 20,
            session_epoch: -1,
            topics: vec![topic],
            ..FetchRequestData::default()
        };
        self.begin(FOLLOWER, FETCH, 500, &request);
        let response = self
            .take::<FetchRequestData>(FETCH, 500)
            .expect("a response");
        response.responses[0].partitions[0].clone()
    }

    pub(super) fn begin<R: ClientRequest>(
        &mut self,
        connection: ConnectionId,
        version: i16,
        correlation_id: i32,
        request: &R,
    ) {
        let frame = encode_request(version, correlation_id, "test", request).unwrap();
        self.host.handle(Call::request(connection, &frame));
    }

    pub(super) fn take<R: ClientRequest>(
        &mut self,
        version: i16,
        correlation_id: i32,
    ) -> Option<R::Response> {
        let is_it = |frame: &Bytes| frame[4..8] == correlation_id.to_be_bytes();
        let at = self.host.sent.iter().position(is_it)?;
        let frame = self.host.sent.remove(at)?;
        Some(decode_response::<R>(version, &frame.slice(4..)).unwrap().1)
    }
}

fn registration(host: &mut Host) -> BrokerRegistrationRequestData {
    let metadata = host.round_trip(12, &MetadataRequestData::default());
    let listener = BrokerListener {
        name: text("PLAINTEXT"),
        host: text("far"),
        port: 9092,
        ..BrokerListener::default()
    };
    let feature =
        |(name, min_supported_version, max_supported_version): (&str, i16, i16)| BrokerFeature {
            name: text(name),
            min_supported_version,
            max_supported_version,
            ..BrokerFeature::default()
        };
    let newest = i16::try_from(METADATA_VERSION_MAX).unwrap();
    let features = [
        (METADATA_VERSION, 1, newest),
        ("group.version", 0, 1),
        ("share.version", 0, 2),
        ("transaction.version", 0, 2),
        (ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 1),
    ];
    BrokerRegistrationRequestData {
        broker_id: 2,
        cluster_id: metadata.cluster_id.unwrap(),
        incarnation_id: Uuid([9; 16]).into(),
        listeners: vec![listener],
        features: features.map(feature).to_vec(),
        log_dirs: vec![Uuid([8; 16]).into()],
        ..BrokerRegistrationRequestData::default()
    }
}

fn register(host: &mut Host) -> i64 {
    let registration = registration(host);
    let registered = host.round_trip_on(CONTROLLER, 4, &registration).unwrap();
    assert_eq!(registered.error_code, 0);
    let heartbeat = BrokerHeartbeatRequestData {
        broker_id: 2,
        broker_epoch: registered.broker_epoch,
        current_metadata_offset: 1_000_000,
        ..BrokerHeartbeatRequestData::default()
    };
    let response = host.round_trip_on(CONTROLLER, 1, &heartbeat).unwrap();
    assert_eq!((response.error_code, response.is_fenced), (0, false));
    registered.broker_epoch
}

pub(super) fn at(offset: i64) -> FetchPartition {
    FetchPartition {
        fetch_offset: offset,
        current_leader_epoch: 0,
        last_fetched_epoch: if offset > 0 { 0 } else { -1 },
        partition_max_bytes: 1 << 20,
        log_start_offset: 0,
        ..FetchPartition::default()
    }
}

fn records(partition: &PartitionData) -> usize {
    partition.records.as_ref().map_or(0, Bytes::len)
}

#[test]
fn acks_all_waits_for_the_followers_next_fetch() {
    let mut pair = Pair::new();
    pair.begin(CLIENT, 9, 700, &produce_request("orders", -1, &["a"]));
    assert!(pair.take::<ProduceRequestData>(9, 700).is_none());
    let first = pair.fetch(at(0));
    assert_eq!((first.error_code, first.high_watermark), (0, 0));
    assert!(
        records(&first) > 0,
        "a follower reads past the high watermark"
    );
    assert!(pair.take::<ProduceRequestData>(9, 700).is_none());
    let second = pair.fetch(at(1));
    assert_eq!((second.high_watermark, records(&second)), (1, 0));
    let response = pair.take::<ProduceRequestData>(9, 700).expect("a response");
    let partition = &response.responses[0].partition_responses[0];
    assert_eq!((partition.error_code, partition.base_offset), (0, 0));
}

#[test]
fn consumer_sees_nothing_of_what_the_follower_does_not_hold() {
    let mut pair = Pair::new();
    assert_eq!(pair.host.produce("orders", 1, &["a"]), (0, 0));
    assert_eq!(pair.host.fetch("orders", 0), Some(Bytes::new()));
    pair.fetch(at(0));
    pair.fetch(at(1));
    assert!(
        pair.host
            .fetch("orders", 0)
            .is_some_and(|records| !records.is_empty())
    );
}

#[test]
fn fetch_of_an_earlier_incarnation_proves_nothing() {
    let mut pair = Pair::new();
    pair.host.produce("orders", 1, &["a"]);
    let rejected = pair.fetch_in(pair.epoch - 1, at(1));
    assert_eq!(rejected.error_code, ErrorCode::NotLeaderOrFollower.code());
    assert_eq!(pair.host.fetch("orders", 0), Some(Bytes::new()));
}

#[test]
fn fetch_validates_leader_epochs_and_returns_the_diverging_epoch() {
    let mut pair = Pair::new();
    pair.host.produce("orders", 1, &["a"]);
    let newer = FetchPartition {
        current_leader_epoch: 1,
        ..at(0)
    };
    let rejected = pair.fetch(newer);
    assert_eq!(rejected.error_code, ErrorCode::UnknownLeaderEpoch.code());
    // The follower has more of the epoch than the leader.
    let response = pair.fetch(at(5));
    let parts_at = &response.diverging_epoch;
    assert_eq!((parts_at.epoch, parts_at.end_offset), (0, 1));
    assert_eq!((response.error_code, records(&response)), (0, 0));
    // A leader's log holds no epoch above its current one, as in Kafka.
    let from_the_future = FetchPartition {
        last_fetched_epoch: 3,
        ..at(1)
    };
    let rejected = pair.fetch(from_the_future);
    assert_eq!(rejected.error_code, ErrorCode::OffsetOutOfRange.code());
}

#[test]
fn delete_records_waits_for_the_follower() {
    let mut pair = Pair::new();
    pair.host.produce("orders", 1, &["a", "b"]);
    pair.fetch(at(0));
    pair.fetch(at(2));
    let partition = DeleteRecordsPartition {
        offset: 2,
        ..DeleteRecordsPartition::default()
    };
    let topic = DeleteRecordsTopic {
        name: text("orders"),
        partitions: vec![partition],
        ..DeleteRecordsTopic::default()
    };
    let request = DeleteRecordsRequestData {
        topics: vec![topic],
        timeout_ms: 10_000,
        ..DeleteRecordsRequestData::default()
    };
    pair.begin(CLIENT, 2, 800, &request);
    assert!(pair.take::<DeleteRecordsRequestData>(2, 800).is_none());
    let reported = pair.fetch(at(2));
    assert_eq!(reported.log_start_offset, 2);
    assert!(pair.take::<DeleteRecordsRequestData>(2, 800).is_none());
    pair.fetch(FetchPartition {
        log_start_offset: 2,
        ..at(2)
    });
    let response = pair
        .take::<DeleteRecordsRequestData>(2, 800)
        .expect("a response");
    let partition = &response.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, 2));
}

/// Regression test for a bug found by cluster swarm seed 0x3.
#[test]
fn clients_are_served_while_a_stopping_broker_hands_over() {
    let mut pair = Pair::new();
    pair.host.produce("orders", 1, &["a"]);
    pair.host.handle(Call::Stop);
    // The other broker has not replayed the change yet.
    let response = pair.host.round_trip(12, &MetadataRequestData::default());
    assert_eq!(response.topics.len(), 1);
}

#[test]
fn offsets_end_at_the_high_watermark_for_consumers_alone() {
    let mut pair = Pair::new();
    pair.host.produce("orders", 1, &["a"]);
    let mut offset = |replica_id: i32, timestamp: i64| {
        let partition = ListOffsetsPartition {
            timestamp,
            ..ListOffsetsPartition::default()
        };
        let topic = ListOffsetsTopic {
            name: text("orders"),
            partitions: vec![partition],
            ..ListOffsetsTopic::default()
        };
        let request = ListOffsetsRequestData {
            replica_id,
            topics: vec![topic],
            ..ListOffsetsRequestData::default()
        };
        pair.host.round_trip(7, &request).topics[0].partitions[0].offset
    };
    let [latest, by_time] = [-1, 0];
    assert_eq!((offset(-1, latest), offset(-1, by_time)), (0, -1));
    for replica_id in [2, -2] {
        let seen = (offset(replica_id, latest), offset(replica_id, by_time));
        assert_eq!(seen, (1, 0), "replica {replica_id}");
    }
}

/// Cluster seed 0x62961.
#[test]
fn removed_replica_is_kept_if_the_others_fail_before_its_deletion() {
    for (want_fence, suffix) in [(false, "-delete/"), (true, "-stray/")] {
        let mut pair = Pair::new();
        pair.begin(CLIENT, 9, 77, &produce_request("orders", -1, &["a"]));
        pair.fetch(at(1));
        assert!(pair.take::<ProduceRequestData>(9, 77).is_some());
        pair.host.wait(1_000);

        // The removal waits for this file.
        pair.host.disk.full = Some("synced-marks");
        let partition = ReassignablePartition::default().with_replicas(Some(vec![2]));
        let topic = ReassignableTopic::default()
            .with_name(text("orders"))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
        assert_eq!(pair.host.round_trip(0, &request).error_code, 0);
        let heartbeat = BrokerHeartbeatRequestData {
            broker_id: 2,
            broker_epoch: pair.epoch,
            current_metadata_offset: 1_000_000,
            want_fence,
            ..BrokerHeartbeatRequestData::default()
        };
        pair.host.round_trip_on(CONTROLLER, 1, &heartbeat).unwrap();
        pair.host.disk.full = None;
        (0..3).for_each(|_| pair.host.wait(1_000));

        let paths: Vec<_> = pair
            .host
            .disk
            .paths()
            .into_iter()
            .filter(|it| it.starts_with("orders-0"))
            .collect();
        assert!(paths.iter().all(|it| it.contains(suffix)), "{paths:?}");
        assert!(!want_fence || !paths.is_empty());
    }
}

#[test]
fn broker_is_in_sync_only_while_it_is_in_every_isr() {
    let mut pair = Pair::new();
    assert!(pair.host.broker.is_in_sync());
    // Its follower takes over, and never lets it catch up.
    let host = Host::start(std::mem::take(&mut pair.host.disk), 2, &[]);
    assert!(host.broker.is_ready() && !host.broker.is_in_sync());
}

#[test]
fn repeated_registration_leaves_its_broker_unfenced() {
    let mut host = Pair::new().host;
    let registration = registration(&mut host);
    let response = host.round_trip_on(CONTROLLER, 4, &registration).unwrap();
    assert_eq!(response.error_code, 0);
    let metadata = host.round_trip(12, &MetadataRequestData::default());
    assert_eq!(metadata.brokers.len(), 2);
}

#[test]
fn broker_that_is_still_shutting_down_keeps_its_id() {
    let Pair {
        mut host, epoch, ..
    } = Pair::new();
    let heartbeat = BrokerHeartbeatRequestData {
        broker_id: 2,
        broker_epoch: epoch,
        current_metadata_offset: epoch,
        want_shut_down: true,
        ..BrokerHeartbeatRequestData::default()
    };
    let response = host.round_trip_on(CONTROLLER, 1, &heartbeat).unwrap();
    assert!(!response.is_fenced && !response.should_shut_down);
    let other = registration(&mut host).with_incarnation_id(Uuid([10; 16]).into());
    let response = host.round_trip_on(CONTROLLER, 4, &other).unwrap();
    assert_eq!(
        response.error_code,
        ErrorCode::DuplicateBrokerRegistration.code()
    );
}
