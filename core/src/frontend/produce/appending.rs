//! Validates and appends the batches of one Produce request, in as many turns as that takes.

use std::task::{Poll, ready};

use bytes::Bytes;

use super::{
    PartialResponse, PendingPartition, PendingProduces, TOPIC_ID_SINCE, errors::ProduceError,
    retries::BatchId,
};
use crate::{
    batch::{
        Batch, BatchError, BatchHeader, CompressionType, LargeBatch, ProduceRules,
        REJECTED_RECORDS_MAX,
    },
    capacity::Capacity,
    controller::Capability,
    frontend::{
        Call, CheckedFrame, Services, TopicRef,
        usage::{Flow, TopicUsage},
        verification::Verified,
    },
    ids::Offset,
    log::{SequenceError, Sequenced},
    planted::Planted,
    protocol::{
        ErrorCode, ProducePartition, ProducePartitionResponse, ProduceRequest, ProduceTopic,
        ProduceTopicResponse, SmallArray, private::linking::Phase,
    },
    replication::{AckToken, Acks, Partition, SequencedBatch, SlotId, Tiers},
    time::Now,
};

/// From this version a Produce may carry Zstandard (KIP-110).
const ZSTD_SINCE: i16 = 7;

/// Batches per request. Each costs a few microseconds that do not count as codec work.
const BATCHES_MAX: usize = 50_000;

/// A request whose batches are being appended. Its response so far records the position.
#[derive(Debug)]
pub(super) struct Appending {
    pub(super) id: u64,
    pub(super) call: Call,
    pub(super) request: ProduceRequest,
    pub(super) has_failed: bool,
    /// `None` without a transactional id.
    verified: Option<Verified>,
    batches: usize,
    validation: Validation,
    /// A partition may be named any number of times, and a response must not outgrow its request by far.
    record_errors_left: usize,
}

impl Appending {
    pub(super) fn new(
        id: u64,
        call: Call,
        request: ProduceRequest,
        verified: Option<Verified>,
        checked: Option<Box<CheckedFrame>>,
    ) -> Self {
        Self {
            id,
            call,
            request,
            has_failed: false,
            verified,
            batches: 0,
            validation: Validation {
                checked,
                ..Validation::default()
            },
            record_errors_left: REJECTED_RECORDS_MAX,
        }
    }

    /// Continues after the last partition in `partial_response`. Returns false if it must yield before the end.
    pub(super) fn run(
        &mut self,
        produces: &mut PendingProduces,
        usage: &mut TopicUsage,
        services: &mut Services<'_>,
        partial_response: &mut PartialResponse,
    ) -> bool {
        let now = services.now.instant;
        let planted = services.planted;
        let by_id = self.call.version >= TOPIC_ID_SINCE;
        let mut appends = 0;

        let topics = self.request.topics.iter().enumerate();
        for (topic_at, topic) in topics.skip(partial_response.topics.len().saturating_sub(1)) {
            if topic_at == partial_response.topics.len() {
                partial_response.add_topic(topic);
            }
            let entries = &mut partial_response.entries[topic_at];
            let partitions = &topic.partitions[entries.len()..];
            let topic = TopicRef::new(&topic.name, &topic.topic_id, by_id);
            let slots = services.topic_slots(&topic).cloned();
            for partition in partitions {
                let batch = BatchId::of(&topic, partition);
                let target = Target {
                    slot: services.slot_in(slots.as_ref(), &topic, partition.index),
                    partition,
                    batch,
                    verified: self.verified.as_ref(),
                    version: self.call.version,
                    acks: self.request.acks,
                    token: AckToken {
                        request: self.id,
                        topic: u32::try_from(topic_at).unwrap_or(u32::MAX),
                        partition: u32::try_from(entries.len()).unwrap_or(u32::MAX),
                    },
                };

                // A large request yields, so that other clients get their turn.
                if Capacity::ProduceAppends.is_full(planted, appends) {
                    produces.budget.spend_all(now);
                    return false;
                }
                if produces.budget.is_spent() && target.needs_codec(services) {
                    produces.budget.on_wait(planted);
                    return false;
                }

                let appended = if self.batches >= BATCHES_MAX {
                    Poll::Ready(Err(ProduceError::code(ErrorCode::InvalidRequest)))
                } else {
                    append(produces, usage, services, &target, &mut self.validation)
                };
                let work = produces.validator.take_work();
                produces.budget.spend(work, now, planted);
                let Poll::Ready(appended) = appended else {
                    return false;
                };
                self.batches += 1;
                appends += usize::from(appended.is_ok());
                self.validation.large = None;

                let waits_for = appended.as_ref().ok().copied().flatten();
                let response = match appended {
                    Ok(_) => accepted(partition.index),
                    Err(rejection) => {
                        self.has_failed = true;
                        let errors_left = &mut self.record_errors_left;
                        reject(produces, services, &target, rejection, errors_left)
                    }
                };
                partial_response.waiting += usize::from(waits_for.is_some());
                entries.push(PendingPartition {
                    response,
                    waits_for,
                    batch,
                });
            }
        }
        true
    }
}

