//! The frames of [`Action::RejectProduce`](super::Action::RejectProduce).

use bytes::Bytes;
use seedlog_core::{
    broker::Broker,
    protocol::{
        DecodeLimits, ErrorCode, FRAME_PREFIX_BYTES, Listener, ProducePartitionResponse,
        ProduceResponse, ProduceTopic, ProduceTopicResponse, RequestBody, ResponseBody,
        decode_request, decode_response, encode_request, encode_response,
        messages::wire::produce_request::{
            PartitionProduceData, ProduceRequestData, TopicProduceData,
        },
    },
    storage::Frame,
};

use super::{Fault, header::Header, topics};

/// The part of a response that the fault gives.
#[derive(Clone)]
pub(super) struct Rejection {
    version: i16,
    correlation_id: i32,
    topics: Vec<ProduceTopicResponse>,
}

impl Rejection {
    /// Also returns the request for the other topics. Even an empty one goes to the broker, to keep the responses in order.
    pub(super) fn split(frame: &Bytes, fault: &Fault, broker: &Broker) -> Option<(Self, Bytes)> {
        let request = decode_request(frame, &DecodeLimits::new(Listener::Broker)).ok()?;
        let (version, correlation_id) = (request.header.version, request.header.correlation_id);
        let RequestBody::Produce(request) = request.body else {
            return None;
        };
        let (rejected, others): (Vec<_>, Vec<_>) = request.topics.into_iter().partition(|it| {
            fault.topic.is_none() || fault.topic == topics::name(broker, &it.name, it.topic_id)
        });
        let rest = ProduceRequestData::default()
            .with_acks(request.acks)
            .with_timeout_ms(request.timeout_ms)
            .with_transactional_id(request.transactional_id.filter(|_| !others.is_empty()))
            .with_topic_data(others.into_iter().map(forwarded).collect());
        let error = fault.code()?;
        let topics = rejected.into_iter().map(|it| failure(it, error)).collect();
        let client_id = String::from_utf8_lossy(Header::of_client(frame)?.client_id);
        let rest = encode_request(version, correlation_id, &client_id, &rest).ok()?;
        Some((
            Self {
                version,
                correlation_id,
                topics,
            },
            rest.slice(FRAME_PREFIX_BYTES..),
        ))
    }

    /// Adds the broker's results for the other topics.
    pub(super) fn response(self, rest: &Frame) -> Option<Frame> {
        let Frame::Whole(rest) = rest else {
            return None;
        };
        let rest = rest.slice(FRAME_PREFIX_BYTES..);
        let (_, rest) = decode_response::<ProduceRequestData>(self.version, &rest).ok()?;
        let others = rest.responses.into_iter().map(|topic| {
            let partitions = topic.partition_responses.into_iter();
            let partitions = partitions.map(|it| ProducePartitionResponse {
                index: it.index,
                error_code: ErrorCode::from_code(it.error_code)
                    .unwrap_or(ErrorCode::UnknownServerError),
                base_offset: it.base_offset,
                log_append_time_ms: it.log_append_time_ms,
                log_start_offset: it.log_start_offset,
                error_message: it.error_message,
                ..Default::default()
            });
            ProduceTopicResponse {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        let response = ResponseBody::Produce(ProduceResponse {
            topics: others.chain(self.topics).collect(),
            ..Default::default()
        });
        encode_response(self.version, self.correlation_id, response)
            .ok()
            .map(Frame::Whole)
    }
}

fn forwarded(topic: ProduceTopic) -> TopicProduceData {
    let partitions = topic.partitions.into_iter().map(|it| {
        PartitionProduceData::default()
            .with_index(it.index)
            .with_records(it.records)
    });
    TopicProduceData::default()
        .with_name(topic.name)
        .with_topic_id(topic.topic_id)
        .with_partition_data(partitions.collect())
}

fn failure(topic: ProduceTopic, error_code: ErrorCode) -> ProduceTopicResponse {
    let partitions = topic.partitions.iter().map(|it| ProducePartitionResponse {
        index: it.index,
        error_code,
        error_message: Some("rejected by the fault reject-produce".to_owned().into()),
        ..Default::default()
    });
    ProduceTopicResponse {
        partitions: partitions.collect(),
        name: topic.name,
        topic_id: topic.topic_id,
    }
}
