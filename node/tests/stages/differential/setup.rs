//! Set-up steps that create topics and records for cases. Their responses are not compared.

use std::{thread, time::Duration};

use serde_json::{Value, json};

use crate::{batch::Batch, run::Run};

const OFFSET_NOT_AVAILABLE: i16 = 78;

impl Run<'_> {
    pub(crate) fn pause(&self, duration: Duration) {
        thread::sleep(duration);
    }

    /// Set-up: creates a topic with default configs, waits until it is usable, and returns its full name.
    pub(crate) fn create_topic(&mut self, label: &str, partitions: i32) -> String {
        self.create_topic_with(label, partitions, &[])
    }

    /// Set-up: waits until node 1 has applied all metadata so far, by waiting for it to serve a new topic.
    pub(crate) fn settle(&mut self) {
        self.settled += 1;
        self.create_assigned(&format!("settled{}", self.settled), &[&[1]], &[]);
    }

    pub(crate) fn create_topic_with(
        &mut self,
        label: &str,
        partitions: i32,
        configs: &[(&str, &str)],
    ) -> String {
        let name = self.topic(label);
        let configs: Vec<_> = configs
            .iter()
            .map(|(name, value)| json!({ "name": name, "value": value }))
            .collect();
        let topic = json!({ "name": name, "numPartitions": partitions, "replicationFactor": 1, "configs": configs });
        let response = self.quietly(
            "CreateTopics",
            5,
            json!({ "topics": [topic], "timeoutMs": 10_000 }),
        );
        if response["topics"][0]["errorCode"] != 0 {
            self.note(
                &format!("set-up: create {label}"),
                response["topics"][0]["errorCode"].clone(),
            );
        }
        self.await_topic(&name, partitions);
        name
    }

    /// Set-up: creates a topic with a manual assignment, leaders first. Waits until all nodes know it, and directs requests to
    /// node 1.
    pub(crate) fn create_assigned(
        &mut self,
        label: &str,
        replicas: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> String {
        let name = self.create_without_waiting(label, replicas, configs);
        self.await_assigned(&name, replicas);
        name
    }

    /// Set-up: like `create_assigned`, but waits only for the metadata, so fake brokers may lead or follow.
    pub(crate) fn create_with_fakes(&mut self, label: &str, replicas: &[&[i32]]) -> String {
        let name = self.create_without_waiting(label, replicas, &[]);
        self.await_leaders(&name, replicas);
        name
    }

    /// Set-up: creates a topic without waiting for it.
    pub(crate) fn create_without_waiting(
        &mut self,
        label: &str,
        replicas: &[&[i32]],
        configs: &[(&str, &str)],
    ) -> String {
        let name = self.topic(label);
        let assignments: Vec<_> = (0..)
            .zip(replicas)
            .map(|(partition, brokers): (i32, _)| json!({ "partitionIndex": partition, "brokerIds": brokers }))
            .collect();
        let configs: Vec<_> = configs
            .iter()
            .map(|(name, value)| json!({ "name": name, "value": value }))
            .collect();
        let topic = json!({
            "name": name, "numPartitions": -1, "replicationFactor": -1, "assignments": assignments, "configs": configs,
        });
        let body = json!({ "topics": [topic], "timeoutMs": 30_000 });
        let response = self.at(1).quietly("CreateTopics", 5, body);
        if response["topics"][0]["errorCode"] != 0 {
            self.note(
                &format!("set-up: create {label}"),
                response["topics"][0].clone(),
            );
        }
        name
    }

    /// Set-up: waits until all running nodes know the named leaders with all replicas in sync.
    pub(crate) fn await_leaders(&mut self, name: &str, replicas: &[&[i32]]) {
        let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
        for node in self.cluster.up() {
            let metadata = self
                .at(node)
                .exchange_until("Metadata", 10, &body, |response| {
                    let partitions = response["topics"][0]["partitions"].as_array();
                    let is_assigned = |partition: &Value| {
                        let index = partition["partitionIndex"]
                            .as_u64()
                            .and_then(|index| usize::try_from(index).ok());
                        let wanted = index.and_then(|index| replicas.get(index));
                        wanted.is_some_and(|wanted| {
                            partition["leaderId"] == wanted[0]
                                && partition["isrNodes"]
                                    .as_array()
                                    .is_some_and(|isr| isr.len() == wanted.len())
                        })
                    };
                    partitions.is_some_and(|all| {
                        all.len() == replicas.len() && all.iter().all(is_assigned)
                    })
                });
            self.names.learn(&metadata.body);
        }
        self.at(1);
    }

    /// Set-up: waits for `await_leaders`, and until the leaders serve.
    pub(crate) fn await_assigned(&mut self, name: &str, replicas: &[&[i32]]) {
        self.await_leaders(name, replicas);
        for (partition, brokers) in (0..).zip(replicas) {
            let leader = usize::try_from(brokers[0]).expect("the id of a node");
            self.await_served(name, partition, leader);
        }
        self.at(1);
    }

    /// Set-up: waits until a broker has become leader in the epoch of its metadata, even if its high watermark is not current yet.
    pub(crate) fn await_served(&mut self, name: &str, partition: i32, leader: usize) {
        let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
        let metadata = self.at(leader).quietly("Metadata", 10, body);
        let partitions = metadata["topics"][0]["partitions"].as_array();
        let mut found = partitions
            .into_iter()
            .flatten()
            .filter(|found| found["partitionIndex"] == partition);
        let epoch = found
            .next()
            .map_or(Value::Null, |partition| partition["leaderEpoch"].clone());
        let wanted =
            json!({ "partitionIndex": partition, "currentLeaderEpoch": epoch, "timestamp": -1 });
        let body = json!({ "replicaId": -1, "topics": [{ "name": name, "partitions": [wanted] }] });
        self.exchange_until("ListOffsets", 7, &body, |response| {
            let code = &response["topics"][0]["partitions"][0]["errorCode"];
            *code == 0 || *code == OFFSET_NOT_AVAILABLE
        });
    }

    /// Shuts a node down cleanly and waits until the others have seen it. Only for the last case: the node cannot return, since
    /// Kafka considers it alive until its session expires, which never happens here.
    pub(crate) fn stop(&mut self, node: usize) {
        self.cluster.stop(node);
        self.await_brokers();
    }

    /// Set-up: elects the preferred leader of partition 0.
    pub(crate) fn elect_preferred(&mut self, name: &str, replicas: &[&[i32]]) {
        let topic = json!({ "topic": name, "partitions": [0] });
        let body = json!({ "electionType": 0, "topicPartitions": [topic], "timeoutMs": 30_000 });
        let response = self.at(1).quietly("ElectLeaders", 2, body);
        let result = &response["replicaElectionResults"][0]["partitionResult"][0];
        if result["errorCode"] != 0 {
            self.note("set-up: elect the preferred leader", result.clone());
        }
        self.await_assigned(name, replicas);
    }

    /// Set-up: waits until a replica serves consumers all records up to an offset.
    pub(crate) fn await_visible(&mut self, name: &str, partition: i32, offset: i64, node: usize) {
        let wanted = json!({ "partition": partition, "fetchOffset": 0, "partitionMaxBytes": 1 });
        let body = json!({
            "maxWaitMs": 0, "minBytes": 0, "topics": [{ "topic": name, "partitions": [wanted] }],
        });
        self.at(node)
            .exchange_until("Fetch", 12, &body, |response| {
                response["responses"][0]["partitions"][0]["highWatermark"] == offset
            });
    }

    /// Set-up: waits until a topic has leaders for all partitions and serves them.
    pub(crate) fn await_topic(&mut self, name: &str, partitions: i32) {
        let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
        let led = |partition: &Value| partition["errorCode"] == 0 && partition["leaderId"] != -1;
        let metadata = self.exchange_until("Metadata", 10, &body, |response| {
            let led = response["topics"][0]["partitions"]
                .as_array()
                .map_or(0, |all| all.iter().filter(|p| led(p)).count());
            i64::try_from(led) == Ok(i64::from(partitions))
        });
        self.names.learn(&metadata.body);
        let wanted: Vec<_> = (0..partitions)
            .map(|p| json!({ "partitionIndex": p, "timestamp": -1 }))
            .collect();
        let body = json!({ "replicaId": -1, "topics": [{ "name": name, "partitions": wanted }] });
        self.exchange_until("ListOffsets", 1, &body, |response| {
            let served = response["topics"][0]["partitions"].as_array();
            served.is_some_and(|all| all.iter().all(|partition| partition["errorCode"] == 0))
        });
    }

    /// Set-up: appends a batch without waiting for followers.
    pub(crate) fn append(&mut self, topic: &str, partition: i32, batch: &Batch) {
        self.produce_with(1, topic, partition, batch);
    }

    pub(crate) fn produce(&mut self, topic: &str, partition: i32, batch: &Batch) {
        self.produce_with(-1, topic, partition, batch);
    }

    fn produce_with(&mut self, acks: i16, topic: &str, partition: i32, batch: &Batch) {
        let data = json!({ "index": partition, "records": batch.hex() });
        let body = json!({ "acks": acks, "timeoutMs": 10_000, "topicData": [{ "name": topic, "partitionData": [data] }] });
        let response = self.quietly("Produce", 9, body);
        let code = &response["responses"][0]["partitionResponses"][0]["errorCode"];
        if *code != 0 {
            self.note("set-up: produce", code.clone());
        }
    }

    /// The id of a topic of this case; zero if the broker does not know it.
    pub(crate) fn topic_id(&mut self, name: &str) -> Value {
        let body = json!({ "topics": [{ "name": name }], "allowAutoTopicCreation": false });
        let response = self.quietly("Metadata", 10, body);
        let id = response["topics"][0]["topicId"].clone();
        if id.is_string() {
            id
        } else {
            json!("00000000-0000-0000-0000-000000000000")
        }
    }
}
