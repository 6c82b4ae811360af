//! Error responses for denied requests.

use std::collections::BTreeSet;

use crate::{
    controller::{
        AnyReply, AnyRequest, ControllerReply, ControllerRequest,
        decide::{acls, client_quotas},
    },
    coordinator::{group_error, share_state_error, transaction_error},
    frontend::{alter_log_dirs, produce::ProduceError, share},
    protocol::{
        ErrorCode, KafkaString, KafkaUuid, ProduceResponse, ProduceTopicResponse,
        RequestBody as Body, ResponseBody, messages as m,
        messages::{
            alter_partition_reassignments_response as reassignments,
            alter_user_scram_credentials_response::AlterUserScramCredentialsResult,
            describe_producers_response as producers, offset_delete_response as deletions,
            offset_fetch_request::OffsetFetchRequestTopics, offset_fetch_response as fetched,
        },
    },
};

/// Builds a message whose other fields have their defaults.
macro_rules! with {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {{
        let mut message = $($name)::+::default();
        $(message.$field = with!(@value $field $($value)?);)*
        message
    }};
    (@value $field:ident) => { $field };
    (@value $field:ident $value:expr) => { $value };
}

fn map<T, U>(entries: impl IntoIterator<Item = T>, convert: impl FnMut(T) -> U) -> Vec<U> {
    entries.into_iter().map(convert).collect()
}

const fn message(error: ErrorCode) -> &'static str {
    match error {
        ErrorCode::TopicAuthorizationFailed => "Topic authorization failed.",
        ErrorCode::GroupAuthorizationFailed => "Group authorization failed.",
        ErrorCode::ClusterAuthorizationFailed => "Cluster authorization failed.",
        ErrorCode::TransactionalIdAuthorizationFailed => "Transactional id authorization failed.",
        ErrorCode::ThrottlingQuotaExceeded => "The quota controller_mutation_rate is exceeded.",
        other => other.name(),
    }
}

