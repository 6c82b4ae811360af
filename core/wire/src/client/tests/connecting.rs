//! The shared network layer: connections, version negotiation and metadata.

use bytes::Bytes;

use super::{
    broker::{InjectedFault, MockCluster, topic_partition},
    world::World,
};
use crate::{
    client::{
        Address, ClientConfig, ClientInput, ClientMachine, Consumer, ConsumerConfig, StartAt,
    },
    ids::{ConnectionId, NodeId, TopicName},
    protocol::{ApiKey, ErrorCode},
};

fn reading(mock: MockCluster) -> World<Consumer> {
    let config = ClientConfig::new(mock.bootstrap(), "test", 1);
    let mut consumer = Consumer::new(config, ConsumerConfig::default());
    consumer.assign(topic_partition("t", 0), StartAt::Offset(0));
    World::new(consumer, mock)
}

#[test]
fn connection_to_the_bootstrap_address_becomes_the_brokers_own() {
    let mut world = reading(MockCluster::new(&[1], 1));
    world.run_for(2_000);
    assert_eq!(world.connects.len(), 1);
    assert!(world.mock.requested(ApiKey::Fetch) >= 2);
}

#[test]
fn api_versions_falls_back_to_an_older_brokers_version() {
    for (theirs, requested) in [(3, 1), (0, 1), (4, 1)] {
        let mut mock = MockCluster::new(&[1], 1);
        mock.api_versions_max = theirs;
        mock.caps.insert(ApiKey::ApiVersions.key(), theirs);
        let mut world = reading(mock);
        world.run_for(200);
        assert_eq!(world.mock.requested(ApiKey::ApiVersions), requested);
        assert_eq!(
            world.mock.requested(ApiKey::Fetch),
            1,
            "broker speaks {theirs}"
        );
        assert_eq!(world.connects.len(), 1);
    }
}

#[test]
fn each_api_is_spoken_in_the_newest_version_of_both_sides() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.caps.insert(ApiKey::Fetch.key(), 11);
    mock.caps.insert(ApiKey::Metadata.key(), 4);
    let mut world = reading(mock);
    world.run_for(200);
    let version = |api: ApiKey| {
        let mut requests = world.mock.requests.iter();
        let found = requests.find(|(_, request)| request.header.api == api);
        found.map(|(_, request)| request.header.version)
    };
    assert_eq!(version(ApiKey::Metadata), Some(4));
    assert_eq!(version(ApiKey::Fetch), Some(11));
}

#[test]
fn attempts_to_connect_become_rarer_up_to_a_second() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.down.push(1);
    let mut world = reading(mock);
    world.run_for(20_000);
    let count = world.connects.len();
    assert!((18..40).contains(&count), "{count} attempts in 20 s");
    let gap = |at: usize| world.connects[at + 1].0.since(world.connects[at].0);
    assert!(gap(0).as_millis() < 100);
    assert!(gap(count - 2).as_millis() >= 800);
}

#[test]
fn client_comes_back_by_the_bootstrap_list_when_every_known_broker_is_gone() {
    let mut world = reading(MockCluster::new(&[1], 1));
    world.run_for(300);
    // The broker moves; only the bootstrap address still leads there.
    let moved = Address::new("moved", 9_999);
    world.mock.brokers.insert(NodeId(1), moved);
    world.disconnect(1);
    world.run_for(50);
    assert_eq!(world.mock.listening(&Address::new("b", 9_001)), None);
    world
        .mock
        .brokers
        .insert(NodeId(1), Address::new("b", 9_001));
    world.run_for(3_000);
    let before = world.mock.requested(ApiKey::Fetch);
    world.run_for(3_000);
    assert!(world.mock.requested(ApiKey::Fetch) > before);
}

#[test]
fn silent_broker_is_disconnected_after_the_request_timeout() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.faults
        .push_back((ApiKey::Fetch, InjectedFault::DoSilently));
    let mut world = reading(mock);
    world.run_for(29_000);
    assert_eq!(world.mock.requested(ApiKey::Fetch), 1);
    world.run_for(3_000);
    assert!(world.mock.requested(ApiKey::Fetch) > 1);
    assert_eq!(world.connects.len(), 2);
}

