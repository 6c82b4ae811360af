//! AlterPartitionReassignments, ListPartitionReassignments, UnregisterBroker and UnregisterController.

use serde_json::json;

use super::Cases;

const ALTER: &str = "AlterPartitionReassignments";
const LIST: &str = "ListPartitionReassignments";
const UNREGISTER: &str = "UnregisterBroker";

pub(crate) fn add(cases: &mut Cases<'_>) {
    cases.every_version(ALTER, "unchanged_and_invalid_targets", |run, version| {
        let (name, missing) = (run.create_topic("t", 1), run.topic("missing"));
        for (topic, index, replicas) in [
            (&name, 0, json!([1])),
            (&name, 0, json!([])),
            (&name, 0, json!([1, 1])),
            (&name, 0, json!([99])),
            (&name, 0, json!(null)),
            (&name, 7, json!([1])),
            (&missing, 0, json!([1])),
        ] {
            let partitions = json!([{ "partitionIndex": index, "replicas": replicas }]);
            let topics = json!([{ "name": topic, "partitions": partitions }]);
            run.send(
                ALTER,
                version,
                json!({ "timeoutMs": 10_000, "topics": topics }),
            );
        }
    });
    cases.one(LIST, 0, "nothing_in_progress", |run| {
        let missing = json!([{ "name": run.topic("missing"), "partitionIndexes": [0] }]);
        for topics in [json!(null), missing] {
            run.send(LIST, 0, json!({ "timeoutMs": 10_000, "topics": topics }));
        }
    });
    cases.one("UnregisterController", 0, "active_and_unknown", |run| {
        for id in [1, 99, -1] {
            run.send("UnregisterController", 0, json!({ "controllerId": id }));
        }
    });
    cases.one(UNREGISTER, 0, "unknown_broker", |run| {
        run.send(UNREGISTER, 0, json!({ "brokerId": 99 }));
    });
}
