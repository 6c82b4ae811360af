//! BrokerRegistration, BrokerHeartbeat and AlterPartition, sent on behalf of fake brokers.

use serde_json::{Value, json};

use super::{
    super::{Cases, UNKNOWN_ID},
    record_metadata,
};
use crate::{
    fake_brokers::{heartbeat, registration},
    run::Run,
};

const FAKE_BROKER: i32 = 7;

pub(super) fn add(cases: &mut Cases<'_>) {
    registrations(cases);
    heartbeats(cases);
    alterations(cases);
    cases.every_version(
        "AssignReplicasToDirs",
        "stale_broker_epoch",
        |run, version| {
            for node in [1, 2] {
                let body = json!({ "brokerId": 1, "brokerEpoch": -1, "directories": [] });
                run.at_controller(node)
                    .send("AssignReplicasToDirs", version, body);
            }
        },
    );
}

fn registrations(cases: &mut Cases<'_>) {
    cases.every_version(
        "BrokerRegistration",
        "registered_once_and_again",
        |run, version| {
            let own = run.cluster_id();
            // A broker id that the controller has never seen.
            let id = 20 + i32::from(version);
            let body = registration(&own, id, 1);
            let mut epochs = Vec::new();
            for node in [2, 3, 1, 1] {
                let run = run.at_controller(node);
                let response = run.send("BrokerRegistration", version, body.clone());
                epochs.push(response["brokerEpoch"].clone());
            }
            run.note("the same epoch again", (epochs[2] == epochs[3]).into());
            run.send("BrokerRegistration", version, registration(&own, id, 2));
            run.settle();
            run.send(
                "DescribeCluster",
                2,
                json!({ "includeFencedBrokers": true }),
            );
        },
    );
    cases.every_version("BrokerRegistration", "refused", |run, version| {
        let own = run.cluster_id();
        let sound = registration(&own, 30 + i32::from(version), 1);
        run.at_controller(1);
        let mut wrong = |change: &dyn Fn(&mut Value)| {
            let mut body = sound.clone();
            change(&mut body);
            run.send("BrokerRegistration", version, body);
        };
        wrong(&|body| body["clusterId"] = "another".into());
        wrong(&|body| body["features"] = json!([]));
        wrong(&|body| {
            // One is Kafka's metadata version feature, the other Seedlog's.
            for feature in [0, 1] {
                body["features"][feature]["maxSupportedVersion"] = 0.into();
            }
        });
        for min in [0, 1] {
            wrong(&|body| {
                let unheard = json!({ "name": "unheard.of", "minSupportedVersion": min, "maxSupportedVersion": 2 });
                body["features"].as_array_mut().expect("a list").push(unheard);
            });
        }
        wrong(&|body| body["brokerId"] = (-1).into());
        if version > 0 {
            wrong(&|body| body["isMigratingZkBroker"] = true.into());
        }
        if version > 1 {
            wrong(&|body| body["logDirs"] = json!([]));
            wrong(&|body| body["logDirs"] = json!([body["logDirs"][0], body["logDirs"][0]]));
            wrong(&|body| body["logDirs"] = json!(["00000000-0000-0000-0000-000000000002"]));
        }
    });
    cases.one(
        "BrokerRegistration",
        4,
        "id_of_a_broker_that_serves",
        |run| {
            let own = run.cluster_id();
            run.register_fake(FAKE_BROKER);
            for id in [2, FAKE_BROKER] {
                run.at_controller(1)
                    .send("BrokerRegistration", 4, registration(&own, id, 9));
            }
        },
    );
}

fn heartbeats(cases: &mut Cases<'_>) {
    cases.every_version("BrokerHeartbeat", "life_of_a_broker", |run, version| {
        let own = run.cluster_id();
        let id = 40 + i32::from(version);
        let body = registration(&own, id, 1);
        let response = run.at_controller(1).quietly("BrokerRegistration", 4, body);
        let epoch = response["brokerEpoch"].as_i64().expect("an epoch");
        let mut behind = heartbeat(id, epoch, false);
        behind["currentMetadataOffset"] = (epoch - 1).into();
        let mut leaving = heartbeat(id, epoch, false);
        leaving["wantShutDown"] = true.into();
        for (node, body) in [
            (2, heartbeat(id, epoch, false)),
            (3, heartbeat(id, epoch, false)),
            (1, heartbeat(id, epoch - 1, false)),
            (1, heartbeat(id, epoch + 1, false)),
            (1, heartbeat(id, -1, false)),
            (1, heartbeat(99, epoch, false)),
            (1, heartbeat(id, epoch, true)),
            (1, behind.clone()),
            (1, heartbeat(id, epoch, false)),
            (1, behind),
            (1, heartbeat(id, epoch, true)),
            (1, heartbeat(id, epoch, false)),
            (1, leaving.clone()),
            (1, leaving),
        ] {
            run.at_controller(node)
                .send("BrokerHeartbeat", version, body);
        }
    });
    cases.versions(
        "BrokerHeartbeat",
        1..=2,
        "directory_that_fails",
        |run, version| {
            let epoch = run.register_fake(FAKE_BROKER);
            let name = run.create_with_fakes("t", &[&[FAKE_BROKER, 1], &[1, FAKE_BROKER]]);
            let own = run.cluster_id();
            let mut body = heartbeat(FAKE_BROKER, epoch, false);
            body["offlineLogDirs"] = registration(&own, FAKE_BROKER, 0)["logDirs"].clone();
            run.at_controller(1).send("BrokerHeartbeat", version, body);
            record_metadata(run, &name, &[(1, 1, 1), (1, 0, 1)]);
        },
    );
}

