//! What a broker's clients and topics have used, for `seedlog top` and the metrics.

use std::net::IpAddr;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Payload, encoding::json_payload};
use crate::ids::TopicName;

/// Counters that only grow. A client has no records or replication, and a topic has only bytes and records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Traffic {
    pub requests: u64,
    pub errors: u64,
    pub throttle_ms: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub records_in: u64,
    pub records_out: u64,
    /// What followers have fetched. It is not part of `bytes_out`.
    pub replication_bytes_out: u64,
}

impl Traffic {
    /// Combines each counter with its counterpart.
    #[must_use]
    pub fn zip(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            requests: combine(self.requests, other.requests),
            errors: combine(self.errors, other.errors),
            throttle_ms: combine(self.throttle_ms, other.throttle_ms),
            bytes_in: combine(self.bytes_in, other.bytes_in),
            bytes_out: combine(self.bytes_out, other.bytes_out),
            records_in: combine(self.records_in, other.records_in),
            records_out: combine(self.records_out, other.records_out),
            replication_bytes_out: combine(self.replication_bytes_out, other.replication_bytes_out),
        }
    }
}

/// The largest users of a broker by name, each counted since it got its place, and the sum of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ranked<K> {
    pub named: Vec<(K, Traffic)>,
    pub other: Traffic,
}

/// Both names are a client's own text, so escape them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClientName {
    pub user: String,
    pub client_id: String,
}

/// The last error of a client, and its last throttling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientProblem {
    pub host: IpAddr,
    pub error: Option<ClientError>,
    /// On the clock of [`UsageReport::now_ms`].
    pub throttled_until_ms: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientError {
    pub api: String,
    /// Kafka's name of the code.
    pub error: String,
    pub topic: Option<String>,
    pub message: Option<String>,
    /// On the clock of [`UsageReport::now_ms`].
    pub at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UsageReport {
    /// The broker's monotonic clock, which starts again with the broker.
    pub now_ms: u64,
    pub clients: Ranked<ClientName>,
    pub topics: Ranked<TopicName>,
    pub partitions: Ranked<(TopicName, i32)>,
    pub problems: Vec<(ClientName, ClientProblem)>,
}

json_payload!(UsageReport);

/// Requests a [`UsageReport`]. It has no content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UsageQuery;

impl Payload for UsageQuery {
    fn encode(&self) -> Bytes {
        Bytes::new()
    }

    fn decode(_: Bytes) -> Option<Self> {
        Some(Self)
    }
}
