//! DescribeTopicPartitions, DescribeLogDirs and ListConfigResources.

use serde_json::{Value, json};

use super::{
    BROKER, Cases, GROUP, TOPIC, produce_body,
    replace_configs::{SESSION, resource},
};
use crate::{raw::Batch, run::Run, wire};

pub(crate) fn add(cases: &mut Cases<'_>) {
    partitions(cases);
    log_dirs(cases);
    config_resources(cases);
}

fn partitions(cases: &mut Cases<'_>) {
    const API: &str = "DescribeTopicPartitions";
    for limit in [-1, 0, 2, 3, 5, 2000] {
        cases.one(API, 0, &format!("pages_of_{limit}"), move |run| {
            let names = [
                run.create_topic("c", 2),
                run.create_topic("a", 3),
                run.topic("a"),
                run.topic("b"),
                run.topic("d!"),
            ];
            let topics = names.map(|name| json!({ "name": name }));
            let mut request =
                json!({ "topics": topics, "responsePartitionLimit": limit, "cursor": null });
            for _ in 0..8 {
                request["cursor"] = run.send(API, 0, request.clone())["nextCursor"].take();
                if request["cursor"].is_null() {
                    break;
                }
            }
        });
    }
    for (claim, label, index) in [
        ("cursor_past_the_end", "a", 9),
        ("negative_cursor", "a", -1),
        ("cursor_of_another_topic", "b", 0),
    ] {
        cases.one(API, 0, claim, move |run| {
            let name = run.create_topic("a", 2);
            let cursor = json!({ "topicName": run.topic(label), "partitionIndex": index });
            run.send(
                API,
                0,
                json!({ "topics": [{ "name": name }], "cursor": cursor }),
            );
        });
    }
    cases.one(API, 0, "all_topics_from_a_cursor", |run| {
        let cursor = json!({ "topicName": run.create_topic("a", 2), "partitionIndex": 1 });
        run.create_topic("b", 3);
        run.send(
            API,
            0,
            json!({ "responsePartitionLimit": 2, "cursor": cursor }),
        );
    });
}

/// Drops the entries of other cases from a list, and keeps broker 1.
fn keep_own(run: &Run<'_>, list: &mut Value, field: &str) {
    let prefix = run.topic("");
    let is_own = |name: &str| name.starts_with(&prefix) || name == "1";
    list.as_array_mut()
        .expect("a list")
        .retain(|entry| entry[field].as_str().is_some_and(is_own));
}

fn log_dirs(cases: &mut Cases<'_>) {
    const API: &str = "DescribeLogDirs";
    cases.every_version(API, "reports_replica_sizes", |run, version| {
        let name = run.create_topic_with("t", 3, &[("retention.ms", "-1")]);
        let records = wire::hex(&Batch::of(&[vec![7; 100]], 1000).bytes);
        run.send("Produce", 9, produce_body(&name, &Value::Null, 1, records.into()));
        let some = json!([{ "topic": name, "partitions": [1, 1, 2, 9, -1] }, { "topic": "unknown", "partitions": [0] }]);
        for topics in [Value::Null, json!([]), some] {
            let mut response = run.quietly(API, version, json!({ "topics": topics }));
            let dir = &mut response["results"][0];
            keep_own(run, &mut dir["topics"], "name");
            dir["logDir"] = dir["logDir"].as_str().map(|path| path.starts_with('/')).into();
            for field in ["totalBytes", "usableBytes"] {
                if dir[field].as_i64() > Some(0) { dir[field] = "<bytes>".into(); }
            }
            run.note_response(API, response);
        }
    });
}

fn config_resources(cases: &mut Cases<'_>) {
    const API: &str = "ListConfigResources";
    cases.one(API, 0, "lists_client_metrics_only", |run| {
        run.send(API, 0, json!({}));
    });
    cases.one(API, 1, "lists_the_requested_types", |run| {
        let group = resource(GROUP, &run.topic("g"), &[(SESSION, Some("50000"))]);
        run.send("AlterConfigs", 2, json!({ "resources": [group] }));
        run.create_topic("t", 1);
        run.settle();
        for types in [&[GROUP][..], &[TOPIC, BROKER, TOPIC], &[16], &[TOPIC, 3]] {
            let mut response = run.quietly(API, 1, json!({ "resourceTypes": types }));
            keep_own(run, &mut response["configResources"], "resourceName");
            run.note_response(API, response);
        }
    });
}
