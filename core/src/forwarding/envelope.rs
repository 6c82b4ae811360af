//! Wraps and unwraps forwarded requests and their responses in Envelope messages.

use std::net::IpAddr;

use bytes::{Buf, Bytes};

use crate::{
    forwarding::Principal,
    protocol::{
        ApiKey, DecodeLimits, EncodeError, ErrorCode, FRAME_PREFIX_BYTES, Listener, Request,
        ResponseBody, decode_request, encode_response,
        messages::{EnvelopeRequestData, EnvelopeResponseData},
    },
};

/// The version of Envelope that is sent.
pub(crate) const ENVELOPE: i16 = 0;

/// A client request that a broker forwarded.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Forwarded {
    /// The request. Its header is the broker's own: the client's id stays with the broker.
    pub(crate) request: Request,
    /// The client's principal.
    pub(crate) principal: Principal,
    /// The client's address.
    pub(crate) client: IpAddr,
}

/// The outcome of a forwarded request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ForwardOutcome {
    /// The response, header and body.
    Frame(Bytes),
    /// The receiver is not the active controller; retry the request.
    NotController,
    /// The request failed for a reason that is not the client's: UNKNOWN_SERVER_ERROR.
    Failed,
}

const fn is_forwardable(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::AlterClientQuotas
            | ApiKey::DeleteAcls
            | ApiKey::CreateAcls
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
            | ApiKey::CreatePartitions
            | ApiKey::AlterUserScramCredentials
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UnregisterBroker
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::AlterConfigs
            | ApiKey::UpdateFeatures
            | ApiKey::ElectLeaders
            | ApiKey::DescribeQuorum
    )
}

