//! Topic names that differ only in case, on a file system that ignores it.

use std::fs;

use seedlog_test_support::{
    paths::temp_dir, preload::ignore_case, status::assert_ready, tiering::shell,
};

use super::{NODES, Nodes, Topic, restart, single_node, trio};

/// Fills `Orders`, and tries to create and to delete `orders`.
fn collide(nodes: &Nodes<'_>) -> Topic {
    let upper = nodes.create("Orders", 1, "");
    nodes.produce(upper, 0..300, 0);
    let site = nodes.0[0];
    let run = |line: &str| shell(site, site.address(), &format!("seedlog {line}"));

    let replicas = nodes.0.len();
    let created = run(&format!(
        "topic create orders --replication-factor {replicas}"
    ));
    nodes.await_retention();
    nodes.assert_holds(upper, 0..300);
    let deleted = run("topic delete orders");
    nodes.await_retention();
    nodes.produce(upper, 300..400, 0);
    assert_untouched(nodes, upper);

    let error = created.unwrap_err();
    assert!(
        error.contains("Orders") && error.contains("case"),
        "{error}"
    );
    deleted.unwrap_err();
    upper
}

fn assert_untouched(nodes: &Nodes<'_>, topic: Topic) {
    nodes.await_healthy(&[]);
    assert_ready(nodes.0.iter().copied());
    nodes.assert_holds(topic, 0..400);
    nodes.assert_on_disk(topic);
}

#[test]
fn name_in_another_case_leaves_the_only_replica_untouched() {
    let dir = temp_dir();
    let mut site = single_node(dir.path(), "");
    ignore_case(&mut site);
    let (process, nodes) = (site.start(), Nodes(vec![&site]));
    let upper = collide(&nodes);

    assert!(process.stop().success());
    let _process = site.start();
    assert_untouched(&nodes, upper);
}

#[test]
fn name_in_another_case_leaves_three_replicas_untouched() {
    let dir = temp_dir();
    let mut trio = trio(dir.path(), "");
    for id in NODES {
        ignore_case(trio.site_mut(id));
    }
    trio.start(&NODES);
    let upper = collide(&Nodes::of(&trio));

    restart(&mut trio, 1);
    assert_untouched(&Nodes::of(&trio), upper);
}

#[test]
fn deleting_a_topic_without_a_directory_spares_that_of_its_namesake() {
    let dir = temp_dir();
    let mut site = single_node(dir.path(), "");
    let (process, nodes) = (site.start(), Nodes(vec![&site]));
    let [upper, lower] = ["Orders", "orders"].map(|name| nodes.create(name, 1, ""));
    nodes.produce(upper, 0..400, 0);
    nodes.produce(lower, 0..100, 0);
    assert!(process.stop().success());

    // A copy to such a file system keeps only one of the two.
    fs::remove_dir_all(site.partition("orders", 0)).unwrap();
    ignore_case(&mut site);
    let (_process, nodes) = (site.start(), Nodes(vec![&site]));
    nodes.await_warning(
        "names_collide",
        &["orders-0 is offline", "ignores case"],
        || {
            nodes.assert_holds(upper, 0..400);
        },
    );
    nodes.run("topic delete orders");
    nodes.await_retention();
    assert_untouched(&nodes, upper);
}
