//! Applies a producer's request to its transactional id, and builds the response.

use super::{
    ADD_PARTITIONS_BATCHED_SINCE, admin,
    state::{Blocked, EPOCH_MAX, Producer, State, Transaction},
};
use crate::{
    batch::{NO_PRODUCER_EPOCH, NO_PRODUCER_ID},
    config::broker_keys,
    controller::{Capability, decide::OFFSETS_TOPIC},
    coordinator::{partition_for, shard::ShardContext},
    ids::{TopicName, TopicPartition},
    planted::{Planted, PlantedSet},
    protocol::{
        ErrorCode, KafkaString, RequestBody, ResponseBody,
        messages::{
            AddOffsetsToTxnResponseData, AddPartitionsToTxnRequestData,
            AddPartitionsToTxnResponseData, EndTxnResponseData, InitProducerIdResponseData,
            add_partitions_to_txn_request::AddPartitionsToTxnTopic,
            add_partitions_to_txn_response::{
                AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResult,
                AddPartitionsToTxnTopicResult,
            },
        },
        private::linking::Phase,
    },
};

const END_TXN_V2_SINCE: i16 = 5;

/// A new kafka-go producer sends Go's zero values unless its caller sets -1. No transactional id gets this producer id.
pub(super) const UNSET_PRODUCER: Producer = (0, 0);

pub(super) fn transactional_id(request: &RequestBody) -> &str {
    match request {
        RequestBody::InitProducerId(request) => request
            .transactional_id
            .as_ref()
            .map_or("", KafkaString::as_str),
        RequestBody::AddPartitionsToTxn(request) => match request.transactions.first() {
            Some(transaction) => transaction.transactional_id.as_str(),
            None => request.v3_and_below_transactional_id.as_str(),
        },
        RequestBody::AddOffsetsToTxn(request) => request.transactional_id.as_str(),
        RequestBody::EndTxn(request) => request.transactional_id.as_str(),
        other => unreachable!("{:?} has no transactional id", other.api()),
    }
}

/// `RequestBody::clone` would compile the code that clones every other request too.
pub(super) fn copy(request: &RequestBody) -> RequestBody {
    match request {
        RequestBody::InitProducerId(body) => RequestBody::InitProducerId(body.clone()),
        RequestBody::AddPartitionsToTxn(body) => RequestBody::AddPartitionsToTxn(body.clone()),
        RequestBody::AddOffsetsToTxn(body) => RequestBody::AddOffsetsToTxn(body.clone()),
        RequestBody::EndTxn(body) => RequestBody::EndTxn(body.clone()),
        other => unreachable!("{:?} has no transactional id", other.api()),
    }
}

/// Returns the id and epoch with which an InitProducerId continues an earlier session (KIP-360).
pub(super) const fn resumed_producer(request: &RequestBody) -> Option<Producer> {
    match request {
        RequestBody::InitProducerId(request) if request.producer_id != NO_PRODUCER_ID => {
            Some((request.producer_id, request.producer_epoch))
        }
        _ => None,
    }
}

/// Returns whether a partition leader checks a write of transactions v1, which no epoch bump fences after its marker.
pub(super) fn is_verification(request: &RequestBody) -> bool {
    matches!(request, RequestBody::AddPartitionsToTxn(request) if request.transactions.iter().any(|it| it.verify_only))
}

/// The caller stores any change to `txn`, even if the request is blocked.
pub(super) fn apply(
    txn: &mut Transaction,
    context: &ShardContext<'_>,
    (request, version): (&RequestBody, i16),
    unused_ids: &mut Vec<i64>,
    planted: PlantedSet,
) -> Result<ResponseBody, Blocked> {
    if transactional_id(request).is_empty() {
        return Err(ErrorCode::InvalidRequest.into());
    }
    if txn.state.is_prepared() {
        return Err(Blocked::Markers);
    }
    let now_ms = context.now.wall.as_millis();
    let resumed = resumed_producer(request);
    match request {
        RequestBody::InitProducerId(request) => {
            let is_v2 = context.image.supports(Capability::TransactionsV2);
            let is_new = txn.producer_id == NO_PRODUCER_ID;
            let current = resumed.filter(|it| !is_new || *it != UNSET_PRODUCER);
            txn.init(current, request.transaction_timeout_ms, is_v2, unused_ids)?;
            if let Some(limit) = planted.small_limit().filter(|_| is_new) {
                txn.epoch = EPOCH_MAX - i16::from(limit - 1) * 4;
            }
        }
        RequestBody::AddPartitionsToTxn(request) => {
            return Ok(add_partitions(txn, context, request, version)?);
        }
        RequestBody::AddOffsetsToTxn(request) => {
            txn.check((request.producer_id, request.producer_epoch))?;

            // The topic may only be created by the producer's FindCoordinator that follows.
            let count = context
                .image
                .topic(OFFSETS_TOPIC)
                .map(|topic| topic.partition_count());
            let count = count.or_else(|| {
                context
                    .layers
                    .get(broker_keys::OFFSETS_TOPIC_NUM_PARTITIONS)?
                    .try_into()
                    .ok()
            });
            let partition = partition_for(request.group_id.as_str(), count.unwrap_or(1));
            let topic = TopicName::new(OFFSETS_TOPIC);
            txn.add([TopicPartition { topic, partition }], false, now_ms);
        }
        RequestBody::EndTxn(request) => {
            let mut producer = (request.producer_id, request.producer_epoch);
            if planted.has(Planted::LATE_END_TXN) && txn.state == State::Ongoing {
                producer.1 = txn.epoch;
            }
            if version >= END_TXN_V2_SINCE {
                txn.end_v2(producer, request.committed, now_ms, unused_ids)?;
            } else {
                txn.end_v1(producer, request.committed)?;
            }
        }
        other => unreachable!("{:?} has no transactional id", other.api()),
    }
    Ok(response(request, version, ErrorCode::None, txn.producer()))
}

