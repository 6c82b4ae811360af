//! Heartbeat and LeaveGroup.

use serde_json::json;

use super::{Cases, Group, with};

const HEARTBEAT: &str = "Heartbeat";
const LEAVE: &str = "LeaveGroup";

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(HEARTBEAT, "in_every_state", |run, version| {
        let group = Group::new(run);
        let member = group.one_member(run);
        run.send(HEARTBEAT, version, group.heartbeat(&member, 1));
        let (_, joining) = group.newcomer(run);
        run.send(HEARTBEAT, version, group.heartbeat(&member, 1));
        run.quietly("JoinGroup", 9, group.join(&member));
        run.end(joining);
        run.send(HEARTBEAT, version, group.heartbeat(&member, 2));
    });
    cases.every_version(
        HEARTBEAT,
        "stale_generation_and_unknown_member",
        |run, version| {
            let group = Group::new(run);
            run.send(HEARTBEAT, version, group.heartbeat("stranger", 1));
            let (member, _) = group.two_members(run);
            for (member, generation) in [
                (&*member, 1),
                (&member, 3),
                (&member, -1),
                ("stranger", 2),
                ("", 2),
            ] {
                run.send(HEARTBEAT, version, group.heartbeat(member, generation));
            }
            run.send(HEARTBEAT, version, json!({ "groupId": "" }));
            group.describe(run);
        },
    );
    cases.every_version(LEAVE, "last_member_empties_the_group", |run, version| {
        let group = Group::new(run);
        let member = group.one_member(run);
        run.send(LEAVE, version, group.leave(&member));
        group.describe(run);
        run.send(HEARTBEAT, 4, group.heartbeat(&member, 1));
        run.send(LEAVE, version, group.leave(&member));
        run.send("JoinGroup", 3, group.join(""));
    });
    cases.every_version(LEAVE, "unknown_member_or_group", |run, version| {
        let group = Group::new(run);
        run.send(LEAVE, version, group.leave("stranger"));
        run.send(
            LEAVE,
            version,
            with(group.leave("stranger"), json!({ "groupId": "" })),
        );
        group.one_member(run);
        run.send(LEAVE, version, group.leave("stranger"));
        group.describe(run);
    });
    cases.one(
        LEAVE,
        5,
        "completes_a_rebalance_that_waited_for_the_member",
        |run| {
            let group = Group::new(run);
            let member = group.one_member(run);
            let (_, joining) = group.newcomer(run);
            run.send(LEAVE, 5, group.leave(&member));
            run.end(joining);
        },
    );
    cases.one(LEAVE, 5, "fails_the_waiting_join_of_the_member", |run| {
        let group = Group::new(run);
        group.one_member(run);
        let (member, joining) = group.newcomer(run);
        run.send(LEAVE, 5, group.leave(&member));
        run.end(joining);
        group.describe(run);
    });
    cases.one(LEAVE, 5, "several_members_or_none", |run| {
        let group = Group::new(run);
        let (leader, follower) = group.two_members(run);
        run.send(LEAVE, 5, json!({ "groupId": group.id, "members": [] }));
        group.describe(run);
        let members = [leader, "stranger".to_owned(), group.pending(run), follower]
            .map(|id| json!({ "memberId": id }));
        run.send(LEAVE, 5, json!({ "groupId": group.id, "members": members }));
        group.describe(run);
    });
}
