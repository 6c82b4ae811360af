//! FindCoordinator and the offsets topic.

use serde_json::{Value, json};

use super::{Cases, Group};
use crate::{batch::Batch, cases::produce_body};

const API: &str = "FindCoordinator";
const OFFSETS: &str = "__consumer_offsets";

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(API, "names_the_broker", |run, version| {
        let group = Group::new(run);
        for key in [group.id.as_str(), "", "größer ☃"] {
            run.send(
                API,
                version,
                json!({ "key": key, "coordinatorKeys": [key] }),
            );
        }
    });
    cases.one(API, 6, "several_keys_or_none", |run| {
        Group::new(run);
        run.send(API, 6, json!({ "coordinatorKeys": ["a", "b", "a"] }));
        run.send(API, 6, json!({ "coordinatorKeys": [] }));
    });
    cases.versions(API, 3..=4, "unknown_key_type", |run, version| {
        run.send(
            API,
            version,
            json!({ "key": "k", "coordinatorKeys": ["k"], "keyType": 9 }),
        );
    });
    cases.one(API, 6, "offsets_topic_is_internal", |run| {
        Group::new(run);
        run.send("Metadata", 12, json!({ "topics": [{ "name": OFFSETS }] }));
        let keys = ["cleanup.policy", "compression.type", "segment.bytes"];
        let resource =
            json!({ "resourceType": 2, "resourceName": OFFSETS, "configurationKeys": keys });
        run.send("DescribeConfigs", 4, json!({ "resources": [resource] }));
    });
    cases.one("Produce", 9, "offsets_topic_rejects_clients", |run| {
        Group::new(run);
        run.send(
            "Produce",
            9,
            produce_body(OFFSETS, &Value::Null, 0, Batch::with_records(1).hex()),
        );
    });
}
