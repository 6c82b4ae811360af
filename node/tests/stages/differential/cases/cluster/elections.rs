//! ElectLeaders, and the elections that follow the loss of a (fake) broker.

use serde_json::json;

use super::{
    super::{Cases, list_body},
    election, record_metadata,
};
use crate::batch::Batch;

const FAKE_BROKER: i32 = 7;
const OTHER: i32 = 8;

pub(super) fn add(cases: &mut Cases<'_>) {
    cases.every_version(
        "ElectLeaders",
        "preferred_leader_takes_over",
        |run, version| {
            let epoch = run.register_fake(FAKE_BROKER);
            let name = run.create_with_fakes("t", &[&[FAKE_BROKER, 1], &[1, FAKE_BROKER], &[2, 1]]);
            run.beat(FAKE_BROKER, epoch, true);
            record_metadata(run, &name, &[(1, 1, 1), (1, 0, 1), (2, 0, 2)]);
            run.send(
                "ElectLeaders",
                version,
                election(0, &[(&name, &[0, 1, 2, 3])]),
            );
            run.beat(FAKE_BROKER, epoch, false);
            // The broker is back, but the state of its log is unknown.
            run.send("ElectLeaders", version, election(0, &[(&name, &[0, 1])]));
            record_metadata(run, &name, &[(1, 1, 1), (1, 0, 1), (2, 0, 2)]);
        },
    );
    cases.versions(
        "ElectLeaders",
        1..=2,
        "last_replica_in_sync_is_gone",
        |run, version| {
            let (epoch, other) = (run.register_fake(FAKE_BROKER), run.register_fake(OTHER));
            let name = run.create_with_fakes(
                "t",
                &[
                    &[FAKE_BROKER, 1],
                    &[FAKE_BROKER, OTHER],
                    &[OTHER, FAKE_BROKER],
                ],
            );
            run.beat(OTHER, other, true);
            record_metadata(
                run,
                &name,
                &[
                    (FAKE_BROKER, 0, 2),
                    (FAKE_BROKER, 0, 1),
                    (FAKE_BROKER, 1, 1),
                ],
            );
            run.beat(FAKE_BROKER, epoch, true);
            record_metadata(run, &name, &[(1, 1, 1), (-1, 1, 0), (-1, 2, 0)]);
            for kind in [0, 1] {
                run.send(
                    "ElectLeaders",
                    version,
                    election(kind, &[(&name, &[0, 1, 2])]),
                );
            }
            run.beat(OTHER, other, false);
            record_metadata(run, &name, &[(1, 1, 1), (-1, 1, 0), (-1, 2, 0)]);
            for kind in [0, 1] {
                run.send("ElectLeaders", version, election(kind, &[(&name, &[1, 2])]));
            }
            record_metadata(run, &name, &[(1, 1, 1), (OTHER, 2, 1), (OTHER, 3, 1)]);
            run.beat(FAKE_BROKER, epoch, false);
            run.send("ElectLeaders", version, election(1, &[(&name, &[0, 1, 2])]));
            record_metadata(run, &name, &[(1, 1, 1), (OTHER, 2, 1), (OTHER, 3, 1)]);
        },
    );
    cases.one(
        "ElectLeaders",
        2,
        "eligible_replica_leads_when_it_is_back",
        |run| {
            let (epoch, other) = (run.register_fake(FAKE_BROKER), run.register_fake(OTHER));
            let replicas: &[&[i32]] = &[&[FAKE_BROKER, OTHER], &[OTHER, FAKE_BROKER]];
            let name = run.create_without_waiting("t", replicas, &[("min.insync.replicas", "2")]);
            run.await_leaders(&name, replicas);
            run.beat(OTHER, other, true);
            record_metadata(run, &name, &[(FAKE_BROKER, 0, 1), (FAKE_BROKER, 1, 1)]);
            run.beat(FAKE_BROKER, epoch, true);
            record_metadata(run, &name, &[(-1, 1, 0), (-1, 2, 0)]);
            run.beat(OTHER, other, false);
            record_metadata(run, &name, &[(OTHER, 2, 1), (OTHER, 3, 1)]);
            run.beat(FAKE_BROKER, epoch, false);
            run.send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
            record_metadata(run, &name, &[(OTHER, 2, 1), (OTHER, 3, 1)]);
        },
    );
    cases.one("ElectLeaders", 2, "unclean_leader_begins_anew", |run| {
        let epoch = run.register_fake(FAKE_BROKER);
        for min_isr in ["1", "2"] {
            let label = format!("min-{min_isr}");
            let name = run.create_without_waiting(
                &label,
                &[&[FAKE_BROKER, 1, 2]],
                &[("min.insync.replicas", min_isr)],
            );
            run.await_leaders(&name, &[&[FAKE_BROKER, 1, 2]]);
            let id = run.topic_id(&name);
            // The leader shrinks the ISR to itself, and then goes offline.
            let partition = json!({
                "partitionIndex": 0, "leaderEpoch": 0, "partitionEpoch": 0,
                "newIsrWithEpochs": [{ "brokerId": FAKE_BROKER, "brokerEpoch": epoch }],
            });
            let topic = json!({ "topicId": id, "partitions": [partition] });
            let body = json!({ "brokerId": FAKE_BROKER, "brokerEpoch": epoch, "topics": [topic] });
            run.at_controller(1).send("AlterPartition", 3, body);
            run.beat(FAKE_BROKER, epoch, true);
            // With a minimum of two, both followers were still eligible.
            let (before, after) = if min_isr == "1" {
                ((-1, 1, 0), (1, 2, 2))
            } else {
                ((1, 1, 2), (1, 1, 2))
            };
            record_metadata(run, &name, &[before]);
            for kind in [0, 1] {
                run.send("ElectLeaders", 2, election(kind, &[(&name, &[0])]));
            }
            record_metadata(run, &name, &[after]);
            run.await_assigned(&name, &[&[1, 2]]);
            run.produce(&name, 0, &Batch::with_records(1));
            run.send("ListOffsets", 7, list_body(&name, 0, -1));
            let partition = json!({ "partition": 0, "leaderEpoch": 9 });
            let topic = json!({ "topic": name, "partitions": [partition] });
            run.send(
                "OffsetForLeaderEpoch",
                4,
                json!({ "replicaId": -1, "topics": [topic] }),
            );
            run.beat(FAKE_BROKER, epoch, false);
        }
    });
    cases.one("ElectLeaders", 2, "at_another_node", |run| {
        let name = run.create_assigned("t", &[&[2, 1]], &[]);
        for node in [2, 3] {
            run.at(node)
                .send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
            run.at_controller(node)
                .send("ElectLeaders", 2, election(0, &[(&name, &[0, 1])]));
        }
    });
}
