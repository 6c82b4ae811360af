//! Three brokers: commits wait for followers, and groups move with their partition.

use super::*;
use crate::{
    broker::tests::cluster::Net,
    protocol::{
        encode_request,
        messages::{
            AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequestData,
            MetadataRequestData, MetadataRequestTopic,
        },
    },
};

/// Returns a cluster in which `g` has committed offset 5, and its coordinator.
fn cluster() -> (Net, usize) {
    let mut net = Net::new(3);
    net.await_ready();
    net.run(3_000, |_| false);
    net.create(0, "orders");
    let at = net.coordinator(0);
    net.run(100, |_| false);
    assert_eq!(net.commit(at, 5), 0);
    (net, at)
}

impl Net {
    fn coordinator(&mut self, via: usize) -> usize {
        let response = self.round_trip(via, 3, &find("g"));
        assert_eq!(response.error_code, 0, "{response:?}");
        usize::try_from(response.node_id - 1).unwrap()
    }

    fn commit(&mut self, at: usize, offset: i64) -> i16 {
        commit_error(&self.round_trip(at, 7, &commit("g", offset, 0)))
    }

    fn committed(&mut self, at: usize) -> Result<i64, i16> {
        fetched(&self.round_trip(at, 7, &fetch("g")))
    }

    /// Makes `g` stable with one member, and returns that member's heartbeat.
    fn stable_member(&mut self, at: usize) -> HeartbeatRequestData {
        let joined = self.round_trip(at, 3, &join("g"));
        let sync = SyncGroupRequestData::default()
            .with_group_id(text("g"))
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone());
        assert_eq!(self.round_trip(at, 3, &sync).error_code, 0);
        HeartbeatRequestData::default()
            .with_group_id(text("g"))
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id)
    }
}

#[test]
fn offsets_and_members_survive_a_killed_or_stopped_coordinator() {
    for end in [Net::kill, |net: &mut Net, at| net.feed(at, Call::Stop)] {
        let (mut net, old) = cluster();
        let other = (old + 1) % 3;
        assert_eq!(net.committed(other), Err(NOT_COORDINATOR));
        // The followers have not yet learnt that the member's record is committed.
        let heartbeat = net.stable_member(old);
        end(&mut net, old);
        net.run(20_000, |_| false);
        let new = net.coordinator(other);
        assert_ne!(new, old);
        assert_eq!(net.committed(new), Ok(5));
        assert_eq!(net.round_trip(new, 3, &heartbeat).error_code, 0);
    }
}

#[test]
fn unreplicated_commit_times_out_and_stays_invisible_until_it_commits() {
    let (mut net, at) = cluster();
    let followers = [(at + 1) % 3, (at + 2) % 3];
    followers.into_iter().for_each(|node| net.kill(node));
    let before = net.now.instant;
    assert_eq!(net.commit(at, 6), NOT_AVAILABLE);
    assert_eq!(net.now.instant, before.plus_millis(5_000));
    assert_eq!(net.committed(at), Err(NOT_COORDINATOR));
    followers.into_iter().for_each(|node| net.start(node));
    net.run(30_000, |_| false);
    assert_eq!(net.committed(at), Ok(6));
}

#[test]
fn shard_stops_appending_when_too_much_is_uncommitted() {
    let (mut net, at) = cluster();
    net.kill((at + 1) % 3);
    net.kill((at + 2) % 3);
    let mut request = commit("g", 6, 4_000);
    request.topics = vec![request.topics[0].clone(); 250];
    let accepted = (0..20).position(|_| {
        let before = net.now.instant;
        assert_eq!(
            commit_error(&net.round_trip(at, 7, &request)),
            NOT_AVAILABLE
        );
        net.now.instant == before
    });
    assert_eq!(
        accepted,
        Some(9),
        "each request is 1 MB, and the limit is 8 MiB"
    );
}

/// The connections of a burst's clients.
const BURST: std::ops::Range<u64> = 1_000_000..1_000_100;

