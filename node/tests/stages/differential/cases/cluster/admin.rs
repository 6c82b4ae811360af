//! Admin requests at nodes other than the active controller: brokers forward them, and standby controllers name the active one.

use serde_json::{Value, json};

use super::super::{BROKER, Cases, TOPIC, describe_configs::describe};
use crate::run::Run;

/// Each request with its version, for a topic that exists.
fn requests(name: &str, new: &str) -> [(&'static str, i16, Value); 5] {
    let resource = |kind: i8, name: &str, key: &str, value: &str| {
        json!({ "resourceType": kind, "resourceName": name, "configs": [
            { "name": key, "configOperation": 0, "value": value },
        ] })
    };
    [
        (
            "CreateTopics",
            7,
            json!({ "timeoutMs": 30_000, "topics": [{ "name": new, "numPartitions": 1, "replicationFactor": 3 }] }),
        ),
        (
            "CreatePartitions",
            3,
            json!({ "timeoutMs": 30_000, "topics": [{ "name": name, "count": 2, "assignments": null }] }),
        ),
        (
            "IncrementalAlterConfigs",
            1,
            json!({ "resources": [resource(TOPIC, name, "retention.ms", "1000")] }),
        ),
        (
            "ElectLeaders",
            2,
            json!({ "electionType": 0, "topicPartitions": [{ "topic": name, "partitions": [0] }] }),
        ),
        (
            "DeleteTopics",
            6,
            json!({ "timeoutMs": 30_000, "topics": [{ "name": name }] }),
        ),
    ]
}

fn settled(run: &mut Run<'_>, label: &str) -> [String; 2] {
    let name = run.create_assigned(label, &[&[1, 2]], &[]);
    [name, run.topic(&format!("{label}-new"))]
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(
        "CreateTopics",
        7,
        "every_broker_hands_on_what_the_controller_decides",
        |run| {
            for node in [2, 3] {
                let [name, new] = settled(run, &format!("t{node}"));
                for (api, version, body) in requests(&name, &new) {
                    run.at(node).send(api, version, body);
                }
            }
        },
    );
    cases.one(
        "CreateTopics",
        7,
        "other_controllers_name_the_active_one",
        |run| {
            let [name, new] = settled(run, "t");
            for node in [2, 3, 1] {
                for (api, version, body) in requests(&name, &new) {
                    run.at_controller(node).send(api, version, body);
                }
            }
        },
    );
    cases.one("DescribeConfigs", 4, "configs_of_another_broker", |run| {
        for (node, other) in [(1, "2"), (2, "1"), (2, "2"), (3, "99"), (1, "")] {
            let keys = json!(["broker.rack", "node.id", "num.partitions"]);
            run.at(node)
                .send("DescribeConfigs", 4, describe(BROKER, other, keys));
        }
    });
    cases.one("IncrementalAlterConfigs", 1, "configs_of_another_broker", |run| {
        for (node, other) in [(1, "2"), (2, "2"), (3, "99"), (2, "")] {
            for value in [json!("123"), Value::Null] {
                let operation = i8::from(value.is_null());
                let change = json!({ "name": "log.retention.bytes", "configOperation": operation, "value": value });
                let resource = json!({ "resourceType": BROKER, "resourceName": other, "configs": [change] });
                run.at(node).send("IncrementalAlterConfigs", 1, json!({ "resources": [resource] }));
            }
        }
    });
}
