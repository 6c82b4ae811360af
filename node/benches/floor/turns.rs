//! Measures how long a large broker keeps other clients waiting: the slowest ApiVersions request during each case.
//!
//! That is at least the longest turn of the event loop, and needs nothing from the binary, so earlier releases can be measured too.

use std::{fs, path::Path, thread, time::Duration};

use seedlog_core::protocol::{
    messages::{
        AlterConfigsResource, AlterableConfig, ApiVersionsRequestData,
        ConsumerGroupHeartbeatRequestData, CreatableReplicaAssignment, CreatableTopic,
        CreateTopicsRequestData, DeleteTopicsRequestData, DescribeLogDirsRequestData,
        FindCoordinatorRequestData, IncrementalAlterConfigsRequestData, MetadataRequestData,
        OffsetCommitRequestData,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
    },
    text,
};
use seedlog_test_support::node::Node;

use crate::{
    Plan,
    client::Client,
    cluster::{Cluster, binaries},
    probe, rounds,
};

const TOPICS: usize = 1_000;
const PARTITIONS_PER_TOPIC: i32 = 9;
const TOPICS_PER_REQUEST: usize = 100;
const MEMBERS: usize = 1_000;
const GROUPS: usize = 10_000;
const OFFSETS_PER_GROUP: i32 = 100;

/// Longer than the interval between two assignments of a group, and than the work that a case leaves behind.
const SETTLE: Duration = Duration::from_millis(1_500);

const CASES: [&str; 11] = [
    "Create 1,000 topics of 9 partitions, 100 at a time",
    "Two throttles on each other broker",
    "Eight keys on each other broker",
    "Two throttles on this broker",
    "A default of all topics",
    "One config on each of 1,000 topics",
    "Metadata of all topics",
    "DescribeLogDirs",
    "One of 1,000 members of 100 topics leaves",
    "The same with a regex over 1,000 topics",
    "Delete a topic with 100 offsets in each of 10,000 groups",
];

const THROTTLES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const OTHER_KEYS: [&str; 6] = [
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "log.retention.bytes",
    "log.segment.bytes",
    "log.roll.ms",
    "log.cleaner.delete.retention.ms",
    "message.max.bytes",
];

const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;

pub(crate) fn run(plan: &Plan, scratch: &Path) {
    let dir = scratch.join(format!("turns-{}", std::process::id()));
    let (names, binaries) = binaries();
    let mut samples = vec![Vec::new(); names.len()];
    for round in 1..=plan.rounds {
        for (side, binary) in binaries.iter().enumerate() {
            let sample = measure(binary, &dir.join(format!("{round}-{side}")));
            eprintln!("round {round}, {}: {sample:.0?}", names[side]);
            samples[side].push(sample);
        }
    }
    fs::remove_dir_all(&dir).unwrap();

    println!("\n| Longest wait, ms | {} |", names.join(" | "));
    println!("| --- |{}", " ---: |".repeat(names.len()));
    for (at, case) in CASES.iter().enumerate() {
        let cell = |side: &Vec<Vec<f64>>| rounds::summary(side.iter().map(|round| round[at]));
        let cells: Vec<String> = samples.iter().map(cell).collect();
        println!("| {case} | {} |", cells.join(" | "));
    }
}

/// Broker 1 of three has all partitions, those of the offsets topic too.
fn start(binary: &Path, dir: &Path) -> Cluster {
    let mut nodes = Node::voters(dir, 3, "");
    nodes.iter_mut().for_each(|node| node.site.install(binary));
    let cluster = Cluster::of(nodes);
    let mut client = cluster.connect_to(1);
    create(&mut client, &["__consumer_offsets".to_owned()], 50);
    create(&mut client, &["doomed".to_owned()], OFFSETS_PER_GROUP);
    client.call(
        3,
        &FindCoordinatorRequestData::default().with_key(text("group")),
    );
    cluster
}

