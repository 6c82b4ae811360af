//! Partitions below `min.insync.replicas`, and finally a controlled shutdown.

use serde_json::{Value, json};

use super::{
    super::{Cases, fetch_body, list_body, produce_body},
    election, record_metadata,
};
use crate::{batch::Batch, fake_brokers::follower_fetch, run::Run};

const FAKE_BROKER: i32 = 7;

fn deletion(name: &str, offset: i64, timeout_ms: i32) -> Value {
    let partition = json!({ "partitionIndex": 0, "offset": offset });
    json!({ "timeoutMs": timeout_ms, "topics": [{ "name": name, "partitions": [partition] }] })
}

/// Records node 1's responses to producers, consumers and followers of partition 0, whose high watermark ends at `visible`.
fn service(run: &mut Run<'_>, name: &str, visible: i64) {
    service_within(run, name, visible, 300);
}

/// Like `service`, with a timeout for committing a write.
fn service_within(run: &mut Run<'_>, name: &str, visible: i64, timeout_ms: i32) {
    for acks in [-1, 1] {
        let mut body = produce_body(name, &Value::Null, 0, Batch::with_records(1).hex());
        body["acks"] = acks.into();
        // acks=1 always succeeds, but its flush may be slow.
        let timeout = if acks == 1 { 30_000 } else { timeout_ms };
        body["timeoutMs"] = timeout.into();
        run.send("Produce", 9, body);
    }
    run.await_visible(name, 0, visible, 1);
    run.send("ListOffsets", 7, list_body(name, 0, -1));
    run.send("Fetch", 12, fetch_body(name, &Value::Null, 0, 0));
    for epoch in 0..4 {
        let partition = json!({ "partition": 0, "leaderEpoch": epoch });
        let topic = json!({ "topic": name, "partitions": [partition] });
        run.send(
            "OffsetForLeaderEpoch",
            4,
            json!({ "replicaId": -1, "topics": [topic] }),
        );
    }
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one("Produce", 9, "fewer_in_sync_than_the_topic_wants", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        let name = run.create_assigned("t", &[&[1, FAKE_BROKER]], &[("min.insync.replicas", "2")]);
        let id = run.topic_id(&name);
        for _ in 0..2 {
            run.append(&name, 0, &Batch::with_records(1));
        }
        run.quietly(
            "Fetch",
            12,
            follower_fetch(12, (FAKE_BROKER, epoch), &name, &id, 1),
        );
        service(run, &name, 1);
        run.beat(FAKE_BROKER, epoch, true);
        record_metadata(run, &name, &[(1, 0, 1)]);
        // Kafka updates the leader's own state after the metadata that it serves.
        run.settle();
        service(run, &name, 1);
        // The leader is re-elected, as it is still the only candidate.
        run.depose(1);
        record_metadata(run, &name, &[(1, 2, 1)]);
        run.await_served(&name, 0, 1);
        service(run, &name, 1);
    });
    cases.one("DeleteRecords", 2, "replica_that_does_not_follow", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        let name = run.create_assigned("t", &[&[1, FAKE_BROKER]], &[]);
        let id = run.topic_id(&name);
        for _ in 0..3 {
            run.append(&name, 0, &Batch::with_records(1));
        }
        run.quietly(
            "Fetch",
            12,
            follower_fetch(12, (FAKE_BROKER, epoch), &name, &id, 3),
        );
        run.send("DeleteRecords", 2, deletion(&name, 1, 300));
        run.beat(FAKE_BROKER, epoch, true);
        record_metadata(run, &name, &[(1, 0, 1)]);
        run.send("DeleteRecords", 2, deletion(&name, 2, 30_000));
        run.send("ListOffsets", 7, list_body(&name, 0, -2));
    });
    cases.one(
        "ElectLeaders",
        2,
        "leader_keeps_what_it_had_before_another_led",
        |run| {
            let epoch = run.register_fake(FAKE_BROKER);
            for min_in_sync in ["1", "2"] {
                let replicas: &[&[i32]] = &[&[1, FAKE_BROKER]];
                let label = format!("min-{min_in_sync}");
                let name =
                    run.create_assigned(&label, replicas, &[("min.insync.replicas", min_in_sync)]);
                let id = run.topic_id(&name);
                for _ in 0..3 {
                    run.append(&name, 0, &Batch::with_records(1));
                }
                run.quietly(
                    "Fetch",
                    12,
                    follower_fetch(12, (FAKE_BROKER, epoch), &name, &id, 1),
                );
                run.await_visible(&name, 0, 1, 1);
                run.depose(1);
                record_metadata(run, &name, &[(FAKE_BROKER, 1, 1)]);
                run.beat(FAKE_BROKER, epoch, true);
                if min_in_sync == "1" {
                    record_metadata(run, &name, &[(-1, 2, 0)]);
                    run.send("ElectLeaders", 2, election(1, &[(&name, &[0])]));
                    record_metadata(run, &name, &[(1, 3, 1)]);
                    run.await_served(&name, 0, 1);
                    service_within(run, &name, 5, 30_000);
                } else {
                    // With `min.insync.replicas=2` it was still eligible.
                    record_metadata(run, &name, &[(1, 2, 1)]);
                    run.await_served(&name, 0, 1);
                    service(run, &name, 1);
                }
                run.beat(FAKE_BROKER, epoch, false);
            }
        },
    );
}

pub(super) fn add_a_stop(cases: &mut Cases<'_>) {
    cases.one("Metadata", 12, "broker_that_stops", |run| {
        let name = run.create_assigned("t", &[&[3, 1, 2], &[1, 3, 2], &[2, 3, 1]], &[]);
        let strict = run.create_assigned("strict", &[&[3, 1]], &[("min.insync.replicas", "2")]);
        run.at(3).produce(&name, 0, &Batch::with_records(2));
        run.at(3).produce(&strict, 0, &Batch::with_records(2));
        for (topic, offset) in [(&name, 2), (&strict, 2)] {
            run.await_visible(topic, 0, offset, 1);
        }
        run.stop(3);
        record_metadata(run, &name, &[(1, 1, 2), (1, 0, 2), (2, 0, 2)]);
        record_metadata(run, &strict, &[(1, 1, 1)]);
        run.send(
            "DescribeCluster",
            2,
            json!({ "includeFencedBrokers": true }),
        );
        run.send("ElectLeaders", 2, election(0, &[(&name, &[0, 1, 2])]));
        // The follower that is left may have to find the new leader first.
        service_within(run, &name, 4, 30_000);
        service(run, &strict, 2);
        run.send("DeleteRecords", 2, deletion(&name, 1, 30_000));
        let new = run.topic("new");
        let topic = json!({ "name": new, "numPartitions": 1, "replicationFactor": 3 });
        run.send(
            "CreateTopics",
            7,
            json!({ "topics": [topic], "timeoutMs": 30_000 }),
        );
    });
}
