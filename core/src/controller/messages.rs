//! Re-exports the protocol messages that the controller uses, and converts their strings and ids.

pub use crate::protocol::{
    ErrorCode,
    messages::{
        AlterPartitionRequestData, AlterPartitionResponseData, BrokerHeartbeatRequestData,
        BrokerHeartbeatResponseData, BrokerRegistrationRequestData, BrokerRegistrationResponseData,
        CreatePartitionsRequestData, CreatePartitionsResponseData, CreateTopicsRequestData,
        CreateTopicsResponseData, DeleteTopicsRequestData, DeleteTopicsResponseData,
        DescribeConfigsRequestData, DescribeConfigsResponseData, DescribeQuorumRequestData,
        DescribeQuorumResponseData, ElectLeadersRequestData, ElectLeadersResponseData,
        IncrementalAlterConfigsRequestData, IncrementalAlterConfigsResponseData,
        alter_partition_request, alter_partition_response, elect_leaders_request,
    },
};

pub(super) use crate::protocol::{
    KafkaString, KafkaUuid,
    messages::{
        AlterConfigsResource, AlterConfigsResourceResponse, CreatableTopic, CreatableTopicConfig,
        CreatableTopicConfigs, CreatableTopicResult, CreatePartitionsTopic,
        CreatePartitionsTopicResult, DeletableTopicResult, DescribeConfigsResource,
        DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
        PartitionElectionResult, ReplicaElectionResult,
    },
};

use crate::ids::Uuid;
pub(super) use crate::protocol::text as wire_string;

pub(super) fn wire_uuid(id: Uuid) -> KafkaUuid {
    id.into()
}

pub(super) fn from_wire_uuid(id: KafkaUuid) -> Uuid {
    id.into()
}
