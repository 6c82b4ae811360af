//! Consumer group checks: rebalancing, resuming, protocol migration and administration.

use std::collections::BTreeSet;

use seedlog_core::protocol::messages::ListGroupsRequestData;
use seedlog_test_support::application::{Running, wait_until};

use super::{
    Target,
    topic::{PARTITIONS, Topic, await_values, count},
};
use crate::raw::Connection;

/// Lists topics, produces, shares the topic between two members, and resumes at their commits.
pub(super) fn share_and_resume(target: &Target, application: &str) -> String {
    let name = format!("defaults.{application}");
    let mut topic = Topic::create(target, &name);
    let listed = target
        .applications
        .start(application, "topics", &[])
        .finish();
    assert!(
        listed.split(['\n', '"']).any(|word| word == name),
        "{listed}"
    );

    let produced: Vec<String> = (0..100).map(|number| format!("value-{number}")).collect();
    target
        .applications
        .start(application, "produce", &[&name])
        .feed(&produced);
    let mut members = vec![topic.member(application)];
    await_values(&mut members, &produced);
    assert_eq!(
        members[0].deliveries().len(),
        produced.len(),
        "each record arrives once"
    );

    members.push(topic.member(application));
    topic.await_balance(&mut members);
    let shared = [(); 3].map(|()| topic.write_round()).concat();
    await_values(&mut members, &shared);
    let protocol = protocol(target, &name);
    assert_eq!(
        protocol == "consumer",
        application.ends_with("-848"),
        "{protocol}"
    );
    for member in &mut members {
        member.stop();
        assert_eq!(count(member, &shared), shared.len() / 2, "a member's share");
    }

    // Without commits, this member would start at the earliest offset.
    let later = topic.write_round();
    expect_exactly(topic.member(application), &later);
    format!("lists, produces, shares and resumes; {protocol} protocol")
}

fn expect_exactly(member: Running, values: &[String]) {
    let mut members = [member];
    await_values(&mut members, values);
    members[0].stop();
    let received = members[0].deliveries();
    assert_eq!(received.len(), values.len(), "resumed with {received:?}");
}

/// A group's type, as its coordinator lists it.
fn protocol(target: &Target, group: &str) -> String {
    let listed = target.brokers.iter().flat_map(|broker| {
        let response = Connection::to(*broker).call(5, &ListGroupsRequestData::default());
        response.expect("a response").groups
    });
    listed
        .filter(|listed| listed.group_id.as_str() == group)
        .map(|listed| listed.group_type.as_str().to_lowercase())
        .collect()
}

/// Replaces Java members one by one, from the classic protocol to KIP-848 and back. The group is never empty.
pub(super) fn migrate(target: &Target) -> String {
    let name = "migration";
    let mut topic = Topic::create(target, name);
    let mut members = vec![topic.member("java")];
    topic.await_balance(&mut members);
    let mut received = Vec::new();
    for (application, expected) in [("java-848", "consumer"), ("java", "classic")] {
        members.push(topic.member(application));
        topic.await_balance(&mut members);
        assert_eq!(protocol(target, name), "consumer", "a mixed group");
        members[0].stop();
        received.extend(members.remove(0).deliveries());
        topic.await_balance(&mut members);
        wait_until(expected, || protocol(target, name) == expected);
    }
    members[0].stop();
    received.extend(members[0].deliveries());
    assert_eq!(
        BTreeSet::from_iter(&received).len(),
        received.len(),
        "duplicates in {received:?}"
    );
    format!(
        "classic to consumer and back; {} records, each once",
        received.len()
    )
}

/// `seedlog consume` shares a group with each foreign member, first as the group leader and then as a follower.
pub(super) fn share_with_seedlog(target: &Target) -> String {
    let mut topic = Topic::create(target, "mixed");
    let mut members = vec![topic.member("seedlog")];
    topic.await_balance(&mut members);
    for application in ["java", "seedlog", "confluent-kafka", "seedlog", "java-848"] {
        members.push(topic.member(application));
        topic.await_balance(&mut members);
        members.remove(0).stop();
        topic.await_balance(&mut members);
    }
    members[0].stop();
    let later = topic.write_round();
    expect_exactly(topic.member("seedlog"), &later);
    "shares a group with Java (both protocols) and librdkafka".to_owned()
}

/// Lists, describes, resets and deletes a group with `kafka-consumer-groups`.
pub(super) fn administer(target: &Target) -> String {
    let name = "administered";
    let tool = |arguments: &str| {
        target
            .applications
            .tool("consumer.group.ConsumerGroupCommand", arguments)
            .finish()
    };
    let on_group = |arguments: &str| tool(&format!("--group {name} {arguments}"));
    let expect_offsets = |table: &str, columns: &str| {
        (0..PARTITIONS).for_each(|partition| {
            expect_row(table, &format!("{name} {name} {partition} {columns}"))
        });
    };
    let mut topic = Topic::create(target, name);
    let first = topic.write_round();
    for (application, kind) in [("kcat", "Classic"), ("confluent-kafka-848", "Consumer")] {
        let mut members = [topic.member(application)];
        await_values(&mut members, &first);
        expect_row(
            &tool("--list --type --state"),
            &format!("{name} {kind} Stable"),
        );
        let table = on_group("--describe --members --verbose");
        assert!(
            table.contains(&format!("{name}:0,1,2,3")) && table.contains("/127.0.0.1"),
            "{table}"
        );
        members[0].stop();
        expect_offsets(
            &on_group("--reset-offsets --all-topics --shift-by -1 --execute"),
            "0",
        );
    }
    // The columns are the committed offset, the log end offset and the lag.
    expect_offsets(&on_group("--describe"), "0 1 1");
    expect_row(
        &on_group(&format!("--delete-offsets --topic {name}:0")),
        &format!("{name} 0 Successful"),
    );
    on_group("--delete");
    assert_eq!(protocol(target, name), "", "the group is deleted");
    "list, describe, reset-offsets, delete-offsets, delete".to_owned()
}

/// Some row of the table starts with these columns.
fn expect_row(table: &str, columns: &str) {
    let wanted: Vec<&str> = columns.split(' ').collect();
    let matches = |row: &str| {
        row.split_whitespace()
            .take(wanted.len())
            .eq(wanted.iter().copied())
    };
    assert!(table.lines().any(matches), "no row {columns:?} in\n{table}");
}
