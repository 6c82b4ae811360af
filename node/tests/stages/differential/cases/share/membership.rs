//! Joining, describing, listing and deleting share groups.

use serde_json::{Value, json};

use super::{Cases, HEARTBEAT, SUMMARY, Share, with};
use crate::run::Run;

const DESCRIBE: &str = "ShareGroupDescribe";

fn describe(run: &mut Run<'_>, share: &Share) {
    run.send(DESCRIBE, 1, json!({ "groupIds": [share.id] }));
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(HEARTBEAT, 1, "join_heartbeat_and_leave", |run| {
        let share = Share::new(run);
        run.send(HEARTBEAT, 1, share.subscribe("a"));
        let epoch = share.join(run, "a");
        run.send(HEARTBEAT, 1, share.subscribe("a"));
        run.send(HEARTBEAT, 1, share.beat("a", epoch));
        describe(run, &share);
        run.send(HEARTBEAT, 1, share.beat("a", -1));
        describe(run, &share);
    });
    cases.one(HEARTBEAT, 1, "members_share_a_partition", |run| {
        let share = Share::new(run);
        let epoch = share.join(run, "a");
        run.send(
            HEARTBEAT,
            1,
            with(share.subscribe("b"), json!({ "rackId": "r" })),
        );
        describe(run, &share);
        // The previous epoch is accepted after a lost response.
        for _ in 0..2 {
            run.send(HEARTBEAT, 1, share.beat("a", epoch));
        }
        describe(run, &share);
    });
    cases.one(HEARTBEAT, 1, "wrong_epoch_and_unknown_member", |run| {
        let share = Share::new(run);
        run.send(HEARTBEAT, 1, share.beat("a", 1));
        run.send(HEARTBEAT, 1, share.beat("a", -1));
        let epoch = share.join(run, "a");
        for (member, epoch) in [("a", epoch + 1), ("a", 1), ("b", epoch), ("b", -1)] {
            run.send(HEARTBEAT, 1, share.beat(member, epoch));
        }
    });
    cases.one(HEARTBEAT, 1, "subscription_changes", |run| {
        let other = run.create_topic("other", 2);
        let share = Share::new(run);
        share.join(run, "a");
        let body = with(
            share.subscribe("a"),
            json!({ "subscribedTopicNames": [other] }),
        );
        run.send_until(HEARTBEAT, 1, body, |response| {
            response["assignment"]["topicPartitions"][0]["partitions"][1].is_number()
        });
        describe(run, &share);
    });
    cases.one(HEARTBEAT, 1, "group_config_sets_the_interval", |run| {
        let share = Share::with_configs(run, &[("share.heartbeat.interval.ms", "7000")]);
        let epoch = share.join(run, "a");
        run.send(HEARTBEAT, 1, share.beat("a", epoch));
    });
    for (claim, changes) in [
        ("empty_group_id", json!({ "groupId": "" })),
        ("empty_member_id", json!({ "memberId": "" })),
        ("empty_rack", json!({ "rackId": "" })),
        ("null_subscription", json!({ "subscribedTopicNames": null })),
        ("empty_subscription", json!({ "subscribedTopicNames": [] })),
        ("unknown_topic", json!({ "subscribedTopicNames": ["a b"] })),
        ("epoch_minus_two", json!({ "memberEpoch": -2 })),
    ] {
        cases.one(HEARTBEAT, 1, &format!("join_with_{claim}"), move |run| {
            let share = Share::new(run);
            run.send(HEARTBEAT, 1, with(share.subscribe("a"), changes.clone()));
            describe(run, &share);
        });
    }
    cases.one(HEARTBEAT, 1, "id_of_another_type_of_group", |run| {
        let share = Share::new(run);
        run.quietly("OffsetCommit", 9, commit(&share));
        run.send(HEARTBEAT, 1, share.subscribe("a"));
        describe(run, &share);
        share.record_offsets(run);
    });
    cases.one(DESCRIBE, 1, "several_groups_or_none", |run| {
        let share = Share::filled(run, &[], &[]);
        for ids in [json!([share.id, run.topic("unknown"), ""]), json!([])] {
            let body = json!({ "groupIds": ids, "includeAuthorizedOperations": true });
            run.send(DESCRIBE, 1, body);
        }
    });
    cases.one(DESCRIBE, 1, "other_group_apis_reject_the_id", |run| {
        let share = Share::filled(run, &[], &[]);
        let join = json!({
            "groupId": share.id, "sessionTimeoutMs": 60_000, "rebalanceTimeoutMs": 60_000, "protocolType": "consumer",
            "protocols": [{ "name": "range" }],
        });
        let owned = json!({ "rebalanceTimeoutMs": 60_000, "topicPartitions": [] });
        for (api, version, body) in [
            ("DescribeGroups", 6, json!({ "groups": [share.id] })),
            ("ConsumerGroupDescribe", 1, json!({ "groupIds": [share.id] })),
            ("ConsumerGroupHeartbeat", 1, with(share.subscribe("b"), owned)),
            ("JoinGroup", 9, join),
            ("OffsetCommit", 9, commit(&share)),
            ("OffsetFetch", 9, share.all_offsets()),
            ("OffsetDelete", 0, commit(&share)),
        ] {
            run.send(api, version, body);
        }
    });
    cases.one("ListGroups", 5, "share_group", |run| {
        let share = Share::filled(run, &[], &[]);
        for types in [json!([]), json!(["Share"]), json!(["consumer", "classic"])] {
            run.send("ListGroups", 5, json!({ "typesFilter": types }));
        }
        share.leave(run, "a");
        run.send("ListGroups", 5, json!({ "statesFilter": ["Empty"] }));
    });
    cases.one("DeleteGroups", 2, "share_group_and_its_state", |run| {
        let share = Share::filled(run, &[], &[3]);
        let body = json!({ "groupsNames": [share.id] });
        run.send("DeleteGroups", 2, body.clone());
        share.leave(run, "a");
        run.send("DeleteGroups", 2, body.clone());
        run.send(SUMMARY, 1, share.state(json!({})));
        describe(run, &share);
        run.send("DeleteGroups", 2, body);
    });
}

fn commit(share: &Share) -> Value {
    json!({ "groupId": share.id, "topics": [{ "name": share.topic, "partitions": [{ "partitionIndex": 0 }] }] })
}
