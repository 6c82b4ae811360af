//! Transactions v1 and v2 (KIP-890), and the key check of compacted topics.

use serde_json::{Value, json};

use super::{
    Cases, fetch_body,
    groups::{Group, with},
    list_body, produce_body,
};
use crate::{
    batch::{Batch, Compression},
    run::Run,
};

const INIT: &str = "InitProducerId";
const ADD: &str = "AddPartitionsToTxn";
const END: &str = "EndTxn";
/// The coordinator is loading, is not elected yet, or is completing a transaction.
const TRANSIENT: [i16; 4] = [14, 15, 16, 51];

fn is_final(response: &Value) -> bool {
    TRANSIENT.iter().all(|code| response["errorCode"] != *code)
}

/// Set-up: creates `__transaction_state` and waits until its partitions have loaded.
pub(super) fn await_coordinator(run: &mut Run<'_>) {
    run.exchange_until(
        "FindCoordinator",
        3,
        &json!({ "key": "any", "keyType": 1 }),
        is_final,
    );
    // Uses up producer id 0, which `Producer::mask` could not distinguish from a field's default.
    run.exchange_until(INIT, 5, &json!({ "transactionalId": null }), is_final);
    run.settle();
    run.exchange_until("ListTransactions", 0, &json!({}), is_final);
}

/// Writes two records to partition 0 and aborts them, and then commits two more.
pub(super) fn abort_and_commit(run: &mut Run<'_>, topic: &str) {
    let mut producer = Producer::new(run);
    topic.clone_into(&mut producer.topic);
    for commit in [false, true] {
        producer.produce(run, 12, 0);
        producer.end(run, 5, commit);
    }
}

/// A transactional producer with a topic of two partitions.
#[derive(Clone)]
struct Producer {
    name: String,
    topic: String,
    id: i64,
    epoch: i16,
}

impl Producer {
    fn new(run: &mut Run<'_>) -> Self {
        await_coordinator(run);
        let mut producer = Self {
            name: run.topic("id"),
            topic: run.create_topic("data", 2),
            id: -1,
            epoch: -1,
        };
        producer.init(run, 5, json!({}));
        producer
    }

    /// A producer with two records in an open transaction. Produce adds the partition itself from version 12 on.
    fn open(run: &mut Run<'_>, produce_version: i16) -> Self {
        let producer = Self::new(run);
        if produce_version < 12 {
            producer.add(run, 3, &[0]);
        }
        producer.produce(run, produce_version, 0);
        producer
    }

    /// Variants with an old epoch, a future epoch, another producer id and an unknown transactional id.
    fn impostors(&self) -> [Self; 4] {
        [
            Self {
                epoch: self.epoch - 1,
                ..self.clone()
            },
            Self {
                epoch: self.epoch + 1,
                ..self.clone()
            },
            Self {
                id: self.id + 1_000_000,
                ..self.clone()
            },
            Self {
                name: format!("{}-unknown", self.name),
                ..self.clone()
            },
        ]
    }

    fn identity(&self) -> Value {
        json!({ "transactionalId": self.name, "producerId": self.id, "producerEpoch": self.epoch })
    }

    fn send(&self, run: &mut Run<'_>, api: &str, version: i16, body: Value) -> Value {
        let response = run.quietly(api, version, body);
        self.note(run, api, response.clone());
        response
    }

    fn note(&self, run: &mut Run<'_>, api: &str, response: Value) {
        let mut response = run.names.normalise(api, &json!({}), response);
        self.mask(&mut response);
        run.note(api, response);
    }