#[test]
fn unresponsive_address_does_not_delay_the_others() {
    for seed in 0..10 {
        let mut mock = MockCluster::new(&[1, 2, 3], 1);
        mock.silent = vec![2, 3];
        let config = ClientConfig::new(mock.bootstrap(), "test", seed);
        let mut consumer = Consumer::new(config, ConsumerConfig::default());
        consumer.assign(topic_partition("t", 0), StartAt::Offset(0));
        let mut world = World::new(consumer, mock);
        world.run_for(2_100);
        assert!(world.mock.requested(ApiKey::Fetch) > 0, "seed {seed}");
        assert!(world.connects.len() <= 3, "one after the other");
    }
}

#[test]
fn metadata_request_is_hedged_when_a_broker_is_unresponsive() {
    let mock = MockCluster::new(&[1, 2], 1);
    let config = ClientConfig::new(vec![mock.brokers[&NodeId(1)].clone()], "test", 1);
    let mut consumer = Consumer::new(config, ConsumerConfig::default());
    consumer.assign(topic_partition("t", 0), StartAt::Offset(0));
    let mut world = World::new(consumer, mock);
    world.run_for(300);
    world.mock.silent = vec![1];
    let other = TopicName::new("other");
    world.machine.want_topic(&other);
    world.run_for(900);
    assert_eq!(world.connects.len(), 1, "a moment of silence is nothing");
    world.run_for(300);
    assert!(world.machine.cluster().topic(&other).is_some());
}

#[test]
fn response_that_cannot_be_read_ends_the_connection_and_not_the_client() {
    for api in [ApiKey::ApiVersions, ApiKey::Metadata, ApiKey::Fetch] {
        let garbage = [
            Bytes::new(),
            Bytes::from(vec![0xff; 64]),
            Bytes::from_static(&[0, 0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 1, 2, 3]),
        ];
        for bytes in garbage {
            let mut mock = MockCluster::new(&[1], 1);
            mock.faults.push_back((api, InjectedFault::Garbage(bytes)));
            let mut world = reading(mock);
            world.run_for(5_000);
            assert!(
                world.mock.requested(ApiKey::Fetch) > 1,
                "after {api} garbage"
            );
        }
    }
}

#[test]
fn unsolicited_frame_closes_the_connection() {
    let mut world = reading(MockCluster::new(&[1], 1));
    world.run_for(300);
    let now = world.now();
    let frame = |bytes: &'static [u8]| ClientInput::Frame {
        connection: ConnectionId(1),
        bytes: Bytes::from_static(bytes),
    };
    world.machine.handle(now, frame(&[0x7f, 0, 0, 0, 0]));
    world.run_for(2_000);
    assert_eq!(world.connects.len(), 2, "it connects again");
    world.machine.handle(now, frame(b"late"));
}

#[test]
fn metadata_refresh_respects_the_retry_backoff() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.logs.clear();
    let mut world = reading(mock);
    world.run_for(10_000);
    let requested = world.mock.requested(ApiKey::Metadata);
    assert!((60..=130).contains(&requested), "{requested} times in 10 s");
}

#[test]
fn leader_of_an_older_epoch_is_not_believed() {
    let mut world = reading(MockCluster::new(&[1, 2], 1));
    world.run_for(300);
    let partition = topic_partition("t", 0);
    let log = world.mock.logs.get_mut(&partition).unwrap();
    (log.leader, log.epoch) = (2, 2);
    world.mock.faults.push_back((
        ApiKey::Fetch,
        InjectedFault::Reject(ErrorCode::LeaderNotAvailable),
    ));
    world.run_for(2_000);
    let known = world.machine.cluster().partition(&partition).unwrap();
    assert_eq!(known.leader, Some(NodeId(1)), "epoch 2 is before epoch 3");
    let log = world.mock.logs.get_mut(&partition).unwrap();
    (log.leader, log.epoch) = (2, 4);
    world.run_for(2_000);
    let known = world.machine.cluster().partition(&partition).unwrap();
    assert_eq!(known.leader, Some(NodeId(2)));
}
