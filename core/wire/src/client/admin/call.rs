//! The admin client's operations and their results.

use std::collections::BTreeMap;

use super::{
    BrokersStatus, GroupDescription, GroupListing, QuorumStatus, RawRequest, RawResponse,
    ShareOffset,
};
use crate::{
    client::{Cluster, ListedOffset, OffsetSpec, RequestError},
    ids::{NodeId, Offset, TopicName, TopicPartition, Uuid},
    protocol::{
        ErrorCode, VersionRange,
        balancing::{BalanceCommand, BalanceReport},
    },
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
    /// Lists the groups of all coordinators.
    ListGroups,
    /// Describes a classic or KIP-848 group. Fails with GROUP_ID_NOT_FOUND if there is none.
    DescribeGroup {
        /// The group id.
        group: String,
    },
    /// Fetches all committed offsets of a group.
    FetchOffsets {
        /// The group id.
        group: String,
    },
    /// Sets committed offsets of a group that has no members.
    CommitOffsets {
        /// The group id.
        group: String,
        /// The new offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Deletes a group that has no members, with its offsets.
    DeleteGroup {
        /// The group id.
        group: String,
    },
    /// Describes a share group. Fails with GROUP_ID_NOT_FOUND if there is none.
    DescribeShareGroup {
        /// The group id.
        group: String,
    },
    /// Fetches all start offsets of a share group.
    FetchShareOffsets {
        /// The group id.
        group: String,
    },
    /// Sets start offsets of a share group that has no members.
    AlterShareOffsets {
        /// The group id.
        group: String,
        /// The new start offsets.
        offsets: BTreeMap<TopicPartition, Offset>,
    },
    /// Sends a command to the controller's balancer.
    Balance(BalanceCommand),
    /// Fetches the feature levels from every live broker.
    DescribeFeatures,
    /// Raises finalized feature levels.
    UpdateFeatures {
        /// The new level of each feature.
        levels: BTreeMap<String, i16>,
        /// Only checks whether the update would succeed.
        validate_only: bool,
    },
    /// Sends any request. It is repeated only if its response is lost.
    Raw(RawRequest),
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
    /// The result of `ListGroups`, by group id.
    Groups(BTreeMap<String, GroupListing>),
    /// The result of `DescribeGroup` and `DescribeShareGroup`.
    Group(GroupDescription),
    /// The result of `FetchOffsets`.
    CommittedOffsets(BTreeMap<TopicPartition, Offset>),
    /// The result of `CommitOffsets` and `AlterShareOffsets`: the error code of each partition.
    Committed(BTreeMap<TopicPartition, ErrorCode>),
    /// The result of `FetchShareOffsets`.
    ShareOffsets(BTreeMap<TopicPartition, ShareOffset>),
    /// The result of `Balance`.
    Balance(BalanceReport),
    /// The result of `DescribeFeatures`.
    Features(BTreeMap<NodeId, BrokerFeatures>),
    /// The result of `DeleteGroup` and `UpdateFeatures`.
    Done,
    /// The result of `Raw`.
    Raw(RawResponse),
}

/// The feature levels that one broker reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerFeatures {
    /// The levels that the broker's release supports.
    pub supported: BTreeMap<String, VersionRange>,
    /// The levels in effect in the cluster.
    pub finalized: BTreeMap<String, i16>,
    /// The version of `finalized`: the broker with the highest has the newest view.
    pub epoch: i64,
}

/// The completion of a call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdminEvent {
    /// The completed call.
    pub id: CallId,
    /// The call's result.
    pub result: Result<AdminResult, RequestError>,
    /// The number of attempts with an unknown outcome. If there were any, the call may take effect despite an error, and "already
    /// exists" or "does not exist" may stem from an earlier attempt.
    pub repeats: u32,
}
