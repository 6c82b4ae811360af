//! Requests to a broker that is not the partition's leader, or not a replica.

use serde_json::{Value, json};

use super::super::{Cases, fetch_body, list_body, produce_body};
use crate::{batch::Batch, run::Run};

/// A topic that node 1 leads, node 2 follows, and node 3 only knows of; it holds two records.
fn filled(run: &mut Run<'_>) -> (String, Value) {
    let name = run.create_assigned("t", &[&[1, 2]], &[]);
    run.produce(&name, 0, &Batch::with_records(2));
    let id = run.topic_id(&name);
    (name, id)
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.versions(
        "Produce",
        3..=13,
        "wrong_node_names_the_leader",
        |run, version| {
            let (name, id) = filled(run);
            for node in [2, 3] {
                let records = Batch::with_records(1).hex();
                run.at(node)
                    .send("Produce", version, produce_body(&name, &id, 0, records));
            }
        },
    );
    cases.every_version("Fetch", "wrong_node_names_the_leader", |run, version| {
        let (name, id) = filled(run);
        run.await_visible(&name, 0, 2, 2);
        for node in [2, 3] {
            run.at(node)
                .send("Fetch", version, fetch_body(&name, &id, 0, 0));
        }
    });
    cases.every_version("ListOffsets", "only_the_leader_answers", |run, version| {
        let (name, _) = filled(run);
        for node in [2, 3] {
            for time in [-1, -2, 0] {
                run.at(node)
                    .send("ListOffsets", version, list_body(&name, 0, time));
            }
        }
    });
    cases.every_version(
        "DeleteRecords",
        "only_the_leader_answers",
        |run, version| {
            let (name, _) = filled(run);
            for node in [2, 3] {
                let partition = json!({ "partitionIndex": 0, "offset": 1 });
                let topic = json!({ "name": name, "partitions": [partition] });
                run.at(node).send(
                    "DeleteRecords",
                    version,
                    json!({ "timeoutMs": 10_000, "topics": [topic] }),
                );
            }
        },
    );
}