/// Returns the longest wait of each of [`CASES`].
fn measure(binary: &Path, dir: &Path) -> Vec<f64> {
    let cluster = start(binary, dir);
    let mut client = cluster.connect_to(1);
    let mut results = Vec::new();
    let mut case = |work: &mut dyn FnMut(&mut Client)| {
        let ping = |client: &mut Client| drop(client.call(0, &ApiVersionsRequestData::default()));
        let probed = (cluster.address(1), Duration::from_millis(1));
        results.push(probe::slowest_ms(probed, ping, || {
            work(&mut cluster.connect_to(1));
            thread::sleep(SETTLE);
        }));
    };

    let topics: Vec<String> = (0..TOPICS).map(|at| format!("topic-{at}")).collect();
    case(&mut |client| {
        for names in topics.chunks(TOPICS_PER_REQUEST) {
            create(client, names, PARTITIONS_PER_TOPIC);
        }
    });
    for keys in [&THROTTLES[..], &[&THROTTLES[..], &OTHER_KEYS].concat()] {
        case(&mut |_| {
            for id in [2, 3] {
                configure(
                    &mut cluster.connect_to(id),
                    BROKER_RESOURCE,
                    &[id.to_string()],
                    keys,
                );
            }
        });
    }
    case(&mut |client| configure(client, BROKER_RESOURCE, &["1".to_owned()], &THROTTLES));
    case(&mut |client| {
        configure(
            client,
            BROKER_RESOURCE,
            &[String::new()],
            &["log.retention.bytes"],
        )
    });
    case(&mut |client| configure(client, TOPIC_RESOURCE, &topics, &["retention.ms"]));
    case(&mut |client| drop(client.call(9, &MetadataRequestData::default().with_topics(None))));
    case(&mut |client| {
        drop(client.call(4, &DescribeLogDirsRequestData::default().with_topics(None)))
    });

    let join = ConsumerGroupHeartbeatRequestData::default()
        .with_rebalance_timeout_ms(300_000)
        .with_topic_partitions(Some(Vec::new()));
    let names = topics[..100].iter().map(|name| text(name)).collect();
    let by_names =
        (join.clone().with_group_id(text("names"))).with_subscribed_topic_names(Some(names));
    let by_regex =
        (join.with_group_id(text("regex"))).with_subscribed_topic_regex(Some(text("topic-.*")));
    for join in [by_names, by_regex] {
        (0..MEMBERS).for_each(|member| heartbeat(&mut client, &join, member, 0));
        reassign(&mut client, &join);
        case(&mut |client| {
            heartbeat(client, &join, MEMBERS / 2, -1);
            reassign(client, &join);
        });
    }

    commit_offsets(&cluster);
    case(&mut |client| {
        let request = DeleteTopicsRequestData::default().with_topic_names(vec![text("doomed")]);
        assert_eq!(
            client.call(5, &request.with_timeout_ms(60_000)).responses[0].error_code,
            0
        );
        thread::sleep(4 * SETTLE);
    });
    results
}

fn create(client: &mut Client, names: &[String], partitions: i32) {
    let on_broker_1 = |index| {
        CreatableReplicaAssignment::default()
            .with_partition_index(index)
            .with_broker_ids(vec![1])
    };
    let topics = names.iter().map(|name| CreatableTopic {
        name: text(name),
        num_partitions: -1,
        replication_factor: -1,
        assignments: (0..partitions).map(on_broker_1).collect(),
        ..Default::default()
    });

    let request = CreateTopicsRequestData::default().with_topics(topics.collect());
    let response = client.call(5, &request.with_timeout_ms(60_000));
    assert!(
        response.topics.iter().all(|it| it.error_code == 0),
        "{:?}",
        response.topics[0]
    );
}

fn configure(client: &mut Client, kind: i8, names: &[String], keys: &[&str]) {
    let config = |key: &&str| {
        AlterableConfig::default()
            .with_name(text(key))
            .with_value(Some(text("900000000")))
    };
    let resources = names.iter().map(|name| {
        AlterConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configs(keys.iter().map(config).collect())
    });

    let request = IncrementalAlterConfigsRequestData::default().with_resources(resources.collect());
    let responses = client.call(1, &request).responses;
    assert!(
        responses.iter().all(|it| it.error_code == 0),
        "{:?}",
        responses[0]
    );
}

fn heartbeat(
    client: &mut Client,
    join: &ConsumerGroupHeartbeatRequestData,
    member: usize,
    epoch: i32,
) {
    let request = (join.clone())
        .with_member_id(text(&format!("member-{member}")))
        .with_member_epoch(epoch);
    let response = client.call(1, &request);
    assert_eq!(response.error_code, 0, "{:?}", response.error_message);
}

/// The first heartbeat after the assignment interval computes the assignment.
fn reassign(client: &mut Client, join: &ConsumerGroupHeartbeatRequestData) {
    thread::sleep(SETTLE);
    heartbeat(client, join, 0, 0);
}

fn commit_offsets(cluster: &Cluster) {
    const CONNECTIONS: usize = 16;
    let partition = |index| OffsetCommitRequestPartition::default().with_partition_index(index);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(text("doomed"))
        .with_partitions((0..OFFSETS_PER_GROUP).map(partition).collect());
    let request = &OffsetCommitRequestData::default().with_topics(vec![topic]);

    thread::scope(|scope| {
        for first in 0..CONNECTIONS {
            let mut client = cluster.connect_to(1);
            scope.spawn(move || {
                for group in (first..GROUPS).step_by(CONNECTIONS) {
                    let request = request
                        .clone()
                        .with_group_id(text(&format!("group-{group}")));
                    assert_eq!(
                        client.call(7, &request).topics[0].partitions[0].error_code,
                        0
                    );
                }
            });
        }
    });
    thread::sleep(SETTLE);
}
