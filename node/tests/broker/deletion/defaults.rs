//! Brokers whose static defaults differ.

use seedlog_test_support::{
    node::Separate,
    paths::temp_dir,
    status::{Status, assert_ready},
};

use super::{HOUR_MS, NODES, Nodes, SETTINGS, restart, trio};

const MONTH_MS: i64 = 30 * 24 * HOUR_MS;
const FOREVER: &str = "log.retention.hours=-1\n";

#[test]
fn broker_that_joins_with_a_shorter_default_deletes_nothing() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), FOREVER);
    trio.start(&NODES);
    let orders = Nodes::of(&trio).create("orders", 8, "");
    Nodes::of(&trio).produce(orders, 0..100, MONTH_MS);
    Nodes::of(&trio).await_retention();

    let fourth = trio.add_broker();
    trio.site(fourth).unset("log.retention.hours");
    trio.start(&[fourth]);
    let nodes = Nodes::of(&trio);
    nodes.run("cluster rebalance");
    nodes.elect(4, orders);
    nodes.await_warning(
        "defaults_differ",
        &["retention.ms", "brokers 1,2,3", "broker 4"],
        || {
            nodes.assert_holds(orders, 0..100);
        },
    );
    nodes.assert_on_disk(orders);
    nodes.await_healthy(&["--rolling"]);

    trio.site(fourth).configure(FOREVER);
    restart(&mut trio, fourth);
    Nodes::of(&trio).await_healthy(&[]);
    Nodes::of(&trio).assert_holds(orders, 0..100);
}

#[test]
#[ignore = "slow: .ci/long slow-tests"]
fn shorter_default_applies_once_the_last_broker_has_it() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), FOREVER);
    trio.start(&NODES);
    let nodes = Nodes::of(&trio);
    let [orders, later] = ["orders", "later"].map(|name| nodes.create(name, 3, ""));
    nodes.produce(orders, 0..200, MONTH_MS);
    nodes.produce(orders, 200..300, 0);

    for id in NODES {
        trio.site(id).configure("log.retention.hours=1");
        restart(&mut trio, id);
        let nodes = Nodes::of(&trio);
        nodes.elect(id.try_into().unwrap(), orders);
        if id < 3 {
            nodes.await_warning("defaults_differ", &["retention.ms"], || {
                nodes.assert_holds(orders, 0..300);
            });
        }
        nodes.await_healthy(&["--rolling"]);
    }
    let nodes = Nodes::of(&trio);
    nodes.await_deleted(orders, 200);
    nodes.assert_bounded(later, MONTH_MS);
    nodes.assert_holds(orders, 200..300);
    nodes.await_healthy(&[]);
}

#[test]
fn disks_stay_bounded_while_a_follower_is_down() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "log.retention.ms=300\n");
    trio.start(&NODES);
    let events = Nodes::of(&trio).create("events", 3, "");
    Nodes::of(&trio).await_healthy(&[]);

    assert!(trio.stop(3).success());
    Nodes::of(&trio).assert_bounded(events, 0);
    trio.start(&[3]);
    let nodes = Nodes::of(&trio);
    nodes.await_healthy(&[]);
    nodes.await_deleted(events, 900);
    nodes.assert_holds(events, 900..900);
}

#[test]
fn min_isr_that_only_some_brokers_have_fails_the_check() {
    let dir = temp_dir();
    let mut cluster = Separate::new(dir.path(), 1, SETTINGS);
    cluster.start();
    let broker = &mut cluster.brokers[0];
    broker.site.configure("min.insync.replicas=3");
    assert!(broker.stop().success());
    broker.start();
    let nodes = Nodes::brokers_of(&cluster);
    nodes.create("orders", 1, "");
    let remedy = "config set min.insync.replicas=3";
    Status::await_failed(nodes.addresses()[0], &[], &["but 2 applies", remedy]);
    assert_ready(nodes.0.iter().copied());

    nodes.run(remedy);
    nodes.await_healthy(&[]);
}
