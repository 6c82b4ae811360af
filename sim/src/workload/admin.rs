//! Encodes admin requests and decodes their responses.

use bytes::Bytes;
use seedlog_core::{
    ids::Uuid,
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, DeleteTopicState, DeleteTopicsRequestData,
        ElectLeadersRequestData, IncrementalAlterConfigsRequestData,
        elect_leaders_request::TopicPartitions,
    },
};

use super::wire::{Target, Versions, decode, frame};

impl Versions {
    /// Encodes a preferred or unclean ElectLeaders request.
    pub(super) fn elect(self, correlation: i32, target: &Target, unclean: bool) -> Bytes {
        let request = ElectLeadersRequestData {
            election_type: if unclean { UNCLEAN } else { PREFERRED },
            topic_partitions: Some(vec![TopicPartitions {
                topic: target.topic.clone().into(),
                partitions: vec![target.partition],
                ..Default::default()
            }]),
            timeout_ms: 10_000,
            ..Default::default()
        };
        frame(ELECT_LEADERS, correlation, &request)
    }

    /// Returns the error code of the election of one partition.
    pub(super) fn elected(self, bytes: &Bytes) -> Result<i16, String> {
        let response = decode::<ElectLeadersRequestData>(ELECT_LEADERS, bytes)?;
        if response.error_code != 0 {
            return Ok(response.error_code);
        }
        let mut topics = response.replica_election_results.iter();
        let partition = topics.find_map(|topic| topic.partition_result.first());
        let partition = partition.ok_or("ElectLeaders answer without the partition")?;
        Ok(partition.error_code)
    }

    pub(super) fn delete_topic(self, correlation: i32, topic_id: Uuid) -> Bytes {
        let request = DeleteTopicsRequestData {
            topics: vec![DeleteTopicState {
                topic_id: topic_id.into(),
                ..Default::default()
            }],
            timeout_ms: 5_000,
            ..Default::default()
        };
        frame(DELETE_TOPICS, correlation, &request)
    }

    /// Returns the error code of the deletion of one topic.
    pub(super) fn deleted(self, bytes: &Bytes) -> Result<i16, String> {
        let response = decode::<DeleteTopicsRequestData>(DELETE_TOPICS, bytes)?;
        let topic = response.responses.first();
        let topic = topic.ok_or("DeleteTopics answer without the topic")?;
        Ok(topic.error_code)
    }

    pub(super) fn configure(
        self,
        correlation: i32,
        target: &Target,
        name: &str,
        value: &str,
    ) -> Bytes {
        configure_topic(correlation, target, name, value)
    }

    /// Returns the error code of the change of one topic's settings.
    pub(super) fn configured(self, bytes: &Bytes) -> Result<i16, String> {
        let response = decode::<IncrementalAlterConfigsRequestData>(ALTER_CONFIGS, bytes)?;
        let resource = response.responses.first();
        let resource = resource.ok_or("IncrementalAlterConfigs answer without the topic")?;
        Ok(resource.error_code)
    }
}

pub(crate) fn configure_topic(correlation: i32, target: &Target, name: &str, value: &str) -> Bytes {
    let request = IncrementalAlterConfigsRequestData {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: target.topic.clone().into(),
            configs: vec![AlterableConfig {
                name: name.to_owned().into(),
                config_operation: SET,
                value: Some(value.to_owned().into()),
                ..Default::default()
            }],
            ..Default::default()
        }],
        validate_only: false,
        ..Default::default()
    };
    frame(ALTER_CONFIGS, correlation, &request)
}

/// The first DeleteTopics version with topic ids.
const DELETE_TOPICS: i16 = 6;
/// The ElectLeaders version and election types.
const ELECT_LEADERS: i16 = 2;
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;
/// The IncrementalAlterConfigs version, the topic resource type and the SET operation.
const ALTER_CONFIGS: i16 = 1;
const TOPIC: i8 = 2;
const SET: i8 = 0;