/// Returns the response for a rejected batch, which names at most `errors_left` records.
fn reject(
    produces: &mut PendingProduces,
    services: &Services<'_>,
    target: &Target<'_>,
    mut rejection: ProduceError,
    errors_left: &mut usize,
) -> ProducePartitionResponse {
    // The producer's next batch must not overtake the retry of this one.
    if let Some(batch) = target.batch
        && !services.planted.has(Planted::SECOND_BATCH_OVERTAKES)
    {
        produces
            .retries
            .on_rejected(batch, rejection.code, services.now.instant);
    }

    rejection.records.truncate(*errors_left);
    *errors_left -= rejection.records.len();
    rejection.into_response(target.partition.index)
}

/// The offset follows with the acknowledgement.
fn accepted(index: i32) -> ProducePartitionResponse {
    ProducePartitionResponse {
        index,
        ..ProducePartitionResponse::default()
    }
}

impl PartialResponse {
    fn add_topic(&mut self, topic: &ProduceTopic) {
        self.topics.push(ProduceTopicResponse {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: SmallArray::default(),
        });
        if self.entries.len() < self.topics.len() {
            self.entries.push(Vec::new());
        }
        self.entries[self.topics.len() - 1].reserve_exact(topic.partitions.len());
    }
}

/// The state of validation that outlives a turn.
#[derive(Debug, Default)]
struct Validation {
    checked: Option<Box<CheckedFrame>>,
    decompressed: usize,
    /// The current batch, if it needs several turns.
    large: Option<LargeBatch>,
    /// The error of an earlier batch from the current batch's producer.
    earlier_error: Option<ErrorCode>,
}

impl Validation {
    fn step(
        &mut self,
        produces: &mut PendingProduces,
        records: Option<&Bytes>,
        rules: ProduceRules,
        now: Now,
    ) -> Poll<Result<Batch, BatchError>> {
        let Some(large) = &mut self.large else {
            let known = records.and_then(|records| self.checked.as_ref()?.get(records));
            if let Some(batch) =
                known.and_then(|it| it.accept(&rules, now.wall.as_millis(), &mut self.decompressed))
            {
                return Poll::Ready(Ok(batch));
            }
            match produces.validator.validate_small(
                records,
                rules,
                now.wall.as_millis(),
                &mut self.decompressed,
            ) {
                Ok(result) => return Poll::Ready(result),
                Err(large) => self.large = Some(large),
            }
            produces.budget.spend_all(now.instant);
            return Poll::Pending;
        };
        // One large batch at a time bounds the memory.
        let mut others = produces
            .suspended
            .iter()
            .flat_map(|request| &request.validation.large);
        if others.any(LargeBatch::has_started) {
            return Poll::Pending;
        }
        produces.budget.spend_all(now.instant);
        large.step(&mut self.decompressed)
    }
}

/// One partition of a request.
struct Target<'a> {
    slot: Result<SlotId, ErrorCode>,
    partition: &'a ProducePartition,
    batch: Option<BatchId>,
    verified: Option<&'a Verified>,
    /// The request's version.
    version: i16,
    acks: i16,
    token: AckToken,
}

impl Target<'_> {
    /// Returns whether the batch is compressed or its topic sets a codec.
    fn needs_codec(&self, services: &Services<'_>) -> bool {
        let records = self.partition.records.as_deref().unwrap_or_default();
        let sent = BatchHeader::read(records)
            .ok()
            .and_then(|header| header.attributes().codec());
        let partition = self
            .slot
            .ok()
            .and_then(|slot| services.partitions.get(slot));
        let stored = partition.and_then(|partition| partition.settings().produce_rules.compression);
        sent.into_iter()
            .chain(stored.map(|to| to.codec()))
            .any(|codec| codec != CompressionType::None)
    }
}

