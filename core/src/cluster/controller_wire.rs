//! Encodes requests to a remote controller and decodes its responses.

use bytes::Bytes;

use crate::{
    controller::{
        AnyReply, AnyRequest, ControllerReply, ControllerRequest, VoterRequest,
        decide::AutoCreation,
    },
    protocol::{
        ApiKey, ClientRequest, EncodeError, ErrorCode, KafkaString, ResponseError, decode_body,
        encode_body,
        messages::{
            AddRaftVoterRequestData, AllocateProducerIdsRequestData, AlterClientQuotasRequestData,
            AlterConfigsRequestData, AlterPartitionRequestData,
            AlterUserScramCredentialsRequestData, AssignReplicasToDirsRequestData,
            BrokerHeartbeatRequestData, BrokerRegistrationRequestData, CreatableTopic,
            CreateAclsRequestData, CreatePartitionsRequestData, CreateTopicsRequestData,
            DeleteAclsRequestData, DeleteTopicsRequestData, DescribeQuorumRequestData,
            ElectLeadersRequestData, IncrementalAlterConfigsRequestData,
            RemoveRaftVoterRequestData, UpdateFeaturesRequestData, UpdateRaftVoterRequestData,
        },
    },
};

/// The API versions used between nodes.
const CREATE_TOPICS: i16 = 7;
const CREATE_PARTITIONS: i16 = 3;
const ALTER_CONFIGS: i16 = 1;
const ACLS: i16 = 3;
const CLIENT_QUOTAS: i16 = 1;
const REGISTRATION: i16 = 4;
const HEARTBEAT: i16 = 1;
const ELECT_LEADERS: i16 = 2;
const ALLOCATE_PRODUCER_IDS: i16 = 0;
const REPLACE_CONFIGS: i16 = 2;

/// An encoded request: API, version and body.
pub(super) type EncodedRequest = (ApiKey, i16, Bytes);

pub(super) fn write<R: ClientRequest>(
    version: i16,
    request: &R,
) -> Result<EncodedRequest, EncodeError> {
    Ok((R::API, version, encode_body(version, request)?))
}

/// Returns the API and version in which a request is sent.
pub(super) const fn api_and_version(request: &AnyRequest) -> (ApiKey, i16) {
    let request = match request {
        AnyRequest::Public(request) => request,
        AnyRequest::Voters(VoterRequest::Add(_)) => return (ApiKey::AddRaftVoter, 1),
        AnyRequest::Voters(VoterRequest::Remove(_)) => return (ApiKey::RemoveRaftVoter, 0),
        AnyRequest::Voters(VoterRequest::Update(_)) => return (ApiKey::UpdateRaftVoter, 0),

        AnyRequest::Placement(request) => return request.api(),
        AnyRequest::AssignReplicasToDirs(_) => return (ApiKey::AssignReplicasToDirs, 0),
        AnyRequest::AllocateProducerIds(_) => {
            return (ApiKey::AllocateProducerIds, ALLOCATE_PRODUCER_IDS);
        }
        AnyRequest::CreateAcls(_) => return (ApiKey::CreateAcls, ACLS),
        AnyRequest::DeleteAcls(_) => return (ApiKey::DeleteAcls, ACLS),
        AnyRequest::AlterClientQuotas(_) => return (ApiKey::AlterClientQuotas, CLIENT_QUOTAS),
        AnyRequest::AlterCredentials(_) => return (ApiKey::AlterUserScramCredentials, 0),
        AnyRequest::ReplaceConfigs(_) => return (ApiKey::AlterConfigs, REPLACE_CONFIGS),
        AnyRequest::UpdateFeatures(_, version) => return (ApiKey::UpdateFeatures, *version),
    };
    match request {
        ControllerRequest::CreateTopics(_) | ControllerRequest::AutoCreateTopics(_) => {
            (ApiKey::CreateTopics, CREATE_TOPICS)
        }
        ControllerRequest::DeleteTopics(_, version) => (ApiKey::DeleteTopics, *version),
        ControllerRequest::CreatePartitions(_) => (ApiKey::CreatePartitions, CREATE_PARTITIONS),
        ControllerRequest::AlterConfigs(_) => (ApiKey::IncrementalAlterConfigs, ALTER_CONFIGS),
        ControllerRequest::RegisterBroker(_) => (ApiKey::BrokerRegistration, REGISTRATION),
        ControllerRequest::BrokerHeartbeat(_) => (ApiKey::BrokerHeartbeat, HEARTBEAT),
        ControllerRequest::AlterPartition(_, version) => (ApiKey::AlterPartition, *version),
        ControllerRequest::ElectLeaders(_) => (ApiKey::ElectLeaders, ELECT_LEADERS),
        ControllerRequest::DescribeQuorum(_, version) => (ApiKey::DescribeQuorum, *version),
    }
}

