//! The admin client's operations and their results.

use std::collections::BTreeMap;

use super::describe::{BrokersStatus, QuorumStatus};
use crate::{
    client::{Cluster, ListedOffset, OffsetSpec},
    ids::{NodeId, Offset, TopicName, TopicPartition, Uuid},
    protocol::ErrorCode,
};

/// The caller's handle of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// A topic to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewTopic {
    /// The topic name.
    pub name: TopicName,
    /// The number of partitions; `None` for the broker's `num.partitions`.
    pub partitions: Option<i32>,
    /// The number of replicas; `None` for the broker's `default.replication.factor`.
    pub replication_factor: Option<i16>,
    /// The brokers of each partition, instead of the two numbers.
    pub assignments: BTreeMap<i32, Vec<NodeId>>,
    /// Settings of the topic; `None` as a value stands for null.
    pub configs: BTreeMap<String, Option<String>>,
}

/// The resource that a config belongs to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConfigResource {
    /// A topic's config.
    Topic(TopicName),
    /// One broker's config.
    Broker(NodeId),
    /// The cluster-wide defaults of brokers.
    BrokerDefaults,
}

/// How a setting is changed (KIP-339).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfigChange {
    /// Sets the value.
    Set(String),
    /// Reverts to the default.
    Delete,
    /// These elements are added to the list.
    Append(String),
    /// These elements are taken out of the list.
    Subtract(String),
}

/// An admin operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminCall {
    /// Creates topics.
    CreateTopics {
        /// The topics to create.
        topics: Vec<NewTopic>,
        /// Validates the request without applying it.
        validate_only: bool,
    },
    /// Deletes topics.
    DeleteTopics {
        /// The topics to delete.
        topics: Vec<TopicName>,
    },
    /// Describes topics.
    DescribeTopics {
        /// The topics to describe; `None` for all.
        topics: Option<Vec<TopicName>>,
    },
    /// Adds partitions to topics.
    CreatePartitions {
        /// The new partition count of each topic.
        totals: BTreeMap<TopicName, i32>,
        /// Validates the request without applying it.
        validate_only: bool,
    },
    /// Reads settings.
    DescribeConfigs {
        /// The resources to describe.
        resources: Vec<ConfigResource>,
    },
    /// Alters configs incrementally.
    AlterConfigs {
        /// The config names and changes, by resource.
        changes: BTreeMap<ConfigResource, Vec<(String, ConfigChange)>>,
        /// Validates the request without applying it.
        validate_only: bool,
    },
    /// Lists the live brokers.
    DescribeCluster,
    /// Lists the registered brokers with their racks, including those that are down.
    DescribeBrokers,
    /// Describes the controller quorum.
    DescribeQuorum,
    /// Deletes the records before these offsets.
    DeleteRecords {
        /// The new log start offsets; -1 for the high watermark.
        before: BTreeMap<TopicPartition, Offset>,
    },
    /// Looks up offsets.
    ListOffsets {
        /// The offset to look up in each partition.
        specs: BTreeMap<TopicPartition, OffsetSpec>,
    },
}

/// An error returned by a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The Kafka error code.
    pub code: ErrorCode,
    /// The broker's error message.
    pub message: Option<String>,
}

impl ApiError {
    pub(in crate::client) fn of(code: i16, message: Option<&str>) -> Result<(), Self> {
        let code = ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError);
        if code.is_error() {
            let message = message.map(str::to_owned);
            Err(Self { code, message })
        } else {
            Ok(())
        }
    }
}

impl std::fmt::Display for ApiError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.message {
            Some(message) => write!(f, "{message} ({})", self.code),
            None => self.code.fmt(f),
        }
    }
}

impl std::error::Error for ApiError {}

/// A created topic. Fields that an old broker omits are -1 or zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CreatedTopic {
    /// The topic id.
    pub id: Uuid,
    /// Its number of partitions.
    pub partitions: i32,
    /// Its replication factor.
    pub replication_factor: i16,
}

/// One config with its effective value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigEntry {
    /// The config name.
    pub name: String,
    /// Its value; `None` if it is secret or not set.
    pub value: Option<String>,
    /// Where it comes from: Kafka's number, 1 for the topic's own settings, 5 for the default.
    pub source: i8,
    /// Whether it cannot be changed at run time.
    pub is_read_only: bool,
    /// Whether it is secret.
    pub is_sensitive: bool,
}

impl ConfigEntry {
    /// The source of a setting that was made for the topic itself.
    pub const TOPIC: i8 = 1;
}

/// The result of an admin call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdminResult {
    /// The result of `CreateTopics`.
    Created(BTreeMap<TopicName, Result<CreatedTopic, ApiError>>),
    /// The result of `DeleteTopics`.
    Deleted(BTreeMap<TopicName, Result<(), ApiError>>),
    /// The result of `DescribeTopics` or `DescribeCluster`; topics carry their own errors.
    Cluster(Cluster),
    /// The result of `DescribeBrokers`; `None` until the response arrives.
    Brokers(Option<Result<BrokersStatus, ApiError>>),
    /// The result of `DescribeQuorum`; `None` until the response arrives.
    Quorum(Option<Result<QuorumStatus, ApiError>>),
    /// The result of `CreatePartitions`.
    Grown(BTreeMap<TopicName, Result<(), ApiError>>),
    /// The result of `DescribeConfigs`.
    Configs(BTreeMap<ConfigResource, Result<Vec<ConfigEntry>, ApiError>>),
    /// The result of `AlterConfigs`.
    Altered(BTreeMap<ConfigResource, Result<(), ApiError>>),
    /// The result of `DeleteRecords`: the new log start offsets.
    RecordsDeleted(BTreeMap<TopicPartition, Result<Offset, ErrorCode>>),
    /// The result of `ListOffsets`.
    Offsets(BTreeMap<TopicPartition, ListedOffset>),
}

/// Why a call failed without a result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// `default.api.timeout.ms` passed; with the last error of a broker, if there was one.
    #[error("timed out (last error: {0})")]
    TimedOut(ErrorCode),
    /// `default.api.timeout.ms` passed with a request in flight. A mutation may still be applied: brokers hold it until there is a
    /// controller.
    #[error("the request was sent, but timed out without a response")]
    Unanswered,
    /// The broker supports no version of the API that can express the call.
    #[error("the broker does not support {0}")]
    Unsupported(crate::protocol::ApiKey),
    /// A name is too long for the wire.
    #[error("cannot encode the request: a name or value exceeds 32767 bytes")]
    Unencodable,
}

/// The completion of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminEvent {
    /// The completed call.
    pub id: CallId,
    /// The call's result.
    pub result: Result<AdminResult, AdminError>,
    /// The number of retries of requests that may already have been applied. If nonzero, "already exists" or "does not exist" may
    /// stem from an earlier attempt.
    pub repeats: u32,
}
