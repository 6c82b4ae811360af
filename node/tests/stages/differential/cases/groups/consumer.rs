//! The consumer protocol of KIP-848.

use serde_json::{Value, json};

use super::{Cases, Group, int, member_id, send_beat, with};
use crate::run::Run;

const API: &str = "ConsumerGroupHeartbeat";

fn assigned(response: &Value) -> Vec<i32> {
    let topics = response["assignment"]["topicPartitions"].as_array();
    let lists = topics
        .into_iter()
        .flatten()
        .filter_map(|topic| topic["partitions"].as_array());
    lists.flatten().map(int).collect()
}

/// Records the first assignment of `count` partitions. Kafka resolves a regex in the background, so epochs are not compared.
fn await_assignment(run: &mut Run<'_>, full_request: &Value, count: usize) {
    let outcome = run.exchange_until(API, 1, full_request, |response| {
        assigned(response).len() == count
    });
    run.note_response(API, outcome.body["assignment"].clone());
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(API, "join_heartbeat_and_leave", |run, version| {
        let group = Group::new(run);
        let id = if version == 0 { "" } else { "a" };
        let join = with(
            group.subscribe(id),
            json!({ "serverAssignor": null, "rackId": "r" }),
        );
        let joined = run.send(API, version, join);
        let (member, epoch) = (member_id(&joined), int(&joined["memberEpoch"]));
        run.send(API, version, group.owning(&member, epoch, &[0, 1]));
        run.send(API, version, group.beat(&member, epoch));
        group.describe_consumers(run);
        run.send(API, version, group.beat(&member, -1));
        group.describe_consumers(run);
    });
    cases.every_version(API, "stale_epoch_and_unknown_member", |run, version| {
        let group = Group::new(run);
        run.send(API, version, group.beat("a", 1));
        run.send(API, version, group.beat("a", -1));
        let epoch = send_beat(run, group.subscribe("a"));
        for (member, epoch) in [
            ("a", epoch + 1),
            ("a", epoch - 1),
            ("stranger", epoch),
            ("stranger", -1),
        ] {
            run.send(API, version, group.beat(member, epoch));
        }
        group.describe_consumers(run);
        run.send(API, version, group.subscribe("a"));
    });
    cases.one(API, 1, "partition_moves_only_after_its_revocation", |run| {
        let group = Group::new(run);
        let first = send_beat(run, group.subscribe("a"));
        let second = send_beat(run, group.subscribe("b"));
        for body in [
            group.beat("a", first),
            group.owning("a", first, &[0, 1]),
            group.beat("b", second),
            group.owning("a", first, &[0]),
            group.beat("b", second),
            // The previous epoch is accepted after a lost response, unless the member claims a revoked partition.
            group.owning("a", first, &[0]),
            group.owning("a", first, &[0, 1]),
            group.beat("a", -1),
            group.beat("b", second),
        ] {
            send_beat(run, body);
            group.describe_consumers(run);
        }
    });
    cases.one(API, 1, "uniform_assignor_splits_evenly", |run| {
        let group = Group::new(run);
        let uniform = |member| {
            with(
                group.subscribe(member),
                json!({ "serverAssignor": "uniform" }),
            )
        };
        let first = send_beat(run, uniform("a"));
        let second = send_beat(run, uniform("b"));
        let kept = assigned(&run.quietly(API, 1, group.beat("a", first)));
        run.quietly(API, 1, group.owning("a", first, &kept));
        let mut shares = [
            kept,
            assigned(&run.quietly(API, 1, group.beat("b", second))),
        ];
        shares.sort();
        run.note("shares", json!(shares));
    });
    for (claim, changes) in [
        ("empty_group_id", json!({ "groupId": "" })),
        ("empty_member_id", json!({ "memberId": "" })),
        ("empty_instance_id", json!({ "instanceId": "" })),
        ("empty_rack", json!({ "rackId": "" })),
        ("no_rebalance_timeout", json!({ "rebalanceTimeoutMs": -1 })),
        ("null_subscription", json!({ "subscribedTopicNames": null })),
        ("empty_subscription", json!({ "subscribedTopicNames": [] })),
        (
            "illegal_topic_name",
            json!({ "subscribedTopicNames": ["a b"] }),
        ),
        ("null_partitions", json!({ "topicPartitions": null })),
        (
            "owned_partitions",
            json!({ "topicPartitions": [{ "partitions": [0] }] }),
        ),
        ("unknown_assignor", json!({ "serverAssignor": "sticky" })),
        ("epoch_minus_two", json!({ "memberEpoch": -2 })),
        ("epoch_minus_three", json!({ "memberEpoch": -3 })),
        ("invalid_regex", json!({ "subscribedTopicRegex": "(" })),
        (
            "regex_with_lookahead",
            json!({ "subscribedTopicRegex": "(?=a)a" }),
        ),
    ] {
        cases.one(API, 1, &format!("join_with_{claim}"), move |run| {
            let group = Group::new(run);
            send_beat(run, with(group.subscribe("a"), changes.clone()));
            group.describe_consumers(run);
        });
    }
    cases.one(API, 1, "subscription_changes", |run| {
        let other = run.create_topic("other", 1);
        let group = Group::new(run);
        let mut epoch = send_beat(run, group.subscribe("a"));
        for topics in [json!([group.topic, other]), json!([group.topic])] {
            epoch = send_beat(
                run,
                with(
                    group.beat("a", epoch),
                    json!({ "subscribedTopicNames": topics }),
                ),
            );
            group.describe_consumers(run);
        }
        send_beat(run, group.owning("a", epoch, &[0, 1]));
    });
    cases.one(API, 1, "follows_created_grown_and_deleted_topics", |run| {
        let group = Group::new(run);
        let later = run.topic("later");
        let mut epoch = send_beat(run, with(group.subscribe("a"), json!({ "subscribedTopicNames": [later] })));
        for (api, version, body) in [
            ("CreateTopics", 7, json!({ "topics": [{ "name": later, "numPartitions": 1, "replicationFactor": 1 }] })),
            ("CreatePartitions", 3, json!({ "topics": [{ "name": later, "count": 3, "assignments": null }] })),
            ("DeleteTopics", 5, json!({ "topicNames": [later] })),
        ] {
            run.quietly(api, version, with(body, json!({ "timeoutMs": 10_000 })));
            let changed = |response: &Value| !response["assignment"].is_null();
            epoch = int(&run.send_until(API, 1, group.beat("a", epoch), changed)["memberEpoch"]);
        }
    });
    cases.one(API, 1, "regex_matches_whole_names", |run| {
        run.create_topic("t1", 1);
        run.create_topic("t1x", 4);
        let group = Group::new(run);
        let regex = json!({ "subscribedTopicNames": null, "subscribedTopicRegex": format!(r"{}\d?", group.topic) });
        await_assignment(run, &with(group.subscribe("a"), regex), 3);
        run.send("OffsetDelete", 0, group.delete_offset());
    });
    cases.one(API, 1, "group_config_sets_the_heartbeat_interval", |run| {
        let group = Group::new(run);
        let epoch = send_beat(run, group.subscribe("a"));
        let config = json!({ "name": "consumer.heartbeat.interval.ms", "value": "7000" });
        let resource = json!({ "resourceType": 32, "resourceName": group.id, "configs": [config] });
        run.send(
            "IncrementalAlterConfigs",
            1,
            json!({ "resources": [resource] }),
        );
        run.send_until(API, 1, group.beat("a", epoch), |response| {
            response["heartbeatIntervalMs"] == 7000
        });
    });
}
