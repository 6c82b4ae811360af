//! One node's wall clock is wrong.

use std::time::Instant;

use seedlog_test_support::{paths::temp_dir, preload::Clock, trio::metadata_of};

use super::{NODES, Nodes, restart, single_node, trio};

const ONE_HOUR: &str = "retention.ms=3600000";

#[test]
fn follower_whose_clock_was_ahead_leads_with_every_record() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    let clocks = NODES.map(|id| Clock::install(trio.site_mut(id)));
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 1, ONE_HOUR);
    nodes.produce(orders, 0..1000, 0);
    let metadata = metadata_of("orders", trio.addresses()[0]).unwrap();
    let [leader, follower, other] = metadata.partitions[&0].replicas[..] else {
        panic!("three replicas");
    };
    assert!(nodes.leads(leader, orders));

    let clock = &clocks[usize::try_from(follower).unwrap() - 1];
    clock.set(6);
    nodes.await_warning("clock", &[&format!("clock of node {follower}")], || {
        nodes.assert_on_disk(orders);
    });
    clock.set(0);
    nodes.run(&format!(
        "topic reassign orders -p 0 --replicas {follower},{leader},{other}"
    ));
    nodes.elect(follower, orders);
    nodes.await_healthy(&[]);
    nodes.await_retention();
    nodes.assert_holds(orders, 0..1000);
}

/// Node 2 leads one partition of each topic, and follows in two.
fn retention_follows_the_true_time(hours: i64) {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    let clock = Clock::install(trio.site_mut(2));
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 3, ONE_HOUR);
    // A leader whose clock is behind would reject the producer's timestamps.
    let configs = "retention.ms=300 message.timestamp.after.max.ms=9223372036854775807";
    let [jumped, started] = ["jumped", "started"].map(|it| nodes.create(it, 3, configs));
    nodes.produce(orders, 0..300, 0);
    let assert_retention = |nodes: Nodes<'_>, events| {
        nodes.elect(2, orders);
        nodes.elect(2, events);
        nodes.assert_bounded(events, 0);
        nodes.await_warning("clock", &["clock of node 2"], || {
            nodes.assert_holds(orders, 0..300);
            nodes.assert_on_disk(orders);
        });
    };

    clock.set(hours);
    assert_retention(nodes, jumped);
    // The new process sees no jump, so only the other nodes contradict its clock.
    restart(&mut trio, 2);
    assert_retention(Nodes::of(&trio), started);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn disks_stay_bounded_while_one_clock_is_ahead() {
    retention_follows_the_true_time(72);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn disks_stay_bounded_while_one_clock_is_behind() {
    retention_follows_the_true_time(-72);
}

#[test]
fn single_node_deletes_nothing_when_its_clock_jumps_ahead() {
    let dir = temp_dir();
    let mut site = single_node(dir.path(), "");
    let clock = Clock::install(&mut site);
    let (_process, nodes) = (site.start(), Nodes(vec![&site]));
    let orders = nodes.create("orders", 1, ONE_HOUR);
    nodes.produce(orders, 0..1000, 0);

    clock.set(6);
    nodes.await_warning("clock", &["clock of node 1"], || {
        nodes.assert_holds(orders, 0..1000);
    });
    clock.set(0);
    nodes.await_healthy(&[]);
    nodes.await_retention();
    nodes.assert_holds(orders, 0..1000);
}

#[test]
fn single_node_accepts_a_jump_that_outlasts_the_wait() {
    let dir = temp_dir();
    let mut site = single_node(dir.path(), "seedlog.clock.jump.wait.ms=1000\n");
    let clock = Clock::install(&mut site);
    let (_process, nodes) = (site.start(), Nodes(vec![&site]));
    let orders = nodes.create("orders", 1, ONE_HOUR);
    nodes.produce(orders, 0..1000, 0);

    let jumped = Instant::now();
    clock.set(6);
    nodes.await_deleted(orders, 1000);
    assert!(jumped.elapsed().as_millis() >= 900, "the node did not wait");
    nodes.await_healthy(&[]);
}