/// Appends one partition's batch; returns its log and the new end, if an acknowledgement follows.
fn append(
    produces: &mut PendingProduces,
    usage: &mut TopicUsage,
    services: &mut Services<'_>,
    target: &Target<'_>,
    validation: &mut Validation,
) -> Poll<Result<Option<(SlotId, Offset)>, ProduceError>> {
    // A large batch comes here once for each slice of its validation, but counts as one attempt.
    if validation.large.is_none() {
        validation.earlier_error = target
            .batch
            .and_then(|batch| produces.retries.on_batch(batch, services.now.instant));
    }

    // The checks that need no look at the batch come first, because validation may have to decompress it.
    let slot = target.slot.map_err(ProduceError::code)?;
    let acks = Acks::from_wire(target.acks);
    let acks = acks.ok_or(ProduceError::code(ErrorCode::InvalidRequiredAcks))?;
    let verified = target
        .verified
        .filter(|_| services.cluster.image().supports(Capability::Transactions));
    check_topic(services, slot)?;
    let (partitions, mut context) = services.partitions();
    let Some(partition) = partitions.get(slot) else {
        return Poll::Ready(Err(ProduceError::code(ErrorCode::UnknownTopicOrPartition)));
    };
    let log_start = Tiers::of(partition).start();
    partition
        .check_writable(acks)
        .map_err(|rejection| ProduceError::of_append(rejection, log_start))?;

    let rules = ProduceRules {
        zstd_allowed: target.version >= ZSTD_SINCE,
        ..partition.settings().produce_rules
    };
    let records = target.partition.records.as_ref();
    let batch = ready!(validation.step(produces, records, rules, context.now))
        .map_err(|error| ProduceError::of_batch(error, log_start))?;

    // The producer's state is checked in the same turn as the append, so that no other batch comes between them.
    let header = batch.header();
    let mut sequenced = partition.log().producers().check(header, context.planted);
    if header.attributes().is_transactional() {
        sequenced = check_transaction(verified, slot, partition, header, sequenced)?;
    }
    let sequenced = match (sequenced, validation.earlier_error) {
        // This batch must not overtake a rejected one, so it gets the same error and the producer sends both again.
        (Ok(Sequenced::UnknownProducer) | Err(SequenceError::OutOfOrder { .. }), Some(code)) => {
            return Poll::Ready(Err(ProduceError::code(code)));
        }
        (Err(error), _) => return Poll::Ready(Err(ProduceError::of_sequence(error, log_start))),
        (Ok(sequenced), _) => sequenced,
    };

    let size = (records.map_or(0, Bytes::len), header.count().into());
    let batch = SequencedBatch::new(batch, sequenced);
    partitions
        .append_sequenced(&mut context, slot, batch, acks, target.token)
        .map_err(|rejection| ProduceError::of_append(rejection, log_start))?;
    usage.count(partitions, slot, Flow::Produced, size);
    let appended = partitions.get(slot).filter(|_| acks != Acks::None);
    Poll::Ready(Ok(appended.map(|it| (slot, it.log().end()))))
}

/// Checks that the partition is in the batch's transaction. Returns the result of the sequence check, which may now be stricter.
fn check_transaction(
    verified: Option<&Verified>,
    slot: SlotId,
    partition: &Partition,
    header: BatchHeader<'_>,
    sequenced: Result<Sequenced, SequenceError>,
) -> Result<Result<Sequenced, SequenceError>, ProduceError> {
    let verified = verified.ok_or(ProduceError::code(
        ErrorCode::TransactionalIdAuthorizationFailed,
    ))?;
    verified
        .admit(slot, partition, header)
        .map_err(ProduceError::of_verification)?;

    let sequence = header.base_sequence();
    match sequenced {
        // Kafka rejects this during verification, whose errors carry no log start offset.
        Err(error @ SequenceError::StaleEpoch { .. }) => Err(ProduceError::of_sequence(error, -1)),
        // Each v2 transaction has its own epoch, so it starts at sequence 0.
        Ok(Sequenced::UnknownProducer) if verified.is_v2() && sequence != 0 => {
            Ok(Err(SequenceError::OutOfOrder {
                sequence,
                expected: 0,
            }))
        }
        other => Ok(other),
    }
}

/// Rejects a write to a topic that belongs to a coordinator or to a cluster link.
fn check_topic(services: &mut Services<'_>, slot: SlotId) -> Result<(), ProduceError> {
    let Some(partition) = services.partitions.get(slot) else {
        return Ok(());
    };
    let topic = partition.name().topic.as_str();
    if services.cluster.is_coordinated(topic) {
        return Err(ProduceError::code(ErrorCode::InvalidTopicException));
    }
    if partition.is_read_only() && partition.leadership().is_some() {
        // During a promotion the partition returns NOT_ENOUGH_REPLICAS, which producers retry.
        if services
            .cluster
            .image()
            .mirror_phase(topic)
            .is_some_and(|it| it != Phase::Promoting)
        {
            return Err(ProduceError::of_mirror());
        }
        let (partitions, mut context) = services.partitions();
        partitions.with(&mut context, slot, Partition::finish_cutover);
    }
    Ok(())
}
