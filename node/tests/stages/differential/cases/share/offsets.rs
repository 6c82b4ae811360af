//! Describing, altering and deleting the offsets of share groups.

use serde_json::{Value, json};

use super::{ACCEPT, ACKNOWLEDGE, Cases, FETCH, Share};
use crate::batch::Batch;

const DESCRIBE: &str = "DescribeShareGroupOffsets";
const ALTER: &str = "AlterShareGroupOffsets";
const DELETE: &str = "DeleteShareGroupOffsets";

/// A body for altering or deleting.
fn change(api: &str, group: &str, topic: &str, partition: i32, start: i64) -> Value {
    let mut topic = json!({ "topicName": topic });
    if api == ALTER {
        topic["partitions"] = json!([{ "partitionIndex": partition, "startOffset": start }]);
    }
    json!({ "groupId": group, "topics": [topic] })
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(DESCRIBE, "start_offset_and_lag", |run, version| {
        let share = Share::filled(run, &[], &[5]);
        run.send(DESCRIBE, version, share.all_offsets());
        run.send(FETCH, 2, share.fetch("a", 0));
        let accepted = share.request(ACKNOWLEDGE, "a", 1, &[(0, 0, &[ACCEPT]), (3, 3, &[ACCEPT])]);
        run.send(ACKNOWLEDGE, 2, accepted);
        run.send(DESCRIBE, version, share.all_offsets());
        let topics = json!([{ "topicName": share.topic, "partitions": [0] }]);
        run.send(
            DESCRIBE,
            version,
            json!({ "groups": [{ "groupId": share.id, "topics": topics }] }),
        );
    });
    cases.one(DESCRIBE, 1, "unknown_names", |run| {
        let share = Share::filled(run, &[], &[5]);
        let unknown = run.topic("unknown");
        let named = |topic: &str, partition: i32| json!([{ "topicName": topic, "partitions": [partition] }]);
        for (group, topics) in [
            (share.id.as_str(), named(&unknown, 0)),
            (&share.id, json!([])),
            (&unknown, named(&share.topic, 0)),
            (&unknown, Value::Null),
            ("", Value::Null),
        ] {
            run.send(DESCRIBE, 1, json!({ "groups": [{ "groupId": group, "topics": topics }] }));
        }
        run.send(DESCRIBE, 1, json!({ "groups": [] }));
    });
    cases.one(DESCRIBE, 1, "unknown_partition", |run| {
        let share = Share::filled(run, &[], &[]);
        let topics = json!([{ "topicName": share.topic, "partitions": [7] }]);
        let body = json!({ "groups": [{ "groupId": share.id, "topics": topics }] });
        run.send_maybe_ignored(DESCRIBE, 1, &body);
    });
    cases.one(ALTER, 0, "creates_the_group_and_sets_its_start", |run| {
        let share = Share::new(run);
        run.produce(&share.topic, 0, &Batch::with_records(5));
        run.send(ALTER, 0, change(ALTER, &share.id, &share.topic, 0, 2));
        share.record_offsets(run);
        run.send("ListGroups", 5, json!({}));
        share.join(run, "a");
        share.acquire(run, "a", 0, 4);
    });
    for api in [ALTER, DELETE] {
        cases.one(api, 0, "only_without_members", move |run| {
            let share = Share::filled(run, &[], &[2, 3]);
            run.send(FETCH, 2, share.fetch("a", 0));
            run.send(
                ACKNOWLEDGE,
                2,
                share.request(ACKNOWLEDGE, "a", -1, &[(0, 4, &[ACCEPT])]),
            );
            run.send(api, 0, change(api, &share.id, &share.topic, 0, 2));
            share.leave(run, "a");
            run.send(api, 0, change(api, &share.id, &share.topic, 0, 2));
            share.record_offsets(run);
        });
        cases.one(api, 0, "unknown_names", move |run| {
            let share = Share::filled(run, &[], &[]);
            share.leave(run, "a");
            let (unknown, other) = (run.topic("unknown"), run.create_topic("other", 1));
            run.settle();
            for body in [
                change(api, &share.id, &unknown, 0, 0),
                change(api, &share.id, &other, 7, 0),
                change(api, &unknown, &share.topic, 0, 0),
                change(api, "", &share.topic, 0, 0),
                json!({ "groupId": share.id, "topics": [] }),
            ] {
                run.send(api, 0, body);
            }
        });
    }
}
