//! JoinGroup and SyncGroup.

use serde_json::json;

use super::{Cases, Group, member_id, with};

const JOIN: &str = "JoinGroup";
const SYNC: &str = "SyncGroup";

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(JOIN, "first_member_leads", |run, version| {
        let group = Group::new(run);
        let member = member_id(&run.send(JOIN, version, group.join("")));
        // Kafka responds before it has committed the new group.
        let body = json!({ "groups": [group.id] });
        run.send_until("DescribeGroups", 5, body, |response| {
            response["groups"][0]["groupState"] != "Dead"
        });
        run.send(JOIN, version, group.join(&member));
        group.describe(run);
    });
    cases.every_version(JOIN, "second_member_starts_a_rebalance", |run, version| {
        let group = Group::new(run);
        let leader = group.one_member(run);
        let follower = group.pending(run);
        let joining = run.begin(JOIN, version, group.join(&follower));
        group.await_state(run, "PreparingRebalance");
        group.describe(run);
        run.send(JOIN, version, group.join(&leader));
        run.end(joining);
    });
    cases.every_version(JOIN, "unknown_member", |run, version| {
        let group = Group::new(run);
        run.send(JOIN, version, group.join("stranger"));
        group.describe(run);
        group.one_member(run);
        run.send(JOIN, version, group.join("stranger"));
        group.describe(run);
    });
    for (claim, changes) in [
        ("empty_group_id", json!({ "groupId": "" })),
        (
            "session_timeout_too_short",
            json!({ "sessionTimeoutMs": 5_999 }),
        ),
        (
            "session_timeout_too_long",
            json!({ "sessionTimeoutMs": 1_800_001 }),
        ),
        ("empty_protocol_type", json!({ "protocolType": "" })),
        ("no_protocols", json!({ "protocols": [] })),
    ] {
        cases.one(JOIN, 9, claim, move |run| {
            let group = Group::new(run);
            for version in [2, 9] {
                run.send(JOIN, version, with(group.join(""), changes.clone()));
            }
        });
    }
    cases.one(
        JOIN,
        9,
        "incompatible_member_does_not_disturb_the_group",
        |run| {
            let group = Group::new(run);
            let member = group.one_member(run);
            for changes in [
                json!({ "protocols": group.protocols(&["RoundRobinAssigner"]) }),
                json!({ "protocols": [] }),
                json!({ "protocolType": "connect" }),
            ] {
                run.send(JOIN, 9, with(group.join(""), changes));
                run.send("Heartbeat", 4, group.heartbeat(&member, 1));
            }
            group.describe(run);
        },
    );
    cases.one(JOIN, 9, "majority_chooses_among_common_protocols", |run| {
        let group = Group::new(run);
        let offer = |names: &[&str]| json!({ "protocols": group.protocols(names) });
        let leader = group.one_member_with(run, offer(&["range", "sticky"]));
        let others = [group.pending(run), group.pending(run)];
        let joining = others.map(|member| {
            run.begin(
                JOIN,
                9,
                with(group.join(&member), offer(&["own", "sticky", "range"])),
            )
        });
        run.send(
            JOIN,
            9,
            with(group.join(&leader), offer(&["range", "sticky"])),
        );
        for join in joining {
            run.end(join);
        }
    });
    cases.one(JOIN, 9, "any_protocol_type_with_opaque_bytes", |run| {
        let group = Group::new(run);
        let member = group.pending(run);
        let changes = json!({ "protocolType": "connect", "protocols": [{ "name": "sessioned", "metadata": "0xff" }] });
        run.send(JOIN, 9, with(group.join(&member), changes));
        let shares = json!({ "assignments": [{ "memberId": member, "assignment": "0xfe" }] });
        run.send(SYNC, 3, with(group.heartbeat(&member, 1), shares));
        group.describe(run);
        run.send("OffsetDelete", 0, group.delete_offset());
    });
    cases.one(
        JOIN,
        9,
        "follower_rebalances_only_with_new_metadata",
        |run| {
            let group = Group::new(run);
            let (leader, follower) = group.two_members(run);
            run.send(JOIN, 9, group.join(&follower));
            group.describe(run);
            let changes =
                json!({ "protocols": [{ "name": "range", "metadata": group.subscription(&[1]) }] });
            let joining = run.begin(JOIN, 9, with(group.join(&follower), changes));
            group.await_state(run, "PreparingRebalance");
            run.send(JOIN, 9, group.join(&leader));
            run.end(joining);
        },
    );
    cases.one(JOIN, 9, "leader_always_rebalances", |run| {
        let group = Group::new(run);
        let leader = group.one_member(run);
        run.send(JOIN, 9, group.join(&leader));
    });
    cases.every_version(
        SYNC,
        "each_member_gets_its_own_assignment",
        |run, version| {
            let group = Group::new(run);
            let leader = group.one_member(run);
            let (follower, joining) = group.newcomer(run);
            run.send(SYNC, version, group.sync(&leader, 1, &[]));
            run.quietly(JOIN, 9, group.join(&leader));
            run.end(joining);
            let syncing = run.begin(SYNC, version, group.sync(&follower, 2, &[]));
            run.send(
                SYNC,
                version,
                group.sync(&leader, 2, &[(&leader, &[0]), (&follower, &[1])]),
            );
            run.end(syncing);
            // A second assignment in the same generation is ignored.
            run.send(SYNC, version, group.sync(&leader, 2, &[(&leader, &[0, 1])]));
            group.describe(run);
        },
    );
    cases.every_version(
        SYNC,
        "stale_generation_and_unknown_member",
        |run, version| {
            let group = Group::new(run);
            run.send(SYNC, version, group.sync("stranger", 1, &[]));
            let member = group.one_member(run);
            for changes in [
                json!({ "generationId": 0 }),
                json!({ "generationId": 2 }),
                json!({ "memberId": "stranger" }),
                json!({ "groupId": "" }),
                json!({ "protocolType": "connect" }),
                json!({ "protocolName": "sticky" }),
                json!({ "protocolName": null }),
            ] {
                run.send(SYNC, version, with(group.sync(&member, 1, &[]), changes));
            }
            group.describe(run);
        },
    );
    cases.one(SYNC, 5, "omitted_member_gets_an_empty_assignment", |run| {
        let group = Group::new(run);
        let member = member_id(&run.quietly(JOIN, 3, group.join("")));
        run.send(SYNC, 5, group.sync(&member, 1, &[("stranger", &[0])]));
        group.describe(run);
    });
    cases.one(
        SYNC,
        5,
        "waiting_follower_is_released_when_the_leader_leaves",
        |run| {
            let group = Group::new(run);
            let leader = group.one_member(run);
            let (follower, joining) = group.newcomer(run);
            run.quietly(JOIN, 9, group.join(&leader));
            run.end(joining);
            let syncing = run.begin(SYNC, 5, group.sync(&follower, 2, &[]));
            group.describe(run);
            run.send("LeaveGroup", 5, group.leave(&leader));
            run.end(syncing);
            run.send(JOIN, 9, group.join(&follower));
        },
    );
}
