//! Fences and unfences brokers by sending heartbeats on their behalf, so that every leader or ISR change is caused by a request
//! and needs no session timeout.
//!
//! A fake broker has no process: the case registers it and sends its fetches.

use std::collections::BTreeSet;

use seedlog_core::protocol::ErrorCode;
use serde_json::{Value, json};

use crate::{cases::fetch_body, run::Run};

const STALE_BROKER_EPOCH: i16 = 77;

#[derive(Debug, Clone, Copy)]
pub(crate) struct FakeBroker {
    id: i32,
    epoch: i64,
    serves: bool,
}

/// A fake broker's registration. `incarnation` distinguishes registrations with the same id.
pub(crate) fn registration(cluster_id: &Value, id: i32, incarnation: u8) -> Value {
    let features = [
        "metadata.version",
        "seedlog.metadata.version",
        "kraft.version",
        "transaction.version",
        "group.version",
        "eligible.leader.replicas.version",
        "share.version",
        "streams.version",
    ];
    let features = features
        .map(|name| json!({ "name": name, "minSupportedVersion": 0, "maxSupportedVersion": 1000 }));
    let listeners = ["PLAINTEXT", "INSIDE"]
        .map(|name| json!({ "name": name, "host": "127.0.0.1", "port": 1, "securityProtocol": 0 }));
    json!({
        "brokerId": id, "clusterId": cluster_id, "rack": format!("rack-{id}"),
        "incarnationId": format!("00000000-0000-4000-8000-{id:010x}{incarnation:02x}"),
        "logDirs": [format!("00000000-0000-4000-9000-{id:010x}{incarnation:02x}")],
        "listeners": listeners,
        "features": features,
    })
}

/// The heartbeat of a broker that has caught up with the metadata log.
pub(crate) fn heartbeat(id: i32, epoch: i64, want_fence: bool) -> Value {
    json!({ "brokerId": id, "brokerEpoch": epoch, "currentMetadataOffset": i64::MAX, "wantFence": want_fence })
}

/// A follower's fetch of partition 0.
pub(crate) fn follower_fetch(
    version: i16,
    (id, epoch): (i32, i64),
    name: &str,
    topic_id: &Value,
    offset: i64,
) -> Value {
    let mut body = fetch_body(name, topic_id, 0, offset);
    if version < 15 {
        body["replicaId"] = id.into();
    } else {
        body["replicaState"] = json!({ "replicaId": id, "replicaEpoch": epoch });
    }
    body
}

/// The broker ids in a Metadata response.
pub(crate) fn brokers(metadata: &Value) -> BTreeSet<i64> {
    let listed = metadata["brokers"].as_array().into_iter().flatten();
    listed
        .filter_map(|broker| broker["nodeId"].as_i64())
        .collect()
}

impl Run<'_> {
    pub(crate) fn cluster_id(&mut self) -> Value {
        self.quietly("Metadata", 10, json!({ "topics": [] }))["clusterId"].clone()
    }

    /// Set-up: registers and unfences a fake broker, and returns its epoch. It is fenced when the case ends.
    pub(crate) fn register_fake(&mut self, id: i32) -> i64 {
        let cluster_id = self.at(1).cluster_id();
        self.register_fake_with(id, registration(&cluster_id, id, 0))
    }

    /// Set-up: like `register_fake`, with a custom registration.
    pub(crate) fn register_fake_with(&mut self, id: i32, body: Value) -> i64 {
        let response = self.at_controller(1).quietly("BrokerRegistration", 4, body);
        let epoch = response["brokerEpoch"].as_i64().unwrap_or(-1);
        if response["errorCode"] != 0 {
            self.note("set-up: register a ghost", response["errorCode"].clone());
        }
        self.fake_brokers.push(FakeBroker {
            id,
            epoch,
            serves: false,
        });
        self.beat(id, epoch, false);
        epoch
    }

    /// Fences or unfences a fake broker, and waits until all nodes have seen the change.
    pub(crate) fn beat(&mut self, id: i32, epoch: i64, want_fence: bool) {
        let body = heartbeat(id, epoch, want_fence);
        let response = self.send_heartbeat(&body);
        if response["errorCode"] != 0 || response["isFenced"] != want_fence {
            self.note("set-up: heartbeat of a ghost", response);
        }
        let fake_brokers = self.fake_brokers.iter_mut().filter(|fake| fake.id == id);
        fake_brokers.for_each(|fake| fake.serves = !want_fence);
        self.await_brokers();
    }

    /// On a busy machine, Kafka's controller times heartbeats out.
    fn send_heartbeat(&mut self, body: &Value) -> Value {
        let is_handled =
            |response: &Value| response["errorCode"] != ErrorCode::RequestTimedOut.code();
        self.at_controller(1)
            .exchange_until("BrokerHeartbeat", 1, body, is_handled)
            .body
    }

    /// The ids of the live brokers: running nodes and unfenced fake brokers.
    pub(crate) fn serving(&self) -> BTreeSet<i64> {
        let nodes = self
            .cluster
            .up()
            .into_iter()
            .filter_map(|id| i64::try_from(id).ok());
        let fake_brokers = self.fake_brokers.iter().filter(|fake| fake.serves);
        nodes
            .chain(fake_brokers.map(|fake| i64::from(fake.id)))
            .collect()
    }

    /// Fences the case's fake brokers.
    pub(crate) fn fence_fake_brokers(&mut self) {
        for fake in self.fake_brokers.clone() {
            if fake.serves {
                self.beat(fake.id, fake.epoch, true);
            }
        }
    }

    /// Set-up: waits until every node lists the live brokers.
    pub(crate) fn await_brokers(&mut self) {
        let none = json!({ "topics": [] });
        let serving = self.serving();
        for node in self.cluster.up() {
            self.at(node)
                .exchange_until("Metadata", 10, &none, |response| {
                    brokers(response) == serving
                });
        }
        self.at(1);
    }

    /// Set-up: fences a broker as if its session had expired, which moves its leaderships where possible. Its own next heartbeat
    /// brings it back as a follower.
    pub(crate) fn depose(&mut self, node: i32) {
        // Only the broker knows its epoch, the offset of its registration in the metadata log, so try each.
        for epoch in 0.. {
            let body = heartbeat(node, epoch, true);
            let response = self.send_heartbeat(&body);
            if response["errorCode"] != STALE_BROKER_EPOCH {
                break;
            }
        }
        self.at(1);
    }
}
