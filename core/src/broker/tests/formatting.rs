//! Which nodes bootstrap a cluster, which join one, and which do not start.

use super::cluster::Net;
use crate::{
    event::Event,
    log::tests::disk::Disk,
    logdir::{cluster_id::CHOSEN, files::BOOTSTRAP_PROPERTIES},
    protocol::{
        health::ConditionKind,
        messages::{CreateAclsRequestData, create_acls_request::AclCreation},
        text,
    },
};

const REQUIRED: (&str, &str) = ("seedlog.format.required", "true");
const AUTHORIZER: &str = "authorizer.class.name";
const STANDARD: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn format(net: &mut Net, at: usize) {
    net.nodes[at].disk.put(BOOTSTRAP_PROPERTIES, b"version=1\n");
}

fn restart(net: &mut Net, at: usize) {
    net.kill(at);
    net.nodes[at].events.clear();
    net.start(at);
}

fn set(net: &mut Net, name: &str, value: &str) {
    net.properties.insert(name.to_owned(), value.to_owned());
}

/// Returns the error of a node that must exit without becoming ready.
#[track_caller]
fn rejection(net: &mut Net, at: usize) -> String {
    net.run(30_000, |net| net.nodes[at].broker.is_none());
    let events = &net.nodes[at].events;
    assert!(!events.contains(&Event::Ready), "{events:#?}");
    let fatal = events.iter().find_map(|event| match event {
        Event::Fatal { message } => Some(message.clone()),
        _ => None,
    });
    fatal.unwrap_or_else(|| panic!("{events:#?}"))
}

/// Checks that no node has been elected for two minutes, and that each says `why`.
#[track_caller]
fn assert_waits(net: &mut Net, why: &str) {
    net.run(120_000, |_| false);
    for node in &net.nodes {
        let is_up = |it: &Event| matches!(it, Event::Ready | Event::BecameController { .. });
        assert!(
            node.broker.is_some() && !node.events.iter().any(is_up),
            "{:#?}",
            node.events
        );
        let says_why =
            |it: &Event| matches!(it, Event::QuorumWarning { message } if message.contains(why));
        assert!(node.events.iter().any(says_why), "{:#?}", node.events);
    }
}

#[test]
fn single_node_writes_nothing_until_it_is_formatted() {
    let mut net = Net::configured(1, &[REQUIRED]);
    assert!(rejection(&mut net, 0).contains("seedlog format --config"));
    assert_eq!(net.nodes[0].disk.paths(), [""; 0]);

    // As after a power loss in the first start.
    format(&mut net, 0);
    net.nodes[0].disk.put("meta.properties", b"#\nclus");
    restart(&mut net, 0);
    net.await_ready();

    // Earlier releases left no such file.
    net.nodes[0].disk.remove(BOOTSTRAP_PROPERTIES);
    restart(&mut net, 0);
    net.await_ready();
}

#[test]
fn voters_wait_until_one_of_them_is_formatted() {
    for formatted in 0..3 {
        let mut net = Net::configured(3, &[REQUIRED]);
        assert_waits(&mut net, "seedlog format --config");

        // The files of a node that has waited do not pass for a format step.
        (0..3).for_each(|at| restart(&mut net, at));
        assert_waits(&mut net, "seedlog format --config");

        format(&mut net, formatted);
        restart(&mut net, formatted);
        net.await_ready();
    }
}

#[test]
fn voter_with_a_new_disk_joins_without_a_format_step() {
    for import in ["false", "true"] {
        let mut net = Net::unstarted(3, &[REQUIRED]);
        for at in 0..3 {
            format(&mut net, at);
            net.start(at);
        }
        net.await_ready();
        net.create(0, "orders");

        set(&mut net, "seedlog.import.kafka", import);
        net.kill(2);
        net.nodes[2].disk = Disk::default();
        restart(&mut net, 2);
        net.await_ready();
        assert!(net.leader(2, "orders").is_some());
    }
}

#[test]
fn import_setting_starts_no_cluster_even_on_a_formatted_directory() {
    for count in [1, 3] {
        let mut net = Net::unstarted(count, &[("seedlog.import.kafka", "true")]);
        for at in 0..count {
            format(&mut net, at);
            net.start(at);
        }
        match count {
            1 => assert!(rejection(&mut net, 0).contains("Kafka has not run on")),
            _ => assert_waits(&mut net, "Kafka has not run on"),
        }
    }
}

#[test]
fn another_cluster_id_stops_a_member_and_a_new_node() {
    let mut net = Net::configured(3, &[(CHOSEN, "prod")]);
    net.await_ready();

    set(&mut net, CHOSEN, "staging");
    restart(&mut net, 2);
    assert!(rejection(&mut net, 2).contains("directory belongs to cluster prod,"));
    net.nodes[2].disk = Disk::default();
    restart(&mut net, 2);
    assert!(rejection(&mut net, 2).contains("controllers belong to cluster prod:"));

    set(&mut net, CHOSEN, "prod");
    restart(&mut net, 2);
    net.await_ready();
}

/// A controller and two brokers with an authorizer.
fn secured() -> Net {
    let mut net = Net::unstarted(
        3,
        &[(AUTHORIZER, STANDARD), ("super.users", "User:ANONYMOUS")],
    );
    net.dedicated_controllers = 1;
    (0..3).for_each(|at| net.start(at));
    net.await_ready();
    net
}

fn create_acl(net: &mut Net) {
    let acl = AclCreation {
        resource_type: 2,
        resource_name: text("salaries"),
        resource_pattern_type: 3,
        principal: text("User:hr"),
        host: text("*"),
        operation: 2,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequestData::default().with_creations(vec![acl]);
    assert_eq!(net.round_trip(1, 3, &request).results[0].error_code, 0);
    net.run(5_000, |_| false);
}

#[test]
fn acls_stop_a_node_without_an_authorizer_unless_the_setting_is_empty() {
    for (at, has_new_disk) in [(0, false), (2, false), (2, true)] {
        let mut net = secured();
        create_acl(&mut net);

        net.properties.remove(AUTHORIZER);
        net.kill(at);
        if has_new_disk {
            net.nodes[at].disk = Disk::default();
        }
        restart(&mut net, at);
        assert!(rejection(&mut net, at).contains(AUTHORIZER));

        set(&mut net, AUTHORIZER, "");
        restart(&mut net, at);
        net.await_ready();
    }
}

#[test]
fn running_node_without_an_authorizer_reports_the_first_acl() {
    let mut net = secured();
    net.properties.remove(AUTHORIZER);
    net.properties.remove("super.users");
    restart(&mut net, 2);
    net.await_ready();
    assert_eq!(net.messages(2, ConditionKind::DenyIneffective), [""; 0]);

    create_acl(&mut net);
    let messages = net.messages(2, ConditionKind::DenyIneffective);
    assert!(
        messages[0].contains("node 3 has no authorizer"),
        "{messages:?}"
    );
}
