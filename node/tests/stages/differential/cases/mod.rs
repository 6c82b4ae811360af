//! The cases, one file per API. A case is a short script of requests whose transcripts are compared.

#![expect(
    clippy::too_many_lines,
    reason = "a list of cases is data: it grows by entries, not by logic"
)]

mod access;
mod alter_configs;
mod api_versions;
mod cluster;
mod create_partitions;
mod create_topics;
mod credentials;
mod delete_records;
mod delete_topics;
mod describe_cluster;
mod describe_configs;
mod describe_quorum;
mod elect_leaders;
mod features;
mod fetch;
mod fetch_sessions;
mod frames;
mod groups;
mod idempotence;
mod list_offsets;
mod listings;
mod metadata;
mod produce;
mod produce_batches;
mod produce_limits;
mod reassignments;
mod replace_configs;
mod share;
mod transactions;

use std::{collections::BTreeSet, ops::RangeInclusive};

use serde_json::{Value, json};

use crate::{run::Run, schema::Schemas};

const APIS: [&str; 47] = [
    "AddOffsetsToTxn",
    "AddPartitionsToTxn",
    "AlterShareGroupOffsets",
    "ApiVersions",
    "ConsumerGroupDescribe",
    "ConsumerGroupHeartbeat",
    "CreatePartitions",
    "CreateTopics",
    "DeleteGroups",
    "DeleteRecords",
    "DeleteShareGroupOffsets",
    "DeleteShareGroupState",
    "DeleteTopics",
    "DescribeCluster",
    "DescribeConfigs",
    "DescribeGroups",
    "DescribeProducers",
    "DescribeQuorum",
    "DescribeShareGroupOffsets",
    "DescribeTransactions",
    "ElectLeaders",
    "EndTxn",
    "Fetch",
    "FindCoordinator",
    "Heartbeat",
    "IncrementalAlterConfigs",
    "InitProducerId",
    "InitializeShareGroupState",
    "JoinGroup",
    "LeaveGroup",
    "ListGroups",
    "ListOffsets",
    "ListTransactions",
    "Metadata",
    "OffsetCommit",
    "OffsetDelete",
    "OffsetFetch",
    "Produce",
    "ReadShareGroupState",
    "ReadShareGroupStateSummary",
    "ShareAcknowledge",
    "ShareFetch",
    "ShareGroupDescribe",
    "ShareGroupHeartbeat",
    "SyncGroup",
    "TxnOffsetCommit",
    "WriteShareGroupState",
];

/// A named script; the name is a claim with the API and version in front.
pub(crate) struct Case {
    pub(crate) name: String,
    pub(crate) api: &'static str,
    pub(crate) version: i16,
    pub(crate) script: Box<dyn Fn(&mut Run<'_>) + Send + Sync>,
}

/// The list under construction.
pub(crate) struct Cases<'a> {
    schemas: &'a Schemas,
    list: Vec<Case>,
}

/// Every case for a cluster of three, in the order in which they run.
pub(crate) fn of_a_cluster(schemas: &Schemas) -> Vec<Case> {
    let mut cases = Cases {
        schemas,
        list: Vec::new(),
    };
    cluster::add(&mut cases);
    cases.check_names();
    cases.list
}

/// Every case for a single node, in the order in which they run.
pub(crate) fn all(schemas: &Schemas) -> Vec<Case> {
    let mut cases = Cases {
        schemas,
        list: Vec::new(),
    };
    api_versions::add(&mut cases);
    frames::add(&mut cases);
    describe_cluster::add(&mut cases);
    describe_quorum::add(&mut cases);
    metadata::add(&mut cases);
    create_topics::add(&mut cases);
    delete_topics::add(&mut cases);
    create_partitions::add(&mut cases);
    describe_configs::add(&mut cases);
    alter_configs::add(&mut cases);
    replace_configs::add(&mut cases);
    listings::add(&mut cases);
    access::add(&mut cases);
    credentials::add(&mut cases);
    features::add(&mut cases);
    produce::add(&mut cases);
    produce_batches::add(&mut cases);
    produce_limits::add(&mut cases);
    fetch::add(&mut cases);
    fetch_sessions::add(&mut cases);
    list_offsets::add(&mut cases);
    delete_records::add(&mut cases);
    elect_leaders::add(&mut cases);
    reassignments::add(&mut cases);
    idempotence::add(&mut cases);
    groups::add(&mut cases);
    transactions::add(&mut cases);
    share::add(&mut cases);
    cases.check();
    cases.list
}

