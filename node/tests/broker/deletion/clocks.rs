//! The wall clocks of a minority of the nodes are wrong, or all clocks jump together.

use std::{ops::Range, time::Instant};

use seedlog_test_support::{
    data::now_ms,
    node::Separate,
    paths::temp_dir,
    preload::Clock,
    raw::{Batch, Connection},
    status::{Status, assert_ready},
    trio::metadata_of,
};

use super::{NODES, Nodes, SETTINGS, restart, single_node, trio};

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
    nodes.await_warning("clock", &[&format!("clock of node {follower} is")], || {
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
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn disks_stay_bounded_while_one_clock_is_ahead() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    let clock = Clock::install(trio.site_mut(2));
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 3, ONE_HOUR);
    let [jumped, started] =
        ["jumped", "started"].map(|name| nodes.create(name, 3, "retention.ms=300"));
    nodes.produce(orders, 0..300, 0);
    let assert_retention = |nodes: Nodes<'_>, events| {
        nodes.elect(2, orders);
        nodes.elect(2, events);
        nodes.assert_bounded(events, 0);
        nodes.await_warning("clock", &["clock of node 2 is"], || {
            nodes.assert_holds(orders, 0..300);
            nodes.assert_on_disk(orders);
        });
    };

    clock.set(72);
    assert_retention(nodes, jumped);
    // The new process sees no jump, so only the other nodes contradict its clock.
    restart(&mut trio, 2);
    assert_retention(Nodes::of(&trio), started);
}

/// As on Kafka, the node's own clock must agree before it deletes a record.
#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn clock_that_is_behind_delays_expiry_on_its_node_until_it_is_corrected() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    let clock = Clock::install(trio.site_mut(2));
    trio.start(&NODES);
    let orders = Nodes::of(&trio).create("orders", 3, ONE_HOUR);
    // Produces to a topic that node 2 leads, which takes the majority's time for its timestamps.
    let assert_delayed = |nodes: Nodes<'_>, name, offsets: Range<i64>| {
        let events = nodes.create(name, 1, "retention.ms=300");
        nodes.run(&format!("topic reassign {name} -p 0 --replicas 2,1,3"));
        nodes.elect(2, events);
        nodes.elect(2, orders);
        nodes.await_warning("clock", &["clock of node 2 is"], || {});
        nodes.produce(orders, offsets.clone(), 0);
        nodes.produce(events, 0..300, 1_000);
        nodes.await_retention();
        nodes.assert_holds(events, 0..300);
        nodes.assert_holds(orders, 0..offsets.end);
        events
    };

    clock.set(-72);
    let jumped = assert_delayed(Nodes::of(&trio), "jumped", 0..300);
    // The new process sees no jump, so only the other nodes contradict its clock.
    restart(&mut trio, 2);
    let started = assert_delayed(Nodes::of(&trio), "started", 300..600);

    clock.set(0);
    let nodes = Nodes::of(&trio);
    nodes.await_deleted(jumped, 300);
    nodes.await_deleted(started, 300);
    nodes.await_healthy(&[]);
    nodes.assert_holds(orders, 0..600);
    nodes.assert_on_disk(orders);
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
    nodes.await_warning("clock_jumped", &["clock of node 1 jumped"], || {
        nodes.assert_holds(orders, 0..1000);
    });
    clock.set(0);
    nodes.await_healthy(&[]);
    nodes.await_retention();
    nodes.assert_holds(orders, 0..1000);
}

