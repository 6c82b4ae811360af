//! Confirms with the coordinator that a partition is in a transaction, before its first write (KIP-890).
//!
//! Without this, a write that arrives after its marker opens a transaction that no coordinator ends. With v2 requests the
//! same call adds the partition. The connection starts nothing else meanwhile, which keeps batches in order.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::{Call, CheckedFrame, Frontend, RequestContext, Services, TopicRef, produce};
use crate::{
    batch::BatchHeader,
    config::broker_keys,
    controller::decide::{OFFSETS_TOPIC, is_internal_topic},
    coordinator::{
        CoordinatorKind, PartitionErrors, Verification, VerificationGuard, partition_for,
        txn_commit_error,
    },
    ids::ConnectionId,
    planted::Planted,
    protocol::{
        ErrorCode, KafkaString, ProduceRequest, RequestBody,
        messages::add_partitions_to_txn_request::AddPartitionsToTxnTransaction,
    },
    replication::{Partition, SlotId},
};

/// The first versions that use transactions v2. The version before each is the first to know TRANSACTION_ABORTABLE.
const PRODUCE_V2_SINCE: i16 = 12;
const OFFSET_COMMIT_V2_SINCE: i16 = 5;
/// The previous transaction's marker often arrives during the first round, and invalidates it.
const ROUNDS_MAX: u8 = 3;

/// The result of verifying one request.
#[derive(Debug, Default)]
pub(super) struct Verified {
    producer: (i64, i16),
    is_v2: bool,
    partitions: BTreeMap<SlotId, Result<VerificationGuard, ErrorCode>>,
}

impl Verified {
    /// Decides on a transactional batch at the moment of its append.
    pub(super) fn admit(
        &self,
        slot: SlotId,
        partition: &Partition,
        header: BatchHeader<'_>,
    ) -> Result<(), ErrorCode> {
        if !header.has_producer_id()
            || self.producer != (header.producer_id(), header.producer_epoch())
        {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        match self.partitions.get(&slot) {
            Some(Err(error)) => Err(*error),
            _ if self.is_needed(slot, partition) => Err(ErrorCode::CoordinatorLoadInProgress),
            _ => Ok(()),
        }
    }

    pub(super) const fn is_v2(&self) -> bool {
        self.is_v2
    }

    fn is_needed(&self, slot: SlotId, partition: &Partition) -> bool {
        let (id, epoch) = self.producer;
        // The append rejects a stale epoch by itself.
        let is_settled = partition.log().producers().get(id).is_some_and(|entry| {
            epoch < entry.epoch || (epoch == entry.epoch && entry.transaction_start.is_some())
        });
        !is_settled
            && self.partitions.get(&slot).is_none_or(|result| {
                result.is_ok_and(|guard| Some(guard) != VerificationGuard::of(partition, id))
            })
    }
}

#[derive(Debug)]
struct Write {
    call: Call,
    context: RequestContext,
    body: RequestBody,
    checked: Option<Box<CheckedFrame>>,
    transactional_id: KafkaString,
    knows_abortable: bool,
    /// The partitions of the current round.
    slots: BTreeSet<SlotId>,
    verified: Verified,
    rounds: u8,
}

/// Requests that wait for a coordinator; at most one per connection.
#[derive(Debug, Default)]
pub(super) struct Verifications {
    waiting: BTreeMap<ConnectionId, Write>,
    outbox: VecDeque<Verification>,
}

impl Verifications {
    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.waiting.remove(&connection);
    }
}

/// Verifies and then executes a TxnOffsetCommit, or a Produce with a transactional id.
pub(super) fn execute(
    frontend: &mut Frontend,
    services: &mut Services<'_>,
    call: Call,
    context: &RequestContext,
    body: RequestBody,
    checked: Option<Box<CheckedFrame>>,
) {
    let (transactional_id, v2_since, (producer, slots)) = match &body {
        RequestBody::Produce(request) => (
            request.transactional_id.clone().unwrap_or_default(),
            PRODUCE_V2_SINCE,
            transactional_batches(services, call, request),
        ),
        RequestBody::TxnOffsetCommit(request) => {
            let slots = offsets_slot(services, &request.group_id)
                .into_iter()
                .collect();
            (
                request.transactional_id.clone(),
                OFFSET_COMMIT_V2_SINCE,
                ((request.producer_id, request.producer_epoch), slots),
            )
        }
        other => unreachable!("{:?} is not a transactional write", other.api()),
    };
    let verified = Verified {
        producer,
        is_v2: call.version >= v2_since,
        partitions: BTreeMap::new(),
    };
    let write = Write {
        call,
        context: context.clone(),
        body,
        checked,
        transactional_id,
        knows_abortable: call.version >= v2_since - 1,
        slots,
        verified,
        rounds: 0,
    };
    advance(frontend, services, write);
}

pub(super) fn offsets_slot(services: &Services<'_>, group: &KafkaString) -> Option<SlotId> {
    let topic = services
        .cluster
        .image()
        .topic(OFFSETS_TOPIC)
        .filter(|_| !group.is_empty())?;
    services.partitions.slot(
        OFFSETS_TOPIC,
        partition_for(group.as_str(), topic.partition_count()),
    )
}