/// The cases for `crate::timed`.
pub(crate) fn timed(schemas: &Schemas) -> Vec<Case> {
    let mut cases = Cases {
        schemas,
        list: Vec::new(),
    };
    groups::timers::add(&mut cases);
    idempotence::add_timed(&mut cases);
    cases.check_names();
    cases.list
}

impl Cases<'_> {
    pub(crate) fn one(
        &mut self,
        api: &'static str,
        version: i16,
        claim: &str,
        script: impl Fn(&mut Run<'_>) + Send + Sync + 'static,
    ) {
        let name = format!("{}/v{version}/{claim}", snake(api));
        self.list.push(Case {
            name,
            api,
            version,
            script: Box::new(script),
        });
    }

    pub(crate) fn versions(
        &mut self,
        api: &'static str,
        versions: RangeInclusive<i16>,
        claim: &str,
        script: impl Fn(&mut Run<'_>, i16) + Copy + Send + Sync + 'static,
    ) {
        for version in versions {
            self.one(api, version, claim, move |run| script(run, version));
        }
    }

    /// Adds a case for each valid version of the API.
    pub(crate) fn every_version(
        &mut self,
        api: &'static str,
        claim: &str,
        script: impl Fn(&mut Run<'_>, i16) + Copy + Send + Sync + 'static,
    ) {
        let valid = self.schemas.api(api).request.valid.clone();
        self.versions(api, valid, claim, script);
    }

    /// Asserts that case names are unique.
    fn check_names(&self) {
        let names: BTreeSet<_> = self.list.iter().map(|case| &case.name).collect();
        assert_eq!(names.len(), self.list.len(), "two cases have the same name");
    }

    /// Asserts that case names are unique and that every version of every API has a case.
    fn check(&self) {
        self.check_names();
        for api in APIS {
            for version in self.valid(api) {
                let covers = |case: &Case| case.api == api && case.version == version;
                assert!(self.list.iter().any(covers), "{api} v{version} has no case");
            }
        }
    }

    pub(crate) fn valid(&self, api: &str) -> RangeInclusive<i16> {
        self.schemas.api(api).request.valid.clone()
    }
}

/// The resource type of a topic's configs.
const TOPIC: i8 = 2;
/// The resource type of a broker's configs.
const BROKER: i8 = 4;
/// The resource type of a group's configs.
const GROUP: i8 = 32;
const UNKNOWN_ID: &str = "11111111-2222-4333-8444-555555555555";
const ZERO_ID: &str = "00000000-0000-0000-0000-000000000000";

fn snake(name: &str) -> String {
    let mut out = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.extend(letter.to_lowercase());
    }
    out
}

/// A Fetch body for one partition that waits for nothing.
pub(crate) fn fetch_body(topic: &str, id: &Value, partition: i32, offset: i64) -> Value {
    json!({
        "maxWaitMs": 0, "minBytes": 0, "topics": [{ "topic": topic, "topicId": id, "partitions": [
            { "partition": partition, "fetchOffset": offset, "partitionMaxBytes": 1_048_576 },
        ] }],
    })
}

/// A ListOffsets body for one time in one partition.
fn list_body(topic: &str, partition: i32, timestamp: i64) -> Value {
    json!({ "replicaId": -1, "topics": [{ "name": topic, "partitions": [
        { "partitionIndex": partition, "timestamp": timestamp },
    ] }] })
}

fn produce_body(topic: &str, id: &Value, partition: i32, records: Value) -> Value {
    json!({
        "acks": -1, "timeoutMs": 10_000,
        "topicData": [{ "name": topic, "topicId": id, "partitionData": [{ "index": partition, "records": records }] }],
    })
}

/// Records a partition's start offset, end offset and batches.
fn log_state(run: &mut Run<'_>, topic: &str, partition: i32) {
    run.send("ListOffsets", 7, list_body(topic, partition, -2));
    run.send("ListOffsets", 7, list_body(topic, partition, -1));
    run.send("Fetch", 12, fetch_body(topic, &Value::Null, partition, 0));
}