pub(super) fn encode(request: &AnyRequest) -> Result<EncodedRequest, EncodeError> {
    let (_, version) = api_and_version(request);
    match request {
        AnyRequest::Public(request) => encode_public(request, version),
        AnyRequest::Voters(VoterRequest::Add(request)) => write(version, request),
        AnyRequest::Voters(VoterRequest::Remove(request)) => write(version, request),
        AnyRequest::Voters(VoterRequest::Update(request)) => write(version, request),

        AnyRequest::Placement(request) => request.encode(),
        AnyRequest::AssignReplicasToDirs(request) => write(version, request),
        AnyRequest::AllocateProducerIds(request) => write(version, request),
        AnyRequest::CreateAcls(request) => write(version, request),
        AnyRequest::DeleteAcls(request) => write(version, request),
        AnyRequest::AlterClientQuotas(request) => write(version, request),
        AnyRequest::AlterCredentials(request) => write(version, request),
        AnyRequest::ReplaceConfigs(request) => write(version, request),
        AnyRequest::UpdateFeatures(request, _) => write(version, request),
    }
}

fn encode_public(request: &ControllerRequest, version: i16) -> Result<EncodedRequest, EncodeError> {
    match request {
        ControllerRequest::CreateTopics(request) => write(version, request),
        ControllerRequest::DeleteTopics(request, _) => write(version, request),
        ControllerRequest::CreatePartitions(request) => write(version, request),
        ControllerRequest::AlterConfigs(request) => write(version, request),
        ControllerRequest::RegisterBroker(request) => write(version, request),
        ControllerRequest::BrokerHeartbeat(request) => write(version, request),
        ControllerRequest::AlterPartition(request, _) => write(version, request),
        ControllerRequest::ElectLeaders(request) => write(version, request),
        ControllerRequest::AutoCreateTopics(names) => write(version, &creation(names)),
        ControllerRequest::DescribeQuorum(request, _) => write(version, request),
    }
}

