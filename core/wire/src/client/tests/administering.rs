//! The admin client's routing, retries and results.

use super::{
    broker::{InjectedFault, MockCluster, topic_partition},
    world::World,
};
use crate::{
    client::{
        Admin, AdminCall, AdminResult, ClientConfig, ConfigResource, NewTopic, OffsetSpec,
        RequestError,
    },
    ids::{NodeId, TopicName},
    protocol::{ApiKey, ErrorCode},
};

fn world(mock: MockCluster) -> World<Admin> {
    let client = ClientConfig::new(mock.bootstrap(), "test", 1);
    World::new(Admin::new(client, Admin::DEFAULT_API_TIMEOUT_MS), mock)
}

fn call_result(world: &mut World<Admin>, call: AdminCall) -> AdminResult {
    let now = world.now();
    let id = world.machine.call(now, call);
    world.run_for(5_000);
    assert_eq!(world.events.len(), 1, "one end of a call");
    let event = world.events.pop().unwrap();
    assert_eq!(event.id, id);
    event.result.unwrap()
}

fn create(name: &str) -> AdminCall {
    AdminCall::CreateTopics {
        topics: vec![NewTopic {
            name: TopicName::new(name),
            partitions: Some(3),
            replication_factor: None,
            assignments: [].into(),
            configs: [].into(),
        }],
        validate_only: false,
    }
}

#[test]
fn created_topic_reports_its_metadata() {
    let mut world = world(MockCluster::new(&[1], 1));
    let AdminResult::Created(topics) = call_result(&mut world, create("new")) else {
        panic!("unexpected response");
    };
    let created = topics[&TopicName::new("new")].as_ref().unwrap();
    assert_eq!((created.partitions, created.replication_factor), (3, -1));
}

#[test]
fn not_controller_is_retried_and_a_final_error_is_reported() {
    let mut mock = MockCluster::new(&[1, 2], 1);
    for error in [ErrorCode::NotController, ErrorCode::TopicAlreadyExists] {
        let fault = (ApiKey::CreateTopics, InjectedFault::Reject(error));
        mock.faults.push_back(fault);
    }
    let mut world = world(mock);
    let AdminResult::Created(topics) = call_result(&mut world, create("t")) else {
        panic!("unexpected response");
    };
    let error = topics[&TopicName::new("t")].as_ref().unwrap_err();
    assert_eq!(error.code, ErrorCode::TopicAlreadyExists);
    assert_eq!(world.mock.requested(ApiKey::CreateTopics), 2);
    let requested = world.mock.requests.iter().rev();
    let mut requested = requested.filter(|(_, r)| r.header.api == ApiKey::CreateTopics);
    assert_eq!(requested.next().unwrap().0, NodeId(1), "the controller");
}

