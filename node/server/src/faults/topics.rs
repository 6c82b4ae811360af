//! The topics by which faults match requests.

use bytes::Bytes;
use seedlog_core::{
    broker::Broker,
    protocol::{
        ApiKey, DecodeLimits, HasTopicId, KafkaString, KafkaUuid, Listener, RequestBody,
        decode_request,
    },
};

/// Fetch is not among them, because a fetch session leaves topics out of its requests.
pub(super) const APIS: [ApiKey; 3] = [
    ApiKey::Produce,
    ApiKey::OffsetCommit,
    ApiKey::TxnOffsetCommit,
];

pub(super) fn name(broker: &Broker, name: &KafkaString, id: KafkaUuid) -> Option<String> {
    if name.is_empty() {
        broker.topic_name(id.into()).map(str::to_owned)
    } else {
        Some(name.to_string())
    }
}

pub(super) fn of_request(broker: &Broker, frame: &Bytes) -> Vec<String> {
    match decode_request(frame, &DecodeLimits::new(Listener::Broker)).map(|it| it.body) {
        Ok(RequestBody::Produce(it)) => it
            .topics
            .iter()
            .filter_map(|it| name(broker, &it.name, it.topic_id))
            .collect(),
        Ok(RequestBody::OffsetCommit(it)) => it
            .topics
            .iter()
            .filter_map(|it| name(broker, &it.name, it.topic_id))
            .collect(),
        Ok(RequestBody::TxnOffsetCommit(it)) => it
            .topics
            .iter()
            .filter_map(|it| name(broker, &it.name, it.topic_id()))
            .collect(),
        _ => Vec::new(),
    }
}
