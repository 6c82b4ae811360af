//! Replicas that are corrupt, missing or outdated, and checkpoints that find the disk full.

use super::{
    Call,
    cluster::Net,
    operator::{await_exit, is_clean},
    single::produce_request,
};
use crate::{
    batch::{BatchBuilder, Compression, NewRecord},
    event::Event,
    logdir::files::RECOVERY_POINT,
    protocol::{
        messages::{
            DeleteRecordsPartition, DeleteRecordsRequestData, DeleteRecordsTopic,
            DeleteTopicsRequestData,
        },
        text,
    },
    test_requests::{creatable_topic, create_topics_request, set_config_request},
};

const SEGMENT: &str = "orders-0/00000000000000000000.log";
const FREQUENT_CHECKPOINTS: (&str, &str) = ("log.flush.offset.checkpoint.interval.ms", "500");
const FREQUENT_SCRUB: (&str, &str) = ("seedlog.scrub.interval.ms", "1000");

/// Every node has a replica of `orders`.
fn cluster(nodes: usize, settings: &[(&str, &str)]) -> Net {
    let mut net = Net::configured(nodes, settings);
    net.await_ready();
    net.run(1_000, |_| false);
    create(&mut net);
    net
}

fn create(net: &mut Net) {
    let topics = vec![creatable_topic("orders", 1, net.nodes.len() as i16)];
    let response = net.round_trip(0, 7, &create_topics_request(topics, 10_000));
    assert_eq!(response.topics[0].error_code, 0);
}

fn with_records(nodes: usize, settings: &[(&str, &str)]) -> Net {
    let mut net = cluster(nodes, settings);
    for value in ["first", "second"] {
        net.produce(0, "orders", value);
    }
    net.run(2_000, |_| false);
    net
}

fn delete(net: &mut Net) {
    let request = DeleteTopicsRequestData::default().with_topic_names(vec![text("orders")]);
    let response = net.round_trip(0, 5, &request.with_timeout_ms(5_000));
    assert_eq!(response.responses[0].error_code, 0);
}

/// Returns a follower other than node 0, through which the tests send their requests.
fn follower(net: &mut Net) -> usize {
    if net.leader(0, "orders") == Some(1) {
        2
    } else {
        1
    }
}

fn isr_len(net: &mut Net) -> usize {
    net.describe(0, "orders").topics[0].partitions[0]
        .isr_nodes
        .len()
}

fn count(net: &Net, at: usize, is_wanted: fn(&Event) -> bool) -> usize {
    net.nodes[at]
        .events
        .iter()
        .filter(|it| is_wanted(it))
        .count()
}

fn has_entry(net: &Net, at: usize) -> bool {
    let content = net.nodes[at].disk.content(RECOVERY_POINT).unwrap();
    String::from_utf8_lossy(content).contains("orders")
}

fn corrupt(net: &mut Net, at: usize) {
    net.nodes[at].disk.tamper(SEGMENT, |bytes| bytes[65] ^= 1);
}

fn stop(net: &mut Net, at: usize) {
    net.nodes[at].events.clear();
    net.feed(at, Call::Stop);
    await_exit(net, vec![at]);
}

#[test]
fn replica_that_the_scrub_finds_corrupt_is_fetched_again_three_times_at_most() {
    let mut net = with_records(3, &[FREQUENT_SCRUB]);
    let at = follower(&mut net);
    for (repairs, in_sync) in [(1, 3), (2, 3), (3, 3), (3, 2)] {
        corrupt(&mut net, at);
        net.run(20_000, |_| false);
        let set_aside = count(&net, at, |it| matches!(it, Event::ReplicaSetAside { .. }));
        assert_eq!((set_aside, isr_len(&mut net)), (repairs, in_sync));
    }
}