pub(super) fn decode(request: &AnyRequest, body: Bytes) -> Result<AnyReply, ResponseError> {
    let (_, version) = api_and_version(request);
    match request {
        AnyRequest::Public(request) => decode_public(request, version, body).map(AnyReply::Public),
        AnyRequest::Voters(VoterRequest::Add(_)) => {
            decode_body::<AddRaftVoterRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::Voters(VoterRequest::Remove(_)) => {
            decode_body::<RemoveRaftVoterRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::Voters(VoterRequest::Update(_)) => {
            decode_body::<UpdateRaftVoterRequestData>(version, body).map(AnyReply::response)
        }

        AnyRequest::Placement(request) => request.decode_response(body),
        AnyRequest::AssignReplicasToDirs(_) => {
            decode_body::<AssignReplicasToDirsRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::AllocateProducerIds(_) => {
            decode_body::<AllocateProducerIdsRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::CreateAcls(_) => {
            decode_body::<CreateAclsRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::DeleteAcls(_) => {
            decode_body::<DeleteAclsRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::AlterClientQuotas(_) => {
            decode_body::<AlterClientQuotasRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::AlterCredentials(_) => {
            decode_body::<AlterUserScramCredentialsRequestData>(version, body)
                .map(AnyReply::response)
        }
        AnyRequest::ReplaceConfigs(_) => {
            decode_body::<AlterConfigsRequestData>(version, body).map(AnyReply::response)
        }
        AnyRequest::UpdateFeatures(..) => {
            decode_body::<UpdateFeaturesRequestData>(version, body).map(AnyReply::response)
        }
    }
}

fn decode_public(
    request: &ControllerRequest,
    version: i16,
    body: Bytes,
) -> Result<ControllerReply, ResponseError> {
    Ok(match request {
        ControllerRequest::CreateTopics(_) => {
            ControllerReply::CreateTopics(decode_body::<CreateTopicsRequestData>(version, body)?)
        }
        ControllerRequest::DeleteTopics(..) => {
            ControllerReply::DeleteTopics(decode_body::<DeleteTopicsRequestData>(version, body)?)
        }
        ControllerRequest::CreatePartitions(_) => {
            let reply = decode_body::<CreatePartitionsRequestData>(version, body)?;
            ControllerReply::CreatePartitions(reply)
        }
        ControllerRequest::AlterConfigs(_) => {
            let reply = decode_body::<IncrementalAlterConfigsRequestData>(version, body)?;
            ControllerReply::AlterConfigs(reply)
        }
        ControllerRequest::RegisterBroker(_) => {
            let reply = decode_body::<BrokerRegistrationRequestData>(version, body)?;
            ControllerReply::RegisterBroker(reply)
        }
        ControllerRequest::BrokerHeartbeat(_) => {
            let reply = decode_body::<BrokerHeartbeatRequestData>(version, body)?;
            ControllerReply::BrokerHeartbeat(reply)
        }
        ControllerRequest::AlterPartition(..) => {
            let reply = decode_body::<AlterPartitionRequestData>(version, body)?;
            ControllerReply::AlterPartition(reply)
        }
        ControllerRequest::ElectLeaders(_) => {
            ControllerReply::ElectLeaders(decode_body::<ElectLeadersRequestData>(version, body)?)
        }
        ControllerRequest::DescribeQuorum(..) => {
            let reply = decode_body::<DescribeQuorumRequestData>(version, body)?;
            ControllerReply::DescribeQuorum(reply)
        }
        ControllerRequest::AutoCreateTopics(_) => {
            let reply = decode_body::<CreateTopicsRequestData>(version, body)?;
            let creations = reply.topics.into_iter().map(|topic| AutoCreation {
                name: topic.name.as_str().to_owned(),
                error: auto_creation_error(topic.error_code),
                message: topic
                    .error_message
                    .map(|message| message.as_str().to_owned()),
            });
            ControllerReply::AutoCreateTopics(creations.collect())
        }
    })
}

/// Builds a request that creates topics with the cluster's defaults.
fn creation(names: &[String]) -> CreateTopicsRequestData {
    let topic = |name: &String| CreatableTopic {
        name: KafkaString::from(name.clone()),
        num_partitions: -1,
        replication_factor: -1,
        ..CreatableTopic::default()
    };
    CreateTopicsRequestData {
        topics: names.iter().map(topic).collect(),
        timeout_ms: 30_000,
        ..CreateTopicsRequestData::default()
    }
}

/// Maps the result of an auto-creation to the topic's error in a Metadata response: retriable, unless it can never succeed.
fn auto_creation_error(code: i16) -> ErrorCode {
    match ErrorCode::from_code(code) {
        Some(
            error @ (ErrorCode::InvalidTopicException
            | ErrorCode::TopicAuthorizationFailed
            | ErrorCode::NotController),
        ) => error,
        _ => ErrorCode::UnknownTopicOrPartition,
    }
}
