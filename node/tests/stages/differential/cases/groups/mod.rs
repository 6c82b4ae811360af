//! Groups of both protocols and their offsets.

mod admin;
mod classic;
mod consumer;
mod find_coordinator;
mod membership;
mod migration;
mod offsets;
mod statics;
pub(super) mod timers;

use serde_json::{Value, json};

use super::Cases;
use crate::{
    run::{Run, Waiting},
    wire::hex,
};

pub(super) fn add(cases: &mut Cases<'_>) {
    find_coordinator::add(cases);
    classic::add(cases);
    membership::add(cases);
    statics::add(cases);
    offsets::add(cases);
    admin::add(cases);
    consumer::add(cases);
    migration::add(cases);
}

/// `body` with the fields of `changes` replaced.
pub(super) fn with(mut body: Value, changes: Value) -> Value {
    for (name, value) in changes.as_object().expect("an object") {
        body[name] = value.clone();
    }
    body
}

/// A group id whose coordinator has loaded, and a topic of two partitions.
#[derive(Clone)]
pub(super) struct Group {
    pub(super) id: String,
    topic: String,
    topic_id: Value,
}

impl Group {
    pub(super) fn new(run: &mut Run<'_>) -> Self {
        let topic = if run.cluster.size() == 1 {
            run.create_topic("t", 2)
        } else {
            run.create_assigned("t", &[&[1], &[1]], &[])
        };
        let id = run.topic("g");
        let lookup = json!({ "key": id });
        let ready = |response: &Value| response["errorCode"] == 0;
        for node in run.cluster.up() {
            run.at(node)
                .exchange_until("FindCoordinator", 3, &lookup, ready);
        }
        // Kafka passes new metadata to its coordinator after its replicas.
        run.settle();
        for node in run.cluster.up() {
            run.at(node)
                .exchange_until("ListGroups", 5, &json!({}), ready);
        }
        let topic_id = run.at(1).topic_id(&topic);
        Self {
            id,
            topic,
            topic_id,
        }
    }

    /// Another group on the same topic.
    fn sibling(&self, suffix: &str) -> Self {
        Self {
            id: format!("{}{suffix}", self.id),
            ..self.clone()
        }
    }

    /// A consumer protocol subscription, version 1.
    fn subscription(&self, owned: &[i32]) -> String {
        hex(&[
            &[0, 1][..],
            &self.topic_list(),
            &[0xff; 4],
            &self.partition_list(owned),
        ]
        .concat())
    }

    /// A consumer protocol assignment, version 1.
    fn assignment(&self, partitions: &[i32]) -> String {
        hex(&[&[0, 1][..], &self.partition_list(partitions), &[0xff; 4]].concat())
    }

    fn topic_list(&self) -> Vec<u8> {
        let length = u8::try_from(self.topic.len()).expect("a short name");
        [&[0, 0, 0, 1, 0, length], self.topic.as_bytes()].concat()
    }

    fn partition_list(&self, partitions: &[i32]) -> Vec<u8> {
        if partitions.is_empty() {
            return vec![0; 4];
        }
        let mut bytes = self.topic_list();
        bytes.extend(i32::try_from(partitions.len()).expect("few").to_be_bytes());
        bytes.extend(partitions.iter().flat_map(|index| index.to_be_bytes()));
        bytes
    }

    fn protocols(&self, names: &[&str]) -> Value {
        let protocol = |name| json!({ "name": name, "metadata": self.subscription(&[]) });
        names.iter().map(protocol).collect()
    }

    pub(super) fn join(&self, member: &str) -> Value {
        json!({
            "groupId": self.id, "memberId": member, "sessionTimeoutMs": 600_000, "rebalanceTimeoutMs": 600_000,
            "protocolType": "consumer", "protocols": self.protocols(&["range"]),
        })
    }

    pub(super) fn heartbeat(&self, member: &str, generation: i32) -> Value {
        json!({ "groupId": self.id, "memberId": member, "generationId": generation })
    }

    pub(super) fn sync(&self, member: &str, generation: i32, shares: &[(&str, &[i32])]) -> Value {
        let share = |(member, partitions): &(&str, &[i32])| json!({ "memberId": member, "assignment": self.assignment(partitions) });
        let assignments: Value = shares.iter().map(share).collect();
        let fields = json!({ "protocolType": "consumer", "protocolName": "range", "assignments": assignments });
        with(self.heartbeat(member, generation), fields)
    }

    pub(super) fn leave(&self, member: &str) -> Value {
        json!({ "groupId": self.id, "memberId": member, "members": [{ "memberId": member }] })
    }

    /// An OffsetCommit body for partition 0.
    pub(super) fn commit(&self, member: &str, generation: i32, offset: i64) -> Value {
        json!({
            "groupId": self.id, "memberId": member, "generationIdOrMemberEpoch": generation,
            "topics": [{ "name": self.topic, "topicId": self.topic_id, "partitions": [
                { "partitionIndex": 0, "committedOffset": offset, "committedLeaderEpoch": 0, "committedMetadata": "note" },
            ] }],
        })
    }

