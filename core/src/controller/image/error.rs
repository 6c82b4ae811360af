//! Errors of replaying the metadata log.

use crate::{
    controller::records::{METADATA_VERSION, METADATA_VERSION_MAX},
    ids::{NodeId, Uuid},
};

/// Why a record cannot be applied to the image.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ReplayError {
    /// The cluster uses metadata that this build does not understand.
    #[error(
        "the cluster is at {METADATA_VERSION} {level}, this release knows up to {METADATA_VERSION_MAX}"
    )]
    MetadataVersion {
        /// The cluster's level.
        level: u16,
    },
    /// A record precedes the feature level that enables it.
    #[error(
        "metadata record of type {kind} needs {METADATA_VERSION} {level}, which is not finalized"
    )]
    NotEnabled {
        /// The record's type.
        kind: u16,
        /// The level that it needs.
        level: u16,
    },
    /// The cluster has another id already.
    #[error("the metadata log names cluster {found}, but this is cluster {own}")]
    ClusterId {
        /// The id in force.
        own: String,
        /// The id in the record.
        found: String,
    },
    /// A topic with this id or name already exists.
    #[error("topic {name} ({topic_id}) already exists")]
    TopicExists {
        /// The topic.
        topic_id: Uuid,
        /// Its name.
        name: String,
    },
    /// A record refers to an unknown topic.
    #[error("there is no topic {topic_id}")]
    NoTopic {
        /// The topic.
        topic_id: Uuid,
    },
    /// A new partition has the wrong index, or a changed one does not exist.
    #[error("invalid record for partition {partition_id} of topic {topic_id}")]
    Partition {
        /// The topic.
        topic_id: Uuid,
        /// The partition index.
        partition_id: i32,
    },
    /// A record refers to an unknown broker registration.
    #[error("broker {broker_id} is not registered with epoch {broker_epoch}")]
    Broker {
        /// The broker.
        broker_id: NodeId,
        /// The epoch in the record.
        broker_epoch: i64,
    },
    /// A config belongs to a kind of resource that this build does not know.
    #[error("there is no config resource of type {code}")]
    Resource {
        /// The resource type's code.
        code: i8,
    },
}
