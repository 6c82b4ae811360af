//! A cluster forms, replicates and outlasts a broker.

use super::*;

#[test]
fn three_empty_directories_become_a_cluster_that_replicates() {
    let mut net = Net::new(3);
    net.await_ready();
    let created = net.create(0, "orders");
    assert_eq!(created.topics[0].error_code, 0, "{created:?}");
    net.run(1_000, |_| false);
    assert_eq!(net.produce(0, "orders", "one"), 0);
    assert_eq!(net.produce(1, "orders", "two"), 1);
    net.run(2_000, |_| false);
    for node in &net.nodes {
        let probe = node.broker.as_ref().unwrap().probe();
        let partition = &probe.partitions[0];
        assert_eq!(partition.end, 2, "{partition:?}");
        assert_eq!(partition.high_watermark, 2, "{partition:?}");
    }
}

#[test]
fn cluster_goes_on_without_any_one_of_its_brokers() {
    for victim in 0..3 {
        let mut net = Net::new(3);
        net.await_ready();
        net.create(0, "orders");
        net.run(1_000, |_| false);
        assert_eq!(net.produce(0, "orders", "one"), 0);
        net.kill(victim);
        let via = (victim + 1) % 3;
        // A Produce that timed out may still be in the log.
        let second = net.produce(via, "orders", "two");
        assert!(second >= 1, "without {victim}");
        net.start(victim);
        net.nodes[victim].events.clear();
        let ready = net.run(60_000, |net| net.is_ready(victim));
        assert!(ready, "{:?}", net.nodes[victim].events);
        assert!(net.produce(victim, "orders", "three") > second);
        net.run(5_000, |_| false);
        let response = net.describe(via, "orders");
        let partition = &response.topics[0].partitions[0];
        assert_eq!(partition.isr_nodes.len(), 3, "{response:?}");
    }
}

/// Cluster seed 0xb80ed.
#[test]
fn forwarded_request_leaves_a_half_open_connection_after_the_socket_timeout() {
    let mut net = Net::new(3);
    let name = "controller.socket.timeout.ms".to_owned();
    net.properties.insert(name, "3000".to_owned());
    for at in 0..3 {
        net.kill(at);
        net.start(at);
    }
    net.await_ready();
    let cluster = net.nodes[0].broker.as_ref().unwrap().cluster.as_ref();
    let at = usize::from(cluster.unwrap().raft().leader_id() == Some(node_id(0)));
    let before = net.nodes[at].links.clone();
    assert_eq!(net.create(at, "first").topics[0].error_code, 0);
    // The connection that forwarding opened now drops everything. Heartbeats have their own.
    let links = &mut net.nodes[at].links;
    links.retain(|connection, _| before.contains_key(connection));
    let since = net.now.instant;
    assert_eq!(net.create(at, "second").topics[0].error_code, 0);
    let waited = net.now.instant.since(since).as_millis();
    assert!((3_000..4_000).contains(&waited), "{waited} ms");
}