    /// Replaces the producer id, clock readings and the checksums that cover them.
    fn mask(&self, value: &mut Value) {
        let is_marker = value["attributes"] == 0x30;
        if let Some(items) = value.as_array_mut() {
            items.iter_mut().for_each(|item| self.mask(item));
        }
        let Some(fields) = value.as_object_mut() else {
            return;
        };
        for (mut name, mut field) in std::mem::take(fields) {
            if field["producerId"] == self.id {
                // A list that was keyed by producer id.
                name = name.replacen(&self.id.to_string(), "<producer>", 1);
            }
            match name.as_str() {
                "producerId" if field == self.id => field = "<producer>".into(),
                "crc" => field = "<crc>".into(),
                "baseTimestamp" | "maxTimestamp" if is_marker => field = "<now>".into(),
                "transactionStartTimeMs" | "lastTimestamp" if field.as_i64() > Some(0) => {
                    field = "<time>".into()
                }
                _ => self.mask(&mut field),
            }
            fields.insert(name, field);
        }
    }

    fn adopt(&mut self, response: &Value) {
        if response["errorCode"] == 0
            && let Some(epoch) = response["producerEpoch"].as_i64()
        {
            self.id = response["producerId"].as_i64().expect("a producer id");
            self.epoch = epoch.try_into().expect("an epoch");
        }
    }

    fn init(&mut self, run: &mut Run<'_>, version: i16, changes: Value) {
        let body = with(
            json!({ "transactionalId": self.name, "transactionTimeoutMs": 600_000 }),
            changes,
        );
        let response = run.exchange_until(INIT, version, &body, is_final).body;
        self.adopt(&response);
        self.note(run, INIT, response);
    }

    fn add(&self, run: &mut Run<'_>, version: i16, partitions: &[i32]) {
        let topics = json!([{ "name": self.topic, "partitions": partitions }]);
        let body = json!({
            "v3AndBelowTransactionalId": self.name, "v3AndBelowProducerId": self.id, "v3AndBelowProducerEpoch": self.epoch,
            "v3AndBelowTopics": topics, "transactions": [with(self.identity(), json!({ "topics": topics }))],
        });
        self.send(run, ADD, version, body);
    }

    fn produce(&self, run: &mut Run<'_>, version: i16, sequence: i32) {
        self.produce_with(run, version, sequence, 0x10);
    }

    fn produce_with(&self, run: &mut Run<'_>, version: i16, sequence: i32, attributes: i16) {
        let batch = Batch {
            attributes,
            producer_id: self.id,
            producer_epoch: self.epoch,
            base_sequence: sequence,
            ..Batch::with_records(2)
        };
        let mut body = produce_body(&self.topic, &run.topic_id(&self.topic), 0, batch.hex());
        body["transactionalId"] = self.name.clone().into();
        self.send(run, "Produce", version, body);
    }

    /// Ends the transaction and waits for its markers.
    fn end(&mut self, run: &mut Run<'_>, version: i16, commit: bool) {
        let response = self.send(
            run,
            END,
            version,
            with(self.identity(), json!({ "committed": commit })),
        );
        self.adopt(&response);
        run.exchange_until(
            "DescribeTransactions",
            0,
            &json!({ "transactionalIds": [self.name] }),
            |response| {
                !response["transactionStates"][0]["transactionState"]
                    .to_string()
                    .contains("Prepare")
            },
        );
    }

    fn add_offsets(&self, run: &mut Run<'_>, version: i16, group: &Group) {
        self.send(
            run,
            "AddOffsetsToTxn",
            version,
            with(self.identity(), json!({ "groupId": group.id })),
        );
    }

    fn commit_offset(&self, run: &mut Run<'_>, version: i16, group: &Group, offset: i64) {
        let topic = json!({
            "name": self.topic, "topicId": run.topic_id(&self.topic), "partitions": [{ "partitionIndex": 0, "committedOffset": offset }],
        });
        let body = with(
            self.identity(),
            json!({ "groupId": group.id, "topics": [topic] }),
        );
        self.send(run, "TxnOffsetCommit", version, body);
    }

    fn fetch_offset(&self, run: &mut Run<'_>, group: &Group) {
        for stable in [false, true] {
            let topic = json!({ "name": self.topic, "partitionIndexes": [0] });
            run.send(
                "OffsetFetch",
                7,
                json!({ "groupId": group.id, "topics": [topic], "requireStable": stable }),
            );
        }
    }