/// An ISR for partition 0, proposed by a fake broker.
struct Proposal<'a> {
    epoch: i64,
    topic: &'a Value,
    partition: i32,
    leader_epoch: i32,
    partition_epoch: i32,
    isr: &'a [(i32, i64)],
    recovering: i8,
}

impl Proposal<'_> {
    fn body(&self, version: i16) -> Value {
        let mut partition = json!({
            "partitionIndex": self.partition, "leaderEpoch": self.leader_epoch, "partitionEpoch": self.partition_epoch,
            "leaderRecoveryState": self.recovering,
        });
        if version < 3 {
            partition["newIsr"] = self.isr.iter().map(|(id, _)| json!(id)).collect();
        } else {
            let member = |(id, epoch): &(i32, i64)| json!({ "brokerId": id, "brokerEpoch": epoch });
            partition["newIsrWithEpochs"] = self.isr.iter().map(member).collect();
        }
        let topic = json!({ "topicId": self.topic, "partitions": [partition] });
        json!({ "brokerId": FAKE_BROKER, "brokerEpoch": self.epoch, "topics": [topic] })
    }
}

fn alterations(cases: &mut Cases<'_>) {
    cases.every_version(
        "AlterPartition",
        "leader_proposes_who_is_in_sync",
        |run, version| {
            let epoch = run.register_fake(FAKE_BROKER);
            let fake_brokers = &[FAKE_BROKER, 1, 2][..];
            let name = run.create_with_fakes(
                "t",
                &[
                    fake_brokers,
                    &[1, FAKE_BROKER, 2],
                    fake_brokers,
                    fake_brokers,
                ],
            );
            let id = run.topic_id(&name);
            let unknown = json!(UNKNOWN_ID);
            let sound = || Proposal {
                epoch,
                topic: &id,
                partition: 0,
                leader_epoch: 0,
                partition_epoch: 0,
                isr: &[(FAKE_BROKER, -1), (1, -1)],
                recovering: 0,
            };
            let propose = |run: &mut Run<'_>, proposal: Proposal<'_>| {
                run.send("AlterPartition", version, proposal.body(version));
            };
            for node in [2, 3] {
                propose(run.at_controller(node), sound());
            }
            run.at_controller(1);
            propose(
                run,
                Proposal {
                    epoch: epoch - 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    epoch: -1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    topic: &unknown,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition: 5,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition: 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    leader_epoch: 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    leader_epoch: -1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition_epoch: 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition_epoch: -1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    recovering: 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    recovering: 1,
                    isr: &[(FAKE_BROKER, -1)],
                    ..sound()
                },
            );
            for isr in [
                &[][..],
                &[(FAKE_BROKER, -1), (3, -1)],
                &[(FAKE_BROKER, -1), (FAKE_BROKER, -1)],
                &[(FAKE_BROKER, -1), (99, -1)],
            ] {
                propose(run, Proposal { isr, ..sound() });
            }
            propose(run, sound());
            propose(run, sound());
            propose(
                run,
                Proposal {
                    partition_epoch: 1,
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition_epoch: 1,
                    isr: &[(FAKE_BROKER, epoch)],
                    ..sound()
                },
            );
            propose(
                run,
                Proposal {
                    partition_epoch: 2,
                    isr: &[(1, -1), (2, -1), (FAKE_BROKER, epoch)],
                    ..sound()
                },
            );
            // Rejecting an ISR member bumps the partition epoch, so these run last, one per partition.
            for (partition, isr) in [
                (2, &[(FAKE_BROKER, epoch - 1), (1, -1)]),
                (3, &[(FAKE_BROKER, epoch), (1, 999_999)]),
            ] {
                propose(
                    run,
                    Proposal {
                        partition,
                        isr,
                        ..sound()
                    },
                );
            }
        },
    );
    cases.every_version(
        "AlterPartition",
        "leader_leaves_itself_out",
        |run, version| {
            let epoch = run.register_fake(FAKE_BROKER);
            let name = run.create_with_fakes("t", &[&[FAKE_BROKER, 1, 2]]);
            let proposal = Proposal {
                epoch,
                topic: &run.topic_id(&name),
                partition: 0,
                leader_epoch: 0,
                partition_epoch: 0,
                isr: &[(1, -1)],
                recovering: 0,
            };
            run.at_controller(1)
                .send("AlterPartition", version, proposal.body(version));
        },
    );
}