/// Sends commits of 1 MB from `count` clients at once.
fn send_burst(net: &mut Net, at: usize, count: u64) {
    for client in 0..count {
        let mut request = commit("g", 6 + client.cast_signed(), 4_000);
        request.topics = vec![request.topics[0].clone(); 250];
        let frame = encode_request(7, 1, "test", &request).unwrap();
        let connection = ConnectionId(BURST.start + client);
        net.feed(
            at,
            Call::connected(connection, ([127, 0, 0, 1], 5001).into()),
        );
        net.feed(at, Call::request(connection, &frame));
    }
}

/// Returns the errors of the responses that those clients have got.
fn commit_errors(net: &Net) -> Vec<i16> {
    let decode = |frame| decode_response::<OffsetCommitRequestData>(7, frame).unwrap();
    let responses = net
        .outgoing
        .iter()
        .filter(|it| BURST.contains(&it.connection.0));
    responses
        .map(|it| commit_error(&decode(&it.bytes).1))
        .collect()
}

#[test]
fn burst_of_commits_waits_for_room_and_keeps_its_order() {
    let (mut net, at) = cluster();
    send_burst(&mut net, at, 20);
    assert!(net.run(4_000, |net| net.outgoing.len() == 20));
    assert_eq!(commit_errors(&net), [0; 20]);
    assert_eq!(net.committed(at), Ok(25));
}

#[test]
fn commit_that_waits_for_room_times_out_and_changes_nothing() {
    let (mut net, at) = cluster();
    let followers = [(at + 1) % 3, (at + 2) % 3];
    followers.into_iter().for_each(|node| net.kill(node));
    send_burst(&mut net, at, 12);
    net.run(4_999, |_| false);
    assert_eq!(commit_errors(&net), [0; 0]);
    net.run(2, |_| false);
    assert_eq!(commit_errors(&net), [NOT_AVAILABLE; 12]);

    followers.into_iter().for_each(|node| net.start(node));
    net.run(30_000, |_| false);
    assert_eq!(net.committed(at), Ok(14), "nine commits were appended");
}

#[test]
fn small_isr_rejects_writes_and_keeps_serving_heartbeats_and_reads() {
    let (mut net, at) = cluster();
    let heartbeat = net.stable_member(at);
    let config = AlterableConfig::default()
        .with_name(text("min.insync.replicas"))
        .with_value(Some(text("3")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(OFFSETS))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    assert_eq!(net.round_trip(at, 1, &request).responses[0].error_code, 0);
    net.kill((at + 1) % 3);
    net.run(20_000, |_| false);
    assert_eq!(net.commit(at, 6), NOT_AVAILABLE);
    assert_eq!(net.committed(at), Ok(5));
    assert_eq!(net.round_trip(at, 3, &heartbeat).error_code, 0);
    // The session expires, and the timer's record waits in the log.
    net.run(101_000, |_| false);
    net.start((at + 1) % 3);
    net.run(20_000, |_| false);
    assert_eq!(net.commit(at, 7), 0);
    assert!(failures(&net.nodes[at].events).is_empty());
}

#[test]
fn every_broker_creates_the_offsets_topic_with_its_own_settings() {
    for via in 0..3 {
        let mut net = Net::new(3);
        net.await_ready();
        let topic = MetadataRequestTopic::default().with_name(Some(text(OFFSETS)));
        let request = MetadataRequestData::default()
            .with_topics(Some(vec![topic]))
            .with_allow_auto_topic_creation(true);
        net.round_trip(via, 12, &request);
        net.run(1_000, |_| false);
        let topic = net.round_trip(via, 12, &request).topics.remove(0);
        assert_eq!((topic.is_internal, topic.partitions.len()), (true, 50));
    }
}

#[test]
fn resignation_fails_a_commit_that_waits_for_a_follower() {
    let (mut net, at) = cluster();
    net.power_off((at + 1) % 3);
    net.feed(at, Call::Stop);
    let log_ends = |net: &Net, node: usize| -> i64 {
        let probe = net.nodes[node].broker.as_ref().unwrap().probe();
        probe.partitions.iter().map(|partition| partition.end).sum()
    };
    assert_eq!(net.commit(at, 6), NOT_COORDINATOR);
    net.run(10, |_| false);
    assert_eq!(log_ends(&net, (at + 2) % 3), 2, "the commit was appended");
}