/// Returns the response that fails every entry of a request.
#[expect(clippy::too_many_lines, reason = "one arm per API")]
#[deny(
    clippy::wildcard_enum_match_arm,
    clippy::match_wildcard_for_single_variants
)]
pub(in crate::frontend) fn rejection(body: Body, version: i16, error: ErrorCode) -> ResponseBody {
    let error_code = error.code();
    let text = || Some(KafkaString::from_static(message(error)));
    macro_rules! top_level {
        ($response:ident $(, $message:ident)?) => {
            with!(m::$response { error_code $(, $message: text())? }).into()
        };
    }
    match body {
        Body::Produce(request) => {
            let topics = map(request.topics, |topic| ProduceTopicResponse {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: map(topic.partitions, |it| {
                    ProduceError::code(error).into_response(it.index)
                })
                .into(),
            });
            with!(ProduceResponse {
                topics: topics.into()
            })
            .into()
        }
        Body::ListOffsets(request) => {
            let topics = map(request.topics, |topic| {
                let partitions = map(topic.partitions, |it| {
                    with!(m::ListOffsetsPartitionResponse {
                        partition_index: it.partition_index,
                        error_code
                    })
                });
                with!(m::ListOffsetsTopicResponse {
                    name: topic.name,
                    partitions
                })
            });
            with!(m::ListOffsetsResponseData { topics }).into()
        }
        Body::OffsetForLeaderEpoch(request) => {
            let topics = map(request.topics, |topic| {
                let partitions = map(topic.partitions, |it| {
                    with!(m::EpochEnd {
                        partition: it.partition,
                        error_code
                    })
                });
                with!(m::OffsetForLeaderTopicResult {
                    topic: topic.topic,
                    partitions
                })
            });
            with!(m::OffsetForLeaderEpochResponseData { topics }).into()
        }
        Body::DeleteRecords(request) => {
            let topics = map(request.topics, |topic| {
                let partitions = map(topic.partitions, |it| {
                    with!(m::DeleteRecordsPartitionResult {
                        partition_index: it.partition_index,
                        low_watermark: -1,
                        error_code
                    })
                });
                with!(m::DeleteRecordsTopicResult {
                    name: topic.name,
                    partitions
                })
            });
            with!(m::DeleteRecordsResponseData { topics }).into()
        }
        Body::DescribeProducers(request) => {
            let topics = map(request.topics, |topic| {
                let partitions = map(topic.partition_indexes, |partition_index| {
                    with!(producers::PartitionResponse {
                        partition_index,
                        error_code
                    })
                });
                with!(producers::TopicResponse {
                    name: topic.name,
                    partitions
                })
            });
            with!(m::DescribeProducersResponseData { topics }).into()
        }
        Body::OffsetDelete(request) if error == ErrorCode::TopicAuthorizationFailed => {
            let topics = map(request.topics, |topic| {
                let partitions = map(topic.partitions, |it| {
                    with!(deletions::OffsetDeleteResponsePartition {
                        partition_index: it.partition_index,
                        error_code
                    })
                });
                with!(deletions::OffsetDeleteResponseTopic {
                    name: topic.name,
                    partitions
                })
            });
            with!(m::OffsetDeleteResponseData { topics }).into()
        }
        Body::AlterPartitionReassignments(request) => {
            let responses = map(request.topics, |topic| {
                let partitions = map(topic.partitions, |it| {
                    with!(reassignments::ReassignablePartitionResponse {
                        partition_index: it.partition_index,
                        error_code
                    })
                });
                with!(reassignments::ReassignableTopicResponse {
                    name: topic.name,
                    partitions
                })
            });
            with!(m::AlterPartitionReassignmentsResponseData {
                error_code,
                error_message: text(),
                responses
            })
            .into()
        }
        Body::DescribeConfigs(request) => {
            let results = map(request.resources, |it| {
                with!(m::DescribeConfigsResult {
                    error_code,
                    error_message: text(),
                    resource_type: it.resource_type,
                    resource_name: it.resource_name
                })
            });
            with!(m::DescribeConfigsResponseData { results }).into()
        }
        Body::FindCoordinator(request) => {
            let keys = if version < 4 {
                vec![request.key]
            } else {
                request.coordinator_keys
            };
            let coordinators = map(keys, |key| {
                with!(m::Coordinator {
                    key,
                    node_id: -1,
                    port: -1,
                    error_code
                })
            });
            with!(m::FindCoordinatorResponseData { coordinators }).into()
        }
        Body::AlterUserScramCredentials(request) => {
            let deleted = request.deletions.iter().map(|it| it.name.as_str());
            let users: BTreeSet<&str> = deleted
                .chain(request.upsertions.iter().map(|it| it.name.as_str()))
                .collect();
            let results = map(users, |user| {
                with!(AlterUserScramCredentialsResult {
                    user: user.to_owned().into(),
                    error_code,
                    error_message: text()
                })
            });
            with!(m::AlterUserScramCredentialsResponseData { results }).into()
        }
        Body::DescribeAcls(_) => acls::reject_describe(error, message(error)).into(),
        Body::DescribeClientQuotas(_) => {
            client_quotas::reject_describe(error, message(error)).into()
        }

        Body::CreateTopics(it) => of_controller(ControllerRequest::CreateTopics(it), error),
        Body::DeleteTopics(it) => {
            of_controller(ControllerRequest::DeleteTopics(it, version), error)
        }
        Body::CreatePartitions(it) => of_controller(ControllerRequest::CreatePartitions(it), error),
        Body::IncrementalAlterConfigs(it) => {
            of_controller(ControllerRequest::AlterConfigs(it), error)
        }
        Body::ElectLeaders(it) => of_controller(ControllerRequest::ElectLeaders(it), error),
        Body::AlterConfigs(it) => of_controller(AnyRequest::ReplaceConfigs(it), error),
        Body::CreateAcls(it) => of_controller(AnyRequest::CreateAcls(it), error),
        Body::DeleteAcls(it) => of_controller(AnyRequest::DeleteAcls(it), error),
        Body::AlterReplicaLogDirs(it) => alter_log_dirs::response(&it, |_, _, _| error).into(),
        Body::AlterClientQuotas(it) => of_controller(AnyRequest::AlterClientQuotas(it), error),

        Body::AddPartitionsToTxn(_) if version >= 4 => top_level!(AddPartitionsToTxnResponseData),
        Body::InitProducerId(_)
        | Body::AddPartitionsToTxn(_)
        | Body::AddOffsetsToTxn(_)
        | Body::EndTxn(_)
        | Body::DescribeTransactions(_) => transaction_error(&body, version, error),
        Body::SyncGroup(_)
        | Body::Heartbeat(_)
        | Body::LeaveGroup(_)
        | Body::OffsetCommit(_)
        | Body::OffsetFetch(_)
        | Body::OffsetDelete(_)
        | Body::DescribeGroups(_)
        | Body::ConsumerGroupDescribe(_)
        | Body::DeleteGroups(_)
        | Body::ShareGroupDescribe(_)
        | Body::DescribeShareGroupOffsets(_)
        | Body::AlterShareGroupOffsets(_)
        | Body::DeleteShareGroupOffsets(_)
        | Body::TxnOffsetCommit(_)
        | Body::WriteTxnMarkers(_) => group_error(&body, version, error),

        Body::InitializeShareGroupState(_)
        | Body::ReadShareGroupState(_)
        | Body::WriteShareGroupState(_)
        | Body::DeleteShareGroupState(_)
        | Body::ReadShareGroupStateSummary(_) => share_state_error(&body, error),
        Body::ShareFetch(_) => share::error_response(true, (error, text())),
        Body::ShareAcknowledge(_) => share::error_response(false, (error, text())),

        Body::ShareGroupHeartbeat(_) => top_level!(ShareGroupHeartbeatResponseData),
        Body::JoinGroup(_) => top_level!(JoinGroupResponseData),
        Body::ConsumerGroupHeartbeat(_) => top_level!(ConsumerGroupHeartbeatResponseData),
        Body::Vote(_) => top_level!(VoteResponseData),
        Body::BeginQuorumEpoch(_) => top_level!(BeginQuorumEpochResponseData),
        Body::EndQuorumEpoch(_) => top_level!(EndQuorumEpochResponseData),
        Body::FetchSnapshot(_) => top_level!(FetchSnapshotResponseData),
        Body::UpdateRaftVoter(_) => top_level!(UpdateRaftVoterResponseData),
        Body::Envelope(_) => top_level!(EnvelopeResponseData),
        Body::AlterPartition(_) => top_level!(AlterPartitionResponseData),
        Body::BrokerRegistration(_) => top_level!(BrokerRegistrationResponseData),
        Body::BrokerHeartbeat(_) => top_level!(BrokerHeartbeatResponseData),
        Body::AllocateProducerIds(_) => top_level!(AllocateProducerIdsResponseData),
        Body::AssignReplicasToDirs(_) => top_level!(AssignReplicasToDirsResponseData),
        Body::DescribeLogDirs(_) => top_level!(DescribeLogDirsResponseData),
        Body::ListConfigResources(_) => top_level!(ListConfigResourcesResponseData),
        Body::DescribeCluster(_) => top_level!(DescribeClusterResponseData, error_message),
        Body::DescribeQuorum(_) => top_level!(DescribeQuorumResponseData, error_message),
        Body::UpdateFeatures(_) => top_level!(UpdateFeaturesResponseData, error_message),
        Body::UnregisterBroker(_) => top_level!(UnregisterBrokerResponseData, error_message),
        Body::UnregisterController(_) => {
            top_level!(UnregisterControllerResponseData, error_message)
        }
        Body::AddRaftVoter(_) => top_level!(AddRaftVoterResponseData, error_message),
        Body::RemoveRaftVoter(_) => top_level!(RemoveRaftVoterResponseData, error_message),
        Body::ListPartitionReassignments(_) => {
            top_level!(ListPartitionReassignmentsResponseData, error_message)
        }
        Body::DescribeUserScramCredentials(_) => {
            top_level!(DescribeUserScramCredentialsResponseData, error_message)
        }

        Body::ApiVersions(_)
        | Body::SaslHandshake(_)
        | Body::SaslAuthenticate(_)
        | Body::CreateDelegationToken(_)
        | Body::RenewDelegationToken(_)
        | Body::ExpireDelegationToken(_)
        | Body::DescribeDelegationToken(_)
        | Body::StreamsGroupHeartbeat(_)
        | Body::StreamsGroupTopologyDescriptionUpdate(_)
        | Body::StreamsGroupDescribe(_)
        | Body::Metadata(_)
        | Body::Fetch(_)
        | Body::DescribeTopicPartitions(_)
        | Body::ListGroups(_)
        | Body::ListTransactions(_) => unreachable!("{} is not rejected here", body.api()),
        _ => unreachable!("clippy checks that every API has an arm"),
    }
}