/// As after the sleep of a laptop that runs the nodes and the producer.
#[test]
fn every_record_is_accepted_and_stamped_on_time_after_all_clocks_step_ahead() {
    const HOURS: i64 = 8;
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    let clocks = NODES.map(|id| Clock::install(trio.site_mut(id)));
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let orders = nodes.create("orders", 3, ONE_HOUR);
    nodes.create("events", 3, ONE_HOUR);
    nodes.create("stamped", 3, "message.timestamp.type=LogAppendTime");
    nodes.produce(orders, 0..300, 0);
    nodes.await_healthy(&[]);

    clocks.iter().for_each(|clock| clock.set(HOURS));
    let stepped_ms = now_ms() + HOURS * 3_600_000;
    for (_, index) in (0..60).zip((0..3).cycle()) {
        for topic in ["events", "stamped"] {
            nodes.append((topic, index), &Batch::of(&[b"x".to_vec()], stepped_ms));
        }
    }

    let metadata = metadata_of("stamped", nodes.addresses()[0]).unwrap();
    for (index, partition) in metadata.partitions {
        let leader = usize::try_from(partition.leader.unwrap()).unwrap();
        let batches = Connection::to(nodes.addresses()[leader - 1]).read_all("stamped", index, 0);
        assert!(
            batches
                .unwrap()
                .iter()
                .all(|it| it.max_timestamp() >= stepped_ms)
        );
    }
    // The jump may still be a mistake, so it deletes nothing yet.
    Status::await_passed(nodes.addresses()[0], &[]);
    nodes.await_warning("clock_jumped", &["jumped ahead 8 hours"], || {
        nodes.assert_holds(orders, 0..300);
    });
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

/// They are a majority of the voters, and a minority of all nodes.
fn two_controllers_restart_with_wrong_clocks(hours: i64) {
    let dir = temp_dir();
    let settings = format!("{SETTINGS}min.insync.replicas=2");
    let mut cluster = Separate::new(dir.path(), 3, &settings);
    let clocks = [0, 1].map(|index| Clock::install(&mut cluster.controllers[index].site));
    cluster.start();
    let nodes = Nodes::brokers_of(&cluster);
    let orders = nodes.create("orders", 1, "retention.ms=21600000");
    let stamped = nodes.create("stamped", 1, "message.timestamp.type=LogAppendTime");
    let events = nodes.create("events", 1, "retention.ms=300");
    nodes.produce(orders, 0..1000, 0);

    for (controller, clock) in cluster.controllers.iter_mut().zip(&clocks) {
        assert!(controller.stop().success());
        clock.set(hours);
        controller.start();
    }
    let nodes = Nodes::brokers_of(&cluster);
    let blames = |status: &Status, id| status.has_line(&[&format!("clock of node {id} ")]);
    Status::poll("both wrong clocks", nodes.addresses()[0], &[], |status| {
        nodes.assert_holds(orders, 0..1000);
        let blamed = [1, 2, 3, 11, 12, 13]
            .into_iter()
            .filter(|id| blames(&status, *id));
        (!status.passed && blamed.eq([11, 12])).then_some(())
    });
    nodes.await_retention();
    nodes.produce(orders, 1000..1100, 0);
    nodes.assert_holds(orders, 0..1100);
    nodes.assert_on_disk(orders);
    nodes.assert_bounded(events, 0);
    nodes.produce(stamped, 0..100, 0);
    let metadata = metadata_of("stamped", nodes.addresses()[0]).unwrap();
    let leader = usize::try_from(metadata.partitions[&0].leader.unwrap()).unwrap();
    let batches = Connection::to(nodes.addresses()[leader - 1]).read_all("stamped", 0, 0);
    assert!(batches.unwrap()[0].max_timestamp().abs_diff(now_ms()) < 60_000);
    assert_ready(
        cluster
            .brokers
            .iter()
            .chain(&cluster.controllers)
            .map(|node| &node.site),
    );

    clocks.iter().for_each(|clock| clock.set(0));
    nodes.await_healthy(&[]);
    nodes.await_retention();
    nodes.assert_holds(orders, 0..1100);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn records_outlast_two_controllers_whose_clocks_are_ahead() {
    two_controllers_restart_with_wrong_clocks(8);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn writes_go_on_beside_two_controllers_whose_clocks_are_behind() {
    two_controllers_restart_with_wrong_clocks(-2);
}
