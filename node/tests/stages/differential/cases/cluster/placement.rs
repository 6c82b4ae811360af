//! Replica placement: replication factors, assignments and racks. The choice of brokers is random and is not compared.

use serde_json::{Value, json};

use super::super::Cases;
use crate::run::Run;

const FAKE_BROKER: i32 = 7;

fn creation(name: &str, partitions: i32, factor: i32, assignments: &[&[i32]]) -> Value {
    let assignments: Vec<_> = (0..)
        .zip(assignments)
        .map(|(partition, brokers): (i32, _)| json!({ "partitionIndex": partition, "brokerIds": brokers }))
        .collect();
    let topic = json!({
        "name": name, "numPartitions": partitions, "replicationFactor": factor, "assignments": assignments,
    });
    json!({ "topics": [topic], "timeoutMs": 30_000 })
}

/// Records on how many brokers each partition has replicas: each broker is a rack of its own.
fn spread(run: &mut Run<'_>, name: &str, partitions: usize) {
    let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
    let outcome = run.exchange_until("Metadata", 12, &body, |response| {
        response["topics"][0]["partitions"]
            .as_array()
            .is_some_and(|all| all.len() == partitions)
    });
    let all = outcome.body["topics"][0]["partitions"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let replicas = |partition: &Value| {
        let mut ids: Vec<_> = partition["replicaNodes"]
            .as_array()
            .into_iter()
            .flatten()
            .map(Value::to_string)
            .collect();
        ids.sort();
        ids.dedup();
        ids.len()
    };
    run.note(
        "replicas on brokers of their own",
        all.iter().map(replicas).collect(),
    );
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.versions(
        "CreateTopics",
        2..=7,
        "replication_factors",
        |run, version| {
            for (label, factor) in [
                ("f1", 1),
                ("f2", 2),
                ("f3", 3),
                ("f4", 4),
                ("f0", 0),
                ("f-2", -2),
            ] {
                let name = run.topic(label);
                run.send("CreateTopics", version, creation(&name, 6, factor, &[]));
                if (1..=3).contains(&factor) {
                    spread(run, &name, 6);
                }
            }
        },
    );
    cases.one("CreateTopics", 7, "fenced_brokers_and_new_topics", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        run.beat(FAKE_BROKER, epoch, true);
        let four = run.topic("four");
        run.send("CreateTopics", 7, creation(&four, 1, 4, &[]));
        for (label, brokers) in [
            ("some", &[FAKE_BROKER, 1][..]),
            ("all", &[FAKE_BROKER]),
            ("unheard", &[1, 99]),
            ("twice", &[2, 2]),
        ] {
            let name = run.topic(label);
            run.send("CreateTopics", 7, creation(&name, -1, -1, &[brokers]));
            let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
            run.send_until("Metadata", 12, body, |response| {
                response["topics"][0]["errorCode"] == 0 || label != "some"
            });
        }
    });
    cases.one(
        "CreatePartitions",
        3,
        "replicas_are_spread_like_those_before",
        |run| {
            let name = run.create_assigned("t", &[&[1, 2], &[2, 3]], &[]);
            for (count, assignments) in [
                (6, Value::Null),
                (7, json!([{ "brokerIds": [3, 99] }])),
                (7, json!([{ "brokerIds": [3] }])),
                (7, json!([{ "brokerIds": [3, 1] }])),
            ] {
                let topic = json!({ "name": name, "count": count, "assignments": assignments });
                run.send(
                    "CreatePartitions",
                    3,
                    json!({ "topics": [topic], "timeoutMs": 30_000 }),
                );
            }
            spread(run, &name, 7);
        },
    );
}
