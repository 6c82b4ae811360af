//! Leader epochs: validation of a request's current epoch, and the end offsets of earlier epochs.

use serde_json::{Value, json};

use super::super::{Cases, fetch_body, list_body};
use crate::{batch::Batch, run::Run};

const FOLLOWED_BY_2: &[&[i32]] = &[&[1, 2, 3]];
const LED_BY_2: &[&[i32]] = &[&[2, 1, 3]];

/// A topic that node 2 leads in epoch 4. Epoch 0 wrote the offsets 0 and 1, epoch 1 the next three, epoch 2 one, epoch 3 none
/// and epoch 4 one.
fn with_history(run: &mut Run<'_>) -> (String, Value) {
    let name = run.create_assigned("t", LED_BY_2, &[]);
    run.at(2).produce(&name, 0, &Batch::with_records(2));
    for records in [3, 0] {
        run.depose(2);
        run.await_assigned(&name, FOLLOWED_BY_2);
        if records > 0 {
            run.produce(&name, 0, &Batch::with_records(records));
        }
        run.elect_preferred(&name, LED_BY_2);
        run.at(2).produce(&name, 0, &Batch::with_records(1));
    }
    let id = run.at(2).topic_id(&name);
    (name, id)
}

/// An OffsetForLeaderEpoch body for one partition.
fn end_body(topic: &str, current: i32, epoch: i32) -> Value {
    let partition = json!({ "partition": 0, "currentLeaderEpoch": current, "leaderEpoch": epoch });
    json!({ "replicaId": -1, "topics": [{ "topic": topic, "partitions": [partition] }] })
}

// Reaching epoch 4 is slow, so each case covers all versions.
pub(super) fn add(cases: &mut Cases<'_>) {
    cases.one(
        "OffsetForLeaderEpoch",
        4,
        "ends_of_all_epochs_in_every_version",
        |run| {
            let (name, _) = with_history(run);
            for version in 2..=4 {
                run.at(2);
                for epoch in [0, 1, 2, 3, 4, 5, 99, -1] {
                    run.send("OffsetForLeaderEpoch", version, end_body(&name, -1, epoch));
                }
                for current in [4, 3, 0, 5, -2] {
                    run.send("OffsetForLeaderEpoch", version, end_body(&name, current, 1));
                }
                for node in [1, 3] {
                    for current in [-1, 3, 4, 5] {
                        run.at(node).send(
                            "OffsetForLeaderEpoch",
                            version,
                            end_body(&name, current, 1),
                        );
                    }
                }
                run.send("OffsetForLeaderEpoch", version, end_body("missing", -1, 1));
            }
        },
    );
    cases.one(
        "ListOffsets",
        11,
        "present_epoch_is_compared_in_every_version",
        |run| {
            let (name, _) = with_history(run);
            for version in 4..=11 {
                for node in [2, 1] {
                    for current in [-1, 4, 3, 0, 5, -2] {
                        let mut body = list_body(&name, 0, -1);
                        body["topics"][0]["partitions"][0]["currentLeaderEpoch"] = current.into();
                        run.at(node).send("ListOffsets", version, body);
                    }
                }
            }
        },
    );
    cases.one(
        "Fetch",
        18,
        "present_epoch_is_compared_in_every_version",
        |run| {
            let (name, id) = with_history(run);
            run.await_visible(&name, 0, 7, 1);
            for version in 9..=18 {
                for node in [2, 1] {
                    for current in [-1, 4, 3, 0, 5, -2] {
                        let mut body = fetch_body(&name, &id, 0, 6);
                        body["topics"][0]["partitions"][0]["currentLeaderEpoch"] = current.into();
                        run.at(node).send("Fetch", version, body);
                    }
                }
            }
        },
    );
    cases.one(
        "Fetch",
        18,
        "copy_that_diverges_is_told_where_in_every_version",
        |run| {
            let (name, id) = with_history(run);
            run.await_visible(&name, 0, 7, 1);
            for version in 12..=18 {
                for (node, offset, epoch) in [
                    (2, 7, 4),
                    (2, 7, 2),
                    (2, 6, 3),
                    (2, 5, 0),
                    (2, 2, 0),
                    (2, 4, 1),
                    (2, 9, 4),
                    (2, 3, 9),
                    (2, 6, -2),
                    (1, 5, 0),
                    (1, 5, 2),
                ] {
                    let mut body = fetch_body(&name, &id, 0, offset);
                    body["topics"][0]["partitions"][0]["lastFetchedEpoch"] = epoch.into();
                    run.at(node).send("Fetch", version, body);
                }
            }
        },
    );
    cases.one(
        "Fetch",
        18,
        "session_goes_on_where_the_leader_changes",
        |run| {
            let name = run.create_assigned("t", FOLLOWED_BY_2, &[]);
            run.produce(&name, 0, &Batch::with_records(2));
            let id = run.topic_id(&name);
            let mut body = fetch_body(&name, &id, 0, 2);
            body["sessionEpoch"] = 0.into();
            let session = run.send("Fetch", 18, body.clone())["sessionId"].clone();
            // A new leader starts with a stale, lower high watermark, which the fetch session would report.
            run.await_visible(&name, 0, 2, 2);
            run.depose(1);
            run.await_assigned(&name, LED_BY_2);
            body["sessionId"] = session;
            body["topics"] = json!([]);
            for epoch in [1, 2] {
                body["sessionEpoch"] = epoch.into();
                run.send("Fetch", 18, body.clone());
            }
            run.at(2).produce(&name, 0, &Batch::with_records(1));
            run.await_visible(&name, 0, 3, 1);
            body["sessionEpoch"] = 3.into();
            run.at(1).send("Fetch", 18, body);
        },
    );
}
