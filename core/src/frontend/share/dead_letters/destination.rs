//! Finds the partition for a share partition's dead letters, and checks that the group may use it.

use bytes::Bytes;

use crate::{
    cluster::Cluster,
    config::{
        broker_keys,
        group_keys::{DEAD_LETTER_COPY, DEAD_LETTER_TOPIC},
        tiering::is_set,
        topic_keys,
    },
    controller::{decide::invalid_topic_name, image::NO_LEADER},
    coordinator::{BrokerCall, CallId},
    ids::{NodeId, TopicIdPartition},
    protocol::{
        ProducePartition, ProduceRequest, ProduceTopic, RequestBody,
        messages::{CreatableTopic, CreatableTopicConfig},
        text,
    },
    share::ShareKey,
};

const ENABLE: &str = topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE.name();
const PREFIX: &str = broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX.name();
/// Has topic ids, so a letter cannot reach a later topic of the same name.
const PRODUCE_VERSION: i16 = 13;
/// Below the timeout of a call between brokers.
const TIMEOUT_MS: i32 = 5_000;
/// A larger record is not copied, whatever the topic allows.
const LETTER_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(super) struct Destination {
    partition: TopicIdPartition,
    leader: NodeId,
    pub(super) bytes_max: usize,
    pub(super) copies_records: bool,
}

impl Destination {
    /// The error is for the operator. A topic that should be created is added to `missing`.
    pub(super) fn of(
        cluster: &Cluster,
        key: &ShareKey,
        missing: &mut Vec<CreatableTopic>,
    ) -> Result<Self, String> {
        let (image, layers) = (cluster.image(), cluster.layers());
        let group = image.group_configs(&key.group);
        let name = group.get(DEAD_LETTER_TOPIC).map_or("", |name| name.trim());
        if let Some(reason) = invalid_topic_name(name) {
            return Err(format!("{DEAD_LETTER_TOPIC}: {reason}"));
        }
        let prefix = layers
            .get(broker_keys::ERRORS_DEADLETTERQUEUE_TOPIC_NAME_PREFIX)
            .unwrap_or_default();
        if !name.starts_with(prefix.trim()) {
            return Err(format!(
                "the name of topic {name} must start with {prefix:?} ({PREFIX})"
            ));
        }
        let Some(topic) = image.topic(name) else {
            if layers.get(broker_keys::ERRORS_DEADLETTERQUEUE_AUTO_CREATE_TOPICS_ENABLE)
                == Some(true)
            {
                missing.push(creatable(name));
            }
            return Err(format!(
                "topic {name} does not exist; create it with {ENABLE}=true"
            ));
        };
        let config = cluster.topic_config(name);
        if !config.accepts_dead_letters {
            return Err(format!("topic {name} needs {ENABLE}=true"));
        }
        let index = key.partition.partition % topic.partition_count().max(1);
        let leader = topic
            .partition(index)
            .map(|it| it.leader)
            .filter(|it| *it != NO_LEADER);
        Ok(Self {
            partition: TopicIdPartition::new(topic.id(), index),
            leader: leader.ok_or_else(|| format!("{name}-{index} has no leader"))?,
            bytes_max: (config.max_message_bytes as usize).min(LETTER_BYTES_MAX),
            copies_records: is_set(group, DEAD_LETTER_COPY),
        })
    }

    pub(super) fn produce(&self, id: CallId, batch: Bytes) -> BrokerCall {
        let TopicIdPartition {
            topic_id: topic,
            partition: index,
        } = self.partition;
        let topic = ProduceTopic {
            topic_id: topic.into(),
            partitions: vec![ProducePartition {
                index,
                records: Some(batch),
            }]
            .into(),
            ..Default::default()
        };
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: TIMEOUT_MS,
            topics: vec![topic].into(),
        };
        BrokerCall {
            id,
            node: self.leader,
            version: PRODUCE_VERSION,
            request: RequestBody::Produce(request),
        }
    }
}

fn creatable(name: &str) -> CreatableTopic {
    let configs = [
        (ENABLE, "true"),
        (topic_keys::MESSAGE_TIMESTAMP_TYPE.name(), "CreateTime"),
    ]
    .map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(text(name))
            .with_value(Some(text(value)))
    });
    CreatableTopic {
        name: text(name),
        num_partitions: -1,
        replication_factor: -1,
        configs: configs.into(),
        ..Default::default()
    }
}