    /// Records the coordinator's state and partition 0 at both isolation levels.
    fn observe(&self, run: &mut Run<'_>) {
        self.send(
            run,
            "DescribeTransactions",
            0,
            json!({ "transactionalIds": [self.name] }),
        );
        self.send(
            run,
            "DescribeProducers",
            0,
            super::idempotence::producers(&self.topic, &[0]),
        );
        for level in [0, 1] {
            let isolated = |body| with(body, json!({ "isolationLevel": level }));
            self.send(
                run,
                "ListOffsets",
                7,
                isolated(list_body(&self.topic, 0, -1)),
            );
            self.send(
                run,
                "Fetch",
                12,
                isolated(fetch_body(&self.topic, &Value::Null, 0, 0)),
            );
        }
    }
}

pub(super) fn add(cases: &mut Cases<'_>) {
    add_offset_errors(cases);
    cases.versions(
        "FindCoordinator",
        1..=6,
        "txn_coordinator",
        |run, version| {
            await_coordinator(run);
            run.send(
                "FindCoordinator",
                version,
                json!({ "key": "a", "coordinatorKeys": ["a", "b"], "keyType": 1 }),
            );
        },
    );
    cases.every_version(INIT, "txn_epoch_and_timeout", |run, version| {
        let mut producer = Producer::new(run);
        for timeout in [900_000, 900_001, 0, -1] {
            producer.init(run, version, json!({ "transactionTimeoutMs": timeout }));
        }
        // A bump, its retry, an old epoch and a future one.
        for epoch in [1, 1, 0, 9] {
            producer.init(
                run,
                version,
                json!({ "producerId": producer.id, "producerEpoch": epoch }),
            );
        }
    });
    cases.every_version(ADD, "txn_partitions_and_errors", |run, version| {
        let mut producer = Producer::new(run);
        producer.init(run, 5, json!({}));
        for impostor in producer.impostors() {
            impostor.add(run, version, &[0]);
        }
        for partitions in [&[1, 7][..], &[0], &[0]] {
            producer.add(run, version, partitions);
        }
        producer.observe(run);
    });
    for (claim, commit) in [("txn_commit", true), ("txn_abort", false)] {
        cases.every_version(END, claim, move |run, version| {
            let producer = Producer::open(run, if version < 5 { 11 } else { 12 });
            run.produce(&producer.topic, 0, &Batch::with_records(1));
            producer.observe(run);
            for outcome in [commit, commit, !commit] {
                producer.clone().end(run, version, outcome);
            }
            producer.observe(run);
        });
    }
    cases.every_version(END, "txn_errors", |run, version| {
        let mut producer = Producer::new(run);
        producer.init(run, 5, json!({}));
        producer.end(run, version, true);
        producer.end(run, version, false);
        producer.add(run, 3, &[0]);
        for mut impostor in producer.impostors() {
            impostor.end(run, version, true);
        }
    });
    cases.versions(
        "Produce",
        10..=13,
        "txn_write_outside_a_transaction",
        |run, version| {
            let producer = Producer::new(run);
            producer.produce(run, version, 0);
            producer.add(run, 3, &[0]);
            producer.produce(run, version, 0);
            producer.produce_with(run, version, 2, 0);
            producer
                .clone()
                .end(run, if version < 12 { 4 } else { 5 }, true);
            producer.produce(run, version, 2);
            producer.observe(run);
        },
    );
    cases.versions("Produce", 10..=13, "txn_stale_epoch", |run, version| {
        let old = Producer::open(run, version);
        let mut new = old.clone();
        new.init(run, 5, json!({}));
        old.produce(run, version, 2);
        for impostor in new.impostors() {
            impostor.produce(run, version, 0);
        }
        new.observe(run);
    });
    cases.every_version("AddOffsetsToTxn", "txn_errors", |run, version| {
        let mut producer = Producer::new(run);
        let group = Group::new(run);
        producer.init(run, 5, json!({}));
        for sender in producer.impostors().iter().chain([&producer]) {
            sender.add_offsets(run, version, &group);
        }
    });
    cases.every_version(
        "TxnOffsetCommit",
        "txn_offsets_wait_for_the_commit",
        |run, version| {
            let mut producer = Producer::new(run);
            let group = Group::new(run);
            producer.init(run, 5, json!({}));
            for sender in producer.impostors().iter().chain([&producer]) {
                sender.commit_offset(run, version, &group, 1);
            }
            for (offset, commit) in [(2, true), (3, false)] {
                if version < 5 {
                    producer.add_offsets(run, 3, &group);
                }
                producer.commit_offset(run, version, &group, offset);
                producer.fetch_offset(run, &group);
                producer.end(run, version.min(5), commit);
                producer.fetch_offset(run, &group);
            }
        },
    );
    cases.one("DescribeTransactions", 0, "txn_unknown_id", |run| {
        await_coordinator(run);
        for ids in [json!(["unknown"]), json!([""]), json!([])] {
            run.send(
                "DescribeTransactions",
                0,
                json!({ "transactionalIds": ids }),
            );
        }
    });
    cases.every_version("ListTransactions", "txn_filters", |run, version| {
        let producer = Producer::open(run, 12);
        for filter in [
            json!({ "stateFilters": ["Ongoing", "Other"] }),
            json!({ "stateFilters": ["Empty"] }),
            json!({ "durationFilter": 600_000 }),
            json!({ "transactionalIdPattern": ".*id" }),
            json!({ "transactionalIdPattern": "id" }),
            json!({ "transactionalIdPattern": "(" }),
        ] {
            producer.send(
                run,
                "ListTransactions",
                version,
                with(json!({ "producerIdFilters": [producer.id] }), filter),
            );
        }
    });
    cases.versions(
        "Produce",
        7..=9,
        "null_key_on_a_compacted_topic",
        |run, version| {
            for (label, policy) in [("a", "compact"), ("b", "compact,delete")] {
                let topic = run.create_topic_with(label, 1, &[("cleanup.policy", policy)]);
                let first_keyed = |count| {
                    Batch::with_records(count).with(|batch| batch.records[0].key = Some(Vec::new()))
                };
                for batch in [
                    first_keyed(3),
                    first_keyed(3).compressed(Compression::Gzip),
                    first_keyed(1),
                ] {
                    run.send(
                        "Produce",
                        version,
                        produce_body(&topic, &Value::Null, 0, batch.hex()),
                    );
                }
            }
        },
    );
}

fn add_offset_errors(cases: &mut Cases<'_>) {
    const API: &str = "TxnOffsetCommit";
    cases.versions(API, 5..=6, "txn_unknown_topic_and_stale_member", |run, version| {
        let mut producer = Producer::new(run);
        let group = Group::new(run);
        producer.init(run, 5, json!({}));
        let partitions = json!([{ "partitionIndex": 0 }, { "partitionIndex": 9 }]);
        let topics = json!([
            { "name": producer.topic, "topicId": run.topic_id(&producer.topic), "partitions": partitions },
            { "name": run.topic("missing"), "topicId": "00000000-0000-4000-8000-000000000007", "partitions": partitions },
        ]);
        let fields = json!({ "groupId": group.id, "memberId": "a", "generationIdOrMemberEpoch": 99, "topics": topics });
        let body = with(producer.identity(), fields);
        producer.send(run, API, version, body.clone());
        let join = json!({
            "groupId": group.id, "memberId": "a", "rebalanceTimeoutMs": 9_000, "subscribedTopicNames": [producer.topic], "topicPartitions": [],
        });
        run.quietly("ConsumerGroupHeartbeat", 1, join);
        producer.send(run, API, version, body);
        producer.end(run, 5, false);
    });
}
