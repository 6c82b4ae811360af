//! A cluster that looks redundant is: the replicas, min ISR and voters that it gets without a setting.

use std::{net::SocketAddr, path::Path};

use seedlog_test_support::{
    application::wait_until,
    broker::{Site, free_ports},
    features::eventually,
    node::{Node, Separate},
    paths::temp_dir,
    status::Status,
    tiering::{LATEST_TIERED, Store, offset, restore, shell},
    trio::metadata_of,
};

fn run(node: &Node, line: &str) -> String {
    shell(&node.site, node.site.address(), &format!("seedlog {line}")).expect(line)
}

/// Creates a topic without options, and returns its replicas and min ISR.
fn new_topic(node: &Node, name: &str) -> (usize, usize) {
    run(node, &format!("topic create {name}"));
    // Another broker may have taken the request, so this one can lag.
    let topic = eventually("the topic's metadata", || {
        metadata_of(name, node.site.address())
            .ok()
            .filter(|it| it.partitions.contains_key(&0))
    });
    let configs = run(node, "config list");
    let mut rows = configs.lines().map(str::split_whitespace);
    let min_isr = rows.find_map(|mut row| {
        (row.next()? == "min.insync.replicas").then(|| row.last()?.parse().ok())?
    });
    (
        topic.partitions[&0].replicas.len(),
        min_isr.expect(&configs),
    )
}

fn voters(node: &Node) -> usize {
    let list = run(node, "voter list");
    let is_voter = |line: &&str| line.contains("leader") || line.contains("follower");
    list.lines().filter(is_voter).count()
}

fn restart(nodes: &mut [Node], lines: &str) {
    for node in nodes.iter_mut() {
        node.kill();
        node.site.configure(lines);
    }
    Node::start_together(nodes);
}

/// Sets up three nodes with both roles and no quorum setting. Returns the addresses of their controllers too.
fn without_quorum(dir: &Path) -> ([Node; 3], [SocketAddr; 3]) {
    let (clients, controllers) = (free_ports::<3>(), free_ports::<3>());
    let nodes = [0, 1, 2].map(|id| {
        let (client, controller) = (clients[id], controllers[id]);
        let settings = format!(
            "node.id={id}\ncontroller.listener.names=CONTROLLER\nlisteners=PLAINTEXT://{client},CONTROLLER://{controller}"
        );
        Node::new(Site::with(&dir.join(id.to_string()), client, &settings))
    });
    (nodes, controllers)
}

fn with_bootstrap_servers(dir: &Path, more: &str) -> [Node; 3] {
    let (nodes, [a, b, c]) = without_quorum(dir);
    let lines = format!("controller.quorum.bootstrap.servers={a},{b},{c}\n{more}");
    nodes.iter().for_each(|node| node.site.configure(&lines));
    nodes
}

#[test]
fn three_voters_default_to_three_replicas_and_min_isr_two() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 3, "");
    Node::start_together(&mut nodes);
    assert_eq!(new_topic(&nodes[0], "first"), (3, 2));

    restart(&mut nodes, "default.replication.factor=2");
    assert_eq!(new_topic(&nodes[0], "second"), (2, 2));
}

#[test]
fn three_brokers_of_a_separate_controller_choose_by_their_files() {
    for (in_brokers, expected) in [
        ("", (3, 2)),
        ("default.replication.factor=2", (2, 1)),
        ("min.insync.replicas=1", (3, 1)),
        ("min.insync.replicas=3", (3, 3)),
    ] {
        let dir = temp_dir();
        let mut cluster = Separate::new(dir.path(), 1, "");
        for broker in &cluster.brokers {
            broker.site.configure(in_brokers);
        }
        cluster.start();
        let found = new_topic(&cluster.brokers[0], "orders");
        assert_eq!(found, expected, "{in_brokers}");
    }
}

#[test]
fn three_controllers_with_one_broker_create_topics() {
    let dir = temp_dir();
    let mut cluster = Separate::new(dir.path(), 3, "");
    Node::start_together(&mut cluster.controllers);
    cluster.brokers[0].start();
    assert_eq!(new_topic(&cluster.brokers[0], "early"), (1, 1));

    Node::start_together(&mut cluster.brokers[1..]);
    assert_eq!(new_topic(&cluster.brokers[0], "late"), (3, 2));
}

