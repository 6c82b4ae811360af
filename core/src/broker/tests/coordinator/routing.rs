//! Finding the coordinator, and requests that span shards or outlive their connection.

use super::*;
use crate::protocol::messages::{
    CreatePartitionsRequestData, CreatePartitionsTopic, DeleteGroupsRequestData,
    DescribeGroupsRequestData, offset_fetch_request::OffsetFetchRequestGroup,
};

#[test]
fn too_few_brokers_for_the_offsets_topic_is_reported_with_the_setting() {
    let mut host = Host::start(Disk::default(), 1, &[]);
    for _ in 0..2 {
        let response = host.round_trip(3, &find("g"));
        assert_eq!(response.error_code, NOT_AVAILABLE);
        assert!(
            response
                .error_message
                .unwrap()
                .as_str()
                .contains("offsets.topic.replication.factor")
        );
    }
    let is_warning = |event: &&Event| matches!(event, Event::CoordinatorUnavailable { .. });
    assert_eq!(host.events.iter().filter(is_warning).count(), 1);
    assert_eq!(host.committed("g"), Err(NOT_COORDINATOR));
    assert_eq!(
        host.round_trip(4, &ListGroupsRequestData::default())
            .error_code,
        0
    );
}

#[test]
fn clients_cannot_write_to_the_offsets_topic_or_resize_it() {
    let mut host = coordinator();
    assert_eq!(host.produce(OFFSETS, -1, &["x"]).0, 17);
    let topic = CreatePartitionsTopic::default()
        .with_name(text(OFFSETS))
        .with_count(51)
        .with_assignments(None);
    let request = CreatePartitionsRequestData::default()
        .with_topics(vec![topic])
        .with_timeout_ms(1000);
    assert_eq!(host.round_trip(3, &request).results[0].error_code, 37);
}

#[test]
fn groups_of_several_shards_come_back_in_request_order_with_their_own_errors() {
    let mut host = coordinator();
    let names = ["z", "g", "a", "m"];
    for name in names {
        assert_eq!(host.commit(name, 1), 0);
    }
    assert_eq!(
        host.round_trip(4, &ListGroupsRequestData::default())
            .groups
            .len(),
        4
    );
    host.fail_a_commit();
    let ids = names.map(text).to_vec();
    let expected = |error| [("z", 0), ("g", error), ("a", 0), ("m", 0)];

    let groups = names.map(|name| OffsetFetchRequestGroup::default().with_group_id(text(name)));
    let response = host.round_trip(
        8,
        &OffsetFetchRequestData::default().with_groups(groups.to_vec()),
    );
    let results = response
        .groups
        .iter()
        .map(|it| (it.group_id.as_str(), it.error_code));
    assert!(results.eq(expected(NOT_COORDINATOR)), "{response:?}");

    let response = host.round_trip(
        5,
        &DescribeGroupsRequestData::default().with_groups(ids.clone()),
    );
    let results = response
        .groups
        .iter()
        .map(|it| (it.group_id.as_str(), it.error_code));
    assert!(results.eq(expected(NOT_AVAILABLE)), "{response:?}");

    let response = host.round_trip(
        2,
        &DeleteGroupsRequestData::default().with_groups_names(ids),
    );
    let results = response
        .results
        .iter()
        .map(|it| (it.group_id.as_str(), it.error_code));
    assert!(results.eq(expected(NOT_AVAILABLE)), "{response:?}");
}

#[test]
fn requests_without_groups_get_empty_responses() {
    let mut host = coordinator();
    assert!(
        host.round_trip(5, &DescribeGroupsRequestData::default())
            .groups
            .is_empty()
    );
    assert!(
        host.round_trip(8, &OffsetFetchRequestData::default())
            .groups
            .is_empty()
    );
    assert!(
        host.round_trip(4, &FindCoordinatorRequestData::default())
            .coordinators
            .is_empty()
    );
}

#[test]
fn rebalance_completes_after_a_parked_member_disconnects() {
    let mut host = coordinator();
    assert!(host.round_trip_on(CLIENT, 3, &join("g")).is_none());
    assert!(host.round_trip_on(OTHER, 3, &join("g")).is_none());
    host.handle(Call::Closed { connection: OTHER });
    host.wait(3_000);
    host.wait(3_000);
    let response = host.late_response::<JoinGroupRequestData>(3);
    assert_eq!((response.error_code, response.members.len()), (0, 2));
    assert_eq!((host.sent.len(), host.pending_requests()), (0, 0));
}
