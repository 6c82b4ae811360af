//! Share groups (KIP-932).

mod dead_letters;
mod delivery;
mod membership;
mod offsets;
mod sessions;
mod state;

use serde_json::{Value, json};

use super::{Cases, GROUP, groups::with};
use crate::{batch::Batch, run::Run};

const HEARTBEAT: &str = "ShareGroupHeartbeat";
const FETCH: &str = "ShareFetch";
const ACKNOWLEDGE: &str = "ShareAcknowledge";
const SUMMARY: &str = "ReadShareGroupStateSummary";

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// The first offset, the last offset, and one acknowledge type for all of them or one for each.
type Acknowledgement<'a> = (i64, i64, &'a [i8]);

pub(super) fn add(cases: &mut Cases<'_>) {
    state::add(cases);
    membership::add(cases);
    sessions::add(cases);
    delivery::add(cases);
    dead_letters::add(cases);
    offsets::add(cases);
}

/// A group id whose coordinators have loaded, and a topic of one partition.
struct Share {
    id: String,
    topic: String,
    topic_id: Value,
}

impl Share {
    fn new(run: &mut Run<'_>) -> Self {
        Self::with_configs(run, &[])
    }

    /// The group starts at the earliest offset unless `configs` say otherwise.
    fn with_configs(run: &mut Run<'_>, configs: &[(&str, &str)]) -> Self {
        let id = run.topic("g");
        for (name, value) in [("share.auto.offset.reset", "earliest")]
            .iter()
            .chain(configs)
        {
            let config = json!({ "name": name, "value": value });
            let resource =
                json!({ "resourceType": GROUP, "resourceName": id, "configs": [config] });
            let body = json!({ "resources": [resource] });
            let response = run.quietly("IncrementalAlterConfigs", 1, body);
            assert_eq!(response["responses"][0]["errorCode"], 0, "{response}");
        }
        for (key_type, key) in [(0, "g"), (2, "g:AAAAAAAAAAAAAAAAAAAAAQ:0")] {
            let lookup = json!({ "keyType": key_type, "coordinatorKeys": [key] });
            run.exchange_until("FindCoordinator", 6, &lookup, |response| {
                response["coordinators"][0]["errorCode"] == 0
            });
        }
        let topic = run.create_topic("t", 1);
        // Kafka passes new metadata to its coordinators after its replicas.
        run.settle();
        let share = Self {
            topic_id: run.topic_id(&topic),
            id,
            topic,
        };
        run.exchange_until("ListGroups", 5, &json!({}), |it| it["errorCode"] == 0);
        run.exchange_until(SUMMARY, 1, &share.state(json!({})), |response| {
            response["results"][0]["partitions"][0]["errorCode"] == 0
        });
        share
    }

    /// Set-up: a group with the member `a`, and a batch of each size in the log.
    fn filled(run: &mut Run<'_>, configs: &[(&str, &str)], sizes: &[usize]) -> Self {
        let share = Self::with_configs(run, configs);
        for size in sizes {
            run.produce(&share.topic, 0, &Batch::with_records(*size));
        }
        share.join(run, "a");
        share
    }

    fn subscribe(&self, member: &str) -> Value {
        with(
            self.beat(member, 0),
            json!({ "subscribedTopicNames": [self.topic] }),
        )
    }

    fn beat(&self, member: &str, epoch: i64) -> Value {
        json!({ "groupId": self.id, "memberId": member, "memberEpoch": epoch })
    }

    /// Set-up: joins and waits for the partition. Returns the member epoch.
    fn join(&self, run: &mut Run<'_>, member: &str) -> i64 {
        let outcome = run.exchange_until(HEARTBEAT, 1, &self.subscribe(member), |response| {
            response["assignment"]["topicPartitions"][0].is_object()
        });
        outcome.body["memberEpoch"].as_i64().unwrap_or(-1)
    }

    fn leave(&self, run: &mut Run<'_>, member: &str) {
        run.quietly(HEARTBEAT, 1, self.beat(member, -1));
    }

    /// A body for ShareFetch or ShareAcknowledge. The fetch does not wait long, so it suits those that find nothing.
    fn request(
        &self,
        api: &str,
        member: &str,
        epoch: i32,
        acknowledgements: &[Acknowledgement<'_>],
    ) -> Value {
        let batch = |(first, last, types): &Acknowledgement<'_>| json!({ "firstOffset": first, "lastOffset": last, "acknowledgeTypes": types });
        let batches: Value = acknowledgements.iter().map(batch).collect();
        let body = json!({
            "groupId": self.id, "memberId": member, "shareSessionEpoch": epoch,
            "topics": [{ "topicId": self.topic_id, "partitions": [
                { "partitionIndex": 0, "acknowledgementBatches": batches },
            ] }],
        });
        let limits =
            json!({ "maxWaitMs": 300, "minBytes": 1, "maxRecords": 500, "batchSize": 500 });
        if api == FETCH {
            with(body, limits)
        } else {
            body
        }
    }

    /// A ShareFetch body that waits until there are records.
    fn fetch(&self, member: &str, epoch: i32) -> Value {
        with(
            self.request(FETCH, member, epoch, &[]),
            json!({ "maxWaitMs": 15_000 }),
        )
    }

    /// Fetches from `epoch` on until the member has acquired `last`, and records each offset with its delivery count. Kafka
    /// reads one segment per fetch, and does not always wake a waiting fetch after a release.
    fn acquire(&self, run: &mut Run<'_>, member: &str, epoch: i32, last: i64) {
        let mut acquired = Vec::new();
        for epoch in epoch..epoch + 100 {
            let response = run.quietly(FETCH, 2, self.request(FETCH, member, epoch, &[]));
            let ranges = response["responses"][0]["partitions"][0]["acquiredRecords"].as_array();
            for range in ranges.into_iter().flatten() {
                let [first, end] =
                    ["firstOffset", "lastOffset"].map(|it| range[it].as_i64().unwrap_or(-1));
                acquired.extend(
                    (first..=end).map(|offset| format!("{offset}x{}", range["deliveryCount"])),
                );
                if end >= last {
                    return run.note("acquired", acquired.join(" ").into());
                }
            }
        }
        let name = run.cluster.name().to_owned();
        run.note("acquired", format!("{name} stopped at {acquired:?}").into());
    }

    /// A body for the share coordinator's APIs, with these fields in partition 0.
    fn state(&self, fields: Value) -> Value {
        let partition = with(json!({ "partition": 0 }), fields);
        json!({ "groupId": self.id, "topics": [{ "topicId": self.topic_id, "partitions": [partition] }] })
    }

    fn all_offsets(&self) -> Value {
        json!({ "groups": [{ "groupId": self.id, "topics": null }] })
    }

    fn record_offsets(&self, run: &mut Run<'_>) {
        run.send("DescribeShareGroupOffsets", 1, self.all_offsets());
    }
}
