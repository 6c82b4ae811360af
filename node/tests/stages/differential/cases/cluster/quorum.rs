//! Raft requests on the controller listener: their errors, and the leader that each node reports. Only the last cases start
//! epochs.

use serde_json::{Value, json};

use super::super::Cases;
use crate::{normalise::METADATA_ID, run::Run};

const METADATA: &str = "__cluster_metadata";
const NODES: [usize; 3] = [1, 2, 3];

fn quorum(run: &mut Run<'_>) -> Value {
    let partition = json!({ "partitionIndex": 0 });
    let body = json!({ "topics": [{ "topicName": METADATA, "partitions": [partition] }] });
    let mut response = run.at(1).quietly("DescribeQuorum", 2, body);
    response["topics"][0]["partitions"][0].take()
}

/// Returns the quorum's leader epoch. Epochs in responses are recorded relative to it.
fn epoch(run: &mut Run<'_>) -> i64 {
    run.names.quorum_epoch = quorum(run)["leaderEpoch"].as_i64();
    run.names.quorum_epoch.expect("node 1 leads the quorum")
}

/// A request body for one partition of the metadata topic.
fn about(cluster_id: &Value, partition: Value) -> Value {
    json!({ "clusterId": cluster_id, "topics": [{ "topicName": METADATA, "partitions": [partition] }] })
}

/// The partition entry of a Vote request from a voter, with its directory id if the quorum knows it.
fn candidate(run: &mut Run<'_>, id: i32) -> Value {
    let quorum = quorum(run);
    let voters = quorum["currentVoters"].as_array().into_iter().flatten();
    let mut voter = voters.filter(|voter| voter["replicaId"] == id);
    let directory = voter.next().expect("a voter")["replicaDirectoryId"].clone();
    json!({ "partitionIndex": 0, "replicaId": id, "replicaDirectoryId": directory })
}

/// A Vote request in `epoch`, from a candidate whose log ends at `last`.
fn vote(cluster_id: &Value, candidate: &Value, epoch: i64, last: (i64, i64)) -> Value {
    let mut partition = candidate.clone();
    partition["replicaEpoch"] = epoch.into();
    partition["lastOffsetEpoch"] = last.0.into();
    partition["lastOffset"] = last.1.into();
    about(cluster_id, partition)
}

fn leader(cluster_id: &Value, id: i32, epoch: i64) -> Value {
    about(
        cluster_id,
        json!({ "partitionIndex": 0, "leaderId": id, "leaderEpoch": epoch }),
    )
}

pub(super) fn add(cases: &mut Cases<'_>) {
    describing(cases);
    elections(cases);
    following(cases);
}

/// Requests that start new epochs and leave the quorum leaderless for a while, so they run last. They go to node 2, which waits a
/// minute before it becomes a candidate.
pub(super) fn add_newer_epochs(cases: &mut Cases<'_>) {
    cases.one("Vote", 2, "newer_epochs_and_who_leads_in_them", |run| {
        let epoch = epoch(run);
        let own = run.cluster_id();
        let [first, third] = [1, 3].map(|id| candidate(run, id));
        let long = (epoch, 1_000_000);
        let pre_vote = |mut body: Value| {
            body["topics"][0]["partitions"][0]["preVote"] = true.into();
            body
        };
        run.at_controller(2);
        for (api, version, body) in [
            ("Vote", 2, pre_vote(vote(&own, &third, epoch + 5, long))),
            ("Vote", 2, vote(&own, &third, epoch + 5, (0, 1))),
            ("Vote", 2, pre_vote(vote(&own, &first, epoch + 5, long))),
            ("Vote", 2, vote(&own, &third, epoch + 5, long)),
            ("Vote", 1, vote(&own, &third, epoch + 5, long)),
            ("Vote", 2, vote(&own, &first, epoch + 5, long)),
            ("Vote", 2, pre_vote(vote(&own, &first, epoch + 5, long))),
            ("Vote", 2, vote(&own, &first, epoch + 4, long)),
            ("BeginQuorumEpoch", 1, leader(&own, 1, epoch + 4)),
            ("BeginQuorumEpoch", 1, leader(&own, 3, epoch + 6)),
            ("Vote", 2, vote(&own, &first, epoch + 6, long)),
            ("EndQuorumEpoch", 1, leader(&own, 1, epoch + 5)),
            ("BeginQuorumEpoch", 0, leader(&own, 3, epoch + 6)),
        ] {
            run.send(api, version, body);
        }
    });
}

