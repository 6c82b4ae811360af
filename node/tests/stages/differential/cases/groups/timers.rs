//! Timeouts, expiry and size limits, under the settings of `crate::timed`.

use std::time::Duration;

use serde_json::{Value, json};

use super::{Cases, Group, member_id, send_beat, with};
use crate::{run::Run, timed::GROUP_MAX_SIZE};

const JOIN: &str = "JoinGroup";
const BEAT: &str = "ConsumerGroupHeartbeat";

/// Set-up: a group with an offset, which keeps the frequent expiry check from deleting it while it is empty.
fn group_with_offset(run: &mut Run<'_>) -> Group {
    let group = Group::new(run);
    run.send("OffsetCommit", 9, group.commit("", -1, 3));
    group
}

fn await_members(run: &mut Run<'_>, group: &Group, count: usize) {
    run.send_until(
        "ConsumerGroupDescribe",
        1,
        json!({ "groupIds": [group.id] }),
        |response| response["groups"][0]["members"].as_array().map(Vec::len) == Some(count),
    );
}

fn await_expiry(run: &mut Run<'_>, group: &Group) {
    run.send_until("OffsetFetch", 9, group.fetch_all(), |response| {
        response["groups"][0]["topics"] == json!([])
    });
    run.send_until("ListGroups", 5, json!({}), |response| {
        response["groups"]
            .as_array()
            .is_some_and(|all| all.iter().all(|listed| listed["groupId"] != group.id))
    });
}

pub(crate) fn add(cases: &mut Cases<'_>) {
    cases.one(
        JOIN,
        9,
        "timed_last_member_expires_beside_a_pending_one",
        |run| {
            let group = group_with_offset(run);
            let short = json!({ "sessionTimeoutMs": 6_000 });
            let member = group.one_member_with(run, short.clone());
            let pending = member_id(&run.send(JOIN, 9, with(group.join(""), short)));
            run.pause(Duration::from_secs(8));
            group.await_state(run, "Empty");
            run.send("OffsetCommit", 9, group.commit(&member, 1, 9));
            run.send(JOIN, 9, group.join(&pending));
            run.send(JOIN, 3, group.join(""));
            group.record_offsets(run);
        },
    );
    cases.one(
        JOIN,
        9,
        "timed_member_that_does_not_rejoin_is_removed",
        |run| {
            let group = group_with_offset(run);
            let short = json!({ "rebalanceTimeoutMs": 5_000 });
            let member = group.one_member_with(run, short.clone());
            run.send_timed(JOIN, 3, with(group.join(""), short), 5_000);
            run.send("Heartbeat", 4, group.heartbeat(&member, 1));
            // The new leader never sends SyncGroup.
            group.await_state(run, "Empty");
        },
    );
    cases.one(JOIN, 9, "timed_full_group_stabilises_and_vanishes", |run| {
        let group = group_with_offset(run);
        let mut members = vec![group.one_member(run)];
        // The rebalance waits for all of these.
        members.extend((1..GROUP_MAX_SIZE).map(|_| group.pending(run)));
        let join = |member| with(group.join(member), json!({ "sessionTimeoutMs": 20_000 }));
        let joining: Vec<_> = members
            .iter()
            .map(|member| run.begin(JOIN, 9, join(member)))
            .collect();
        for join in joining {
            run.end(join);
        }
        run.send(
            "SyncGroup",
            5,
            group.sync(&members[0], 2, &[(&members[1], &[0, 1])]),
        );
        run.send(JOIN, 9, group.join(""));
        group.describe(run);
        run.pause(Duration::from_secs(20));
        group.await_state(run, "Empty");
    });
    cases.one(
        BEAT,
        1,
        "timed_silent_members_of_a_full_group_expire",
        |run| {
            let group = group_with_offset(run);
            let [epoch, ..] = ["a", "b", "c"].map(|member| send_beat(run, group.subscribe(member)));
            run.pause(Duration::from_secs(30));
            group.describe_consumers(run);
            run.send("OffsetCommit", 9, group.commit("a", epoch, 5));
            run.pause(Duration::from_secs(15));
            await_members(run, &group, 0);
            send_beat(run, group.beat("a", epoch));
        },
    );
    cases.one(
        BEAT,
        1,
        "timed_member_that_does_not_revoke_is_fenced",
        |run| {
            let group = group_with_offset(run);
            let first = send_beat(
                run,
                with(group.subscribe("a"), json!({ "rebalanceTimeoutMs": 2_000 })),
            );
            let second = send_beat(run, group.subscribe("b"));
            send_beat(run, group.beat("a", first));
            await_members(run, &group, 1);
            run.send("OffsetCommit", 9, group.commit("a", first, 9));
            send_beat(run, group.beat("b", second));
            group.record_offsets(run);
        },
    );
    cases.one(
        "OffsetFetch",
        9,
        "timed_expiry_starts_when_the_group_is_empty",
        |run| {
            let group = group_with_offset(run);
            let member = group.one_member(run);
            run.pause(Duration::from_secs(63));
            group.record_offsets(run);
            run.send("LeaveGroup", 5, group.leave(&member));
            run.pause(Duration::from_secs(45));
            group.record_offsets(run);
            run.pause(Duration::from_secs(15));
            await_expiry(run, &group);
        },
    );
    cases.one(
        "OffsetFetch",
        9,
        "timed_only_unsubscribed_topics_expire",
        |run| {
            let topic = run.create_topic("other", 1);
            let group = group_with_offset(run);
            run.send(
                "OffsetCommit",
                9,
                Group {
                    topic,
                    ..group.clone()
                }
                .commit("", -1, 4),
            );
            let epoch = send_beat(run, group.subscribe("a"));
            for _ in 0..3 {
                group.record_offsets(run);
                run.pause(Duration::from_secs(21));
                send_beat(run, group.beat("a", epoch));
            }
            let one_left = |response: &Value| response["groups"][0]["topics"][1].is_null();
            run.send_until("OffsetFetch", 9, group.fetch_all(), one_left);
        },
    );
    cases.one(
        "OffsetFetch",
        9,
        "timed_offsets_without_members_expire",
        |run| {
            let group = group_with_offset(run);
            run.pause(Duration::from_secs(45));
            group.record_offsets(run);
            run.pause(Duration::from_secs(15));
            await_expiry(run, &group);
        },
    );
    cases.one("OffsetCommit", 4, "timed_retention_of_the_request", |run| {
        let group = Group::new(run);
        run.send(
            "OffsetCommit",
            4,
            with(group.commit("", -1, 3), json!({ "retentionTimeMs": 1_000 })),
        );
        await_expiry(run, &group);
    });
}
