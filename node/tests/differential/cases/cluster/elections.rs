//! ElectLeaders, and the elections that follow the loss of a (fake) broker.

use serde_json::json;

use super::{
    super::{Cases, list_body},
    election, places,
};
use crate::batch::Batch;

const GHOST: i32 = 7;
const OTHER: i32 = 8;

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(
        "ElectLeaders",
        "preferred_leader_takes_over",
        |run, version| {
            let epoch = run.enlist(GHOST);
            let name = run.place_anywhere("t", &[&[GHOST, 1], &[1, GHOST], &[2, 1]]);
            run.beat(GHOST, epoch, true);
            places(run, &name, &[(1, 1, 1), (1, 0, 1), (2, 0, 2)]);
            run.send(
                "ElectLeaders",
                version,
                election(0, &[(&name, &[0, 1, 2, 3])]),
            );
            run.beat(GHOST, epoch, false);
            // The broker is back, but the state of its log is unknown.
            run.send("ElectLeaders", version, election(0, &[(&name, &[0, 1])]));
            places(run, &name, &[(1, 1, 1), (1, 0, 1), (2, 0, 2)]);
        },
    );
    cases.versions(
        "ElectLeaders",
        1..=2,
        "last_replica_in_sync_is_gone",
        |run, version| {
            let (epoch, other) = (run.enlist(GHOST), run.enlist(OTHER));
            let name = run.place_anywhere("t", &[&[GHOST, 1], &[GHOST, OTHER], &[OTHER, GHOST]]);
            run.beat(OTHER, other, true);
            places(run, &name, &[(GHOST, 0, 2), (GHOST, 0, 1), (GHOST, 1, 1)]);
            run.beat(GHOST, epoch, true);
            places(run, &name, &[(1, 1, 1), (-1, 1, 0), (-1, 2, 0)]);
            for kind in [0, 1] {
                run.send(
                    "ElectLeaders",
                    version,
                    election(kind, &[(&name, &[0, 1, 2])]),
                );
            }
            run.beat(OTHER, other, false);
            places(run, &name, &[(1, 1, 1), (-1, 1, 0), (-1, 2, 0)]);
            for kind in [0, 1] {
                run.send("ElectLeaders", version, election(kind, &[(&name, &[1, 2])]));
            }
            places(run, &name, &[(1, 1, 1), (OTHER, 2, 1), (OTHER, 3, 1)]);
            run.beat(GHOST, epoch, false);
            run.send("ElectLeaders", version, election(1, &[(&name, &[0, 1, 2])]));
            places(run, &name, &[(1, 1, 1), (OTHER, 2, 1), (OTHER, 3, 1)]);
        },
    );
    cases.one(
        "ElectLeaders",
        2,
        "eligible_replica_leads_when_it_is_back",
        |run| {
            let (epoch, other) = (run.enlist(GHOST), run.enlist(OTHER));
            let replicas: &[&[i32]] = &[&[GHOST, OTHER], &[OTHER, GHOST]];
            let name = run.create_placed("t", replicas, &[("min.insync.replicas", "2")]);
            run.await_leaders(&name, replicas);
            run.beat(OTHER, other, true);
            places(run, &name, &[(GHOST, 0, 1), (GHOST, 1, 1)]);
            run.beat(GHOST, epoch, true);
            places(run, &name, &[(-1, 1, 0), (-1, 2, 0)]);
            run.beat(OTHER, other, false);
            places(run, &name, &[(OTHER, 2, 1), (OTHER, 3, 1)]);
            run.beat(GHOST, epoch, false);
            run.send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
            places(run, &name, &[(OTHER, 2, 1), (OTHER, 3, 1)]);
        },
    );
    cases.one("ElectLeaders", 2, "unclean_leader_begins_anew", |run| {
        let epoch = run.enlist(GHOST);
        for min_isr in ["1", "2"] {
            let label = format!("min-{min_isr}");
            let name = run.create_placed(
                &label,
                &[&[GHOST, 1, 2]],
                &[("min.insync.replicas", min_isr)],
            );
            run.await_leaders(&name, &[&[GHOST, 1, 2]]);
            let id = run.topic_id(&name);
            // The leader shrinks the ISR to itself, and then goes offline.
            let partition = json!({
                "partitionIndex": 0, "leaderEpoch": 0, "partitionEpoch": 0,
                "newIsrWithEpochs": [{ "brokerId": GHOST, "brokerEpoch": epoch }],
            });
            let topic = json!({ "topicId": id, "partitions": [partition] });
            let body = json!({ "brokerId": GHOST, "brokerEpoch": epoch, "topics": [topic] });
            run.at_controller(1).send("AlterPartition", 3, body);
            run.beat(GHOST, epoch, true);
            // With a minimum of two, both followers were still eligible.
            let (before, after) = if min_isr == "1" {
                ((-1, 1, 0), (1, 2, 2))
            } else {
                ((1, 1, 2), (1, 1, 2))
            };
            places(run, &name, &[before]);
            for kind in [0, 1] {
                run.send("ElectLeaders", 2, election(kind, &[(&name, &[0])]));
            }
            places(run, &name, &[after]);
            run.await_places(&name, &[&[1, 2]]);
            run.produce(&name, 0, &Batch::with_records(1));
            run.send("ListOffsets", 7, list_body(&name, 0, -1));
            let partition = json!({ "partition": 0, "leaderEpoch": 9 });
            let topic = json!({ "topic": name, "partitions": [partition] });
            run.send(
                "OffsetForLeaderEpoch",
                4,
                json!({ "replicaId": -1, "topics": [topic] }),
            );
            run.beat(GHOST, epoch, false);
        }
    });
    cases.one("ElectLeaders", 2, "at_another_node", |run| {
        let name = run.place("t", &[&[2, 1]], &[]);
        for node in [2, 3] {
            run.at(node)
                .send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
            run.at_controller(node)
                .send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
        }
    });
}