/// Returns the producer of the first transactional batch, and the local partitions of all.
fn transactional_batches(
    services: &Services<'_>,
    call: Call,
    request: &ProduceRequest,
) -> ((i64, i16), BTreeSet<SlotId>) {
    let (mut producer, mut slots) = (None, BTreeSet::new());
    for topic in request
        .topics
        .iter()
        .filter(|topic| !is_internal_topic(topic.name.as_str()))
    {
        let name = TopicRef::new(
            &topic.name,
            &topic.topic_id,
            call.version >= produce::TOPIC_ID_SINCE,
        );
        for partition in topic.partitions.iter() {
            if let Ok(header) = BatchHeader::read(partition.records.as_deref().unwrap_or_default())
                && header.attributes().is_transactional()
            {
                producer.get_or_insert_with(|| (header.producer_id(), header.producer_epoch()));
                slots.extend(services.slot(&name, partition.index));
            }
        }
    }
    (producer.unwrap_or_default(), slots)
}

/// Starts a round for the partitions that need one, or executes the request.
fn advance(frontend: &mut Frontend, services: &mut Services<'_>, mut write: Write) {
    let (producer_id, producer_epoch) = write.verified.producer;
    let mut partitions = BTreeSet::new();
    for slot in std::mem::take(&mut write.slots) {
        if write.rounds < ROUNDS_MAX
            && let Some(partition) = services.partitions.get(slot)
            && write.verified.is_needed(slot, partition)
            && let Some(guard) = VerificationGuard::of(partition, producer_id)
        {
            write.verified.partitions.insert(slot, Ok(guard));
            write.slots.insert(slot);
            partitions.insert(partition.name().clone());
        }
    }
    if partitions.is_empty() || !(write.verified.is_v2 || is_enabled(services)) {
        return finish(frontend, services, write);
    }

    write.rounds += 1;
    write.checked = None;
    let transaction = AddPartitionsToTxnTransaction {
        // A copy: a slice would keep the request's frame alive after its connection has closed.
        transactional_id: write.transactional_id.as_str().to_owned().into(),
        producer_id,
        producer_epoch,
        verify_only: !write.verified.is_v2,
        ..Default::default()
    };
    let connection = write.call.token.connection;
    frontend.connections.hold(write.call.token, true);
    frontend.verifications.outbox.push_back(Verification {
        ticket: connection.0,
        transaction,
        partitions,
    });
    frontend.verifications.waiting.insert(connection, write);
}

fn is_enabled(services: &Services<'_>) -> bool {
    let layers = services.cluster.layers();
    !services.planted.has(Planted::UNVERIFIED_TXN_WRITE)
        && layers.get(broker_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE) != Some(false)
}

fn finish(frontend: &mut Frontend, services: &mut Services<'_>, write: Write) {
    let Write {
        call,
        context,
        body,
        checked,
        verified,
        ..
    } = write;
    let request = match body {
        RequestBody::Produce(request) => {
            return produce::execute(frontend, services, call, request, Some(verified), checked);
        }
        RequestBody::TxnOffsetCommit(request) => request,
        other => unreachable!("{:?} is not a transactional write", other.api()),
    };
    if let Some(Err(error)) = verified.partitions.values().next() {
        return frontend.respond(
            services,
            call,
            txn_commit_error(&request, call.version, *error),
        );
    }
    let guard = offsets_slot(services, &request.group_id).and_then(|slot| {
        let partition = services
            .partitions
            .get(slot)
            .filter(|partition| !verified.is_needed(slot, partition))?;
        VerificationGuard::of(partition, request.producer_id)
    });
    frontend.coordinate(
        CoordinatorKind::Group,
        call,
        &context,
        RequestBody::TxnOffsetCommit(request),
        guard,
    );
}

impl Frontend {
    pub(crate) fn poll_verification(&mut self) -> Option<Verification> {
        self.verifications.outbox.pop_front()
    }

    pub(super) fn has_verifications(&self) -> bool {
        !self.verifications.outbox.is_empty()
    }

    pub(crate) fn on_verified(
        &mut self,
        services: &mut Services<'_>,
        ticket: u64,
        errors: &PartitionErrors,
    ) {
        let connection = ConnectionId(ticket);
        let Some(mut write) = self.verifications.waiting.remove(&connection) else {
            return;
        };
        for slot in &write.slots {
            let error = services
                .partitions
                .get(*slot)
                .and_then(|partition| errors.get(partition.name()));
            let error = match error.copied().unwrap_or(ErrorCode::NetworkException) {
                ErrorCode::None => continue,
                ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
                ErrorCode::TransactionAbortable if !write.knows_abortable => {
                    ErrorCode::InvalidTxnState
                }
                ErrorCode::ConcurrentTransactions if write.verified.is_v2 => {
                    ErrorCode::ConcurrentTransactions
                }
                // These concern the transaction coordinator or its metadata, so the client should simply retry here.
                error if error.is_retriable() || error == ErrorCode::OperationNotAttempted => {
                    ErrorCode::CoordinatorLoadInProgress
                }
                error => error,
            };
            write.verified.partitions.insert(*slot, Err(error));
        }
        self.connections.hold(write.call.token, false);
        advance(self, services, write);
        self.make_runnable(connection);
    }
}
