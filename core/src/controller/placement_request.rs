//! The controller requests about replica placement.

use bytes::Bytes;

use super::{AnyReply, messages::wire_string};
use crate::protocol::{
    ApiKey, EncodeError, ErrorCode, ResponseError, decode_body, encode_body,
    messages::{
        AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
        ListPartitionReassignmentsRequestData, ListPartitionReassignmentsResponseData,
        UnregisterBrokerRequestData, UnregisterBrokerResponseData,
        alter_partition_reassignments_response::{
            ReassignablePartitionResponse, ReassignableTopicResponse,
        },
    },
};

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum PlacementRequest {
    Alter(AlterPartitionReassignmentsRequestData),
    List(ListPartitionReassignmentsRequestData),
    Unregister(UnregisterBrokerRequestData),
}

impl PlacementRequest {
    /// Returns the API and the version in which a broker forwards the request.
    pub(crate) const fn api(&self) -> (ApiKey, i16) {
        match self {
            Self::Alter(_) => (ApiKey::AlterPartitionReassignments, 1),
            Self::List(_) => (ApiKey::ListPartitionReassignments, 0),
            Self::Unregister(_) => (ApiKey::UnregisterBroker, 0),
        }
    }

    pub(crate) fn encode(&self) -> Result<(ApiKey, i16, Bytes), EncodeError> {
        let (api, version) = self.api();
        let body = match self {
            Self::Alter(request) => encode_body(version, request),
            Self::List(request) => encode_body(version, request),
            Self::Unregister(request) => encode_body(version, request),
        };
        Ok((api, version, body?))
    }

    pub(crate) fn decode_response(&self, body: Bytes) -> Result<AnyReply, ResponseError> {
        let (_, version) = self.api();
        match self {
            Self::Alter(_) => decode_body::<AlterPartitionReassignmentsRequestData>(version, body)
                .map(AnyReply::response),
            Self::List(_) => decode_body::<ListPartitionReassignmentsRequestData>(version, body)
                .map(AnyReply::response),
            Self::Unregister(_) => {
                decode_body::<UnregisterBrokerRequestData>(version, body).map(AnyReply::response)
            }
        }
    }

    pub(super) fn rejected(&self, error: ErrorCode, message: Option<&str>) -> AnyReply {
        let (code, text) = (error.code(), message.map(wire_string));
        match self {
            // The Java client reads the top-level error only for the partitions that the response lists.
            Self::Alter(request) => {
                let topics = request.topics.iter().map(|topic| {
                    let partitions = topic.partitions.iter().map(|partition| {
                        ReassignablePartitionResponse::default()
                            .with_partition_index(partition.partition_index)
                            .with_error_code(code)
                    });
                    ReassignableTopicResponse::default()
                        .with_name(topic.name.clone())
                        .with_partitions(partitions.collect())
                });
                let response = AlterPartitionReassignmentsResponseData::default()
                    .with_responses(topics.collect());
                AnyReply::response(response.with_error_code(code).with_error_message(text))
            }
            Self::List(_) => AnyReply::response(
                ListPartitionReassignmentsResponseData::default()
                    .with_error_code(code)
                    .with_error_message(text),
            ),
            Self::Unregister(_) => AnyReply::response(
                UnregisterBrokerResponseData::default()
                    .with_error_code(code)
                    .with_error_message(text),
            ),
        }
    }
}
