//! Group and producer requests at each of three brokers.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::{
    cases::{
        Cases,
        groups::Group,
        idempotence::{init, produce, producers},
    },
    run::Run,
};

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(
        "FindCoordinator",
        6,
        "keys_hash_to_the_same_brokers",
        |run| {
            create_offsets_topic(run);
            Group::new(run);
            // The Java hash code of the last key is `i32::MIN`.
            let keys = [
                "a",
                "b",
                "c",
                "",
                "orders-service",
                "größer ☃ 🦀",
                "polygenelubricants",
            ];
            for node in 1..=3 {
                run.at(node)
                    .send("FindCoordinator", 6, json!({ "coordinatorKeys": keys }));
            }
            run.at_inside(2)
                .send("FindCoordinator", 6, json!({ "coordinatorKeys": keys }));
        },
    );
    type Body = fn(&Group) -> Value;
    let requests: [(&str, Body); 11] = [
        ("JoinGroup", |group| group.join("m")),
        ("SyncGroup", |group| group.sync("m", 1, &[])),
        ("Heartbeat", |group| group.heartbeat("m", 1)),
        ("LeaveGroup", |group| group.leave("m")),
        ("OffsetCommit", |group| group.commit("", -1, 1)),
        ("OffsetFetch", Group::fetch),
        ("OffsetDelete", Group::delete_offset),
        ("ConsumerGroupHeartbeat", |group| group.subscribe("m")),
        ("DescribeGroups", |_| json!({ "groups": ["a", "b", "c"] })),
        (
            "ConsumerGroupDescribe",
            |_| json!({ "groupIds": ["a", "b", "c"] }),
        ),
        (
            "DeleteGroups",
            |_| json!({ "groupsNames": ["a", "b", "c"] }),
        ),
    ];
    for (api, body) in requests {
        let versions = cases.valid(api);
        cases.one(
            api,
            *versions.end(),
            "not_coordinator_in_every_version",
            move |run| {
                create_offsets_topic(run);
                let mut group = Group::new(run);
                // Partition 1, which node 2 leads and node 1 follows.
                group.id = "a".to_owned();
                for version in versions.clone() {
                    run.send(api, version, body(&group));
                }
            },
        );
    }
    cases.one(
        "InitProducerId",
        5,
        "brokers_hand_out_distinct_ids",
        |run| {
            let ids = [1, 2, 3, 1, 2, 3]
                .map(|node| init(run.at(node), 5, &json!({ "transactionalId": null })));
            run.note("distinct ids", BTreeSet::from(ids).len().into());
        },
    );
    cases.one("DescribeProducers", 0, "followers_track_producers", |run| {
        let topic = run.create_assigned("t", &[&[1, 2]], &[]);
        produce(run, &topic, (0, 0, 2));
        for node in 1..=3 {
            run.at(node)
                .send("DescribeProducers", 0, producers(&topic, &[0]));
            // Only the leader may report a sequence error.
            produce(run, &topic, (0, 7, 1));
        }
    });
}

/// Set-up: the offsets topic with fixed leaders, unless an earlier case created it.
fn create_offsets_topic(run: &mut Run<'_>) {
    let replicas: [&[i32]; 3] = [&[1, 2], &[2, 1], &[3, 1]];
    let assignments =
        [0, 1, 2].map(|index| json!({ "partitionIndex": index, "brokerIds": replicas[index] }));
    let topic = json!({
        "name": "__consumer_offsets", "numPartitions": -1, "replicationFactor": -1, "assignments": assignments,
        "configs": [{ "name": "cleanup.policy", "value": "compact" }],
    });
    run.quietly(
        "CreateTopics",
        5,
        json!({ "topics": [topic], "timeoutMs": 30_000 }),
    );
    run.await_assigned("__consumer_offsets", &replicas);
}