fn of_controller(request: impl Into<AnyRequest>, error: ErrorCode) -> ResponseBody {
    match request.into().rejected(error, Some(message(error))) {
        AnyReply::Response(response) => response,
        AnyReply::Public(ControllerReply::CreateTopics(response)) => response.into(),
        AnyReply::Public(ControllerReply::DeleteTopics(response)) => response.into(),
        AnyReply::Public(ControllerReply::CreatePartitions(response)) => response.into(),
        AnyReply::Public(ControllerReply::AlterConfigs(response)) => response.into(),
        AnyReply::Public(ControllerReply::ElectLeaders(response)) => response.into(),
        AnyReply::Public(other) => unreachable!("{other:?} has a top-level error"),
    }
}

/// Reveals neither the id of a name nor the name of an id.
pub(super) fn metadata(
    topics: Vec<m::MetadataRequestTopic>,
    version: i16,
    error: ErrorCode,
) -> ResponseBody {
    let topics = map(topics, |topic| {
        let name = topic.name.filter(|_| topic.topic_id == KafkaUuid::ZERO);
        let name = name.or_else(|| (version < 12).then(KafkaString::default));
        with!(m::MetadataResponseTopic {
            error_code: error.code(),
            topic_id: topic.topic_id,
            name
        })
    });
    with!(m::MetadataResponseData { topics }).into()
}

pub(super) fn offsets(
    group: &KafkaString,
    topics: Vec<OffsetFetchRequestTopics>,
    error: ErrorCode,
) -> fetched::OffsetFetchResponseGroup {
    let topics = map(topics, |topic| {
        let partitions = map(topic.partition_indexes, |partition_index| {
            with!(fetched::OffsetFetchResponsePartitions {
                partition_index,
                committed_offset: -1,
                metadata: Some(KafkaString::default()),
                error_code: error.code()
            })
        });
        with!(fetched::OffsetFetchResponseTopics {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions
        })
    });
    with!(fetched::OffsetFetchResponseGroup {
        group_id: group.clone(),
        topics
    })
}
