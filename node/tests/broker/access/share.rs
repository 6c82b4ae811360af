//! Topic permissions in the share group APIs that reach their topics only with a session or an existing group.

use std::collections::BTreeMap;

use seedlog_test_support::paths::temp_dir;

use super::*;

const ACCEPT: i8 = 1;

/// A node with one record, and an empty share group that starts at it.
fn with_share_group(dir: &Path) -> Node {
    let node = Node::start(dir, "");
    node.client("admin").append(TOPIC.1, b"record").unwrap();
    node.create_share_group();
    node
}

#[test]
fn member_that_loses_its_topic_permission_neither_acknowledges_nor_fetches() {
    use m::{share_acknowledge_request as acknowledge, share_fetch_request as fetch};

    let dir = temp_dir();
    let node = with_share_group(dir.path());
    let topic_id = node
        .send::<m::MetadataRequestData>("admin", 12, Style::Valid(0))
        .topics[0]
        .topic_id;
    node.grant(&[(READ, GROUP), (READ, TOPIC)]);
    let mut alice = node.client("alice");
    let topic = fetch::FetchTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![fetch::FetchPartition::default()]);
    let request = m::ShareFetchRequestData::default()
        .with_group_id(Some(text(GROUP.1)))
        .with_member_id(Some(text("member")))
        .with_max_wait_ms(30_000)
        .with_min_bytes(1)
        .with_max_records(10)
        .with_topics(vec![topic]);
    let response = alice.call(2, &request).unwrap();
    assert_eq!(
        response.responses[0].partitions[0].acquired_records.len(),
        1
    );

    node.grant(&[(READ, GROUP), (DESCRIBE, TOPIC)]);
    let batch = acknowledge::AcknowledgementBatch::default().with_acknowledge_types(vec![ACCEPT]);
    let partition =
        acknowledge::AcknowledgePartition::default().with_acknowledgement_batches(vec![batch]);
    let topic = acknowledge::AcknowledgeTopic::default()
        .with_topic_id(topic_id)
        .with_partitions(vec![partition]);
    let accept = m::ShareAcknowledgeRequestData::default()
        .with_group_id(request.group_id.clone())
        .with_member_id(request.member_id.clone())
        .with_share_session_epoch(1)
        .with_topics(vec![topic]);
    let response = alice.call(2, &accept).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, TOPIC.2);
    // The session alone names the topic.
    let request = request.with_share_session_epoch(2).with_topics(Vec::new());
    let response = alice.call(2, &request).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, TOPIC.2);

    node.grant(&[(READ, GROUP), (READ, TOPIC)]);
    let response = alice.call(2, &accept.with_share_session_epoch(3)).unwrap();
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

#[test]
fn offsets_are_changed_only_for_readable_topics_and_listed_only_for_visible_ones() {
    let dir = temp_dir();
    let node = with_share_group(dir.path());
    node.grant(&[(ALL, GROUP), (READ, TOPIC)]);
    let expected =
        [(TOPICS[0], 0), (TOPICS[1], TOPIC.2)].map(|(name, code)| (name.to_owned(), code));
    let altered = node.send::<m::AlterShareGroupOffsetsRequestData>("alice", 0, Style::Both);
    let results = altered.responses.into_iter();
    let results = results.map(|it| {
        (
            it.topic_name.as_str().to_owned(),
            it.partitions[0].error_code,
        )
    });
    assert_eq!(BTreeMap::from_iter(results), expected.clone().into());

    let group =
        m::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(text(GROUP.1))
            .with_topics(None);
    let all = m::DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group]);
    let listed = |user: &str| -> Vec<_> {
        let mut response = node.client(user).call(1, &all).unwrap();
        let topics = response.groups.remove(0).topics.into_iter();
        topics.map(|topic| topic.topic_name).collect()
    };
    assert_eq!(listed("alice"), [text(TOPICS[0])]);

    let deleted = node.send::<m::DeleteShareGroupOffsetsRequestData>("alice", 0, Style::Both);
    let results = deleted.responses.into_iter();
    let results = results.map(|it| (it.topic_name.as_str().to_owned(), it.error_code));
    assert_eq!(BTreeMap::from_iter(results), expected.into());
    assert_eq!(listed("admin"), [text(TOPICS[1])]);
}
