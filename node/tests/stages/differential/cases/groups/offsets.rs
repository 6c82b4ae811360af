//! OffsetCommit, OffsetFetch and OffsetDelete.

use serde_json::{Value, json};

use super::{Cases, Group, send_beat, with};
use crate::{cases::UNKNOWN_ID, run::Run};

const COMMIT: &str = "OffsetCommit";
const FETCH: &str = "OffsetFetch";
const DELETE: &str = "OffsetDelete";

fn on_unknown_topic(run: &Run<'_>, group: &Group) -> Group {
    Group {
        id: group.id.clone(),
        topic: run.topic("unknown"),
        topic_id: UNKNOWN_ID.into(),
    }
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(
        COMMIT,
        "non_member_commits_only_to_an_empty_group",
        |run, version| {
            let group = Group::new(run);
            run.send(COMMIT, version, group.commit("", -1, 3));
            group.describe(run);
            let member = group.one_member(run);
            run.send(COMMIT, version, group.commit("", -1, 4));
            group.record_offsets(run);
            run.quietly("LeaveGroup", 5, group.leave(&member));
            run.send(COMMIT, version, group.commit("", -1, 2));
            group.record_offsets(run);
        },
    );
    cases.every_version(
        COMMIT,
        "stale_generation_and_unknown_member",
        |run, version| {
            let group = Group::new(run);
            run.send(COMMIT, version, group.commit("stranger", 1, 9));
            let (member, _) = group.two_members(run);
            run.send(COMMIT, version, group.commit(&member, 2, 5));
            for (member, generation) in [
                (&*member, 1),
                (&member, 3),
                (&member, -1),
                ("stranger", 2),
                ("", 2),
            ] {
                run.send(COMMIT, version, group.commit(member, generation, 9));
            }
            group.record_offsets(run);
        },
    );
    cases.one(COMMIT, 9, "during_a_rebalance", |run| {
        let group = Group::new(run);
        let member = group.one_member(run);
        let (_, joining) = group.newcomer(run);
        run.send(COMMIT, 9, group.commit(&member, 1, 5));
        group.record_offsets(run);
        run.quietly("JoinGroup", 9, group.join(&member));
        run.end(joining);
        run.send(COMMIT, 9, group.commit(&member, 2, 6));
        group.record_offsets(run);
    });
    cases.every_version(COMMIT, "bad_partitions_fail_alone", |run, version| {
        let group = Group::new(run);
        let unknown = on_unknown_topic(run, &group).commit("", -1, 1);
        run.send(COMMIT, version, unknown.clone());
        group.describe(run);
        let partitions = [(0, 4096), (1, 4097), (2, 0), (-1, 0)].map(|(index, size)| {
            json!({ "partitionIndex": index, "committedOffset": 7, "committedMetadata": "m".repeat(size) })
        });
        let known = json!({ "name": group.topic, "topicId": group.topic_id, "partitions": partitions });
        run.send(COMMIT, version, json!({ "groupId": group.id, "topics": [unknown["topics"][0], known] }));
        group.record_offsets(run);
    });
    cases.one(COMMIT, 9, "any_offset_and_null_metadata", |run| {
        let group = Group::new(run);
        for offset in [i64::MAX, 0, -1, -7] {
            let mut body = group.commit("", -1, offset);
            body["topics"][0]["partitions"][0]["committedMetadata"] = Value::Null;
            run.send(COMMIT, 9, body);
            group.record_offsets(run);
        }
        run.send(COMMIT, 9, json!({ "groupId": group.id }));
    });
    cases.one(COMMIT, 9, "empty_group_id", |run| {
        let group = Group {
            id: String::new(),
            ..Group::new(run)
        };
        run.send(COMMIT, 9, group.commit("", -1, 3));
        run.send(FETCH, 9, group.fetch());
        group.describe(run);
        run.send(DELETE, 0, group.delete_offset());
        run.send("DeleteGroups", 2, json!({ "groupsNames": [""] }));
    });
    cases.versions(COMMIT, 8..=10, "checks_the_member_epoch", |run, version| {
        let group = Group::new(run);
        let epoch = send_beat(run, group.subscribe("a"));
        run.send(COMMIT, version, group.commit("a", epoch, 5));
        for (member, epoch) in [
            ("a", epoch - 1),
            ("a", epoch + 1),
            ("stranger", epoch),
            ("", -1),
        ] {
            run.send(COMMIT, version, group.commit(member, epoch, 9));
        }
        group.record_offsets(run);
        send_beat(run, group.beat("a", -1));
        run.send(COMMIT, version, group.commit("", -1, 6));
        group.record_offsets(run);
    });
    cases.one(
        COMMIT,
        9,
        "previous_epoch_for_a_kept_and_a_revoked_partition",
        |run| {
            let group = Group::new(run);
            let epoch = send_beat(run, group.subscribe("a"));
            send_beat(run, group.subscribe("b"));
            send_beat(run, group.beat("a", epoch));
            send_beat(run, group.owning("a", epoch, &[0]));
            for partition in [0, 1] {
                let mut body = group.commit("a", epoch, 5);
                body["topics"][0]["partitions"][0]["partitionIndex"] = partition.into();
                run.send(COMMIT, 9, body);
            }
            group.record_offsets(run);
        },
    );
    cases.every_version(
        FETCH,
        "lists_partitions_without_a_commit",
        |run, version| {
            let group = Group::new(run);
            run.send(FETCH, version, group.fetch());
            run.quietly(COMMIT, 9, group.commit("", -1, 3));
            run.send(
                FETCH,
                version,
                with(group.fetch(), json!({ "requireStable": true })),
            );
            run.send(FETCH, version, on_unknown_topic(run, &group).fetch());
        },
    );
    cases.versions(
        FETCH,
        2..=10,
        "null_means_all_and_empty_means_none",
        |run, version| {
            let group = Group::new(run);
            run.send(FETCH, version, group.fetch_all());
            run.quietly(COMMIT, 9, group.commit("", -1, 3));
            run.send(FETCH, version, group.fetch_all());
            run.send(
                FETCH,
                version,
                json!({ "groupId": group.id, "groups": [{ "groupId": group.id }] }),
            );
        },
    );
    cases.versions(FETCH, 8..=10, "several_groups_or_none", |run, version| {
        let group = Group::new(run);
        let groups = [("a", 1), ("b", 2), ("c", 3)].map(|(suffix, offset)| {
            let group = group.sibling(suffix);
            run.quietly(COMMIT, 9, group.commit("", -1, offset));
            group.fetch()["groups"][0].take()
        });
        run.send(FETCH, version, json!({ "groups": groups }));
        run.send(FETCH, version, json!({ "groups": [] }));
    });
    cases.versions(FETCH, 9..=10, "checks_the_member_epoch", |run, version| {
        let group = Group::new(run);
        let epoch = send_beat(run, group.subscribe("a"));
        run.quietly(COMMIT, 9, group.commit("a", epoch, 5));
        for (member, epoch) in [
            ("a", epoch),
            ("a", epoch - 1),
            ("a", epoch + 1),
            ("stranger", epoch),
            ("", -1),
        ] {
            let entry = with(
                group.fetch()["groups"][0].take(),
                json!({ "memberId": member, "memberEpoch": epoch }),
            );
            run.send(FETCH, version, json!({ "groups": [entry] }));
        }
    });
    cases.one(FETCH, 9, "offsets_go_with_their_topic", |run| {
        let group = Group::new(run);
        run.send(COMMIT, 9, group.commit("", -1, 3));
        run.quietly(
            "DeleteTopics",
            5,
            json!({ "topicNames": [group.topic], "timeoutMs": 10_000 }),
        );
        run.send_until(FETCH, 9, group.fetch_all(), |response| {
            response["groups"][0]["topics"] == json!([])
        });
        run.create_topic("t", 2);
        run.send(FETCH, 9, group.fetch());
    });
    cases.one(DELETE, 0, "unknown_group_topic_or_partition", |run| {
        let group = Group::new(run);
        run.send(DELETE, 0, group.delete_offset());
        run.quietly(COMMIT, 9, group.commit("", -1, 3));
        run.send(DELETE, 0, on_unknown_topic(run, &group).delete_offset());
        let mut body = group.delete_offset();
        body["topics"][0]["partitions"] = json!([{ "partitionIndex": 1 }, { "partitionIndex": 2 }]);
        run.send(DELETE, 0, body);
        group.record_offsets(run);
        run.send(DELETE, 0, group.delete_offset());
        group.record_offsets(run);
    });
    for protocol in ["classic", "consumer"] {
        cases.one(
            DELETE,
            0,
            &format!("{protocol}_subscription_protects_its_topic"),
            move |run| {
                let topic = run.create_topic("other", 1);
                let group = Group::new(run);
                let other = Group {
                    topic,
                    ..group.clone()
                };
                run.quietly(COMMIT, 9, group.commit("", -1, 3));
                run.quietly(COMMIT, 9, other.commit("", -1, 4));
                if protocol == "classic" {
                    group.one_member(run);
                } else {
                    send_beat(run, group.subscribe("a"));
                }
                run.send(DELETE, 0, group.delete_offset());
                run.send(DELETE, 0, other.delete_offset());
                group.record_offsets(run);
            },
        );
    }
}
