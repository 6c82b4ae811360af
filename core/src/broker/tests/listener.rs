//! Tests which APIs broker listeners and controller listeners serve.

use super::single::{CLIENT, CONTROLLER, Disk, Host};
use crate::{
    controller::records::{
        ELIGIBLE_LEADER_REPLICAS_VERSION, METADATA_VERSION, METADATA_VERSION_MAX,
    },
    event::Event,
    forwarding::{self, ForwardOutcome, Principal},
    ids::{Epoch, NodeId, Uuid},
    protocol::{
        ApiKey, ClientRequest, ErrorCode, decode_response, encode_request,
        messages::{
            ApiVersionsRequestData, BrokerFeature, BrokerHeartbeatRequestData, BrokerListener,
            BrokerRegistrationRequestData, CreatableReplicaAssignment, CreatableTopic,
            CreateTopicsRequestData, DescribeClusterRequestData, DescribeQuorumRequestData,
            MetadataRequestData, MetadataRequestTopic, quorum::describe_quorum_request,
        },
        text,
    },
    raft::{
        FetchLogRequest, FetchOutcome, LogPosition, PeerReply, ReplicaKey, ReplyBody, VoteRequest,
        wire,
    },
};

fn host() -> Host {
    Host::start(Disk::default(), 1, &[])
}

fn metadata_quorum() -> DescribeQuorumRequestData {
    let partition = describe_quorum_request::PartitionData::default();
    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(text("__cluster_metadata"))
        .with_partitions(vec![partition]);
    DescribeQuorumRequestData::default().with_topics(vec![topic])
}

fn somebody() -> ReplicaKey {
    ReplicaKey {
        id: NodeId(7),
        directory: Uuid([7; 16]),
    }
}

fn vote(cluster_id: Option<&str>) -> VoteRequest {
    VoteRequest {
        cluster_id: cluster_id.map(str::to_owned),
        voter: None,
        candidate: somebody(),
        epoch: Epoch(99),
        last: LogPosition {
            epoch: Epoch(98),
            end: 1_000_000,
        },
        is_pre_vote: false,
    }
}

fn fetch(epoch: Epoch, end: i64) -> FetchLogRequest {
    FetchLogRequest {
        cluster_id: None,
        replica: somebody(),
        epoch,
        fetch: LogPosition {
            epoch: Epoch(0),
            end,
        },
        high_watermark: None,
        max_wait_ms: 0,
        max_bytes: 1 << 20,
    }
}

fn keys(host: &mut Host, connection: crate::ids::ConnectionId) -> Vec<i16> {
    let request = ApiVersionsRequestData::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let response = host.round_trip_on(connection, 4, &request).unwrap();
    response.api_keys.iter().map(|line| line.api_key).collect()
}

#[test]
fn each_kind_of_listener_names_what_it_serves() {
    let mut host = host();
    let (clients, quorum) = (keys(&mut host, CLIENT), keys(&mut host, CONTROLLER));
    for (api, on_clients, on_quorum) in [
        (ApiKey::Metadata, true, false),
        (ApiKey::Vote, false, true),
        (ApiKey::BrokerHeartbeat, false, true),
        (ApiKey::DescribeQuorum, true, true),
        (ApiKey::CreateTopics, true, true),
    ] {
        assert_eq!(clients.contains(&api.key()), on_clients, "{api}");
        assert_eq!(quorum.contains(&api.key()), on_quorum, "{api}");
    }
}

#[test]
fn request_on_the_wrong_listener_closes_the_connection() {
    fn rejected<R: ClientRequest>(connection: crate::ids::ConnectionId, version: i16, request: &R) {
        let mut host = host();
        assert!(host.round_trip_on(connection, version, request).is_none());
        let is_rejection = |event: &Event| matches!(event, Event::ConnectionRefused { connection: found, .. } if *found == connection);
        assert!(host.events.iter().any(is_rejection));
    }
    rejected(CLIENT, 2, &wire::vote_request(&vote(None)));
    rejected(CONTROLLER, 12, &MetadataRequestData::default());
}

