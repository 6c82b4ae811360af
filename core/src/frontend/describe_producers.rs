//! DescribeProducers: the producer state of local replicas, leaders and followers alike.

use super::{Call, Frontend, Services, TopicRef, unavailable};
use crate::{
    controller::decide::{MESSAGES_PER_RESPONSE_MAX, invalid_topic_name},
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            DescribeProducersRequestData, DescribeProducersResponseData,
            describe_producers_response::{PartitionResponse, ProducerState, TopicResponse},
        },
    },
};

/// Producers per response. A request may name a partition any number of times.
const PRODUCERS_MAX: usize = 500_000;

type Error = (ErrorCode, Option<String>);

pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    request: DescribeProducersRequestData,
) {
    let mut response = DescribeProducersResponseData::default();
    let (mut room, mut messages) = (PRODUCERS_MAX, 0);
    for topic in request.topics {
        let name = topic.name.as_str();
        let topic_error: Option<Error> = match invalid_topic_name(name) {
            Some(message) => Some((ErrorCode::InvalidTopicException, Some(message))),
            None if services.cluster.image().topic(name).is_none() => Some((
                ErrorCode::UnknownTopicOrPartition,
                Some("This server does not host this topic-partition.".to_owned()),
            )),
            None => None,
        };
        let describe_partition = |&index: &i32| {
            let partition = PartitionResponse::default().with_partition_index(index);
            let mut reject = |(code, message): &Error| {
                messages += 1;
                let message = message
                    .as_ref()
                    .filter(|_| messages <= MESSAGES_PER_RESPONSE_MAX);
                partition
                    .clone()
                    .with_error_code(code.code())
                    .with_error_message(message.cloned().map(KafkaString::from))
            };
            if let Some(error) = &topic_error {
                return reject(error);
            }
            match producers(services, name, index, &mut room) {
                Ok(producers) => partition.with_active_producers(producers),
                Err(error) => reject(&error),
            }
        };
        let partitions = topic
            .partition_indexes
            .iter()
            .map(describe_partition)
            .collect();
        response.topics.push(
            TopicResponse::default()
                .with_name(topic.name)
                .with_partitions(partitions),
        );
    }
    frontend.respond(services, call, response);
}

fn producers(
    services: &Services<'_>,
    topic: &str,
    index: i32,
    room: &mut usize,
) -> Result<Vec<ProducerState>, Error> {
    let slot = services
        .slot(&TopicRef::Name(topic), index)
        .map_err(|code| (code, None))?;
    let partition = services
        .partitions
        .get(slot)
        .ok_or((ErrorCode::UnknownTopicOrPartition, None))?;
    if !partition.log().is_open() {
        return Err((unavailable(partition), None));
    }
    let producers = partition.log().producers().iter();
    *room = room.checked_sub(producers.len()).ok_or_else(|| {
        let message = format!(
            "A response is limited to {PRODUCERS_MAX} producers; request fewer partitions."
        );
        (ErrorCode::InvalidRequest, Some(message))
    })?;
    let states = producers.map(|(producer_id, entry)| ProducerState {
        producer_id,
        producer_epoch: entry.epoch.into(),
        last_sequence: entry.last().last_sequence,
        last_timestamp: entry.last_timestamp(),
        coordinator_epoch: entry.coordinator_epoch,
        current_txn_start_offset: entry.transaction_start.unwrap_or(-1),
        ..ProducerState::default()
    });
    Ok(states.collect())
}