fn add_partitions(
    txn: &mut Transaction,
    context: &ShardContext<'_>,
    request: &AddPartitionsToTxnRequestData,
    version: i16,
) -> Result<ResponseBody, ErrorCode> {
    let batched = request.transactions.first();
    let (producer, topics) = match batched {
        Some(batched) => (
            (batched.producer_id, batched.producer_epoch),
            &batched.topics,
        ),
        None => (
            (
                request.v3_and_below_producer_id,
                request.v3_and_below_producer_epoch,
            ),
            &request.v3_and_below_topics,
        ),
    };

    // As in Kafka, one unknown partition fails the others too.
    let resolve = |name: &str, partition: i32| {
        let known = context.image.topic(name)?;
        known.partition(partition)?;
        let topic = known.name().clone();
        Some(TopicPartition { topic, partition })
    };
    let named = topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| resolve(topic.name.as_str(), *index))
    });
    let Some(partitions) = named.collect::<Option<Vec<TopicPartition>>>() else {
        return Ok(partition_results(
            request,
            version,
            |name, index| match resolve(name, index) {
                Some(_) => ErrorCode::OperationNotAttempted,
                None => ErrorCode::UnknownTopicOrPartition,
            },
        ));
    };
    txn.check(producer)?;

    // No transaction includes a mirror. Its leader could not acknowledge the marker, since it may have missed the cutover.
    let phase = |name: &str| context.image.mirror_phase(name);
    if partitions
        .iter()
        .any(|it| phase(it.topic.as_str()).is_some())
    {
        let is_promoting = partitions
            .iter()
            .filter_map(|it| phase(it.topic.as_str()))
            .all(|it| it == Phase::Promoting);
        return Err(if is_promoting {
            ErrorCode::CoordinatorLoadInProgress
        } else {
            ErrorCode::PolicyViolation
        });
    }

    // A verification adds nothing, and fails for a partition that the producer has not added.
    if !batched.is_some_and(|batched| batched.verify_only) {
        txn.add(partitions, batched.is_some(), context.now.wall.as_millis());
    }
    Ok(partition_results(
        request,
        version,
        |name, index| match resolve(name, index) {
            Some(partition) if txn.partitions.contains(&partition) => ErrorCode::None,
            _ => ErrorCode::TransactionAbortable,
        },
    ))
}

fn partition_results(
    request: &AddPartitionsToTxnRequestData,
    version: i16,
    error: impl Fn(&str, i32) -> ErrorCode,
) -> ResponseBody {
    let result = |topic: &AddPartitionsToTxnTopic| {
        let partitions = topic.partitions.iter().map(|index| {
            AddPartitionsToTxnPartitionResult::default()
                .with_partition_index(*index)
                .with_partition_error_code(error(topic.name.as_str(), *index).code())
        });
        AddPartitionsToTxnTopicResult::default()
            .with_name(topic.name.clone())
            .with_results_by_partition(partitions.collect())
    };
    let mut response = AddPartitionsToTxnResponseData::default();
    if version < ADD_PARTITIONS_BATCHED_SINCE {
        response.results_by_topic_v3_and_below =
            request.v3_and_below_topics.iter().map(result).collect();
    }
    for transaction in &request.transactions {
        response.results_by_transaction.push(
            AddPartitionsToTxnResult::default()
                .with_transactional_id(transaction.transactional_id.clone())
                .with_topic_results(transaction.topics.iter().map(result).collect()),
        );
    }
    response.into()
}

pub(crate) fn error_response(
    request: &RequestBody,
    version: i16,
    error: ErrorCode,
) -> ResponseBody {
    let fenced_since = if matches!(request, RequestBody::InitProducerId(_)) {
        4
    } else {
        2
    };
    let error = match error {
        ErrorCode::ProducerFenced if version < fenced_since => ErrorCode::InvalidProducerEpoch,
        _ => error,
    };
    response(request, version, error, (NO_PRODUCER_ID, NO_PRODUCER_EPOCH))
}

fn response(
    request: &RequestBody,
    version: i16,
    error: ErrorCode,
    (id, epoch): Producer,
) -> ResponseBody {
    match request {
        RequestBody::InitProducerId(_) => InitProducerIdResponseData::default()
            .with_error_code(error.code())
            .with_producer_id(id)
            .with_producer_epoch(epoch)
            .into(),
        RequestBody::EndTxn(_) => EndTxnResponseData::default()
            .with_error_code(error.code())
            .with_producer_id(id)
            .with_producer_epoch(epoch)
            .into(),
        RequestBody::AddOffsetsToTxn(_) => AddOffsetsToTxnResponseData::default()
            .with_error_code(error.code())
            .into(),
        RequestBody::AddPartitionsToTxn(request) => {
            partition_results(request, version, |_, _| error)
        }
        RequestBody::DescribeTransactions(request) => admin::describe(request, |_| Err(error)),
        RequestBody::ListTransactions(request) => admin::empty_list(request, error).into(),
        other => unreachable!("{:?} is not a transaction API", other.api()),
    }
}
