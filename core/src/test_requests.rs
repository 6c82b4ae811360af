//! Request builders that the tests of the broker and the controller share.

use crate::{
    ids::{Epoch, Offset},
    protocol::{
        KafkaString, KafkaUuid,
        messages::{
            AlterConfigsResource, AlterableConfig, CreatableTopic, CreateTopicsRequestData,
            IncrementalAlterConfigsRequestData, MetadataRequestTopic,
            alter_partition_request::{
                AlterPartitionRequestData, BrokerState, PartitionData, TopicData,
            },
            wire::fetch_request::{FetchPartition, FetchTopic},
        },
        private::LogReport,
    },
};

pub(crate) fn creatable_topic(
    name: &str,
    num_partitions: i32,
    replication_factor: i16,
) -> CreatableTopic {
    CreatableTopic {
        name: KafkaString::from(name.to_owned()),
        num_partitions,
        replication_factor,
        ..CreatableTopic::default()
    }
}

pub(crate) fn create_topics_request(
    topics: Vec<CreatableTopic>,
    timeout_ms: i32,
) -> CreateTopicsRequestData {
    CreateTopicsRequestData {
        topics,
        timeout_ms,
        ..CreateTopicsRequestData::default()
    }
}

pub(crate) fn fetch_topic(topic: &str, partitions: Vec<FetchPartition>) -> FetchTopic {
    FetchTopic {
        topic: KafkaString::from(topic.to_owned()),
        partitions,
        ..FetchTopic::default()
    }
}

pub(crate) fn metadata_topic(name: &str) -> MetadataRequestTopic {
    MetadataRequestTopic {
        name: Some(KafkaString::from(name.to_owned())),
        ..MetadataRequestTopic::default()
    }
}

pub(crate) fn isr_member(broker_id: i32, broker_epoch: i64) -> BrokerState {
    BrokerState {
        broker_id,
        broker_epoch,
        ..BrokerState::default()
    }
}

pub(crate) fn alter_partition_of(
    broker_id: i32,
    broker_epoch: i64,
    topic_id: KafkaUuid,
    partitions: Vec<PartitionData>,
) -> AlterPartitionRequestData {
    AlterPartitionRequestData {
        broker_id,
        broker_epoch,
        topics: vec![TopicData {
            topic_id,
            partitions,
            ..TopicData::default()
        }],
        ..AlterPartitionRequestData::default()
    }
}

/// Sets one config of a topic, or with an empty `topic` the default of all brokers.
pub(crate) fn set_config_request(
    topic: &str,
    name: &str,
    value: &str,
) -> IncrementalAlterConfigsRequestData {
    let text = |text: &str| KafkaString::from(text.to_owned());
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_value(Some(text(value)));
    let resource = AlterConfigsResource::default()
        .with_resource_type(if topic.is_empty() { 4 } else { 2 })
        .with_resource_name(text(topic))
        .with_configs(vec![config]);
    IncrementalAlterConfigsRequestData::default().with_resources(vec![resource])
}

/// Returns the report of a log with these leader epochs and start offsets.
pub(crate) fn reported_log(epochs: &[(i32, Offset)], end: Offset) -> LogReport {
    let start = epochs.first().map_or(end, |(_, start)| *start);
    LogReport {
        leader_epoch: Epoch(9),
        start,
        end,
        high_watermark: start,
        is_durable: true,
        epochs: epochs.iter().map(|(id, at)| (Epoch(*id), *at)).collect(),
    }
}
