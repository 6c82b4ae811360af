//! Delayed Produce and Fetch requests whose partition changes while they wait.

use serde_json::{Value, json};

use super::super::{Cases, fetch_body, list_body, produce_body};
use crate::{batch::Batch, fake_brokers::follower_fetch, run::Run};

const FAKE_BROKER: i32 = 7;
/// Longer than any case, so that no response is caused by a timeout.
const LONG_MS: i32 = 60_000;

/// A Produce request that waits for the fake broker.
fn produced(name: &str) -> Value {
    let mut body = produce_body(name, &Value::Null, 0, Batch::with_records(1).hex());
    body["timeoutMs"] = LONG_MS.into();
    body
}

/// A fetch that waits for a record at an offset.
fn waiting_fetch(name: &str, id: &Value, offset: i64) -> Value {
    let mut body = fetch_body(name, id, 0, offset);
    body["maxWaitMs"] = LONG_MS.into();
    body["minBytes"] = 1.into();
    body
}

/// Waits until the leader has appended a record that is not committed yet.
fn appended(run: &mut Run<'_>, name: &str, end: i64) {
    let partition = json!({ "partition": 0, "leaderEpoch": 0 });
    let topic = json!({ "topic": name, "partitions": [partition] });
    let body = json!({ "replicaId": -1, "topics": [topic] });
    run.at(1)
        .exchange_until("OffsetForLeaderEpoch", 4, &body, |response| {
            response["topics"][0]["partitions"][0]["endOffset"] == end
        });
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one("Produce", 9, "waits_for_all_in_sync", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        let name = run.create_assigned("t", &[&[1, FAKE_BROKER]], &[]);
        let id = run.topic_id(&name);
        let waiting = run.begin("Produce", 9, produced(&name));
        appended(run, &name, 1);
        run.quietly(
            "Fetch",
            12,
            follower_fetch(12, (FAKE_BROKER, epoch), &name, &id, 1),
        );
        run.end(waiting);
        // The leader stops waiting for a replica that leaves the ISR.
        let waiting = run.begin("Produce", 9, produced(&name));
        appended(run, &name, 2);
        run.beat(FAKE_BROKER, epoch, true);
        run.end(waiting);
    });
    cases.one("Produce", 9, "leader_is_deposed_meanwhile", |run| {
        run.register_fake(FAKE_BROKER);
        let name = run.create_assigned("t", &[&[1, 2, FAKE_BROKER]], &[]);
        let waiting = run.begin("Produce", 9, produced(&name));
        appended(run, &name, 1);
        run.depose(1);
        run.end(waiting);
    });
    cases.one("Fetch", 18, "leader_is_deposed_meanwhile", |run| {
        let name = run.create_assigned("t", &[&[1, 2]], &[]);
        let id = run.topic_id(&name);
        let waiting = run.begin("Fetch", 18, waiting_fetch(&name, &id, 0));
        run.depose(1);
        run.await_assigned(&name, &[&[2, 1]]);
        run.at(2).produce(&name, 0, &Batch::with_records(1));
        run.end(waiting);
    });
    cases.one("Fetch", 18, "topic_is_deleted_meanwhile", |run| {
        let name = run.create_assigned("t", &[&[1, 2]], &[]);
        let id = run.topic_id(&name);
        let waiting = run.begin("Fetch", 18, waiting_fetch(&name, &id, 0));
        // The request uses another connection, so there is no signal that the broker has received it.
        run.pause(std::time::Duration::from_millis(200));
        let body = json!({ "timeoutMs": 30_000, "topics": [{ "name": name }] });
        run.at(1).quietly("DeleteTopics", 6, body);
        run.end(waiting);
    });
    cases.one("Fetch", 18, "follower_hears_of_a_high_watermark", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        let name = run.create_assigned("t", &[&[1, 2, FAKE_BROKER]], &[]);
        let id = run.topic_id(&name);
        run.append(&name, 0, &Batch::with_records(1));
        run.quietly(
            "Fetch",
            18,
            follower_fetch(18, (FAKE_BROKER, epoch), &name, &id, 1),
        );
        run.await_visible(&name, 0, 1, 2);
        run.at(1).send("ListOffsets", 7, list_body(&name, 0, -1));
    });
}
