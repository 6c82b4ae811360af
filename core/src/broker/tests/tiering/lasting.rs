//! A store that stays full, or keeps failing some requests.

use super::*;
use crate::{
    broker::{Call, tests::cluster::CLIENT},
    event::Event,
    protocol::{
        decode_response, encode_request,
        health::ConditionKind,
        messages::{ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic},
    },
    test_requests::set_config_request,
};

impl Cluster {
    /// Restarts all nodes beside a full store, and runs the command by which the operator says that they are no copy.
    fn restart_and_confirm(&mut self) {
        (0..3).for_each(|at| self.net.kill(at));
        (0..3).for_each(|at| self.net.start(at));
        self.run(30);
        let warning = &self.net.messages(0, ConditionKind::StoreNotOwned)[0];
        let (name, number) = warning.rsplit(' ').next().unwrap().split_once('=').unwrap();
        let request = set_config_request("", name, number);
        assert_eq!(
            self.net.round_trip(0, 1, &request).responses[0].error_code,
            0
        );
        self.run(30);
    }
}

#[test]
fn full_store_loses_its_expired_objects_also_after_a_restart() {
    // A quota may still admit the single byte of a claim.
    for (denied, restarts) in [("", false), ("", true), ("backups/", false)] {
        let mut cluster = Cluster::tiered();
        cluster.fill();
        cluster.denied_puts = Some(denied);
        if restarts {
            cluster.restart_and_confirm();
        }
        let leader = cluster.net.leader(0, "orders").unwrap();
        let before = cluster.segment_keys().len();
        cluster.alter(&[("retention.bytes", "1")]);
        cluster.run(20);
        assert!(cluster.segment_keys().len() < before, "{denied} {restarts}");
        let start = cluster.manifest().start();
        cluster.assert_readable(leader, start, 7);
        let kinds = Vec::from_iter(cluster.broker(leader).conditions().iter().map(|it| it.kind));
        assert!(
            denied.len() > 1 || kinds == [ConditionKind::StoreFailed],
            "{kinds:?}"
        );
    }
}

#[test]
fn full_store_loses_a_deleted_topic_after_a_restart() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    cluster.denied_puts = Some("");
    cluster.restart_and_confirm();
    let delete = DeleteTopicsRequestData::default().with_topic_names(vec![text("orders")]);
    cluster.net.round_trip(0, 5, &delete.with_timeout_ms(5_000));
    cluster.run(5);
    assert_eq!(cluster.segment_keys(), [""; 0]);
}

#[test]
fn disks_are_freed_after_a_restart_beside_a_full_store() {
    let mut cluster = Cluster::new(&[STORE]);
    assert_eq!(cluster.create("orders", &TIERED[..1]), 0);
    cluster.fill();
    cluster.denied_puts = Some("");
    cluster.restart_and_confirm();
    cluster.alter(&TIERED[1..]);
    cluster.run(5);
    assert_eq!((cluster.local_start(0), cluster.local_start(1)), (6, 6));
}

#[test]
fn sporadic_failures_free_the_disks_and_are_no_condition() {
    let mut cluster = Cluster::tiered();
    cluster.failing_period = Some(7);
    cluster.fill();
    assert_eq!((cluster.local_start(0), cluster.local_start(1)), (6, 6));
    for _ in 0..10 {
        cluster.run(1);
        assert_eq!(cluster.broker(0).conditions(), []);
    }
}

#[test]
fn uploads_resume_within_seconds_after_a_short_or_a_long_outage() {
    for seconds in [0, 60] {
        let mut cluster = Cluster::tiered();
        cluster.run(5);
        cluster.denied_puts = Some("segments/");
        cluster.net.produce(0, "orders", "first");
        cluster.run(2 + seconds);
        assert_eq!(cluster.segment_keys(), [""; 0]);
        cluster.denied_puts = None;
        cluster.run(4);
        assert_eq!(cluster.manifest().end(), 1, "after {seconds} s");
        let events = &cluster.net.nodes[0].events;
        assert!(events.contains(&Event::RemoteStorageRecovered));
    }
}

#[test]
fn upload_that_waits_for_a_retry_ends_when_uploads_are_turned_off() {
    let mut cluster = Cluster::new(&[STORE]);
    assert_eq!(cluster.create("orders", &TIERED[..1]), 0);
    cluster.run(5);
    cluster.denied_puts = Some("segments/");
    cluster.net.produce(0, "orders", "first");
    let has_failed = |it: &Event| matches!(it, Event::RemoteStorageFailed { .. });
    assert!((0..1_000).any(|_| {
        cluster.step(0);
        cluster.net.nodes[0].events.iter().any(has_failed)
    }));
    cluster.denied_puts = None;
    cluster.alter(&[("remote.log.copy.disable", "true")]);
    assert_eq!(cluster.segment_keys(), [""; 0]);
}

#[test]
fn lookup_by_time_outlasts_a_failed_download() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    let mut topic = ListOffsetsTopic::default().with_name(text("orders"));
    topic.partitions = vec![ListOffsetsPartition::default().with_timestamp(0)];
    let request = ListOffsetsRequestData::default().with_replica_id(-1);
    let frame = encode_request(7, 1, "test", &request.with_topics(vec![topic])).unwrap();
    cluster.net.nodes[0].responses.clear();
    cluster.is_store_down = true;
    cluster.net.feed(0, Call::request(CLIENT, &frame));
    cluster.run(1);
    cluster.is_store_down = false;
    cluster.run(2);
    let response = cluster.net.nodes[0].responses.pop_front().unwrap();
    let (_, response) = decode_response::<ListOffsetsRequestData>(7, &response).unwrap();
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (0, 0));
}

#[test]
fn marks_of_earlier_claims_leave_the_store() {
    let mut cluster = Cluster::tiered();
    cluster.fill();
    let markers = cluster
        .objects
        .keys()
        .filter(|it| it.starts_with("clusters/"));
    // Three brokers and the last few of some seventy claims.
    assert!(
        (4..12).contains(&markers.clone().count()),
        "{:#?}",
        Vec::from_iter(markers)
    );
}