#[test]
fn missing_log_is_reported_without_a_request_and_prevents_a_clean_shutdown() {
    let mut net = with_records(1, &[]);
    stop(&mut net, 0);
    assert!(is_clean(&net, 0));
    net.nodes[0].disk.remove("orders-0");
    net.start(0);
    net.run(5_000, |_| false);
    assert_eq!(
        count(&net, 0, |it| matches!(it, Event::PartitionOffline { .. })),
        1
    );
    let described = net.describe(0, "orders");
    assert_eq!(described.topics[0].partitions[0].offline_replicas, [1]);
    stop(&mut net, 0);
    assert!(!is_clean(&net, 0));
}

#[test]
fn election_after_an_outage_of_all_replicas_is_by_logs_and_not_unclean() {
    let mut net = with_records(3, &[]);
    (0..3).for_each(|at| net.power_off(at));
    (0..3).for_each(|at| net.start(at));
    net.run(30_000, |_| false);
    assert_eq!(net.produce(0, "orders", "third"), 2);
    assert_eq!(
        count(&net, 0, |it| matches!(
            it,
            Event::LeaderElectedByLogs { .. }
        )),
        1
    );
    assert_eq!(
        count(&net, 0, |it| matches!(
            it,
            Event::LeaderElectedUncleanly { .. }
        )),
        0
    );
}

#[test]
fn restored_follower_that_missed_a_tombstone_is_replaced_and_kept_until_it_is_in_sync() {
    let settings = [
        ("log.cleanup.policy", "compact"),
        ("log.cleaner.backoff.ms", "100"),
        ("log.cleaner.delete.retention.ms", "100"),
        ("log.cleaner.max.compaction.lag.ms", "100"),
    ];
    let mut net = cluster(3, &settings);
    net.run(1_000, |_| false);
    let (at, leader) = (follower(&mut net), net.leader(0, "orders").unwrap());
    let write = |net: &mut Net, key: &[u8], value: Option<&[u8]>| {
        let mut batch = BatchBuilder::new(Compression::None);
        let record = NewRecord::new(net.now.wall.as_millis(), Some(key), value);
        batch.append(&record).unwrap();
        let mut request = produce_request("orders", -1, &["replaced"]);
        request.topic_data[0].partition_data[0].records = Some(batch.build().unwrap());
        net.round_trip(leader, 9, &request);
        net.run(5_000, |_| false);
    };
    write(&mut net, b"deleted", Some(b"value"));
    let snapshot = net.nodes[at].disk.clone();
    write(&mut net, b"deleted", None);
    write(&mut net, b"other", Some(b"value"));
    net.kill(at);
    net.nodes[at].disk = snapshot;
    net.start(at);
    let has_old_log = |net: &Net| {
        net.nodes[at]
            .disk
            .paths()
            .iter()
            .any(|it| it.contains("-stale"))
    };
    assert!(net.run(30_000, has_old_log));
    net.run(30_000, |_| false);
    assert_eq!((isr_len(&mut net), has_old_log(&net)), (3, false));
}

#[test]
fn truncation_waits_for_a_full_disk_to_take_the_recovery_point() {
    let mut net = with_records(3, &[FREQUENT_CHECKPOINTS]);
    let leader = net.leader(0, "orders").unwrap();
    let others = [1, 2].map(|step| (leader + step) % 3);
    others.iter().for_each(|at| net.power_off(*at));
    net.round_trip(leader, 9, &produce_request("orders", 1, &["unreplicated"]));
    stop(&mut net, leader);
    others.iter().for_each(|at| net.start(*at));
    net.run(30_000, |_| false);
    assert_eq!(net.produce(others[0], "orders", "third"), 2);
    net.nodes[leader].disk.full = Some(RECOVERY_POINT);
    // No periodic checkpoint follows.
    net.properties.remove(FREQUENT_CHECKPOINTS.0);
    net.start(leader);
    net.run(15_000, |_| false);
    assert_eq!(isr_len(&mut net), 2);
    net.nodes[leader].disk.full = None;
    net.run(5_000, |_| false);
    assert_eq!(isr_len(&mut net), 3);
}

