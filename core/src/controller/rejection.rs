//! Builds responses that fail a whole controller request, and recognizes NOT_CONTROLLER responses.

use super::{
    decide::AutoCreation,
    messages::{
        AlterConfigsResourceResponse, AlterPartitionResponseData, BrokerHeartbeatResponseData,
        BrokerRegistrationResponseData, CreatableTopicResult, CreatePartitionsRequestData,
        CreatePartitionsResponseData, CreatePartitionsTopicResult, CreateTopicsRequestData,
        CreateTopicsResponseData, DeletableTopicResult, DeleteTopicsRequestData,
        DeleteTopicsResponseData, DescribeQuorumResponseData, ElectLeadersResponseData, ErrorCode,
        IncrementalAlterConfigsRequestData, IncrementalAlterConfigsResponseData, KafkaString,
        PartitionElectionResult, ReplicaElectionResult, elect_leaders_request,
    },
    request::{ControllerReply, ControllerRequest},
};
use crate::ids::NodeId;

/// The first version of DeleteTopics that names topics by id.
const DELETE_BY_ID: i16 = 6;

/// Builds a response with the same error in every error field. The message is included wherever Kafka includes one.
pub(crate) fn rejected(
    request: &ControllerRequest,
    error: ErrorCode,
    message: Option<&str>,
) -> ControllerReply {
    let error_code = error.code();
    let message = message.map(|text| KafkaString::from(text.to_owned()));
    match request {
        ControllerRequest::CreateTopics(request) => creation(request, error_code, message.as_ref()),
        ControllerRequest::DeleteTopics(request, version) => {
            ControllerReply::DeleteTopics(DeleteTopicsResponseData {
                responses: deletions(request, *version, error_code),
                ..DeleteTopicsResponseData::default()
            })
        }
        ControllerRequest::CreatePartitions(request) => {
            partitions(request, error_code, message.as_ref())
        }
        ControllerRequest::AlterConfigs(request) => configs(request, error_code, message.as_ref()),
        ControllerRequest::ElectLeaders(request) => {
            let named = request.topic_partitions.iter().flatten();
            ControllerReply::ElectLeaders(ElectLeadersResponseData {
                error_code,
                replica_election_results: named
                    .map(|topic| election(topic, error_code, message.as_ref()))
                    .collect(),
                ..ElectLeadersResponseData::default()
            })
        }
        ControllerRequest::RegisterBroker(_) => {
            ControllerReply::RegisterBroker(BrokerRegistrationResponseData {
                error_code,
                broker_epoch: -1,
                ..BrokerRegistrationResponseData::default()
            })
        }
        ControllerRequest::BrokerHeartbeat(_) => {
            ControllerReply::BrokerHeartbeat(BrokerHeartbeatResponseData {
                error_code,
                is_fenced: true,
                ..BrokerHeartbeatResponseData::default()
            })
        }
        ControllerRequest::AlterPartition(..) => {
            ControllerReply::AlterPartition(AlterPartitionResponseData {
                error_code,
                ..AlterPartitionResponseData::default()
            })
        }
        ControllerRequest::AutoCreateTopics(names) => {
            let unknown = |name: &String| AutoCreation {
                name: name.clone(),
                error: ErrorCode::UnknownTopicOrPartition,
                message: None,
            };
            ControllerReply::AutoCreateTopics(names.iter().map(unknown).collect())
        }
        ControllerRequest::DescribeQuorum(..) => {
            ControllerReply::DescribeQuorum(DescribeQuorumResponseData {
                error_code,
                ..DescribeQuorumResponseData::default()
            })
        }
    }
}

/// Returns the NOT_CONTROLLER message, with the current leader if it is known.
pub(crate) fn wrong_controller(leader: Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("The active controller appears to be node {leader}."),
        None => "No controller appears to be active.".to_owned(),
    }
}

