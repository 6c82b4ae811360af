//! The share coordinator's APIs, which brokers send to each other.

use serde_json::{Value, json};

use super::{Cases, SUMMARY, Share, with};
use crate::{cases::UNKNOWN_ID, run::Run};

const INITIALIZE: &str = "InitializeShareGroupState";
const READ: &str = "ReadShareGroupState";
const WRITE: &str = "WriteShareGroupState";
const DELETE: &str = "DeleteShareGroupState";

const AVAILABLE: i8 = 0;
const ACKNOWLEDGED: i8 = 2;
const ARCHIVED: i8 = 4;

/// Set-up: state with state epoch 3 and start offset 10, which the leader of epoch 0 has read.
fn initialized(run: &mut Run<'_>) -> Share {
    let share = Share::new(run);
    let fields = json!({ "stateEpoch": 3, "startOffset": 10 });
    run.send(INITIALIZE, 0, share.state(fields));
    run.send(READ, 0, share.state(json!({})));
    share
}

/// Each batch is a first offset, a last offset, a delivery state and a delivery count.
fn update(start: i64, batches: &[(i64, i64, i8, i16)]) -> Value {
    let complete = batches.iter().filter(|batch| batch.2 != AVAILABLE);
    let complete: i64 = complete.map(|(first, last, ..)| last - first + 1).sum();
    let batch = |(first, last, state, count): &(i64, i64, i8, i16)| json!({ "firstOffset": first, "lastOffset": last, "deliveryState": state, "deliveryCount": count });
    let batches: Value = batches.iter().map(batch).collect();
    json!({ "stateEpoch": 3, "startOffset": start, "deliveryCompleteCount": complete, "stateBatches": batches })
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one("FindCoordinator", 6, "share_partition_keys", |run| {
        Share::new(run);
        for key in ["a:b:AAAAAAAAAAAAAAAAAAAAAQ:7", "g", "g:x:0", ""] {
            let body = json!({ "keyType": 2, "coordinatorKeys": [key] });
            run.send("FindCoordinator", 6, body);
        }
        run.send(
            "FindCoordinator",
            5,
            json!({ "keyType": 2, "coordinatorKeys": ["g"] }),
        );
    });
    cases.one(INITIALIZE, 0, "only_a_newer_epoch_resets", |run| {
        let share = initialized(run);
        run.send(
            WRITE,
            1,
            share.state(update(10, &[(12, 15, ACKNOWLEDGED, 1)])),
        );
        for (epoch, start) in [(2, 0), (4, 5)] {
            let fields = json!({ "stateEpoch": epoch, "startOffset": start });
            run.send(INITIALIZE, 0, share.state(fields));
            run.send(READ, 0, share.state(json!({})));
        }
    });
    for (claim, epoch, start) in [("duplicate", 3, 10), ("no_start_offset", 4, -1)] {
        cases.one(INITIALIZE, 0, claim, move |run| {
            let share = initialized(run);
            run.send(WRITE, 1, share.state(update(12, &[])));
            let fields = json!({ "stateEpoch": epoch, "startOffset": start });
            run.send(INITIALIZE, 0, share.state(fields));
            run.send(READ, 0, share.state(json!({})));
        });
    }
    cases.one(WRITE, 1, "leader_that_has_not_read", |run| {
        let share = initialized(run);
        let fields = with(update(12, &[]), json!({ "leaderEpoch": 1 }));
        run.send(WRITE, 1, share.state(fields));
    });
    cases.one("DescribeConfigs", 4, "share_state_topic", |run| {
        Share::new(run);
        let keys = ["cleanup.policy", "compression.type", "segment.bytes", "min.insync.replicas"];
        let resource = json!({ "resourceType": 2, "resourceName": "__share_group_state", "configurationKeys": keys });
        run.send("DescribeConfigs", 4, json!({ "resources": [resource] }));
    });
    cases.every_version(WRITE, "batches_are_merged_and_pruned", |run, version| {
        let share = initialized(run);
        for fields in [
            update(10, &[(10, 19, AVAILABLE, 1), (30, 39, AVAILABLE, 1)]),
            update(10, &[(12, 13, ACKNOWLEDGED, 2), (20, 24, AVAILABLE, 1)]),
            update(-1, &[(35, 44, ARCHIVED, 2)]),
            update(22, &[]),
            update(50, &[]),
        ] {
            run.send(WRITE, version, share.state(fields));
            run.send(READ, 0, share.state(json!({})));
        }
    });
    cases.one(WRITE, 1, "old_epochs_are_fenced", |run| {
        let share = initialized(run);
        run.send(READ, 0, share.state(json!({ "leaderEpoch": 5 })));
        for (leader, state) in [(4, 3), (5, 2), (5, 3)] {
            let epochs = json!({ "leaderEpoch": leader, "stateEpoch": state });
            run.send(WRITE, 1, share.state(with(update(11, &[]), epochs)));
            run.send(SUMMARY, 1, share.state(json!({})));
        }
    });
    cases.one(READ, 0, "old_leader_is_fenced", |run| {
        let share = initialized(run);
        for epoch in [2, 1, 2, -1] {
            run.send(READ, 0, share.state(json!({ "leaderEpoch": epoch })));
        }
    });
    cases.every_version(SUMMARY, "follows_writes", |run, version| {
        let share = initialized(run);
        run.send(SUMMARY, version, share.state(json!({})));
        run.send(
            WRITE,
            1,
            share.state(update(11, &[(12, 15, ACKNOWLEDGED, 1)])),
        );
        run.send(SUMMARY, version, share.state(json!({})));
    });
    cases.one(DELETE, 0, "removes_the_state", |run| {
        let share = initialized(run);
        for api in [DELETE, READ, SUMMARY, DELETE] {
            run.send(api, 0, share.state(json!({})));
        }
    });
    for api in [INITIALIZE, READ, WRITE, DELETE, SUMMARY] {
        cases.one(api, 0, "unknown_and_invalid_keys", move |run| {
            let share = Share::new(run);
            let unknown = json!([{ "topicId": UNKNOWN_ID, "partitions": [{ "partition": 0 }] }]);
            for body in [
                share.state(json!({})),
                share.state(json!({ "partition": 7 })),
                share.state(json!({ "partition": -1 })),
                with(share.state(json!({})), json!({ "topics": unknown })),
            ] {
                run.send(api, 0, body);
            }
        });
        cases.one(api, 0, "empty_fields", move |run| {
            let share = Share::new(run);
            for changes in [
                json!({ "groupId": "" }),
                json!({ "topics": [] }),
                json!({ "topics": [{ "topicId": share.topic_id, "partitions": [] }] }),
            ] {
                run.send(api, 0, with(share.state(json!({})), changes));
            }
        });
    }
}
