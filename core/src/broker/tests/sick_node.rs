//! A follower that freezes or limps, a leader whose disk is full, and a wrong clock. All timeouts are the defaults.

use super::{
    Call,
    cluster::{CLIENT, Net},
    single::{Disk, Host, lone_broker, produce_request},
};
use crate::{
    event::Event,
    ids::NodeId,
    protocol::{
        ErrorCode, decode_response, encode_request,
        messages::{CreatableReplicaAssignment, ProduceRequestData},
        private::Carrier,
    },
    test_requests::{creatable_topic, create_topics_request, set_config_request},
    time::Timestamp,
};

/// One partition, whose leader is the active controller.
struct Cluster {
    net: Net,
    leader: usize,
    followers: [usize; 2],
    /// For how long the write in flight has waited.
    waited_ms: Option<u64>,
}

fn id(at: usize) -> i32 {
    i32::try_from(at).unwrap() + 1
}

impl Cluster {
    fn new(properties: &[(&str, &str)]) -> Self {
        Self::on(Net::configured(3, properties))
    }

    fn on(mut net: Net) -> Self {
        net.await_ready();
        net.run(1_000, |_| false);
        let is_controller = |at: &usize| {
            let cluster = &net.nodes[*at].broker.as_ref().unwrap().cluster;
            cluster.as_ref().unwrap().is_active_controller()
        };
        let leader = (0..3).find(is_controller).unwrap();
        let followers = [(leader + 1) % 3, (leader + 2) % 3];
        let mut topic = creatable_topic("orders", -1, -1);
        let replicas = [leader, followers[0], followers[1]].map(id);
        topic.assignments =
            vec![CreatableReplicaAssignment::default().with_broker_ids(replicas.into())];
        net.round_trip(leader, 7, &create_topics_request(vec![topic], 10_000));
        net.produce(leader, "orders", "first");
        Self {
            net,
            leader,
            followers,
            waited_ms: None,
        }
    }

    /// Writes one record after the other, and returns the longest wait. The `limping` nodes run for 20 ms of every 520.
    fn load(&mut self, millis: u64, limping: &[usize]) -> u64 {
        let request = produce_request("orders", -1, &["x"]).with_timeout_ms(30_000);
        let frame = encode_request(9, 0, "test", &request).unwrap();
        let mut longest_ms = 0;
        for elapsed in (0..millis).step_by(10) {
            for at in limping.iter().filter(|_| elapsed % 520 == 0) {
                self.freeze(*at, 500);
            }
            if self.waited_ms.is_none() {
                self.net.feed(self.leader, Call::request(CLIENT, &frame));
            }
            self.net.run(10, |_| false);
            let waited_ms = self.waited_ms.unwrap_or(0) + 10;
            longest_ms = longest_ms.max(waited_ms);
            let response = self.net.nodes[self.leader].responses.pop_front();
            self.waited_ms = response.is_none().then_some(waited_ms);
            if let Some(response) = response {
                let (_, response) = decode_response::<ProduceRequestData>(9, &response).unwrap();
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
            }
        }
        longest_ms
    }

    fn freeze(&mut self, at: usize, millis: u64) {
        self.net.nodes[at].frozen_until = self.net.now.instant.plus_millis(millis);
    }

    /// Returns the sizes of the ISRs that the leader has proposed.
    fn proposals(&self) -> Vec<usize> {
        let sizes = self.net.nodes[self.leader]
            .events
            .iter()
            .filter_map(|event| match event {
                Event::IsrChanging { to, .. } => Some(to.len()),
                _ => None,
            });
        sizes.collect()
    }

    fn slow_followers(&self) -> Vec<NodeId> {
        let broker = self.net.nodes[self.leader].broker.as_ref().unwrap();
        broker.slow_followers()
    }

    fn append(&mut self, at: usize, acks: i16) -> i16 {
        let response = self
            .net
            .round_trip(at, 9, &produce_request("orders", acks, &["x"]));
        response.responses[0].partition_responses[0].error_code
    }
}

#[test]
fn frozen_follower_pauses_writes_for_two_seconds_at_most_and_returns_after_its_probation() {
    let mut cluster = Cluster::new(&[]);
    let frozen = cluster.followers[0];
    cluster.freeze(frozen, 5_000);
    assert!((1_250..=2_000).contains(&cluster.load(5_000, &[])));
    assert_eq!(cluster.slow_followers(), [NodeId(id(frozen))]);
    assert!(cluster.load(12_000, &[]) <= 20);
    assert_eq!(cluster.proposals(), [2]);
    cluster.load(2_000, &[]);
    assert_eq!(
        (cluster.proposals(), cluster.slow_followers()),
        (vec![2, 3], vec![])
    );
}

#[test]
fn limping_follower_stops_delaying_writes_and_stays_out_while_it_limps() {
    let mut cluster = Cluster::new(&[]);
    let limping = [cluster.followers[1]];
    assert!(cluster.load(520 * 12, &limping) >= 400);
    assert!(cluster.load(520 * 100, &limping) <= 20);
    assert_eq!(cluster.proposals(), [2]);
    cluster.load(15_000, &[]);
    assert_eq!(cluster.proposals(), [2, 3]);
}

