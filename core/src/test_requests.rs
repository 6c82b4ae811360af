//! Request builders that the tests of the broker and the controller share.

use crate::protocol::{
    KafkaString, KafkaUuid,
    messages::{
        CreatableTopic, CreateTopicsRequestData, MetadataRequestTopic,
        alter_partition_request::{
            AlterPartitionRequestData, BrokerState, PartitionData, TopicData,
        },
        wire::fetch_request::{FetchPartition, FetchTopic},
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
