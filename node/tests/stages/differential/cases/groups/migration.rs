//! Groups that change their protocol.

use serde_json::json;

use super::{Cases, Group, int, send_beat, with};

const API: &str = "ConsumerGroupHeartbeat";

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(
        API,
        1,
        "empty_group_changes_protocol_and_keeps_offsets",
        |run| {
            let group = Group::new(run);
            let member = group.one_member(run);
            run.quietly("OffsetCommit", 9, group.commit(&member, 1, 5));
            run.quietly("LeaveGroup", 5, group.leave(&member));
            send_beat(run, group.subscribe("z"));
            group.record_offsets(run);
            send_beat(run, group.beat("z", -1));
            run.send("JoinGroup", 3, group.join(""));
            group.record_offsets(run);
        },
    );
    cases.one(API, 1, "online_upgrade_and_downgrade", |run| {
        let group = Group::new(run);
        let member = group.one_member(run);
        let epoch = send_beat(run, group.subscribe("z"));
        group.describe_consumers(run);
        run.send("Heartbeat", 4, group.heartbeat(&member, 1));
        run.send("OffsetCommit", 8, group.commit(&member, 1, 5));
        let generation = int(&run.send("JoinGroup", 9, group.join(&member))["generationId"]);
        for generation in [generation + 1, generation] {
            run.send("SyncGroup", 5, group.sync(&member, generation, &[]));
            run.send("Heartbeat", 4, group.heartbeat(&member, generation));
            run.send("OffsetCommit", 8, group.commit(&member, generation, 6));
        }
        send_beat(run, group.beat("z", epoch));
        group.describe_consumers(run);
        send_beat(run, group.beat("z", -1));
        group.describe(run);
        run.send("Heartbeat", 4, group.heartbeat(&member, generation));
        run.send("JoinGroup", 9, group.join(&member));
        group.record_offsets(run);
    });
    cases.one(API, 1, "upgrade_fails_a_waiting_join", |run| {
        let group = Group::new(run);
        group.one_member(run);
        let (_, joining) = group.newcomer(run);
        send_beat(run, group.subscribe("z"));
        run.end(joining);
    });
    cases.one(API, 1, "other_protocol_type_cannot_upgrade", |run| {
        let group = Group::new(run);
        group.one_member_with(run, json!({ "protocolType": "connect" }));
        send_beat(run, group.subscribe("z"));
        group.describe(run);
    });
    cases.one(API, 1, "classic_member_joins_and_leaves", |run| {
        let group = Group::new(run);
        // This id sorts before every generated one.
        let epoch = send_beat(run, group.subscribe("!"));
        run.send(
            "JoinGroup",
            9,
            with(group.join(""), json!({ "protocolType": "connect" })),
        );
        run.send("Heartbeat", 4, group.heartbeat("!", epoch));
        let member = group.pending(run);
        let generation = int(&run.send("JoinGroup", 9, group.join(&member))["generationId"]);
        run.send("SyncGroup", 5, group.sync(&member, generation, &[]));
        run.send("Heartbeat", 4, group.heartbeat(&member, generation));
        send_beat(run, group.beat("!", epoch));
        send_beat(run, group.owning("!", epoch, &[0]));
        run.send("Heartbeat", 4, group.heartbeat(&member, generation));
        run.send("JoinGroup", 9, group.join(&member));
        run.send("SyncGroup", 5, group.sync(&member, generation, &[]));
        run.send("LeaveGroup", 5, group.leave(&member));
        group.describe_consumers(run);
    });
}
