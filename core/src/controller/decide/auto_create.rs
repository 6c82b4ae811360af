//! Automatic topic creation for Metadata requests.

use rand::Rng;

use super::{
    Decision, DecisionContext, create_topics,
    topic_name::{invalid_topic_name, is_internal_topic},
};
use crate::{
    config::{Layers, broker_keys, setting::BrokerSetting, topic_keys},
    controller::{
        image::MetadataImage,
        messages::{
            CreatableTopic, CreatableTopicConfig, CreateTopicsRequestData,
            CreateTopicsResponseData, ErrorCode, wire_string,
        },
    },
    registry,
};

/// The result for a requested topic that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AutoCreation {
    /// The topic.
    pub name: String,
    /// The error code for the Metadata response: retriable while the topic is being created.
    pub error: ErrorCode,
    /// The reason why the topic cannot be created.
    pub message: Option<String>,
}

/// Creates the missing topics of a Metadata request.
///
/// As in Kafka, names are validated first, the topic gets the default partition count and replication factor, and the client sees
/// only that it does not exist yet. Internal topics use their own settings.
pub(crate) fn auto_create_topics(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    rng: &mut dyn Rng,
    names: &[String],
) -> Decision<Vec<AutoCreation>> {
    let mut results = Vec::with_capacity(names.len());
    let mut topics = Vec::new();
    for name in names {
        if let Some(message) = invalid_topic_name(name) {
            results.push(AutoCreation {
                name: name.clone(),
                error: ErrorCode::InvalidTopicException,
                message: Some(message),
            });
        } else {
            topics.push(creatable(&context.layers(image), name));
        }
    }
    let request = CreateTopicsRequestData {
        topics,
        ..CreateTopicsRequestData::default()
    };
    let created = create_topics(image, context, rng, &request);
    let rejections = created.reply.topics.iter().map(|topic| AutoCreation {
        name: topic.name.as_str().to_owned(),
        error: ErrorCode::UnknownTopicOrPartition,
        message: topic
            .error_message
            .as_ref()
            .map(|message| message.as_str().to_owned()),
    });
    results.extend(rejections);
    created.map(|_: CreateTopicsResponseData| results)
}

/// Returns the broker config with the `min.insync.replicas` of an internal topic, if it has one.
pub(crate) fn min_isr_setting(topic: &str) -> Option<BrokerSetting<i64>> {
    match topic {
        super::TRANSACTIONS_TOPIC => Some(broker_keys::TRANSACTION_STATE_LOG_MIN_ISR),
        super::SHARE_STATE_TOPIC => Some(broker_keys::SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR),
        _ => None,
    }
}

/// Describes a topic that is created automatically.
pub(crate) fn creatable(layers: &Layers<'_>, name: &str) -> CreatableTopic {
    if registry::owns(layers, name) {
        return schemas_topic(layers);
    }
    if is_internal_topic(name) {
        return internal_topic(layers, name);
    }

    // As in Kafka, the controller's default applies unless this node has the setting.
    let own = |setting| {
        layers
            .fixed()
            .text_of(setting)
            .and_then(|_| layers.get(setting))
    };
    CreatableTopic {
        name: wire_string(name),
        num_partitions: count_or_default(own(broker_keys::NUM_PARTITIONS)),
        replication_factor: count_or_default(own(broker_keys::DEFAULT_REPLICATION_FACTOR)),
        ..CreatableTopic::default()
    }
}

/// In a request, -1 stands for the controller's default.
fn count_or_default<T: TryFrom<i64> + From<i16>>(count: Option<i64>) -> T {
    let count = count.and_then(|count| count.try_into().ok());
    count.unwrap_or_else(|| T::from(-1))
}

fn internal_topic(layers: &Layers<'_>, name: &str) -> CreatableTopic {
    let (partitions, factor, segment_bytes) = match name {
        "__consumer_offsets" => (
            broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS,
            broker_keys::OFFSETS_TOPIC_REPLICATION_FACTOR,
            broker_keys::OFFSETS_TOPIC_SEGMENT_BYTES,
        ),
        "__transaction_state" => (
            broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS,
            broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR,
            broker_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES,
        ),
        _ => (
            broker_keys::SHARE_COORDINATOR_STATE_TOPIC_NUM_PARTITIONS,
            broker_keys::SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR,
            broker_keys::SHARE_COORDINATOR_STATE_TOPIC_SEGMENT_BYTES,
        ),
    };
    let text = |setting| layers.get(setting).map(|number: i64| number.to_string());
    let segment_bytes = text(segment_bytes);
    let min_isr = min_isr_setting(name).and_then(text);

    let mut configs = Vec::new();
    let mut set = |name: &str, value: Option<&str>| {
        configs.push(CreatableTopicConfig {
            name: wire_string(name),
            value: value.map(wire_string),
            ..CreatableTopicConfig::default()
        });
    };
    set(topic_keys::CLEANUP_POLICY.name(), Some("compact"));
    if name == super::TRANSACTIONS_TOPIC {
        set(topic_keys::SEGMENT_BYTES.name(), segment_bytes.as_deref());
        set(topic_keys::COMPRESSION_TYPE.name(), Some("uncompressed"));
        set(topic_keys::MIN_INSYNC_REPLICAS.name(), min_isr.as_deref());
        set(
            topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(),
            Some("false"),
        );
    } else {
        set(topic_keys::COMPRESSION_TYPE.name(), Some("producer"));
        set(topic_keys::SEGMENT_BYTES.name(), segment_bytes.as_deref());
        if min_isr.is_some() {
            set(topic_keys::MIN_INSYNC_REPLICAS.name(), min_isr.as_deref());
        }
    }

    CreatableTopic {
        name: wire_string(name),
        num_partitions: count_or_default(layers.get(partitions)),
        replication_factor: count_or_default(layers.get(factor)),
        configs,
        ..CreatableTopic::default()
    }
}

/// Replicated like the offsets of groups. Small segments let compaction remove the barriers of reads.
fn schemas_topic(layers: &Layers<'_>) -> CreatableTopic {
    let configs = [
        (topic_keys::CLEANUP_POLICY.name(), "compact"),
        (topic_keys::SEGMENT_BYTES.name(), "8388608"),
        (topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE.name(), "false"),
    ];
    let configs = configs.map(|(name, value)| CreatableTopicConfig {
        name: wire_string(name),
        value: Some(wire_string(value)),
        ..CreatableTopicConfig::default()
    });
    CreatableTopic {
        name: wire_string(registry::TOPIC),
        num_partitions: 1,
        configs: configs.into(),
        ..creatable(layers, super::OFFSETS_TOPIC)
    }
}