    /// An OffsetFetch body for both partitions, valid in every version.
    pub(super) fn fetch(&self) -> Value {
        json!({
            "groupId": self.id, "topics": [{ "name": self.topic, "partitionIndexes": [0, 1] }],
            "groups": [{ "groupId": self.id, "topics": [
                { "name": self.topic, "topicId": self.topic_id, "partitionIndexes": [0, 1] },
            ] }],
        })
    }

    fn fetch_all(&self) -> Value {
        json!({ "groupId": self.id, "topics": null, "groups": [{ "groupId": self.id, "topics": null }] })
    }

    pub(super) fn delete_offset(&self) -> Value {
        json!({ "groupId": self.id, "topics": [{ "name": self.topic, "partitions": [{ "partitionIndex": 0 }] }] })
    }

    /// The first ConsumerGroupHeartbeat of a member. The range assignor's result does not depend on hash order.
    pub(super) fn subscribe(&self, member: &str) -> Value {
        json!({
            "groupId": self.id, "memberId": member, "memberEpoch": 0, "rebalanceTimeoutMs": 600_000,
            "subscribedTopicNames": [self.topic], "serverAssignor": "range", "topicPartitions": [],
        })
    }

    /// A ConsumerGroupHeartbeat that changes nothing.
    fn beat(&self, member: &str, epoch: i32) -> Value {
        json!({ "groupId": self.id, "memberId": member, "memberEpoch": epoch })
    }

    /// A ConsumerGroupHeartbeat that reports the owned partitions.
    fn owning(&self, member: &str, epoch: i32, partitions: &[i32]) -> Value {
        let owned = json!([{ "topicId": self.topic_id, "partitions": partitions }]);
        with(
            self.beat(member, epoch),
            json!({ "topicPartitions": owned }),
        )
    }

    fn record_offsets(&self, run: &mut Run<'_>) {
        run.send("OffsetFetch", 9, self.fetch_all());
    }

    fn describe(&self, run: &mut Run<'_>) {
        run.send("DescribeGroups", 5, json!({ "groups": [self.id] }));
    }

    fn describe_consumers(&self, run: &mut Run<'_>) {
        run.send("ConsumerGroupDescribe", 1, json!({ "groupIds": [self.id] }));
    }

    fn await_state(&self, run: &mut Run<'_>, state: &str) {
        run.exchange_until(
            "DescribeGroups",
            5,
            &json!({ "groups": [self.id] }),
            |response| response["groups"][0]["groupState"] == state,
        );
    }

    /// Set-up: a member id from MEMBER_ID_REQUIRED.
    fn pending(&self, run: &mut Run<'_>) -> String {
        member_id(&run.quietly("JoinGroup", 9, self.join("")))
    }

    /// Set-up: one member, stable in generation 1.
    fn one_member(&self, run: &mut Run<'_>) -> String {
        self.one_member_with(run, json!({}))
    }

    fn one_member_with(&self, run: &mut Run<'_>, changes: Value) -> String {
        let member = self.pending(run);
        run.quietly("JoinGroup", 9, with(self.join(&member), changes));
        run.quietly("SyncGroup", 3, self.sync(&member, 1, &[(&member, &[0, 1])]));
        self.await_state(run, "Stable");
        member
    }

    /// Set-up: another member whose JoinGroup waits for the others to rejoin.
    fn newcomer(&self, run: &mut Run<'_>) -> (String, Waiting) {
        let member = self.pending(run);
        let joining = run.begin("JoinGroup", 9, self.join(&member));
        self.await_state(run, "PreparingRebalance");
        (member, joining)
    }

    /// Set-up: the leader and a follower, stable in generation 2.
    fn two_members(&self, run: &mut Run<'_>) -> (String, String) {
        let leader = self.one_member(run);
        let (follower, joining) = self.newcomer(run);
        run.quietly("JoinGroup", 9, self.join(&leader));
        run.end(joining);
        run.quietly(
            "SyncGroup",
            5,
            self.sync(&leader, 2, &[(&leader, &[0]), (&follower, &[1])]),
        );
        run.quietly("SyncGroup", 5, self.sync(&follower, 2, &[]));
        (leader, follower)
    }
}

fn member_id(response: &Value) -> String {
    response["memberId"].as_str().unwrap_or_default().to_owned()
}

fn int(value: &Value) -> i32 {
    value
        .as_i64()
        .and_then(|value| value.try_into().ok())
        .unwrap_or(-1)
}

/// Sends a ConsumerGroupHeartbeat and returns the member epoch of the response.
fn send_beat(run: &mut Run<'_>, body: Value) -> i32 {
    int(&run.send("ConsumerGroupHeartbeat", 1, body)["memberEpoch"])
}