#[test]
fn third_broker_keeps_the_operators_min_isr() {
    let dir = temp_dir();
    let mut cluster = Separate::new(dir.path(), 1, "");
    Node::start_together(&mut cluster.controllers);
    cluster.brokers[0].start();
    run(&cluster.brokers[0], "config set min.insync.replicas=1");

    Node::start_together(&mut cluster.brokers[1..]);
    assert_eq!(new_topic(&cluster.brokers[0], "orders"), (3, 1));
    let log = cluster.brokers[0].site.read_log();
    assert!(!log.contains("has no effect in this release"), "{log}");
}

#[test]
fn restored_cluster_gets_its_voters_and_three_replicas() {
    let dir = temp_dir();
    let store = Store::directory(&dir.path().join("store"));
    let [mut old, mut new] = ["old", "new"].map(|name| {
        let mut nodes = with_bootstrap_servers(&dir.path().join(name), "");
        nodes.iter_mut().for_each(|it| store.attach(&mut it.site));
        nodes
    });
    Node::start_together(&mut old);
    run(
        &old[0],
        "topic create kept --config remote.storage.enable=true --config segment.ms=100",
    );
    wait_until("a backup of the topic", || {
        let produce = "echo record | seedlog produce kept";
        shell(&old[0].site, old[0].site.address(), produce).unwrap();
        offset(
            &old.each_ref().map(|it| it.site.address()),
            "kept",
            LATEST_TIERED,
        ) >= 0
    });

    restore(&new[0].site, &["kept-0"]);
    Node::start_together(&mut new);
    Status::await_passed(new[0].site.address(), &[]);
    assert_eq!(voters(&new[0]), 3);
    assert_eq!(new_topic(&new[0], "orders"), (3, 2));
}

#[test]
fn higher_min_isr_in_all_files_applies() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 3, "default.replication.factor=1");
    Node::start_together(&mut nodes);
    assert_eq!(new_topic(&nodes[0], "first"), (1, 1));

    restart(&mut nodes, "min.insync.replicas=2");
    Status::await_passed(nodes[0].site.address(), &[]);
    assert_eq!(new_topic(&nodes[0], "second"), (1, 2));
}

#[test]
fn listed_controllers_of_a_new_cluster_vote_until_they_are_removed() {
    let dir = temp_dir();
    let mut nodes = with_bootstrap_servers(dir.path(), "");
    Node::start_together(&mut nodes);
    Status::await_passed(nodes[0].site.address(), &[]);
    assert_eq!(voters(&nodes[0]), 3);
    assert_eq!(new_topic(&nodes[0], "orders"), (3, 2));
    wait_until("`voter add` to accept a voter", || {
        let add = "seedlog voter add 1 --listener CONTROLLER://localhost:1";
        shell(&nodes[0].site, nodes[0].site.address(), add)
            .is_ok_and(|it| it.contains("already a voter"))
    });

    run(&nodes[0], "voter remove 2");
    restart(&mut nodes, "");
    wait_until("the removed controller to stay out", || {
        nodes[2].site.read_log().contains("is an observer")
    });
    assert_eq!(voters(&nodes[0]), 2);
}

#[test]
fn the_check_fails_until_the_listed_controllers_vote() {
    let dir = temp_dir();
    let mut nodes = with_bootstrap_servers(dir.path(), "controller.quorum.auto.join.enable=false");
    Node::start_together(&mut nodes);
    let remedy = "controller.quorum.auto.join.enable=true";
    Status::await_failed(nodes[0].site.address(), &[], &["1 of the 3", remedy]);

    restart(&mut nodes, remedy);
    Status::await_passed(nodes[0].site.address(), &[]);
}

#[test]
fn the_check_fails_if_a_voter_list_outgrows_the_quorum() {
    let dir = temp_dir();
    let (mut nodes, [a, b, c]) = without_quorum(dir.path());
    let first = format!("controller.quorum.voters=0@{a}");
    nodes[0].site.configure(&first);
    nodes[0].start();
    nodes[0].kill();

    let all = format!("{first},1@{b},2@{c}");
    nodes.iter().for_each(|node| node.site.configure(&all));
    Node::start_together(&mut nodes);
    Status::await_failed(nodes[0].site.address(), &[], &["1 of the 3"]);
}
