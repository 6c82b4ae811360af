//! Wraps forwarded client requests in envelopes with the client's principal and address (KIP-590).

use std::net::IpAddr;

use bytes::Bytes;

use super::controller_wire::{self, EncodedRequest};
use crate::{
    controller::{AnyReply, AnyRequest},
    forwarding::{self, ENVELOPE, ForwardOutcome, Principal},
    protocol::{
        EncodeError, ErrorCode, FRAME_PREFIX_BYTES, decode_body, encode_call,
        messages::EnvelopeRequestData, split_response,
    },
};

/// The correlation id of the embedded request; an envelope holds only one.
const CORRELATION: i32 = 0;

const OLDER_CONTROLLER: &str =
    "The active controller runs an older release that lacks this API. Upgrade every node first.";

/// Encodes a client's request in an envelope.
pub(super) fn seal(
    request: &AnyRequest,
    principal: &Principal,
    client: IpAddr,
) -> Result<EncodedRequest, EncodeError> {
    let (api, version, body) = controller_wire::encode(request)?;
    let frame = encode_call((api.key(), version), CORRELATION, "", &body)?;
    let frame = frame.slice(FRAME_PREFIX_BYTES..);
    let envelope = forwarding::seal(frame, principal, client)?;
    controller_wire::write(ENVELOPE, &envelope)
}

/// Decodes the embedded response; `None` if the sender is not the active controller.
pub(super) fn open(request: &AnyRequest, body: Bytes) -> Option<AnyReply> {
    let response = decode_body::<EnvelopeRequestData>(ENVELOPE, body).ok()?;
    match forwarding::open_response(CORRELATION, &response) {
        ForwardOutcome::Frame(frame) => {
            let (api, version) = controller_wire::api_and_version(request);
            let (_, body) = split_response((api.key(), version), &frame).ok()?;
            controller_wire::decode(request, body).ok()
        }
        ForwardOutcome::NotController => None,
        ForwardOutcome::Failed
            if response.error_code == ErrorCode::UnsupportedVersion.code()
                && !matches!(request, AnyRequest::Public(_)) =>
        {
            Some(request.rejected(ErrorCode::UnsupportedVersion, Some(OLDER_CONTROLLER)))
        }
        ForwardOutcome::Failed => Some(request.rejected(ErrorCode::UnknownServerError, None)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controller::{ControllerReply, ControllerRequest};
    use crate::protocol::{
        ApiKey, DecodeLimits, KafkaString, Listener, RequestBody, decode_request, encode_response,
        messages::{
            CreatableTopic, CreatableTopicResult, CreateTopicsRequestData,
            CreateTopicsResponseData, EnvelopeResponseData,
        },
    };

    const CLIENT: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 1, 2, 3));

    fn name() -> KafkaString {
        KafkaString::from("orders".to_owned())
    }

    fn request() -> AnyRequest {
        let topics = vec![CreatableTopic::default().with_name(name())];
        ControllerRequest::CreateTopics(CreateTopicsRequestData::default().with_topics(topics))
            .into()
    }

    /// Returns the error code of the only topic in the embedded response.
    fn opened(response: EnvelopeResponseData) -> Option<i16> {
        let frame = encode_response(ENVELOPE, 1, response.into()).unwrap();
        let api = (ApiKey::Envelope.key(), ENVELOPE);
        let (_, body) = split_response(api, &frame.slice(FRAME_PREFIX_BYTES..)).unwrap();
        match open(&request(), body)? {
            AnyReply::Public(ControllerReply::CreateTopics(reply)) => {
                Some(reply.topics[0].error_code)
            }
            other => panic!("{other:?}"),
        }
    }

    fn created(error: ErrorCode) -> EnvelopeResponseData {
        let topic = CreatableTopicResult::default()
            .with_name(name())
            .with_error_code(error.code());
        let body = CreateTopicsResponseData::default().with_topics(vec![topic]);
        let (_, version) = controller_wire::api_and_version(&request());
        forwarding::seal_response(version, CORRELATION, body.into()).unwrap()
    }

    #[test]
    fn envelope_carries_the_request_and_client_address() {
        let (api, version, body) = seal(&request(), &Principal::anonymous(), CLIENT).unwrap();
        let frame = encode_call((api.key(), version), 1, "", &body).unwrap();
        let limits = DecodeLimits::new(Listener::Controller);
        let read = decode_request(&frame.slice(FRAME_PREFIX_BYTES..), &limits).unwrap();
        let RequestBody::Envelope(envelope) = read.body else {
            panic!("an envelope");
        };
        let forwarded = forwarding::unseal(&envelope).unwrap();
        assert_eq!(forwarded.client, CLIENT);
        let RequestBody::CreateTopics(request) = forwarded.request.body else {
            panic!("a creation");
        };
        assert_eq!(request.topics[0].name, name());
    }

    #[test]
    fn client_gets_the_response_without_the_envelope() {
        for error in [ErrorCode::None, ErrorCode::TopicAlreadyExists] {
            assert_eq!(opened(created(error)), Some(error.code()));
        }
        for error in [ErrorCode::UnsupportedVersion, ErrorCode::InvalidRequest] {
            let unknown = ErrorCode::UnknownServerError.code();
            assert_eq!(opened(forwarding::reject(error)), Some(unknown));
        }
    }

    #[test]
    fn not_controller_response_is_discarded() {
        assert_eq!(opened(created(ErrorCode::NotController)), None);
    }
}
