//! Static members of both protocols.

use serde_json::{Value, json};

use super::{Cases, Group, member_id, send_beat, with};
use crate::run::Run;

fn instance(body: Value) -> Value {
    with(body, json!({ "groupInstanceId": "host-1" }))
}

fn static_leader(run: &mut Run<'_>, group: &Group, version: i16) -> String {
    let member = member_id(&run.send("JoinGroup", version, instance(group.join(""))));
    run.send(
        "SyncGroup",
        5,
        instance(group.sync(&member, 1, &[(&member, &[0, 1])])),
    );
    member
}

fn use_identity(run: &mut Run<'_>, group: &Group, member: &str, instance_id: &str) {
    let named = |body| with(body, json!({ "groupInstanceId": instance_id }));
    run.send("Heartbeat", 4, named(group.heartbeat(member, 1)));
    run.send("SyncGroup", 5, named(group.sync(member, 1, &[])));
    run.send("OffsetCommit", 9, named(group.commit(member, 1, 5)));
    run.send("JoinGroup", 9, named(group.join(member)));
    let members = [named(json!({ "memberId": member }))];
    run.send(
        "LeaveGroup",
        5,
        json!({ "groupId": group.id, "members": members }),
    );
    group.describe(run);
    group.record_offsets(run);
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.versions(
        "JoinGroup",
        5..=9,
        "static_leader_returns_and_fences_its_old_id",
        |run, version| {
            let group = Group::new(run);
            let old = static_leader(run, &group, version);
            let new = member_id(&run.send("JoinGroup", version, instance(group.join(""))));
            run.send("SyncGroup", 5, instance(group.sync(&new, 1, &[])));
            use_identity(run, &group, &old, "host-1");
        },
    );
    cases.one("JoinGroup", 9, "unknown_instance_id", |run| {
        let group = Group::new(run);
        let member = static_leader(run, &group, 9);
        use_identity(run, &group, &member, "host-2");
    });
    cases.one(
        "JoinGroup",
        9,
        "static_member_fences_its_waiting_join",
        |run| {
            let group = Group::new(run);
            let leader = group.one_member(run);
            let first = run.begin("JoinGroup", 9, instance(group.join("")));
            group.await_state(run, "PreparingRebalance");
            let second = run.begin("JoinGroup", 9, instance(group.join("")));
            run.end(first);
            run.send("JoinGroup", 9, group.join(&leader));
            let follower = member_id(&run.end(second));
            run.send("SyncGroup", 5, group.sync(&leader, 2, &[(&follower, &[1])]));
            run.send("JoinGroup", 9, instance(group.join("")));
            group.describe(run);
        },
    );
    cases.versions("LeaveGroup", 3..=5, "by_instance_id", |run, version| {
        let group = Group::new(run);
        static_leader(run, &group, 9);
        run.send(
            "LeaveGroup",
            version,
            json!({ "groupId": group.id, "members": [instance(json!({}))] }),
        );
        group.describe(run);
    });
    cases.one(
        "ConsumerGroupHeartbeat",
        1,
        "static_member_is_replaced_only_after_it_left",
        |run| {
            let group = Group::new(run);
            let named = |body| with(body, json!({ "instanceId": "host-1" }));
            let epoch = send_beat(run, named(group.subscribe("a")));
            send_beat(run, named(group.subscribe("b")));
            send_beat(run, named(group.beat("a", -2)));
            group.describe_consumers(run);
            send_beat(run, named(group.subscribe("b")));
            send_beat(run, named(group.beat("a", epoch)));
            send_beat(
                run,
                with(group.beat("b", epoch), json!({ "instanceId": "host-2" })),
            );
            group.describe_consumers(run);
            run.send(
                "LeaveGroup",
                5,
                json!({ "groupId": group.id, "members": [instance(json!({}))] }),
            );
            group.describe_consumers(run);
        },
    );
}