#[test]
fn quorum_of_one_describes_itself_on_both_listeners() {
    let mut host = host();
    for connection in [CLIENT, CONTROLLER] {
        for version in 0..=2 {
            let response = host
                .round_trip_on(connection, version, &metadata_quorum())
                .unwrap();
            assert_eq!(response.error_code, 0);
            let partition = &response.topics[0].partitions[0];
            assert_eq!((partition.error_code, partition.leader_id), (0, 1));
            let [voter] = &partition.current_voters[..] else {
                panic!("one voter");
            };
            assert_eq!(voter.replica_id, 1);
            assert_eq!(voter.log_end_offset, partition.high_watermark);
            assert!(partition.observers.is_empty());
            assert_eq!(response.nodes.len(), usize::from(version >= 2));
        }
    }
}

#[test]
fn quorum_of_another_topic_is_unknown() {
    let mut host = host();
    let mut request = metadata_quorum();
    request.topics[0].topic_name = text("orders");
    let response = host.round_trip_on(CLIENT, 2, &request).unwrap();
    let partition = &response.topics[0].partitions[0];
    assert_eq!(
        partition.error_code,
        ErrorCode::UnknownTopicOrPartition.code()
    );
    assert_eq!(response.topics[0].topic_name.as_str(), "orders");
}