/// Puts a client's request, header and body, into an envelope.
///
/// # Errors
///
/// Returns an [`EncodeError`] for a principal too long for the wire.
pub fn seal(
    frame: Bytes,
    principal: &Principal,
    client: IpAddr,
) -> Result<EnvelopeRequestData, EncodeError> {
    let address = match client {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    Ok(EnvelopeRequestData::default()
        .with_request_data(frame)
        .with_request_principal(Some(principal.to_bytes()?))
        .with_client_host_address(address))
}

/// Unwraps a forwarded request.
///
/// # Errors
///
/// Returns the Envelope error code: PRINCIPAL_DESERIALIZATION_FAILURE for a malformed principal, UNSUPPORTED_VERSION for an
/// undecodable request, INVALID_REQUEST for an invalid address or an API that cannot be forwarded.
pub(crate) fn unseal(envelope: &EnvelopeRequestData) -> Result<Forwarded, ErrorCode> {
    let principal = envelope.request_principal.as_ref();
    let principal = principal.and_then(|bytes| Principal::from_bytes(bytes).ok());
    let principal = principal.ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let client = address(&envelope.client_host_address).ok_or(ErrorCode::InvalidRequest)?;
    let frame = &envelope.request_data;
    let key = frame
        .first_chunk()
        .map(|bytes| i16::from_be_bytes(*bytes))
        .ok_or(ErrorCode::UnsupportedVersion)?;
    let api = ApiKey::from_i16(key).ok_or(ErrorCode::UnsupportedVersion)?;
    if !is_forwardable(api) {
        return Err(ErrorCode::InvalidRequest);
    }
    let request = decode_request(frame, &DecodeLimits::new(Listener::Broker))
        .map_err(|_| ErrorCode::UnsupportedVersion)?;
    Ok(Forwarded {
        request,
        principal,
        client,
    })
}

fn address(bytes: &Bytes) -> Option<IpAddr> {
    if let Ok(octets) = <[u8; 4]>::try_from(&bytes[..]) {
        return Some(IpAddr::from(octets));
    }
    <[u8; 16]>::try_from(&bytes[..]).ok().map(IpAddr::from)
}

/// Wraps the response to a forwarded request, with header and body as the client will receive them.
///
/// NOT_CONTROLLER becomes the envelope's own error, so that the broker retries instead of relaying it.
///
/// # Errors
///
/// Returns an [`EncodeError`] if the response cannot be encoded in the client's version.
pub(crate) fn seal_response(
    version: i16,
    correlation_id: i32,
    body: ResponseBody,
) -> Result<EnvelopeResponseData, EncodeError> {
    if has_not_controller_error(&body) {
        return Ok(reject(ErrorCode::NotController));
    }
    let mut frame = encode_response(version, correlation_id, body)?;
    frame.advance(FRAME_PREFIX_BYTES);
    Ok(EnvelopeResponseData::default().with_response_data(Some(frame)))
}

/// Builds the error response to an invalid envelope.
#[must_use]
pub fn reject(error: ErrorCode) -> EnvelopeResponseData {
    EnvelopeResponseData::default().with_error_code(error.code())
}

/// Unwraps an Envelope response.
#[must_use]
pub(crate) fn open_response(
    correlation_id: i32,
    response: &EnvelopeResponseData,
) -> ForwardOutcome {
    match ErrorCode::from_code(response.error_code) {
        Some(ErrorCode::None) => response
            .response_data
            .as_ref()
            .filter(|data| matches_request(correlation_id, data))
            .map_or(ForwardOutcome::Failed, |data| {
                ForwardOutcome::Frame(data.clone())
            }),
        Some(ErrorCode::NotController) => ForwardOutcome::NotController,
        _ => ForwardOutcome::Failed,
    }
}

/// Checks the correlation id, so that a client never receives another request's response.
fn matches_request(correlation_id: i32, data: &Bytes) -> bool {
    data.first_chunk().map(|bytes| i32::from_be_bytes(*bytes)) == Some(correlation_id)
}

/// Returns whether any error in the response means that its sender is not the active controller.
pub(crate) fn has_not_controller_error(body: &ResponseBody) -> bool {
    let code = ErrorCode::NotController.code();
    match body {
        ResponseBody::CreateTopics(body) => body.topics.iter().any(|it| it.error_code == code),
        ResponseBody::DeleteTopics(body) => body.responses.iter().any(|it| it.error_code == code),
        ResponseBody::CreateAcls(body) => body.results.iter().any(|it| it.error_code == code),
        ResponseBody::DeleteAcls(body) => {
            body.filter_results.iter().any(|it| it.error_code == code)
        }
        ResponseBody::AlterClientQuotas(body) => {
            body.entries.iter().any(|it| it.error_code == code)
        }
        ResponseBody::CreatePartitions(body) => body.results.iter().any(|it| it.error_code == code),
        ResponseBody::AlterPartitionReassignments(body) => body.error_code == code,
        ResponseBody::ListPartitionReassignments(body) => body.error_code == code,
        ResponseBody::UnregisterBroker(body) => body.error_code == code,
        ResponseBody::AlterUserScramCredentials(body) => {
            body.results.iter().any(|it| it.error_code == code)
        }
        ResponseBody::IncrementalAlterConfigs(body) => {
            body.responses.iter().any(|it| it.error_code == code)
        }
        ResponseBody::AssignReplicasToDirs(body) => body.error_code == code,
        ResponseBody::AlterConfigs(body) => body.responses.iter().any(|it| it.error_code == code),
        ResponseBody::UpdateFeatures(body) => body.error_code == code,
        ResponseBody::AllocateProducerIds(body) => body.error_code == code,
        ResponseBody::ElectLeaders(body) => {
            let results = body.replica_election_results.iter();
            let mut results = results.flat_map(|topic| &topic.partition_result);
            body.error_code == code || results.any(|it| it.error_code == code)
        }
        ResponseBody::AddRaftVoter(body) => {
            body.error_code == ErrorCode::NotLeaderOrFollower.code()
        }
        ResponseBody::RemoveRaftVoter(body) => {
            body.error_code == ErrorCode::NotLeaderOrFollower.code()
        }
        ResponseBody::DescribeQuorum(body) => {
            // For the metadata log, NOT_LEADER_OR_FOLLOWER means NOT_CONTROLLER.
            let code = ErrorCode::NotLeaderOrFollower.code();
            let mut partitions = body.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|it| it.error_code == code)
        }
        _ => false,
    }
}
