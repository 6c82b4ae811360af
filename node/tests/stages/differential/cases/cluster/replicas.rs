//! Follower fetches and their effect on consumers. The follower is a fake broker, whose fetches the case sends.

use serde_json::{Value, json};

use super::super::{Cases, fetch_body, list_body};
use crate::{batch::Batch, fake_brokers::follower_fetch, run::Run};

const FAKE_BROKER: i32 = 7;

/// A topic on node 1 and a fake broker, with two unreplicated records.
fn filled(run: &mut Run<'_>) -> (i64, String, Value) {
    let epoch = run.register_fake(FAKE_BROKER);
    let name = run.create_assigned("t", &[&[1, FAKE_BROKER]], &[]);
    for _ in 0..2 {
        run.append(&name, 0, &Batch::with_records(1));
    }
    let id = run.topic_id(&name);
    (epoch, name, id)
}

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(
        "Fetch",
        "follower_moves_the_high_watermark",
        |run, version| {
            let (epoch, name, id) = filled(run);
            let fake = (FAKE_BROKER, epoch);
            run.send("Fetch", version, fetch_body(&name, &id, 0, 0));
            run.send("ListOffsets", 4, list_body(&name, 0, -1));
            for offset in [0, 2, 2, 1, 3, 2] {
                run.send(
                    "Fetch",
                    version,
                    follower_fetch(version, fake, &name, &id, offset),
                );
            }
            run.send("Fetch", version, fetch_body(&name, &id, 0, 0));
            run.send("ListOffsets", 4, list_body(&name, 0, -1));
        },
    );
    cases.every_version("Fetch", "replica_that_is_none", |run, version| {
        let (epoch, name, id) = filled(run);
        for (id_, epoch) in [
            (3, -1),
            (99, epoch),
            (FAKE_BROKER, epoch - 1),
            (FAKE_BROKER, -1),
            (-2, -1),
        ] {
            run.send(
                "Fetch",
                version,
                follower_fetch(version, (id_, epoch), &name, &id, 2),
            );
            run.send("ListOffsets", 4, list_body(&name, 0, -1));
        }
    });
    cases.versions(
        "Fetch",
        12..=18,
        "follower_that_diverges",
        |run, version| {
            let (epoch, name, id) = filled(run);
            for (offset, last, current) in [
                (1, 0, 0),
                (2, 5, 0),
                (3, 0, 0),
                (2, 0, 1),
                (2, 0, -1),
                (2, 0, 0),
            ] {
                let mut body = follower_fetch(version, (FAKE_BROKER, epoch), &name, &id, offset);
                let partition = &mut body["topics"][0]["partitions"][0];
                partition["lastFetchedEpoch"] = last.into();
                partition["currentLeaderEpoch"] = current.into();
                run.send("Fetch", version, body);
                run.send("ListOffsets", 4, list_body(&name, 0, -1));
            }
        },
    );
    cases.versions("Fetch", 7..=18, "session_of_a_follower", |run, version| {
        let (epoch, name, id) = filled(run);
        let fake = (FAKE_BROKER, epoch);
        let mut body = follower_fetch(version, fake, &name, &id, 0);
        body["sessionEpoch"] = 0.into();
        let session = run.send("Fetch", version, body.clone())["sessionId"].clone();
        body["sessionId"] = session;
        let nothing = json!([]);
        let moved = follower_fetch(version, fake, &name, &id, 2)["topics"].clone();
        for (epoch, topics) in [
            (1, &nothing),
            (2, &moved),
            (3, &nothing),
            (9, &nothing),
            (4, &nothing),
        ] {
            body["sessionEpoch"] = epoch.into();
            body["topics"] = topics.clone();
            run.send("Fetch", version, body.clone());
        }
        run.send("ListOffsets", 4, list_body(&name, 0, -1));
    });
    cases.versions(
        "Fetch",
        11..=18,
        "reader_is_sent_to_the_replica_in_its_rack",
        |run, version| {
            let name = run.create_assigned("t", &[&[1, 2]], &[]);
            run.produce(&name, 0, &Batch::with_records(2));
            let id = run.topic_id(&name);
            run.await_visible(&name, 0, 2, 2);
            for (rack, offset) in [
                ("rack-2", 0),
                ("rack-1", 0),
                ("rack-3", 0),
                ("", 0),
                ("rack-2", 2),
                ("rack-2", 9),
            ] {
                for node in [1, 2] {
                    let mut body = fetch_body(&name, &id, 0, offset);
                    body["rackId"] = rack.into();
                    run.at(node).send("Fetch", version, body);
                }
            }
        },
    );
    cases.one("Produce", 9, "too_few_replicas_in_sync", |run| {
        let name = run.create_assigned("t", &[&[1, 2]], &[("min.insync.replicas", "3")]);
        let id = run.topic_id(&name);
        for acks in [-1, 1] {
            let mut body = super::super::produce_body(&name, &id, 0, Batch::with_records(1).hex());
            body["acks"] = acks.into();
            run.send("Produce", 9, body);
        }
    });
    cases.one(
        "ListOffsets",
        11,
        "who_asks_decides_how_far_the_log_goes",
        |run| {
            let (_, name, _) = filled(run);
            for version in [1, 4, 11] {
                for replica in [-1, -2, -3, FAKE_BROKER, 2, 99] {
                    for node in [1, 2] {
                        for time in [-1, -2, -3, -4, -5, 0] {
                            let mut body = list_body(&name, 0, time);
                            body["replicaId"] = replica.into();
                            run.at(node).send("ListOffsets", version, body);
                        }
                    }
                }
            }
        },
    );
}