#[test]
fn recreated_topic_takes_no_record_while_a_checkpoint_has_its_predecessor() {
    let mut net = with_records(1, &[FREQUENT_CHECKPOINTS]);
    net.nodes[0].disk.full = Some(RECOVERY_POINT);
    delete(&mut net);
    create(&mut net);
    net.run(3_000, |_| false);
    let response = net.round_trip(0, 9, &produce_request("orders", -1, &["new"]));
    assert_ne!(response.responses[0].partition_responses[0].error_code, 0);
    net.nodes[0].disk.full = None;
    assert_eq!(net.produce(0, "orders", "new"), 0);
}

#[test]
fn topic_that_was_deleted_during_a_restart_leaves_the_checkpoints() {
    let mut net = with_records(3, &[]);
    stop(&mut net, 2);
    assert!(has_entry(&net, 2));
    net.run(5_000, |_| false);
    delete(&mut net);
    net.start(2);
    assert!(net.run(20_000, |net| !has_entry(net, 2)));
}

#[test]
fn broker_records_that_a_topic_is_no_longer_flushed() {
    let mut net = with_records(3, &[]);
    let before = net.nodes[0].disk.paths();
    net.round_trip(
        0,
        1,
        &set_config_request("orders", "flush.messages", "1000"),
    );
    net.produce(0, "orders", "third");
    let mut new = net.nodes[0].disk.paths();
    new.retain(|it| !before.contains(it));
    assert!(new.iter().any(|it| it.contains("unflushed")), "{new:?}");
}

/// Below level 5, the leader epoch checkpoint must record a new log start first.
#[test]
fn delete_records_is_answered_once_a_second_checkpoint_has_the_start() {
    let mut net = with_records(1, &[("seedlog.initial.metadata.version", "4")]);
    let mut topic = DeleteRecordsTopic::default().with_name(text("orders"));
    topic.partitions = vec![DeleteRecordsPartition::default().with_offset(1)];
    let request = DeleteRecordsRequestData::default().with_topics(vec![topic]);
    let since = net.now.instant;
    let response = net.round_trip(0, 2, &request.with_timeout_ms(5_000));
    let partition = &response.topics[0].partitions[0];
    assert_eq!((partition.error_code, partition.low_watermark), (0, 1));
    assert!(net.now.instant < since.plus_millis(100));
    let epochs = net.nodes[0]
        .disk
        .durable_content("orders-0/leader-epoch-checkpoint");
    assert!(epochs.unwrap().ends_with(b" 1\n"), "{epochs:?}");
}

#[test]
fn entry_of_a_topic_that_no_longer_exists_leaves_the_checkpoint_at_the_start() {
    let mut net = with_records(1, &[FREQUENT_CHECKPOINTS]);
    let outdated = net.nodes[0].disk.content(RECOVERY_POINT).unwrap().to_vec();
    delete(&mut net);
    net.run(3_000, |_| false);
    stop(&mut net, 0);
    net.nodes[0].disk.put(RECOVERY_POINT, &outdated);
    assert!(has_entry(&net, 0));
    net.properties.remove(FREQUENT_CHECKPOINTS.0);
    net.start(0);
    net.run(3_000, |_| false);
    assert!(!has_entry(&net, 0));
}

#[test]
fn missing_log_of_a_leaderless_partition_is_reported_too() {
    let mut net = Net::unstarted(3, &[]);
    net.dedicated_controllers = 1;
    (0..3).for_each(|at| net.start(at));
    net.await_ready();
    net.run(1_000, |_| false);
    let topics = vec![creatable_topic("orders", 1, 2)];
    net.round_trip(1, 7, &create_topics_request(topics, 10_000));
    net.produce(1, "orders", "first");
    net.run(2_000, |_| false);
    (1..3).for_each(|at| net.power_off(at));
    net.run(20_000, |_| false);
    net.nodes[1].disk.remove("orders-0");
    net.start(1);
    net.run(10_000, |_| false);
    let described = net.describe(1, "orders");
    assert_eq!(described.brokers[0].node_id, 2);
    assert!(
        described.topics[0].partitions[0]
            .offline_replicas
            .contains(&2)
    );
}
