//! A store that stays full, or keeps failing some requests.

use super::*;
use crate::protocol::health::ConditionKind;

impl Cluster {
    fn restart_all(&mut self) {
        (0..3).for_each(|at| self.net.kill(at));
        (0..3).for_each(|at| self.net.start(at));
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
            cluster.restart_all();
            cluster.run(30);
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
    cluster.restart_all();
    cluster.run(30);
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
    cluster.restart_all();
    cluster.run(30);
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
