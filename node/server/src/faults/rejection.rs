//! The frames of [`Action::RejectProduce`](super::Action::RejectProduce).

use bytes::Bytes;
use seedlog_core::protocol::{
    DecodeLimits, ErrorCode, FRAME_PREFIX_BYTES, Listener, ProducePartitionResponse,
    ProduceResponse, ProduceTopicResponse, RequestBody, ResponseBody, decode_request,
    encode_request, encode_response, messages::wire::produce_request::ProduceRequestData,
};

/// Returns an empty request for the broker, which keeps the connection's responses in order, and the response for the client.
pub(super) fn frames(frame: &Bytes) -> Option<(Bytes, Bytes)> {
    let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
    let (version, id) = (request.header.version, request.header.correlation_id);
    let RequestBody::Produce(request) = request.body else {
        return None;
    };
    let failure = |index| ProducePartitionResponse {
        index,
        error_code: ErrorCode::InvalidRecord,
        error_message: Some("rejected by the fault reject-produce".to_owned().into()),
        ..Default::default()
    };
    let topics = request
        .topics
        .into_iter()
        .map(|topic| ProduceTopicResponse {
            name: topic.name,
            topic_id: topic.topic_id,
            partitions: topic
                .partitions
                .iter()
                .map(|it| failure(it.index))
                .collect(),
        });
    let response = ProduceResponse {
        topics: topics.collect(),
        ..Default::default()
    };
    let empty = ProduceRequestData::default().with_acks(request.acks);
    Some((
        encode_request(version, id, "", &empty)
            .ok()?
            .slice(FRAME_PREFIX_BYTES..),
        encode_response(version, id, ResponseBody::Produce(response)).ok()?,
    ))
}