fn creation(
    request: &CreateTopicsRequestData,
    error_code: i16,
    message: Option<&KafkaString>,
) -> ControllerReply {
    let topics = request.topics.iter().map(|topic| CreatableTopicResult {
        name: topic.name.clone(),
        error_code,
        error_message: message.cloned(),
        // Null would mean that the client is not authorized to see them.
        configs: Some(Vec::new()),
        ..CreatableTopicResult::default()
    });
    ControllerReply::CreateTopics(CreateTopicsResponseData {
        topics: topics.collect(),
        ..CreateTopicsResponseData::default()
    })
}

fn partitions(
    request: &CreatePartitionsRequestData,
    error_code: i16,
    message: Option<&KafkaString>,
) -> ControllerReply {
    let topics = request.topics.iter();
    let results = topics.map(|topic| CreatePartitionsTopicResult {
        name: topic.name.clone(),
        error_code,
        error_message: message.cloned(),
        ..CreatePartitionsTopicResult::default()
    });
    ControllerReply::CreatePartitions(CreatePartitionsResponseData {
        results: results.collect(),
        ..CreatePartitionsResponseData::default()
    })
}

fn configs(
    request: &IncrementalAlterConfigsRequestData,
    error_code: i16,
    message: Option<&KafkaString>,
) -> ControllerReply {
    let responses = request.resources.iter();
    let responses = responses.map(|resource| AlterConfigsResourceResponse {
        error_code,
        error_message: message.cloned(),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        ..AlterConfigsResourceResponse::default()
    });
    ControllerReply::AlterConfigs(IncrementalAlterConfigsResponseData {
        responses: responses.collect(),
        ..IncrementalAlterConfigsResponseData::default()
    })
}

fn deletions(
    request: &DeleteTopicsRequestData,
    version: i16,
    error_code: i16,
) -> Vec<DeletableTopicResult> {
    if version >= DELETE_BY_ID {
        let named = request.topics.iter();
        return named
            .map(|topic| DeletableTopicResult {
                name: topic.name.clone(),
                topic_id: topic.topic_id,
                error_code,
                ..DeletableTopicResult::default()
            })
            .collect();
    }
    let by_name = |name: &KafkaString| DeletableTopicResult {
        name: Some(name.clone()),
        error_code,
        ..DeletableTopicResult::default()
    };
    request.topic_names.iter().map(by_name).collect()
}

fn election(
    topic: &elect_leaders_request::TopicPartitions,
    error_code: i16,
    message: Option<&KafkaString>,
) -> ReplicaElectionResult {
    let results = topic
        .partitions
        .iter()
        .map(|partition| PartitionElectionResult {
            partition_id: *partition,
            error_code,
            error_message: message.cloned(),
            ..PartitionElectionResult::default()
        });
    ReplicaElectionResult {
        topic: topic.topic.clone(),
        partition_result: results.collect(),
        ..ReplicaElectionResult::default()
    }
}

/// Returns whether a response came from a node that is not the active controller.
pub(crate) fn is_not_controller(reply: &ControllerReply) -> bool {
    let code = ErrorCode::NotController.code();
    match reply {
        ControllerReply::CreateTopics(reply) => {
            reply.topics.iter().any(|topic| topic.error_code == code)
        }
        ControllerReply::DeleteTopics(reply) => {
            reply.responses.iter().any(|topic| topic.error_code == code)
        }
        ControllerReply::CreatePartitions(reply) => {
            reply.results.iter().any(|topic| topic.error_code == code)
        }
        ControllerReply::AlterConfigs(reply) => reply
            .responses
            .iter()
            .any(|response| response.error_code == code),
        ControllerReply::RegisterBroker(reply) => reply.error_code == code,
        ControllerReply::BrokerHeartbeat(reply) => reply.error_code == code,
        ControllerReply::AlterPartition(reply) => reply.error_code == code,
        ControllerReply::ElectLeaders(reply) => reply.error_code == code,
        ControllerReply::AutoCreateTopics(creations) => creations
            .iter()
            .any(|creation| creation.error == ErrorCode::NotController),
        ControllerReply::DescribeQuorum(reply) => reply.error_code == code || is_not_leader(reply),
        ControllerReply::NotController => true,
    }
}

