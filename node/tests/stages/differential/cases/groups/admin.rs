//! Listing, describing and deleting groups.

use serde_json::json;

use super::{Cases, Group};
use crate::run::Run;

/// Set-up: groups of every kind, each with an offset, and one that does not exist.
fn every_kind(run: &mut Run<'_>) -> [Group; 6] {
    let group = Group::new(run);
    let groups = [
        "classic",
        "classic-left",
        "consumer",
        "consumer-left",
        "simple",
        "unknown",
    ]
    .map(|kind| group.sibling(kind));
    for group in &groups[..5] {
        run.quietly("OffsetCommit", 9, group.commit("", -1, 3));
    }
    let [classic, classic_left, consumer, consumer_left, ..] = &groups;
    classic.one_member(run);
    let member = classic_left.one_member(run);
    run.quietly("LeaveGroup", 5, classic_left.leave(&member));
    for body in [
        consumer.subscribe("a"),
        consumer_left.subscribe("a"),
        consumer_left.beat("a", -1),
    ] {
        run.quietly("ConsumerGroupHeartbeat", 1, body);
    }
    groups
}

pub(super) fn add(cases: &mut Cases<'_>) {
    add_streams(cases);
    cases.every_version("ListGroups", "every_kind", |run, version| {
        every_kind(run);
        run.send("ListGroups", version, json!({}));
    });
    cases.versions("ListGroups", 4..=5, "filters", |run, version| {
        every_kind(run);
        for filter in [
            json!({ "statesFilter": ["Stable"] }),
            json!({ "statesFilter": [" eMPTY ", "Dead"] }),
            json!({ "statesFilter": ["nonsense"] }),
            json!({ "typesFilter": ["Consumer"] }),
            json!({ "typesFilter": ["classic"], "statesFilter": ["Empty"] }),
            json!({ "typesFilter": ["share", "nonsense"] }),
        ] {
            run.send("ListGroups", version, filter);
        }
    });
    for (api, field) in [
        ("DescribeGroups", "groups"),
        ("ConsumerGroupDescribe", "groupIds"),
    ] {
        cases.every_version(api, "every_kind", move |run, version| {
            let ids = every_kind(run).map(|group| group.id);
            run.send(api, version, json!({ field: ids }));
            run.send(
                api,
                version,
                json!({ field: ids, "includeAuthorizedOperations": true }),
            );
            run.send(api, version, json!({ field: [ids[5], ids[5], ""] }));
            run.send(api, version, json!({ field: [] }));
        });
    }
    cases.every_version("DeleteGroups", "only_empty_groups", |run, version| {
        let groups = every_kind(run);
        let ids = groups.each_ref().map(|group| &group.id);
        run.send("DeleteGroups", version, json!({ "groupsNames": ids }));
        run.send("ListGroups", 5, json!({}));
        groups.iter().for_each(|group| group.record_offsets(run));
        run.send("JoinGroup", 3, groups[1].join(""));
    });
    cases.one("DeleteGroups", 2, "named_twice_or_none", |run| {
        let group = Group::new(run);
        run.quietly("OffsetCommit", 9, group.commit("", -1, 3));
        run.send(
            "DeleteGroups",
            2,
            json!({ "groupsNames": [group.id, group.id] }),
        );
        run.send("DeleteGroups", 2, json!({ "groupsNames": [] }));
    });
}

/// Kafka rejects these requests too, so the responses have the same shape.
fn add_streams(cases: &mut Cases<'_>) {
    const UPDATE: &str = "StreamsGroupTopologyDescriptionUpdate";
    cases.every_version("StreamsGroupHeartbeat", "is_rejected", |run, version| {
        run.send("StreamsGroupHeartbeat", version, json!({}));
    });
    cases.every_version("StreamsGroupDescribe", "is_rejected", |run, version| {
        run.send(
            "StreamsGroupDescribe",
            version,
            json!({ "groupIds": ["unknown"] }),
        );
    });
    cases.one(UPDATE, 0, "is_rejected", |run| {
        let node = json!({ "name": "n", "nodeType": 1, "sourceTopics": ["t"], "sinkTopic": "s", "successors": ["m"] });
        let topology = json!({ "subtopologies": [{ "nodes": [node] }], "globalStores": [{ "source": node, "processor": node }] });
        run.send(UPDATE, 0, json!({ "topologyDescription": topology }));
    });
}