#[test]
fn follower_returns_despite_pauses_that_would_remove_nobody() {
    let mut cluster = Cluster::new(&[]);
    cluster.freeze(cluster.followers[0], 2_000);
    for at in (0..3).cycle().take(9) {
        cluster.load(3_000, &[]);
        if at != cluster.leader {
            cluster.freeze(at, 400);
        }
    }
    assert_eq!(cluster.proposals(), [2, 3]);
}

#[test]
fn follower_that_keeps_freezing_stays_out() {
    let mut cluster = Cluster::new(&[]);
    for _ in 0..4 {
        cluster.freeze(cluster.followers[0], 2_000);
        cluster.load(9_000, &[]);
    }
    assert_eq!(cluster.proposals(), [2]);
}

#[test]
fn follower_that_a_throttle_could_keep_out_is_not_removed_early() {
    let mut cluster = Cluster::new(&[]);
    let request = set_config_request("orders", "follower.replication.throttled.replicas", "*");
    cluster.net.round_trip(cluster.leader, 1, &request);
    cluster.freeze(cluster.followers[0], 5_000);
    assert!(cluster.load(6_000, &[]) >= 4_000);
    assert_eq!(cluster.proposals(), [0; 0]);
}

#[test]
fn slow_link_and_equally_slow_followers_remove_nobody() {
    for delays_ms in [[50, 0], [300, 300], [700, 650]] {
        let mut cluster = Cluster::new(&[("controller.quorum.fetch.timeout.ms", "20000")]);
        for (at, delay_ms) in cluster.followers.into_iter().zip(delays_ms) {
            cluster.net.nodes[at].delay_ms = delay_ms;
        }
        assert!(cluster.load(30_000, &[]) >= 100);
        assert_eq!(cluster.proposals(), [0; 0], "{delays_ms:?}");
    }
}

#[test]
fn pause_of_the_leader_removes_nobody() {
    let mut cluster = Cluster::new(&[("controller.quorum.fetch.timeout.ms", "20000")]);
    cluster.net.nodes[cluster.followers[0]].delay_ms = 30;
    for _ in 0..3 {
        cluster.load(1_030, &[]);
        cluster.freeze(cluster.leader, 3_000);
        cluster.net.run(3_000, |_| false);
    }
    cluster.load(1_000, &[]);
    assert_eq!(cluster.proposals(), [0; 0]);
}

#[test]
fn follower_stays_for_the_min_isr_for_a_second_rack_or_by_the_setting() {
    let needed = Cluster::new(&[("min.insync.replicas", "3")]);
    let off = Cluster::new(&[("seedlog.replica.stall.timeout.ms", "0")]);
    let mut racked = Cluster::new(&[]);
    racked.net.racks = &[["b", "a", "a"], ["a", "b", "a"], ["a", "a", "b"]][racked.followers[0]];
    for at in 0..3 {
        racked.net.kill(at);
        racked.net.start(at);
        racked.net.run(15_000, |_| false);
    }
    racked.leader = racked.net.leader(0, "orders").unwrap();
    assert_ne!(racked.leader, racked.followers[0]);
    for mut cluster in [needed, off, racked] {
        let before = cluster.proposals();
        cluster.freeze(cluster.followers[0], 5_000);
        assert!(cluster.load(6_000, &[]) >= 5_000);
        assert_eq!(cluster.proposals(), before);
    }
}

#[test]
fn follower_on_probation_returns_at_once_when_the_other_fails() {
    let mut cluster = Cluster::new(&[("min.insync.replicas", "1")]);
    let [limping, other] = cluster.followers;
    cluster.load(520 * 12, &[limping]);
    cluster.net.kill(other);
    cluster.load(520 * 6, &[limping]);
    assert_eq!(cluster.proposals(), [2, 2]);
}

#[test]
fn follower_on_probation_replaces_one_that_freezes_next() {
    let mut cluster = Cluster::new(&[]);
    for at in cluster.followers {
        cluster.freeze(at, 4_000);
        assert!(cluster.load(7_000, &[]) <= 2_000);
    }
    assert_eq!(cluster.proposals(), [2, 3, 2]);
}

#[test]
fn follower_with_a_full_disk_leaves_the_isr_long_before_the_lag_time() {
    let mut cluster = Cluster::new(&[]);
    cluster.net.create(cluster.leader, "idle");
    cluster.net.nodes[cluster.followers[0]].disk.full = Some("orders");
    let waited_ms = cluster.load(40_000, &[]);
    assert!(waited_ms <= 7_000, "{waited_ms}");
    assert_eq!(cluster.proposals(), [2]);
}

