//! `/may-stop`, with real nodes. `.ci/long kubernetes` tests the chart's use of it.

use seedlog_test_support::{
    application::wait_until,
    broker::http,
    node::Node,
    paths::temp_dir,
    raw::Connection,
    shell::{column, errors, run},
    status::{HTTP, Status},
};

const QUORUM: &str = "the quorum would lose its majority";
const PARTITIONS: &str = "2 partition(s) would have too few in-sync replicas, such as orders-0";

/// Waits for a response with this status and these texts.
fn expect(node: &Node, query: &str, status: u16, texts: &[&str]) {
    wait_until(&format!("{status} and {texts:?} for {query}"), || {
        let response = http(&node.site, &format!("/may-stop{query}"));
        response.split(' ').nth(1) == Some(&status.to_string())
            && texts.iter().all(|text| response.contains(text))
    });
}

fn create(node: &Node, topic: &str, replicas: i16, min_isr: &str) {
    let configs = [("min.insync.replicas", min_isr)];
    let mut client = Connection::to(node.site.address());
    let created = client.create_replicated(topic, (2, replicas), &configs);
    assert_eq!(created.unwrap(), 0);
    Status::await_passed(node.site.address(), &[]);
}

#[test]
fn a_voter_may_stop_only_while_a_majority_stays() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 3, HTTP);
    Node::start_together(&mut nodes);
    expect(&nodes[0], "", 200, &["may stop\nbrokers: 1,2,3\n"]);
    expect(&nodes[0], "?without=3", 503, &[QUORUM, "stopping: 3\n"]);
    expect(&nodes[0], "?without=three", 400, &["without=ID"]);

    nodes[1].kill();
    // At once: the metadata may still show the dead broker as unfenced.
    assert!(!http(&nodes[0].site, "/may-stop").contains("may stop"));
    expect(&nodes[0], "", 503, &[QUORUM, "stopping: 2\n"]);
    nodes[1].start();
    expect(&nodes[0], "", 200, &[]);

    nodes[1].kill();
    nodes[2].kill();
    expect(&nodes[0], "", 503, &["no quorum leader"]);
}

#[test]
fn a_replica_may_stop_only_while_the_minimum_isr_stays() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 5, HTTP);
    Node::start_together(&mut nodes);
    Status::await_passed(nodes[0].site.address(), &[]);
    expect(&nodes[0], "?without=5", 200, &["brokers: 1,2,3,4,5"]);

    // No wait can save these two.
    create(&nodes[0], "single", 1, "1");
    create(&nodes[0], "strict", 5, "5");
    for node in &nodes {
        expect(node, "", 200, &[]);
    }
    expect(&nodes[0], "?without=5", 503, &["such as strict-0"]);

    // Their stop halts them all the same. Each of the two partitions of `single` is on another node.
    let halting = nodes.iter().filter(|node| {
        expect(node, "", 200, &["halts writes with acks=all: strict\n"]);
        http(&node.site, "/may-stop").contains("halts reads and writes: single\n")
    });
    assert_eq!(halting.count(), 2);
    let address = nodes[0].site.address().to_string();
    let may_stop = |ids: &str| run(&address, &format!("cluster may-stop {ids}"), b"");
    let output = may_stop("1");
    assert_eq!(output.status.code(), Some(1));
    assert!(column(&String::from_utf8_lossy(&output.stdout), "TOPIC").contains(&"strict"));
    assert!(errors(&may_stop("1,2,3")).contains(QUORUM));
    assert!(errors(&may_stop("6")).contains("no running node 6"));

    create(&nodes[0], "orders", 5, "4");
    let mut client = Connection::to(nodes[0].site.address());
    assert_eq!(client.delete_topic("strict").unwrap(), 0);
    assert!(nodes[4].stop().success());
    expect(&nodes[0], "", 503, &[PARTITIONS, "stopping: 5\n"]);
    nodes[4].start();
    expect(&nodes[0], "", 200, &[]);
}

#[test]
fn a_single_node_may_always_stop() {
    let dir = temp_dir();
    let mut nodes = Node::voters(dir.path(), 1, HTTP);
    Node::start_together(&mut nodes);
    create(&nodes[0], "orders", 1, "2");
    expect(&nodes[0], "", 200, &[]);
}
