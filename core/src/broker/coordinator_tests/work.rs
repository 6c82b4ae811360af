//! The work of a request is in proportion to what it names, whatever else the broker has.

use super::*;
use crate::{
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, DeleteGroupsRequestData, DescribeGroupsRequestData,
        IncrementalAlterConfigsRequestData, MetadataRequestData,
    },
    test_requests::{creatable_topic, create_topics_request, metadata_topic},
    work::visits,
};

const GROUPS: usize = 2_000;
const TOPICS: usize = 500;
/// Far below either number.
const VISITS_MAX: usize = 100;

/// All groups have an offset of `orders`.
fn crowded() -> Host {
    let mut host = Host::start(
        Disk::default(),
        1,
        &[
            ("offsets.topic.replication.factor", "1"),
            ("offsets.topic.num.partitions", "1"),
        ],
    );
    host.create("orders");
    host.round_trip(3, &find("g"));
    let topics = (0..TOPICS).map(|number| creatable_topic(&format!("t{number}"), 1, 1));
    host.round_trip(7, &create_topics_request(topics.collect(), 1_000));
    for group in 0..GROUPS {
        assert_eq!(host.commit(&format!("g{group}"), 1), 0);
    }
    host
}

#[test]
fn request_scans_neither_all_groups_nor_all_topics() {
    let mut host = crowded();
    let mut check = |what: &str, request: &dyn Fn(&mut Host)| {
        visits::take();
        request(&mut host);
        host.wait(0);
        let visits = visits::take();
        assert!(visits <= VISITS_MAX, "{what} visits {visits} entries");
    };
    check("Produce", &|host| {
        assert_eq!(host.produce("orders", -1, &["x"]).0, 0)
    });
    check("Fetch", &|host| assert!(host.fetch("orders", 0).is_some()));
    check("ListOffsets", &|host| {
        assert_eq!(host.end_offset("orders"), 1)
    });
    check("OffsetCommit", &|host| assert_eq!(host.commit("new", 1), 0));
    check("OffsetFetch", &|host| {
        assert_eq!(host.committed("new"), Ok(1))
    });
    check("CreateTopics", &|host| host.create("new"));
    check("Metadata", &|host| {
        let request = MetadataRequestData::default().with_topics(Some(vec![metadata_topic("new")]));
        host.round_trip(12, &request);
    });
    check("IncrementalAlterConfigs", &|host| {
        let config = AlterableConfig::default().with_name(text("retention.ms"));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text("new"))
            .with_configs(vec![config.with_value(Some(text("5000")))]);
        let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
        assert_eq!(host.round_trip(1, &request).responses[0].error_code, 0);
    });
    check("DescribeGroups", &|host| {
        host.round_trip(
            5,
            &DescribeGroupsRequestData::default().with_groups(vec![text("new")]),
        );
    });
    check("DeleteGroups", &|host| {
        let request = DeleteGroupsRequestData::default().with_groups_names(vec![text("new")]);
        assert_eq!(host.round_trip(2, &request).results[0].error_code, 0);
    });
    check("DeleteTopics", &|host| {
        let names = (0..200).map(|number| text(&format!("t{number}")));
        let request = DeleteTopicsRequestData::default().with_topic_names(names.collect());
        let responses = host
            .round_trip(5, &request.with_timeout_ms(1_000))
            .responses;
        assert!(responses.iter().all(|it| it.error_code == 0));
    });
    visits::take();
    host.round_trip(4, &ListGroupsRequestData::default());
    assert_eq!(visits::take(), GROUPS, "a scan is counted");
}

#[test]
fn offsets_of_a_deleted_topic_are_hidden_at_once_and_removed_over_several_turns() {
    let mut host = crowded();
    host.delete_topic("orders");
    host.create("orders");
    assert_eq!(host.committed("g999"), Ok(-1));
    assert_eq!(host.commit("g999", 7), 0);
    let (before, mut visited) = (host.broker.coordinators.groups.state_bytes(), Vec::new());
    for _ in 0..20 {
        visits::take();
        host.now.instant = host.now.instant.plus_millis(1);
        host.handle(Input::Timeout);
        visited.extend(Some(visits::take()).filter(|it| *it > 0));
    }
    assert!(
        visited.len() > 4 && visited.iter().all(|it| *it <= 512),
        "{visited:?}"
    );
    assert!(host.broker.coordinators.groups.state_bytes() < before);
    assert_eq!(host.committed("g999"), Ok(7));
}
