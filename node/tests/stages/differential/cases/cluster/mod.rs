//! Cases for three nodes. Node 1 leads the quorum; manual assignments determine partition leaders.

mod admin;
mod controller;
mod coordinators;
mod elections;
mod epochs;
mod listeners;
mod losses;
mod placement;
mod quorum;
mod replicas;
mod waiting;
mod wrong_node;

use serde_json::{Value, json};

use super::Cases;
use crate::{fake_brokers::brokers, run::Run};

pub(super) fn add(cases: &mut Cases<'_>) {
    wrong_node::add(cases);
    listeners::add(cases);
    epochs::add(cases);
    quorum::add(cases);
    replicas::add(cases);
    waiting::add(cases);
    elections::add(cases);
    controller::add(cases);
    admin::add(cases);
    placement::add(cases);
    losses::add(cases);
    coordinators::add(cases);
    // These must run last.
    losses::add_a_stop(cases);
    quorum::add_newer_epochs(cases);
}

/// An ElectLeaders body: of preferred leaders (0) or unclean ones (1).
fn election(kind: i8, topics: &[(&str, &[i32])]) -> Value {
    let topic =
        |(name, partitions): &(&str, &[i32])| json!({ "topic": name, "partitions": partitions });
    let topics: Vec<_> = topics.iter().map(topic).collect();
    json!({ "electionType": kind, "topicPartitions": topics, "timeoutMs": 30_000 })
}

/// Records every node's metadata for a topic, once it shows the expected live brokers and each partition's `wanted` leader, epoch
/// and ISR size.
fn record_metadata(run: &mut Run<'_>, name: &str, wanted: &[(i32, i32, usize)]) {
    let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
    let serving = run.serving();
    // Kafka reads the topics and the brokers of a response at different moments, so it can list an unfenced broker as offline.
    let is_stale = |partition: &Value| {
        let offline = partition["offlineReplicas"]
            .as_array()
            .into_iter()
            .flatten();
        offline
            .filter_map(Value::as_i64)
            .any(|id| serving.contains(&id))
    };
    for node in run.cluster.up() {
        run.at(node)
            .send_until("Metadata", 12, body.clone(), |response| {
                let all = response["topics"][0]["partitions"].as_array();
                let found = |(index, &(leader, epoch, in_sync)): (i32, &(i32, i32, usize))| {
                    all.into_iter().flatten().any(|partition| {
                        partition["partitionIndex"] == index
                            && partition["leaderId"] == leader
                            && partition["leaderEpoch"] == epoch
                            && partition["isrNodes"].as_array().map(Vec::len) == Some(in_sync)
                            && !is_stale(partition)
                    })
                };
                (0..).zip(wanted).all(found) && brokers(response) == serving
            });
    }
    run.at(1);
}
