//! Constructed replicas, compared with a committed log.

use super::*;
use crate::checker::{bench::log_of_epochs, fencing::Fencing};

type Log = &'static [(i64, i64, i32)];
const WHOLE: Log = &[(0, 5, 0), (5, 10, 0)];
const SHORT: Log = &[(0, 5, 0)];
const DIVERGED: Log = &[(0, 5, 0), (5, 10, 1)];

fn show(bench: &mut Bench<Replicas>, node: usize, batches: Log, change: fn(&mut PartitionProbe)) {
    bench.on(node);
    bench.disk = Disk::new(1);
    log_of_epochs(&mut bench.disk, batches);
    let mut probe = replica(node, &[1], batches[batches.len() - 1].1);
    change(&mut probe);
    bench.probe(probe);
}

fn elect(probe: &mut PartitionProbe) {
    (probe.leads, probe.leader_epoch) = (true, Epoch(1));
}

fn admit(probe: &mut PartitionProbe) {
    (probe.isr, probe.partition_epoch) = (vec![NodeId(1), NodeId(2)], 1);
}

#[test]
fn second_replica_is_compared_with_the_committed_log() {
    type Case = (Log, fn(&mut PartitionProbe), Option<&'static str>);
    let cases: [Case; 9] = [
        (WHOLE, elect, None),
        (WHOLE, admit, None),
        (SHORT, |_| {}, None),
        (DIVERGED, |it| it.high_watermark = 5, None),
        (SHORT, elect, Some("LeaderCompleteness")),
        (DIVERGED, elect, Some("LeaderCompleteness")),
        (SHORT, admit, Some("StrongIsr")),
        (DIVERGED, |_| {}, Some("CommittedAgreement")),
        (
            &[(0, 4, 0)],
            |it| it.high_watermark = 0,
            Some("LogMatching"),
        ),
    ];
    for (batches, change, expected) in cases {
        let mut bench = Bench::of(Replicas::default(), REPLICATED);
        show(&mut bench, 0, WHOLE, |_| {});
        show(&mut bench, 1, batches, change);
        assert_eq!(bench.failed_checker(), expected, "{batches:?}");
    }
}

#[test]
fn only_a_fault_on_the_same_replica_may_take_committed_records() {
    for (node, cause, is_ok) in [
        (1, Cause::Broker, false),
        (2, Cause::Corruption, false),
        (1, Cause::Power, true),
    ] {
        let mut bench = acknowledged(Replicas::default(), REPLICATED, &[1]);
        lose_tail(&mut bench, node, cause);
        show(&mut bench, 1, SHORT, |_| {});
        assert_eq!(bench.failed_checker(), (!is_ok).then_some("TruncBelowHW"));
    }
}

/// Cluster seed 0x5e101d.
#[test]
fn restart_forgets_only_a_directory_without_its_topic_id() {
    for lacks_topic_id in [false, true] {
        let mut bench = acknowledged(Replicas::default(), REPLICATED, &[1]);
        bench.on(1);
        if lacks_topic_id {
            bench.name();
        }
        bench.node(NodeChange::Started);
        show(&mut bench, 1, SHORT, |_| {});
        assert_eq!(bench.is_ok(), lacks_topic_id);
    }
}

#[test]
fn replica_that_lost_records_leaves_the_isr_before_it_serves() {
    let mut bench = acknowledged(Replicas::default(), REPLICATED, ALL);
    lose_tail(&mut bench, 1, Cause::Power);
    for (change, expected) in [
        (NodeChange::Started, None),
        (NodeChange::Ready, Some("StrongIsr")),
    ] {
        bench.node(change);
        show(&mut bench, 1, SHORT, |_| {});
        assert_eq!(bench.failed_checker(), expected);
    }
}

#[test]
fn short_replica_leads_only_with_unclean_elections() {
    for unclean in [false, true] {
        let mut bench = Bench::of(
            Replicas::default(),
            Guarantee {
                unclean,
                ..REPLICATED
            },
        );
        show(&mut bench, 0, WHOLE, |_| {});
        show(&mut bench, 1, SHORT, |_| {});
        bench.elect(2, 1);
        show(&mut bench, 1, SHORT, elect);
        assert_eq!(
            bench.failed_checker(),
            (!unclean).then_some("UncleanExclusion")
        );
    }
}

#[test]
fn commit_needs_an_fsync_only_under_durable() {
    for durable in [false, true] {
        let mut bench = Bench::of(Replicas::default(), policy(durable, 1));
        show(&mut bench, 0, SHORT, |_| {});
        assert!(bench.is_ok(), "a new leader inherits its high watermark");
        show(&mut bench, 0, WHOLE, |_| {});
        assert_eq!(bench.failed_checker(), durable.then_some("AckHonest"));
    }
}

#[test]
fn fenced_broker_joins_no_isr() {
    for is_fenced in [false, true] {
        let mut bench = Bench::of(Replicas::default(), REPLICATED);
        commit(&mut bench, is_fenced, |it| it.isr = ids(ALL));
        assert_eq!(bench.is_ok(), !is_fenced);
    }
}

#[test]
fn epoch_has_one_leader() {
    let mut bench = Bench::of(Fencing::default(), REPLICATED);
    for (node, epoch, is_ok) in [(0, 0, true), (0, 0, true), (1, 1, true), (1, 0, false)] {
        let (partition, epoch, start) = (partition(), Epoch(epoch), 0);
        bench.on(node);
        bench.event(Event::BecameLeader {
            partition,
            epoch,
            start,
        });
        assert_eq!(bench.is_ok(), is_ok);
    }
}