/// Returns whether a DescribeQuorum response came from a node that is not the leader.
fn is_not_leader(reply: &DescribeQuorumResponseData) -> bool {
    let code = ErrorCode::NotLeaderOrFollower.code();
    let partitions = reply.topics.iter().flat_map(|topic| &topic.partitions);
    partitions
        .into_iter()
        .any(|partition| partition.error_code == code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::messages::{
        AlterConfigsResource, AlterPartitionRequestData, BrokerHeartbeatRequestData,
        BrokerRegistrationRequestData, CreatableTopic, CreatePartitionsRequestData,
        CreatePartitionsTopic, CreateTopicsRequestData, DeleteTopicState,
        DescribeQuorumRequestData, ElectLeadersRequestData, IncrementalAlterConfigsRequestData,
    };

    fn name() -> KafkaString {
        KafkaString::from("orders".to_owned())
    }

    fn requests() -> Vec<ControllerRequest> {
        let creatable = CreatableTopic {
            name: name(),
            ..CreatableTopic::default()
        };
        let by_name = DeleteTopicsRequestData {
            topic_names: vec![name()],
            ..DeleteTopicsRequestData::default()
        };
        let by_id = DeleteTopicsRequestData {
            topics: vec![DeleteTopicState::default()],
            ..DeleteTopicsRequestData::default()
        };
        let partitions = CreatePartitionsTopic {
            name: name(),
            ..CreatePartitionsTopic::default()
        };
        vec![
            ControllerRequest::CreateTopics(CreateTopicsRequestData {
                topics: vec![creatable],
                ..CreateTopicsRequestData::default()
            }),
            ControllerRequest::DeleteTopics(by_name, 5),
            ControllerRequest::DeleteTopics(by_id, 6),
            ControllerRequest::CreatePartitions(CreatePartitionsRequestData {
                topics: vec![partitions],
                ..CreatePartitionsRequestData::default()
            }),
            ControllerRequest::AlterConfigs(IncrementalAlterConfigsRequestData {
                resources: vec![AlterConfigsResource::default()],
                ..IncrementalAlterConfigsRequestData::default()
            }),
            ControllerRequest::RegisterBroker(BrokerRegistrationRequestData::default()),
            ControllerRequest::BrokerHeartbeat(BrokerHeartbeatRequestData::default()),
            ControllerRequest::ElectLeaders(ElectLeadersRequestData::default()),
            ControllerRequest::AlterPartition(AlterPartitionRequestData::default(), 3),
            ControllerRequest::DescribeQuorum(DescribeQuorumRequestData::default(), 2),
        ]
    }

    #[test]
    fn every_request_has_a_not_controller_response() {
        for request in requests() {
            let reported = rejected(&request, ErrorCode::NotController, None);
            assert!(is_not_controller(&reported), "{reported:?}");
            let other = rejected(&request, ErrorCode::RequestTimedOut, None);
            assert!(!is_not_controller(&other), "{other:?}");
        }
    }

    #[test]
    fn not_controller_message_names_the_leader() {
        let text = wrong_controller(Some(NodeId(3)));
        assert_eq!(text, "The active controller appears to be node 3.");
        assert_eq!(
            wrong_controller(None),
            "No controller appears to be active."
        );
        for request in requests() {
            let reported = rejected(&request, ErrorCode::NotController, Some(&text));
            let message = match reported {
                ControllerReply::CreateTopics(mut reply) => {
                    let topic = reply.topics.remove(0);
                    assert_eq!(topic.configs, Some(Vec::new()));
                    topic.error_message
                }
                ControllerReply::CreatePartitions(mut reply) => {
                    reply.results.remove(0).error_message
                }
                ControllerReply::AlterConfigs(mut reply) => reply.responses.remove(0).error_message,
                // The other responses carry only the code, as in Kafka.
                _ => continue,
            };
            assert_eq!(
                message.as_ref().map(KafkaString::as_str),
                Some(text.as_str())
            );
        }
    }

    #[test]
    fn automatic_creation_at_a_former_controller_is_recognised() {
        let reply = ControllerReply::AutoCreateTopics(vec![AutoCreation {
            name: "orders".to_owned(),
            error: ErrorCode::NotController,
            message: None,
        }]);
        assert!(is_not_controller(&reply));
    }
}
