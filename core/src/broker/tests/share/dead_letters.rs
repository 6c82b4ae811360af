//! Dead-letter topics.

use super::*;
use crate::{
    batch::{BatchIter, Records},
    event::Event,
};

const REJECT: i8 = 3;
const TOPIC: &str = "dlq.jobs";
const GROUP: (i8, &str) = (32, "jobs");
const BROKERS: (i8, &str) = (4, "");
const ENABLE: (&str, &str) = ("errors.deadletterqueue.group.enable", "true");

fn try_set(host: &mut Host, (kind, name): (i8, &str), key: &str, value: &str) -> i16 {
    let config = AlterableConfig::default()
        .with_name(text(&format!("errors.deadletterqueue.{key}")))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(text(name))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    host.round_trip(1, &request).responses[0].error_code
}

fn set(host: &mut Host, resource: (i8, &str), key: &str, value: &str) {
    assert_eq!(try_set(host, resource, key, value), 0);
}

fn reject(host: &mut Host, member: &mut Member, first: i64) {
    let mut request = member.request(Some((first, first + 1)));
    request.topics[0].partitions[0].acknowledgement_batches[0].acknowledge_types = vec![REJECT];
    let response = host.poll(2, &request);
    assert_eq!(
        response.responses[0].partitions[0].acknowledge_error_code,
        0
    );
}

/// The member has rejected offsets 1 and 2 and holds 3 and 4. The dead-letter topic does not exist.
fn blocked() -> (Host, Member) {
    let (mut host, mut member) = started();
    set(&mut host, GROUP, "topic.name", TOPIC);
    set(&mut host, GROUP, "copy.record.enable", "true");
    assert_eq!(member.fetch(&mut host, None), [(1, 2, 1)]);
    reject(&mut host, &mut member, 1);
    (host, member)
}

/// Returns `OFFSET=VALUE` for each letter, after some retries.
fn letters(host: &mut Host) -> Vec<String> {
    (0..10).for_each(|_| host.wait(1_000));
    let bytes = host.fetch(TOPIC, 0).unwrap_or_default();
    let mut letters = Vec::new();
    for batch in BatchIter::new(&bytes, 0) {
        for record in &Records::open(batch.unwrap().bytes(), 1 << 20).unwrap() {
            let mut record = record.unwrap();
            let offset = record.headers.nth(2).unwrap().value;
            letters.push(
                [offset, record.value]
                    .map(|it| str::from_utf8(it.unwrap_or(b"null")).unwrap())
                    .join("="),
            );
        }
    }
    letters
}

fn start_and_lag(host: &mut Host) -> (i64, i64) {
    let group =
        describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(text("jobs"))
            .with_topics(None);
    let response = host.poll(
        1,
        &DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group]),
    );
    let partition = &response.groups[0].topics[0].partitions[0];
    (partition.start_offset, partition.lag)
}

#[test]
fn records_wait_until_the_topic_is_usable() {
    let host = &mut blocked().0;
    host.create(TOPIC);
    assert!(letters(host).is_empty());
    let names_remedy = |event: &Event| matches!(event, Event::DeadLettersBlocked(.., reason) if reason.contains(ENABLE.0));
    assert!(host.events.iter().any(names_remedy));
    let [condition] = &host.broker.conditions()[..] else {
        panic!("one condition was expected");
    };
    assert_eq!(condition.kind.name(), "dead_letters_blocked");
    assert!(condition.message.contains(ENABLE.0), "{condition:?}");
    set(host, BROKERS, "topic.name.prefix", "other.");
    set(host, (2, TOPIC), "group.enable", "true");
    assert!(letters(host).is_empty());
    assert_eq!(start_and_lag(host), (1, 6));
    set(host, BROKERS, "topic.name.prefix", "");
    assert_eq!(letters(host), ["1=1", "2=2"]);
    assert_eq!(start_and_lag(host), (3, 4));
    assert_eq!(host.broker.conditions(), []);
}

#[test]
fn pending_letters_survive_a_crash_and_their_topic_can_be_created_for_them() {
    let host = &mut Host::start(blocked().0.kill(), 2, &PROPERTIES);
    host.end_offset("orders");
    set(host, BROKERS, "auto.create.topics.enable", "true");
    assert_eq!(Member::join(host, "b").fetch(host, None), [(3, 4, 1)]);
    assert_eq!(letters(host), ["1=1", "2=2"]);
}

#[test]
fn record_that_is_deleted_or_too_large_gets_a_letter_without_a_copy() {
    // A broker applies the first limit itself, and learns of the second from an error.
    for limit in ["max.message.bytes", "internal.segment.bytes"] {
        let (mut host, mut member) = blocked();
        let host = &mut host;
        host.produce("orders", -1, &[&"7".repeat(5_000), "8"]);
        assert_eq!(member.fetch(host, Some((3, 4))), [(5, 6, 1)]);
        assert_eq!(member.fetch(host, Some((5, 6))), [(7, 8, 1)]);
        reject(host, &mut member, 7);
        let topic = DeleteRecordsTopic::default()
            .with_name(text("orders"))
            .with_partitions(vec![DeleteRecordsPartition::default().with_offset(2)]);
        host.poll(
            2,
            &DeleteRecordsRequestData::default()
                .with_timeout_ms(1_000)
                .with_topics(vec![topic]),
        );
        host.create_with(TOPIC, &[ENABLE, (limit, "4096")]);
        assert_eq!(letters(host), ["1=null", "2=2", "7=null", "8=8"], "{limit}");
        assert_eq!(start_and_lag(host), (9, 0));
    }
}

#[test]
fn removing_the_topic_from_the_group_archives_the_waiting_records() {
    let host = &mut blocked().0;
    set(host, GROUP, "topic.name", "");
    assert!(letters(host).is_empty());
    assert_eq!(start_and_lag(host), (3, 4));
}

#[test]
fn dead_letter_configs_need_the_upgrade() {
    let host = &mut Host::start(
        Disk::default(),
        1,
        &[("seedlog.initial.metadata.version", "5")],
    );
    host.create(TOPIC);
    let invalid = ErrorCode::InvalidConfig.code();
    assert_eq!(try_set(host, GROUP, "topic.name", TOPIC), invalid);
    assert_eq!(try_set(host, (2, TOPIC), "group.enable", "true"), invalid);
}
