//! The controller's request handlers: pure functions from (image, request) to (records, reply).
//!
//! The caller appends the records, replays them, and sends the reply when they are committed; an old leader and a new one
//! therefore agree by construction. Error codes and messages are those of Kafka 4.3.1's controller.

pub(crate) mod acls;
mod alter_configs;
mod alter_partition;
mod auto_create;
mod bootstrap;
mod brokers;
pub(crate) mod client_quotas;
mod config_target;
mod create_partitions;
mod create_topics;
pub(crate) mod credentials;
mod delete_topics;
mod describe_configs;
mod elect_leaders;
mod election;
mod election_config;
pub(crate) mod link_acls;
pub(crate) mod links;
mod log_election;
mod min_isr;
pub(crate) mod mirrors;
mod partitions;
mod placement;
mod producer_ids;
mod reassignments;
mod registration;
pub(crate) mod remote_logs;
mod replace_configs;
mod replica_dirs;
mod replica_set;
pub(crate) mod replication_defaults;
pub(crate) mod security_configs;
mod sweep;
mod topic_name;
mod topic_rules;
mod unregister;
mod update_features;

pub(crate) use self::{
    alter_configs::alter_configs, create_partitions::create_partitions,
    create_topics::create_topics, delete_topics::delete_topics, describe_configs::describe_configs,
    sweep::Sweep, topic_name::INTERNAL_TOPICS,
};
pub use self::{
    auto_create::AutoCreation,
    topic_name::{invalid_topic_name, is_internal_topic},
};
pub(crate) use self::{
    auto_create::auto_create_topics,
    bootstrap::{BootstrapContext, bootstrap_records},
    brokers::{BrokerSession, broker_heartbeat, fence_broker},
    registration::{RegistrationStep, register_broker},
};
pub(crate) use self::{
    auto_create::{creatable, min_isr_setting},
    topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC, case_collision},
    topic_rules::is_protected,
};

pub(super) use self::{
    alter_partition::alter_partition,
    elect_leaders::elect_leaders,
    election_config::may_lead,
    log_election::LogReports,
    reassignments::{alter_reassignments, list_reassignments},
    replica_set::{complete_reassignments, start_move},
    sweep::sweep_slice,
    unregister::unregister_broker,
};

pub(crate) use self::{config_target::ConfigTarget, replace_configs::legacy_result};
pub(super) use self::{
    producer_ids::allocate_producer_ids, replace_configs::replace_configs,
    replica_dirs::assign_replicas_to_dirs, update_features::update_features,
};

use super::{
    image::MetadataImage,
    messages::{ErrorCode, KafkaString, wire_string},
    records::Record,
};
use crate::{
    config::{BrokerSettings, Layers, StaticConfig},
    ids::NodeId,
    planted::PlantedSet,
};

/// The most records that one request may lead to, so that they fit one atomic batch.
pub(crate) const RECORDS_PER_REQUEST_MAX: usize = 10_000;

/// The error message for a request that exceeds that limit.
pub(crate) const EXCESSIVELY_LARGE: &str = "Unable to perform excessively large batch operation. The limit is 10000 metadata records (one per topic, partition and config) or 8 MiB per request.";

/// The most entries of one response that get an error message, since a message is larger than the request entry that causes it.
pub(crate) const MESSAGES_PER_RESPONSE_MAX: usize = 1_000;

/// The records to append, and the response to send once they are committed. Kafka calls this a `ControllerResult`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Decision<R> {
    /// The records, to be appended as one atomic batch.
    pub records: Vec<Record>,
    /// The response to the request.
    pub reply: R,
}

impl<R> Decision<R> {
    /// Creates a decision without records.
    pub const fn reply_only(reply: R) -> Self {
        Self {
            records: Vec::new(),
            reply,
        }
    }

    /// Drops the records if the request is `validate_only`.
    pub fn unless(mut self, validate_only: bool) -> Self {
        if validate_only {
            self.records.clear();
        }
        self
    }

    /// Transforms the response.
    pub fn map<S>(self, change: impl FnOnce(R) -> S) -> Decision<S> {
        Decision {
            records: self.records,
            reply: change(self.reply),
        }
    }
}

/// The inputs of a decision other than the image.
#[derive(Clone, Copy, Debug)]
pub struct DecisionContext<'context> {
    /// This node.
    pub node_id: NodeId,
    /// Its static config.
    pub fixed: &'context StaticConfig,
    /// The enabled planted bugs; always empty in a release.
    pub planted: PlantedSet,
}

impl<'context> DecisionContext<'context> {
    /// Returns this node's config layers.
    #[must_use]
    pub fn layers(&self, image: &'context MetadataImage) -> Layers<'context> {
        image.layers(self.fixed, self.node_id)
    }

    /// Returns this node's effective settings.
    #[must_use]
    pub fn settings(&self, image: &MetadataImage) -> BrokerSettings {
        BrokerSettings::resolve(&image.layers(self.fixed, self.node_id))
    }
}

/// A protocol error code, with Kafka's message if it has a specific one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The code.
    pub code: ErrorCode,
    /// The message; `None` is sent as null.
    pub message: Option<String>,
}

impl ApiError {
    pub(crate) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(message.into()),
        }
    }

    /// Creates an error without a message.
    pub(super) const fn bare(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
        }
    }

    fn wire_message(&self) -> Option<KafkaString> {
        // A message may quote a name that fills a wire string by itself, and an oversized one would fail the whole response.
        let message = self.message.as_deref()?;
        let end = (0..=message.len().min(0x7fff)).rfind(|end| message.is_char_boundary(*end))?;
        message.get(..end).map(wire_string)
    }
}

#[cfg(test)]
mod tests;