#[test]
fn cluster_is_described_by_the_kind_of_the_listener() {
    let mut host = host();
    let request = |kind| DescribeClusterRequestData::default().with_endpoint_type(kind);
    let brokers = host.round_trip_on(CLIENT, 2, &request(1)).unwrap();
    assert_eq!((brokers.error_code, brokers.controller_id), (0, 1));
    assert_eq!(brokers.brokers[0].port, 9092);
    let controllers = host.round_trip_on(CONTROLLER, 2, &request(2)).unwrap();
    assert_eq!((controllers.error_code, controllers.endpoint_type), (0, 2));
    let mismatched = ErrorCode::MismatchedEndpointType.code();
    for (connection, kind) in [(CLIENT, 2), (CONTROLLER, 1)] {
        let response = host.round_trip_on(connection, 1, &request(kind)).unwrap();
        assert_eq!(response.error_code, mismatched);
        let response = host.round_trip_on(connection, 1, &request(9)).unwrap();
        let unsupported = ErrorCode::UnsupportedEndpointType.code();
        assert_eq!(response.error_code, unsupported);
    }
    let old = DescribeClusterRequestData::default();
    let response = host.round_trip_on(CONTROLLER, 0, &old).unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn candidate_of_another_cluster_gets_no_vote() {
    let mut host = host();
    let request = wire::vote_request(&vote(Some("another")));
    for version in 0..=2 {
        let response = host.round_trip_on(CONTROLLER, version, &request).unwrap();
        let reply = wire::read_vote_response(&response).unwrap();
        assert_eq!(reply.error, ErrorCode::InconsistentClusterId);
    }
}

#[test]
fn candidate_with_a_log_of_its_own_epoch_is_rejected_before_the_epoch_check() {
    let mut host = host();
    let mut code = |epoch, last, is_pre_vote| {
        let last = LogPosition {
            epoch: Epoch(last),
            end: 1,
        };
        let request = VoteRequest {
            epoch: Epoch(epoch),
            last,
            is_pre_vote,
            ..vote(None)
        };
        let response = host
            .round_trip_on(CONTROLLER, 2, &wire::vote_request(&request))
            .unwrap();
        wire::read_vote_response(&response).unwrap().error
    };
    assert_eq!(code(0, 0, false), ErrorCode::InvalidRequest);
    assert_eq!(code(99, 99, false), ErrorCode::InvalidRequest);
    assert_eq!(code(99, 100, true), ErrorCode::InvalidRequest);
    assert_eq!(code(0, 0, true), ErrorCode::FencedLeaderEpoch);
    assert_eq!(code(99, 99, true), ErrorCode::InconsistentVoterSet);
}

#[test]
fn observer_reads_the_metadata_log_on_the_listener_of_the_quorum() {
    let mut host = host();
    let described = host.round_trip_on(CLIENT, 2, &metadata_quorum()).unwrap();
    let partition = &described.topics[0].partitions[0];
    let (epoch, end) = (Epoch(partition.leader_epoch), partition.high_watermark);
    let request = wire::fetch_request(&fetch(epoch, 0));
    let response = host
        .round_trip_on(CONTROLLER, wire::FETCH, &request)
        .unwrap();
    let reply: PeerReply = wire::read_fetch_response(&response).unwrap();
    assert_eq!(
        (reply.error, reply.leader),
        (ErrorCode::None, Some(NodeId(1)))
    );
    let ReplyBody::Fetch(fetched) = reply.body else {
        panic!("expected a Fetch response");
    };
    assert_eq!(fetched.high_watermark, Some(end));
    let FetchOutcome::Records(records) = fetched.news else {
        panic!("records from the beginning");
    };
    assert!(records.iter().map(crate::storage::Part::len).sum::<usize>() > 0);
    // It is an observer of the quorum from now on.
    let described = host.round_trip_on(CLIENT, 2, &metadata_quorum()).unwrap();
    let observers = &described.topics[0].partitions[0].observers;
    assert_eq!(observers.len(), 1);
    assert_eq!(observers[0].replica_id, 7);
}

#[test]
fn topic_fetch_on_the_controller_listener_is_rejected() {
    let mut host = host();
    let mut request = wire::fetch_request(&fetch(Epoch(1), 0));
    request.topics[0].topic_id = Uuid([3; 16]).into();
    let response = host
        .round_trip_on(CONTROLLER, wire::FETCH, &request)
        .unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn controller_serves_forwarded_requests() {
    let mut host = host();
    let request = encode_request(2, 77, "client", &metadata_quorum()).unwrap();
    let client = std::net::IpAddr::from([10, 1, 2, 3]);
    let seal = |frame| forwarding::seal(frame, &Principal::anonymous(), client).unwrap();
    let envelope = seal(request.slice(4..));
    let response = host.round_trip_on(CONTROLLER, 0, &envelope).unwrap();
    let ForwardOutcome::Frame(frame) = forwarding::open_response(77, &response) else {
        panic!("a response for the client");
    };
    let (_, described) = decode_response::<DescribeQuorumRequestData>(2, &frame).unwrap();
    assert_eq!(described.topics[0].partitions[0].leader_id, 1);
    let response = host
        .round_trip_on(CONTROLLER, 0, &seal(bytes::Bytes::from_static(b"\0\x01")))
        .unwrap();
    assert_eq!(response.error_code, ErrorCode::InvalidRequest.code());
}

#[test]
fn topic_is_created_for_a_client_whose_request_was_sent_on() {
    let mut host = host();
    let topic = CreatableTopic::default()
        .with_name(text("orders"))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequestData::default().with_topics(vec![topic]);
    let request = encode_request(7, 77, "client", &request).unwrap();
    let client = std::net::IpAddr::from([10, 1, 2, 3]);
    let envelope = forwarding::seal(request.slice(4..), &Principal::anonymous(), client).unwrap();
    let response = host.round_trip_on(CONTROLLER, 0, &envelope).unwrap();
    let ForwardOutcome::Frame(frame) = forwarding::open_response(77, &response) else {
        panic!("a response for the client");
    };
    let (_, created) = decode_response::<CreateTopicsRequestData>(7, &frame).unwrap();
    assert_eq!(created.topics[0].error_code, 0);
}

/// Registers broker 7, which has one listener, and gives its epoch.
fn register(host: &mut Host, listener: &str) -> i64 {
    let request = DescribeClusterRequestData::default().with_endpoint_type(1);
    let described = host.round_trip_on(CLIENT, 2, &request).unwrap();
    let listener = BrokerListener::default()
        .with_name(text(listener))
        .with_host(text("elsewhere"))
        .with_port(9_094);
    let features = [
        (METADATA_VERSION, 1, METADATA_VERSION_MAX.cast_signed()),
        ("group.version", 0, 1),
        ("share.version", 0, 2),
        ("transaction.version", 0, 2),
        (ELIGIBLE_LEADER_REPLICAS_VERSION, 0, 1),
    ];
    let feature = |(name, min, max)| {
        BrokerFeature::default()
            .with_name(text(name))
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    };
    let registration = BrokerRegistrationRequestData::default()
        .with_broker_id(7)
        .with_cluster_id(described.cluster_id)
        .with_incarnation_id(Uuid([8; 16]).into())
        .with_listeners(vec![listener])
        .with_features(features.map(feature).to_vec())
        .with_log_dirs(vec![Uuid([9; 16]).into()]);
    let registered = host.round_trip_on(CONTROLLER, 4, &registration).unwrap();
    assert_eq!(registered.error_code, 0, "{registered:?}");
    registered.broker_epoch
}

#[test]
fn broker_without_the_request_listener_is_not_listed_as_leader() {
    let mut host = host();
    let heartbeat = BrokerHeartbeatRequestData::default()
        .with_broker_id(7)
        .with_broker_epoch(register(&mut host, "INSIDE"))
        .with_current_metadata_offset(1_000_000);
    let alive = host.round_trip_on(CONTROLLER, 1, &heartbeat).unwrap();
    assert!(!alive.is_fenced);
    let assignment = |(index, brokers): (i32, [i32; 2])| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(brokers.to_vec())
    };
    let topic = CreatableTopic::default()
        .with_name(text("orders"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments([(0, [7, 1]), (1, [1, 7])].map(assignment).to_vec());
    let request = CreateTopicsRequestData::default().with_topics(vec![topic]);
    let created = host.round_trip_on(CLIENT, 7, &request).unwrap();
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    let mut partitions = |version: i16| {
        let topic = MetadataRequestTopic::default().with_name(Some(text("orders")));
        let request = MetadataRequestData::default().with_topics(Some(vec![topic]));
        let request = request.with_allow_auto_topic_creation(true);
        let response = host.round_trip_on(CLIENT, version, &request).unwrap();
        let reported = response.topics[0].partitions.iter();
        reported
            .map(|partition| {
                let code = ErrorCode::from_code(partition.error_code).unwrap();
                (code, partition.leader_id, partition.replica_nodes.clone())
            })
            .collect::<Vec<_>>()
    };
    let led = (ErrorCode::None, 1, vec![1, 7]);
    for (version, code) in [
        (5, ErrorCode::LeaderNotAvailable),
        (12, ErrorCode::ListenerNotFound),
    ] {
        assert_eq!(partitions(version), [(code, -1, vec![7, 1]), led.clone()]);
    }
    // The oldest clients look up every broker that is named.
    let [unled, lonely] = [
        ErrorCode::LeaderNotAvailable,
        ErrorCode::ReplicaNotAvailable,
    ];
    assert_eq!(partitions(0), [(unled, -1, vec![1]), (lonely, 1, vec![1])]);
}

#[test]
fn fenced_broker_is_described_on_request() {
    let mut host = host();
    let mut request = DescribeClusterRequestData::default().with_endpoint_type(1);
    register(&mut host, "PLAINTEXT");
    let mut nodes = |request: &DescribeClusterRequestData| {
        let response = host.round_trip_on(CLIENT, 2, request).unwrap();
        let nodes = response.brokers.iter();
        nodes
            .map(|node| (node.broker_id, node.port, node.is_fenced))
            .collect::<Vec<_>>()
    };
    assert_eq!(nodes(&request), [(1, 9_092, false)]);
    request.include_fenced_brokers = true;
    assert_eq!(nodes(&request), [(1, 9_092, false), (7, 9_094, true)]);
}