fn describing(cases: &mut Cases<'_>) {
    cases.every_version(
        "DescribeQuorum",
        "each_node_describes_the_leader_s_view",
        |run, version| {
            let partition = json!({ "partitionIndex": 0 });
            let body = json!({ "topics": [{ "topicName": METADATA, "partitions": [partition] }] });
            for node in NODES {
                run.at(node).send("DescribeQuorum", version, body.clone());
                run.at_controller(node)
                    .send("DescribeQuorum", version, body.clone());
            }
        },
    );
    cases.every_version(
        "DescribeCluster",
        "both_kinds_of_endpoints_at_both_listeners",
        |run, version| {
            let kinds: &[i8] = if version == 0 { &[1] } else { &[1, 2] };
            for node in NODES {
                for kind in kinds {
                    let body = json!({ "endpointType": kind });
                    run.at(node).send("DescribeCluster", version, body.clone());
                    run.at_controller(node)
                        .send("DescribeCluster", version, body);
                }
            }
        },
    );
}

fn elections(cases: &mut Cases<'_>) {
    cases.every_version(
        "Vote",
        "candidate_of_an_older_epoch_or_another_cluster",
        |run, version| {
            let epoch = epoch(run);
            let own = run.cluster_id();
            let voter = candidate(run, 2);
            let stranger =
                json!({ "partitionIndex": 0, "replicaId": 9, "replicaDirectoryId": METADATA_ID });
            let nobody = json!({ "partitionIndex": 0, "replicaId": -1 });
            let last = (epoch - 1, 10);
            for node in NODES {
                let run = run.at_controller(node);
                for body in [
                    vote(&json!("another"), &voter, epoch, last),
                    vote(&own, &voter, 0, (0, 10)),
                    vote(&own, &voter, epoch, last),
                    vote(&own, &stranger, epoch, last),
                    vote(&own, &nobody, epoch, last),
                    vote(&own, &voter, epoch, (epoch, 10)),
                    vote(&own, &voter, epoch, (0, -1)),
                ] {
                    run.send("Vote", version, body);
                }
            }
        },
    );
    cases.one("Vote", 2, "pre_vote_while_there_is_a_leader", |run| {
        let epoch = epoch(run);
        let own = run.cluster_id();
        for (node, id) in [(1, 2), (2, 3), (3, 1)] {
            let voter = candidate(run, id);
            for (epoch, last) in [(epoch, (epoch, 1_000_000)), (epoch, (0, 1)), (0, (0, 1))] {
                let mut body = vote(&own, &voter, epoch, last);
                body["topics"][0]["partitions"][0]["preVote"] = true.into();
                run.at_controller(node).send("Vote", 2, body);
            }
        }
    });
    cases.versions("Vote", 1..=2, "vote_for_another_voter", |run, version| {
        let epoch = epoch(run);
        let own = run.cluster_id();
        let voter = candidate(run, 2);
        let mut body = vote(&own, &voter, epoch, (epoch - 1, 10));
        body["voterId"] = 3.into();
        run.at_controller(1).send("Vote", version, body.clone());
        body["voterId"] = 1.into();
        body["topics"][0]["partitions"][0]["voterDirectoryId"] = METADATA_ID.into();
        run.at_controller(1).send("Vote", version, body);
    });
    for api in ["BeginQuorumEpoch", "EndQuorumEpoch"] {
        cases.every_version(
            api,
            "leader_of_an_older_epoch_or_another_cluster",
            move |run, version| {
                let epoch = epoch(run);
                let own = run.cluster_id();
                for node in NODES {
                    let run = run.at_controller(node);
                    run.send(api, version, leader(&json!("another"), 1, epoch));
                    run.send(api, version, leader(&Value::Null, 1, epoch - 1));
                    run.send(api, version, leader(&own, 2, epoch - 1));
                    // Announcing a false leader for the current epoch crashes Kafka, so that is not tested.
                    run.send(api, version, leader(&own, 1, epoch - 1));
                }
            },
        );
    }
    for api in ["Vote", "BeginQuorumEpoch", "EndQuorumEpoch"] {
        cases.every_version(
            api,
            "other_partitions_have_no_quorum",
            move |run, version| {
                let own = run.at(1).cluster_id();
                let run = run.at_controller(1);
                for (topic, partition) in [(METADATA, 1), ("other", 0)] {
                    let partition = json!({ "partitionIndex": partition });
                    let topic = json!({ "topicName": topic, "partitions": [partition] });
                    run.send(api, version, json!({ "clusterId": own, "topics": [topic] }));
                }
                run.send(api, version, json!({ "clusterId": own, "topics": [] }));
            },
        );
    }
}

