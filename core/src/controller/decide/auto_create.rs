//! Automatic topic creation for Metadata requests.

use rand::Rng;

use super::{
    Decision, DecisionContext, create_topics,
    topic_name::{invalid_topic_name, is_internal_topic},
};
use crate::config::Layers;
use crate::controller::{
    image::MetadataImage,
    messages::{
        CreatableTopic, CreatableTopicConfig, CreateTopicsRequestData, CreateTopicsResponseData,
        ErrorCode, wire_string,
    },
};
use crate::registry;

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
pub fn auto_create_topics(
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
pub(crate) fn min_isr_setting(topic: &str) -> Option<&'static str> {
    match topic {
        super::TRANSACTIONS_TOPIC => Some("transaction.state.log.min.isr"),
        super::SHARE_STATE_TOPIC => Some("share.coordinator.state.topic.min.isr"),
        _ => None,
    }
}

/// Describes a topic that is created automatically.
pub(crate) fn creatable(layers: &Layers<'_>, name: &str) -> CreatableTopic {
    let number = |setting: &str| layers.broker_number(setting);
    if registry::owns(layers, name) {
        return schemas_topic(layers);
    }
    let settings = match name {
        _ if !is_internal_topic(name) => None,
        "__consumer_offsets" => Some((
            "offsets.topic.num.partitions",
            "offsets.topic.replication.factor",
            "offsets.topic.segment.bytes",
        )),
        "__transaction_state" => Some((
            "transaction.state.log.num.partitions",
            "transaction.state.log.replication.factor",
            "transaction.state.log.segment.bytes",
        )),
        _ => Some((
            "share.coordinator.state.topic.num.partitions",
            "share.coordinator.state.topic.replication.factor",
            "share.coordinator.state.topic.segment.bytes",
        )),
    };
    // As in Kafka, the controller's default applies unless this node has the setting.
    let own = |setting: &str| layers.fixed().text(setting).and_then(|_| number(setting));
    let mut topic = CreatableTopic {
        name: wire_string(name),
        num_partitions: own("num.partitions")
            .and_then(|n| n.try_into().ok())
            .unwrap_or(-1),
        replication_factor: own("default.replication.factor")
            .and_then(|n| n.try_into().ok())
            .unwrap_or(-1),
        ..CreatableTopic::default()
    };
    if let Some((partitions, factor, segment_bytes)) = settings {
        topic.num_partitions = number(partitions)
            .and_then(|n| n.try_into().ok())
            .unwrap_or(-1);
        topic.replication_factor = number(factor).and_then(|n| n.try_into().ok()).unwrap_or(-1);
        let segment_bytes = number(segment_bytes).map(|bytes| bytes.to_string());
        let mut configs = vec![
            ("cleanup.policy", Some("compact".to_owned())),
            ("segment.bytes", segment_bytes),
        ];
        let min_isr = min_isr_setting(name)
            .and_then(number)
            .map(|count| count.to_string());
        if name == super::TRANSACTIONS_TOPIC {
            configs.extend([
                ("compression.type", Some("uncompressed".to_owned())),
                ("min.insync.replicas", min_isr),
                ("unclean.leader.election.enable", Some("false".to_owned())),
            ]);
        } else {
            configs.insert(1, ("compression.type", Some("producer".to_owned())));
            configs.extend(min_isr.map(|count| ("min.insync.replicas", Some(count))));
        }
        for (config, value) in configs {
            topic.configs.push(CreatableTopicConfig {
                name: wire_string(config),
                value: value.as_deref().map(wire_string),
                ..CreatableTopicConfig::default()
            });
        }
    }
    topic
}

/// Replicated like the offsets of groups. Small segments let compaction remove the barriers of reads.
fn schemas_topic(layers: &Layers<'_>) -> CreatableTopic {
    let configs = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "8388608"),
        ("unclean.leader.election.enable", "false"),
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