#[test]
fn retried_mutation_reports_that_it_may_have_been_applied() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.faults
        .push_back((ApiKey::DeleteTopics, InjectedFault::DoAndHangUp));
    let missing = InjectedFault::Reject(ErrorCode::UnknownTopicOrPartition);
    mock.faults.push_back((ApiKey::DeleteTopics, missing));
    let mut world = world(mock);
    let now = world.now();
    let topics = vec![TopicName::new("t")];
    world.machine.call(now, AdminCall::DeleteTopics { topics });
    world.run_for(5_000);
    let event = world.events.pop().unwrap();
    assert_eq!(event.repeats, 1);
    let Ok(AdminResult::Deleted(topics)) = event.result else {
        panic!("unexpected response");
    };
    let error = topics[&TopicName::new("t")].as_ref().unwrap_err();
    assert_eq!(error.code, ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn offsets_from_each_leader_are_merged() {
    let mut mock = MockCluster::new(&[1, 2, 3], 6);
    for (partition, log) in &mut mock.logs {
        log.start = i64::from(partition.partition) * 10;
        log.end = 100;
    }
    let rejection = InjectedFault::Reject(ErrorCode::NotLeaderOrFollower);
    mock.faults.push_back((ApiKey::ListOffsets, rejection));
    let mut world = world(mock);
    let specs = (0..6).map(|at| {
        let spec = if at < 5 {
            OffsetSpec::Earliest
        } else {
            OffsetSpec::Latest
        };
        (topic_partition("t", at), spec)
    });
    let specs = specs.collect();
    let AdminResult::Offsets(offsets) = call_result(&mut world, AdminCall::ListOffsets { specs })
    else {
        panic!("unexpected response");
    };
    let offsets: Vec<_> = offsets.values().map(|listed| listed.offset).collect();
    assert_eq!(offsets, [0, 10, 20, 30, 40, 100]);
    assert_eq!(
        world.mock.requested(ApiKey::ListOffsets),
        4,
        "one of three again"
    );
}

#[test]
fn broker_configs_are_requested_from_that_broker() {
    let mut world = world(MockCluster::new(&[1, 2], 1));
    let resources = vec![
        ConfigResource::Broker(NodeId(1)),
        ConfigResource::Broker(NodeId(2)),
        ConfigResource::Topic(TopicName::new("t")),
    ];
    let call = AdminCall::DescribeConfigs { resources };
    let AdminResult::Configs(configs) = call_result(&mut world, call) else {
        panic!("unexpected response");
    };
    assert_eq!(configs.len(), 3);
    for id in [1, 2] {
        let entries = &configs[&ConfigResource::Broker(NodeId(id))];
        let value = entries.as_ref().unwrap()[0].value.clone();
        assert_eq!(value, Some(id.to_string()));
    }
}

#[test]
fn read_is_hedged_when_a_broker_is_unresponsive() {
    for seed in 0..5 {
        let mut mock = MockCluster::new(&[1, 2], 1);
        let silence = (ApiKey::DescribeConfigs, InjectedFault::DoSilently);
        mock.faults.push_back(silence);
        let client = ClientConfig::new(mock.bootstrap(), "test", seed);
        let mut world = World::new(Admin::new(client, 2_000), mock);
        let resources = vec![ConfigResource::Topic(TopicName::new("t"))];
        let call = AdminCall::DescribeConfigs { resources };
        assert!(matches!(
            call_result(&mut world, call),
            AdminResult::Configs(_)
        ));
        let requested = world.mock.requests.iter();
        let requested = requested.filter(|(_, r)| r.header.api == ApiKey::DescribeConfigs);
        let requested: Vec<_> = requested.map(|(node, _)| node.0).collect();
        assert!(requested == [1, 2] || requested == [2, 1], "{requested:?}");
    }
}

#[test]
fn mutation_is_not_hedged() {
    let mut mock = MockCluster::new(&[1, 2], 1);
    mock.faults
        .push_back((ApiKey::CreateTopics, InjectedFault::DoSilently));
    let client = ClientConfig::new(mock.bootstrap(), "test", 1);
    let mut world = World::new(Admin::new(client, 10_000), mock);
    let now = world.now();
    world.machine.call(now, create("new"));
    world.run_for(11_000);
    let event = world.events.pop().unwrap();
    assert_eq!(
        (event.result, event.repeats),
        (Err(RequestError::TimedOut(None)), 1)
    );
    assert_eq!(world.mock.requested(ApiKey::CreateTopics), 1);
}

#[test]
fn mutation_goes_to_another_broker_when_the_controller_is_unreachable() {
    let mut mock = MockCluster::new(&[1, 2], 1);
    mock.silent = vec![1];
    // The client looks for the controller only after NOT_CONTROLLER.
    let rejection = InjectedFault::Reject(ErrorCode::NotController);
    mock.faults.push_back((ApiKey::CreateTopics, rejection));
    let mut world = world(mock);
    let created = call_result(&mut world, create("new"));
    assert!(matches!(created, AdminResult::Created(_)));
    assert_eq!(world.mock.requested(ApiKey::CreateTopics), 2);
}

#[test]
fn topics_are_described_with_their_errors_and_never_created() {
    let mut world = world(MockCluster::new(&[1], 2));
    let topics = Some(vec![TopicName::new("t"), TopicName::new("nowhere")]);
    let call = AdminCall::DescribeTopics { topics };
    let AdminResult::Cluster(cluster) = call_result(&mut world, call) else {
        panic!("unexpected response");
    };
    let known = cluster.topic(&TopicName::new("t")).unwrap();
    assert_eq!((known.error, known.partitions.len()), (ErrorCode::None, 2));
    let unknown = cluster.topic(&TopicName::new("nowhere")).unwrap();
    assert_eq!(unknown.error, ErrorCode::UnknownTopicOrPartition);
}

#[test]
fn what_an_old_broker_cannot_do_is_named() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.caps.insert(ApiKey::CreateTopics.key(), 3);
    let mut world = world(mock);
    let now = world.now();
    world.machine.call(now, create("new"));
    world.run_for(1_000);
    let result = world.events.pop().unwrap().result;
    let error = RequestError::Unsupported(ApiKey::CreateTopics);
    assert_eq!(result, Err(error), "defaults of the broker need version 4");
}

#[test]
fn call_ends_after_its_time() {
    let mut mock = MockCluster::new(&[1], 1);
    mock.down.push(1);
    let mut world = world(mock);
    let now = world.now();
    world.machine.call(now, create("new"));
    world.run_for(59_000);
    assert!(world.events.is_empty());
    world.run_for(2_000);
    let result = world.events.pop().unwrap().result;
    assert!(matches!(result, Err(RequestError::TimedOut(_))));
}
