//! Stops of one node and of all, and a setting that the controllers' files lack. All timeouts are the defaults.

use super::{
    Call,
    cluster::{CLIENT, Net},
    single::produce_request,
};
use crate::{
    event::Event,
    ids::NodeId,
    protocol::{balancing::BalanceCommand, encode_request, health::ConditionKind},
    test_requests::set_config_request,
};

const MIN_ISR: &str = "min.insync.replicas";

impl Net {
    /// Returns the messages of a node's conditions of one kind.
    pub(super) fn messages(&self, at: usize, kind: ConditionKind) -> Vec<String> {
        let conditions = self.nodes[at].broker.as_ref().unwrap().conditions();
        let matching = conditions
            .into_iter()
            .filter(|condition| condition.kind == kind);
        matching.map(|condition| condition.message).collect()
    }
}

/// Three brokers with a record in `orders`. Dedicated controllers come first, and have no `min.insync.replicas`.
fn cluster(dedicated_controllers: usize) -> Net {
    let mut net = Net::unstarted(dedicated_controllers + 3, &[]);
    net.dedicated_controllers = dedicated_controllers;
    net.properties.remove(MIN_ISR);
    for at in 0..net.nodes.len() {
        if at == dedicated_controllers {
            net.properties.insert(MIN_ISR.to_owned(), "2".to_owned());
        }
        net.start(at);
    }
    net.await_ready();
    net.run(1_000, |_| false);
    net.create(dedicated_controllers, "orders");
    net.produce(dedicated_controllers, "orders", "first");
    net
}

/// Runs until `nodes` have stopped, and closes the sockets of each as it does. Returns the time that took.
pub(super) fn await_exit(net: &mut Net, mut nodes: Vec<usize>) -> u128 {
    let since = net.now.instant;
    while !nodes.is_empty() {
        let stopped = |net: &Net| nodes.iter().position(|at| net.nodes[*at].broker.is_none());
        assert!(net.run(30_000, |net| stopped(net).is_some()));
        let at = stopped(net).unwrap();
        net.kill(nodes.remove(at));
    }
    net.now.instant.since(since).as_millis()
}

pub(super) fn is_clean(net: &Net, at: usize) -> bool {
    (net.nodes[at].events).contains(&Event::CleanShutdown { found: false })
}

#[test]
fn nodes_that_all_stop_at_once_exit_cleanly_within_four_seconds() {
    for (controllers, gap_ms) in [(0, 0), (0, 3), (0, 20), (1, 0), (3, 0), (3, 3)] {
        for first in 0..3 {
            let mut net = cluster(controllers);
            let (count, leader) = (net.nodes.len(), net.leader(controllers, "orders").unwrap());
            let frame = encode_request(9, 0, "test", &produce_request("orders", -1, &["x"]));
            net.feed(leader, Call::request(CLIENT, &frame.unwrap()));
            for at in (0..count).map(|at| (at + first) % count) {
                net.feed(at, Call::Stop);
                net.run(gap_ms, |_| false);
            }
            let took_ms = await_exit(&mut net, (0..count).collect());
            assert!(
                took_ms < 4_000,
                "{took_ms} ms: {controllers} {gap_ms} {first}"
            );
            assert!((controllers..count).all(|at| is_clean(&net, at)));
        }
    }
}

#[test]
fn broker_whose_peers_were_killed_waits_for_no_handover() {
    for survivor in 0..3 {
        let mut net = cluster(0);
        net.kill((survivor + 1) % 3);
        net.kill((survivor + 2) % 3);
        net.feed(survivor, Call::Stop);
        let took_ms = await_exit(&mut net, vec![survivor]);
        assert!(took_ms < 4_000 && is_clean(&net, survivor), "{took_ms} ms");
    }
}

#[test]
fn rolling_restart_hands_over_before_each_broker_exits() {
    for controllers in [0, 3] {
        let mut net = cluster(controllers);
        for at in 0..net.nodes.len() {
            net.feed(at, Call::Stop);
            await_exit(&mut net, vec![at]);
            if at >= controllers {
                let other = controllers + (at + 1) % 3;
                let response = net.describe(other, "orders");
                let partition = &response.topics[0].partitions[0];
                let id = i32::try_from(at).unwrap() + 1;
                assert!(![id, -1].contains(&partition.leader_id), "{partition:?}");
                assert_eq!(partition.isr_nodes.len(), 2, "{partition:?}");
            }
            net.start(at);
            net.run(5_000, |_| false);
        }
    }
}

fn set_min_isr(net: &mut Net, via: usize, value: &str) {
    let request = set_config_request("", MIN_ISR, value);
    assert_eq!(net.round_trip(via, 1, &request).responses[0].error_code, 0);
    net.run(3_000, |_| false);
}

#[test]
fn min_isr_that_only_the_brokers_have_applies_once() {
    let min_isr = |net: &Net| {
        let broker = net.nodes[1].broker.as_ref().unwrap();
        broker.cluster.as_ref().unwrap().image().cluster_min_isr()
    };
    let mut net = cluster(1);
    assert_eq!(min_isr(&net), 2);

    // An operator may lower it on purpose.
    set_min_isr(&mut net, 1, "1");
    for at in 0..4 {
        net.kill(at);
        net.start(at);
    }
    net.run(20_000, |_| false);
    assert!(net.nodes[1].broker.as_ref().unwrap().is_ready());
    assert_eq!(min_isr(&net), 1);
    for at in 1..4 {
        assert_eq!(net.messages(at, ConditionKind::DefaultsDiffer), [""; 0]);
    }
}

#[test]
fn decommissioned_broker_is_unregistered_once_it_has_stopped() {
    let mut net = Net::unstarted(3, &[]);
    net.dedicated_controllers = 1;
    (0..3).for_each(|at| net.start(at));
    net.await_ready();
    let (broker, dry_run) = (NodeId(3), false);
    let request = BalanceCommand::Decommission { broker, dry_run }.to_request();
    assert_eq!(net.round_trip(1, 1, &request).error_code, 0);
    let is_gone = |net: &Net| {
        let cluster = net.nodes[1].broker.as_ref().unwrap().cluster.as_ref();
        cluster.unwrap().image().broker(broker).is_none()
    };
    assert!(!net.run(20_000, is_gone));
    net.kill(2);
    assert!(net.run(30_000, is_gone));
}
