//! A single node with a topic, a group and a transaction log becomes a cluster of three.

use std::time::Duration;

use seedlog_core::protocol::{balancing::BalanceCommand, messages as m};
use seedlog_test_support::{
    application::wait_until,
    broker::{Process, Site, free_ports},
    node::start_all,
};

use crate::{
    observe::{self, HTTP},
    raw::Connection,
    scenarios::Setting,
    starts::Records,
    trio::TOPIC,
};

const TRANSACTIONS: &str = "__transaction_state";

/// Starts a node on minimal settings, uses it, and restarts it with a controller listener. Returns two brokers for it.
fn outgrow(setting: &Setting) -> ([Site; 3], Process, Records) {
    let [first, second, third, controller] = free_ports();
    let sites = [(1, first), (2, second), (3, third)].map(|(id, address)| {
        let settings = format!("node.id={id}\nlisteners=PLAINTEXT://{address}\n{HTTP}");
        Site::with(&setting.dir.join(format!("node-{id}")), address, &settings)
    });
    let (node, records) = (sites[0].start(), Records::new(setting, &[first]));
    let mut client = Connection::to(first);
    assert_eq!(
        client
            .create_replicated(TOPIC, (6, 1), &[])
            .expect("a response"),
        0
    );
    records.produce("a");
    records.consume("group", "a");
    let find = m::FindCoordinatorRequestData::default()
        .with_key("id".to_owned().into())
        .with_key_type(1);
    wait_until("a transaction coordinator", || {
        client.call(3, &find).is_ok_and(|it| it.node_id == 1)
    });
    assert_eq!(observe::check(first), Ok(()));
    assert!(node.stop().success());

    for site in &sites {
        site.configure(&format!(
            "process.roles=broker\ncontroller.listener.names=CONTROLLER\ncontroller.quorum.voters=1@{controller}"
        ));
    }
    sites[0].configure(&format!(
        "process.roles=broker,controller\nlisteners=PLAINTEXT://{first},CONTROLLER://{controller}"
    ));
    let node = sites[0].start();
    assert_eq!(
        observe::check(first),
        Ok(()),
        "one broker can hold no more replicas"
    );
    (sites, node, records)
}

fn is_balanced(client: &mut Connection) -> bool {
    let request = m::MetadataRequestData::default().with_topics(None);
    let metadata = client.call(12, &request).expect("metadata");
    let (mut replicas, mut leaders) = ([0_usize; 3], [0_usize; 3]);
    for topic in &metadata.topics {
        let factor = if topic.is_internal { 3 } else { 1 };
        for partition in &topic.partitions {
            if (partition.replica_nodes.len(), partition.isr_nodes.len()) != (factor, factor) {
                return false;
            }
            leaders[partition.replica_nodes[0] as usize - 1] += 1;
            for id in &partition.replica_nodes {
                replicas[*id as usize - 1] += 1;
            }
        }
    }
    let is_even = |counts: [usize; 3]| {
        counts
            .iter()
            .all(|one| counts.iter().all(|other| one.abs_diff(*other) <= 1))
    };
    metadata.topics.len() == 3 && is_even(replicas) && is_even(leaders)
}

fn transaction_min_isr(client: &mut Connection) -> Option<String> {
    let resource = m::DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(TRANSACTIONS.to_owned().into())
        .with_configuration_keys(Some(vec!["min.insync.replicas".to_owned().into()]));
    let request = m::DescribeConfigsRequestData::default().with_resources(vec![resource]);
    let response = client.call(4, &request).ok()?;
    Some(
        response
            .results
            .first()?
            .configs
            .first()?
            .value
            .as_ref()?
            .to_string(),
    )
}

pub(crate) fn from_one_node(setting: &Setting) -> String {
    let (sites, _node, records) = outgrow(setting);
    let mut client = Connection::to(sites[0].address());
    assert_eq!(transaction_min_isr(&mut client).as_deref(), Some("1"));
    // The moves cannot finish at this rate, so the state in between can be seen.
    client.configure_brokers("seedlog.balance.throttled.rate", "1");
    let _brokers = start_all([&sites[1], &sites[2]], Duration::from_mins(2));
    let status =
        observe::check(sites[0].address()).expect_err("the internal topics have one replica");
    assert!(
        status.contains("below their configured replication factor"),
        "{status}"
    );
    assert!(observe::gauge(&sites[0], "cluster_internal_partitions_to_grow") > 0);
    assert!(observe::http(&sites[0], "/").contains("Internal topics have fewer replicas"));

    client.configure_brokers("seedlog.balance.throttled.rate", "52428800");
    wait_until("a healthy cluster", || {
        observe::check(sites[0].address()).is_ok()
    });
    // The topic has one replica, so it moves only on request.
    let rebalance = BalanceCommand::Rebalance {
        include_manual: false,
        dry_run: false,
    };
    let response = client.call(1, &rebalance.to_request()).expect("a response");
    assert_eq!(response.error_code, 0);
    wait_until("a balanced cluster", || is_balanced(&mut client));
    assert_eq!(
        observe::gauge(&sites[0], "cluster_internal_partitions_to_grow"),
        0
    );
    assert_eq!(transaction_min_isr(&mut client).as_deref(), Some("2"));
    records.consume("new group", "a");
    records.produce("b");
    records.consume("group", "b");
    "balanced, with three replicas of both internal topics".to_owned()
}