fn following(cases: &mut Cases<'_>) {
    cases.versions("Fetch", 13..=18, "replica_of_the_metadata_log", |run, version| {
        let epoch = epoch(run);
        let own = run.cluster_id();
        let fetch = |cluster_id: &Value, replica: i32, current: i64, offset: i64, last: i64| {
            let partition = json!({
                "partition": 0, "currentLeaderEpoch": current, "fetchOffset": offset, "lastFetchedEpoch": last,
                "partitionMaxBytes": 1,
            });
            let mut body = json!({
                "clusterId": cluster_id, "maxWaitMs": 0, "minBytes": 0,
                "topics": [{ "topic": METADATA, "topicId": METADATA_ID, "partitions": [partition] }],
            });
            if version < 15 {
                body["replicaId"] = replica.into();
            } else {
                body["replicaState"] = json!({ "replicaId": replica, "replicaEpoch": -1 });
            }
            body
        };
        for node in NODES {
            let run = run.at_controller(node);
            run.send("Fetch", version, fetch(&json!("another"), 9, epoch, 0, 0));
            run.send("Fetch", version, fetch(&own, 9, epoch - 1, 0, 0));
            run.send("Fetch", version, fetch(&own, 9, epoch + 1, 0, 0));
            run.send("Fetch", version, fetch(&own, 9, epoch, 1_000_000, epoch));
            run.send("Fetch", version, fetch(&own, 9, epoch, -1, 0));
        }
    });
    cases.every_version("FetchSnapshot", "refused_with_what_is_known_of_the_leader", |run, version| {
        let epoch = epoch(run);
        let own = run.cluster_id();
        let fetch = |cluster_id: &Value, (name, index): (&str, i32), current: i64, snapshot: (i64, i64)| {
            let partition = json!({
                "partition": index, "currentLeaderEpoch": current,
                "snapshotId": { "endOffset": snapshot.0, "epoch": snapshot.1 }, "position": 0,
            });
            json!({ "clusterId": cluster_id, "replicaId": 9, "topics": [{ "name": name, "partitions": [partition] }] })
        };
        for node in NODES {
            let run = run.at_controller(node);
            run.send("FetchSnapshot", version, fetch(&json!("another"), (METADATA, 0), epoch, (1, 1)));
            run.send("FetchSnapshot", version, fetch(&own, (METADATA, 0), epoch - 1, (1, 1)));
            run.send("FetchSnapshot", version, fetch(&own, (METADATA, 0), epoch + 1, (1, 1)));
            run.send("FetchSnapshot", version, fetch(&own, (METADATA, 0), epoch, (999_999, 1)));
            run.send("FetchSnapshot", version, fetch(&own, (METADATA, 1), epoch, (1, 1)));
            run.send("FetchSnapshot", version, fetch(&own, ("other", 0), epoch, (1, 1)));
        }
    });
    cases.one("FetchSnapshot", 1, "replica_on_another_disk", |run| {
        let epoch = epoch(run);
        let partition = json!({
            "partition": 0, "currentLeaderEpoch": epoch, "snapshotId": { "endOffset": 999_999, "epoch": 1 }, "position": 0,
            "replicaDirectoryId": METADATA_ID,
        });
        for (id, replica) in [(METADATA, 2), (METADATA, -1)] {
            let body = json!({ "replicaId": replica, "topics": [{ "name": id, "partitions": [partition] }] });
            run.at_controller(1).send("FetchSnapshot", 1, body);
        }

    });
}