#[test]
fn follower_with_a_full_disk_names_it_and_is_never_called_slow() {
    use crate::protocol::health::ConditionKind::{DiskFull, SlowFollower};
    let mut cluster = Cluster::new(&[("log.dirs", "/data")]);
    let full = cluster.followers[0];
    cluster.net.nodes[full].disk.full = Some("orders");
    cluster.load(20_000, &[]);
    let expected = format!("the disk of broker {} is full (/data)", id(full));
    assert!(cluster.net.messages(full, DiskFull)[0].starts_with(&expected));
    assert_eq!(
        (cluster.proposals(), cluster.slow_followers()),
        (vec![2], vec![])
    );

    cluster.net.nodes[full].disk.full = None;
    cluster.load(12_000, &[]);
    assert_eq!(cluster.net.messages(full, DiskFull), [""; 0]);
    assert_eq!(cluster.proposals(), [2, 3]);
    let blames = |event: &Event| matches!(event, Event::ConditionBegan(condition) if condition.kind == SlowFollower);
    assert!(!cluster.net.nodes[cluster.leader].events.iter().any(blames));

    cluster.freeze(full, 3_000);
    cluster.load(3_000, &[]);
    assert_eq!(cluster.slow_followers(), [NodeId(id(full))]);
}

#[test]
fn leader_with_a_full_disk_hands_over_with_all_its_records_and_the_last_replica_stays() {
    let mut cluster = Cluster::new(&[("min.insync.replicas", "1")]);
    let (full, storage_error) = (cluster.leader, ErrorCode::KafkaStorageError.code());
    cluster.freeze(cluster.followers[0], 500);
    assert_eq!(cluster.append(full, 1), 0);
    cluster.net.nodes[full].disk.full = Some("orders");
    assert_eq!(cluster.append(full, -1), storage_error);
    cluster.net.run(1_000, |_| false);
    cluster.leader = cluster.net.leader(full, "orders").unwrap();
    assert_ne!(cluster.leader, full);
    assert_eq!(cluster.net.produce(full, "orders", "third"), 2);
    assert!(cluster.load(10_000, &[]) <= 20);

    for node in &mut cluster.net.nodes {
        node.disk.full = Some("orders");
    }
    let mut leaders = vec![cluster.leader];
    for _ in 0..25 {
        let leader = cluster.net.leader(full, "orders").unwrap();
        assert_eq!(cluster.append(leader, 1), storage_error);
        leaders.push(leader);
        cluster.net.run(1_000, |_| false);
    }
    leaders.dedup();
    assert!(leaders.len() <= 3, "{leaders:?}");
}

#[test]
fn frozen_follower_keeps_no_completed_request_in_memory() {
    let mut cluster = Cluster::new(&[]);
    cluster.freeze(cluster.followers[0], 1_000);
    let request = produce_request("orders", 1, &[&"x".repeat(16_000)]);
    let frame = encode_request(9, 0, "test", &request).unwrap();
    cluster
        .net
        .feed(cluster.leader, Call::request(CLIENT, &frame));
    cluster.net.run(100, |_| false);
    assert_eq!(cluster.net.nodes[cluster.leader].responses.len(), 1);
    assert!(frame.is_unique());
}

/// Seed 0x8a00bb: the node believed such a clock, and expired offsets by it.
#[test]
fn clock_that_jumps_while_the_log_directory_is_read_is_not_believed() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    (host.broker, host.disk) = (lone_broker(host.now, 2, &[]), Disk::default());
    let started = host.now.wall;
    host.now.wall = Timestamp::from_millis(started.as_millis() + 30 * 86_400_000);
    host.handle(Call::Timeout);
    assert!(host.broker.is_ready());
    let clock = &host.broker.cluster.as_ref().unwrap().agreement.clock;
    assert_eq!(clock.expiry_time(host.now.instant), started);
}

#[test]
fn controller_passes_on_no_condition_of_a_fenced_broker() {
    use crate::protocol::{
        health::{ConditionKind::DiskFull, HealthReport},
        messages::{DescribeQuorumRequestData, describe_quorum_request::TopicData},
        text,
    };
    let mut cluster = Cluster::new(&[]);
    let raft = cluster.net.nodes[0].broker.as_ref().unwrap().probe().quorum;
    let controller = usize::try_from(raft.leader.unwrap().0 - 1).unwrap();
    let full = cluster
        .followers
        .into_iter()
        .find(|it| *it != controller)
        .unwrap();
    let is_passed_on = |net: &mut Net| {
        let topic = TopicData::default()
            .with_topic_name(text("__cluster_metadata"))
            .with_partitions(vec![Default::default()]);
        let request = DescribeQuorumRequestData::default().with_topics(vec![topic]);
        let report = net
            .round_trip(controller, 2, &request)
            .payload::<HealthReport>();
        report
            .unwrap_or_default()
            .conditions
            .iter()
            .any(|it| it.kind == DiskFull)
    };
    cluster.net.nodes[full].disk.full = Some("orders");
    cluster.load(20_000, &[]);
    // The last write is answered first.
    cluster.net.run(1_000, |_| false);
    assert!(is_passed_on(&mut cluster.net));
    cluster.net.kill(full);
    cluster.net.run(15_000, |_| false);
    assert!(!is_passed_on(&mut cluster.net));
}
