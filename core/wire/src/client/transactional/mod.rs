//! The transactional producer: a [`Producer`] whose records, and a consumer's offsets, are committed atomically.

mod api;
mod requests;

use std::collections::{BTreeMap, VecDeque};

pub use self::api::{GroupMetadata, TransactionConfig, TransactionError, TransactionEvent};
use self::requests::Request;
use super::{
    ApiError, ClientConfig, ClientInput, ClientMachine, ClientOutput, Failure, Idempotence,
    IdempotenceError, Outcome, ProduceRecord, Producer, ProducerConfig, RequestError,
    coordinator::Coordinator, group_requests::Offsets, request::wire,
};
use crate::{
    batch::ProducerState,
    ids::{Offset, TopicPartition},
    protocol::ErrorCode,
    time::{Instant, Now},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Acquiring a producer id, or bumping its epoch.
    Initializing,
    Ready,
    Open,
    Committing,
    Aborting,
    Failed,
}

#[derive(Debug, Default)]
struct Transaction {
    /// The coordinator does not know of a transaction without records or offsets.
    has_content: bool,
    /// Offsets are sent once, at the commit, so that a delayed request cannot overwrite later ones.
    offsets: BTreeMap<GroupMetadata, Offsets>,
    /// Whether AddOffsetsToTxn succeeded for the first group in `offsets`.
    is_group_added: bool,
    /// A request was lost and may still arrive. Under v1 it would apply to the next transaction, unless the epoch is bumped.
    has_lost_request: bool,
    error: Option<TransactionError>,
}

/// A producer with a `transactional.id`.
///
/// After each [`TransactionEvent::Ready`], call [`begin`](Self::begin), send records and offsets, then [`commit`](Self::commit) or
/// [`abort`](Self::abort). Coordinator requests are retried without a time limit; see [`last_error`](Self::last_error).
#[derive(Debug)]
pub struct TransactionalProducer {
    config: TransactionConfig,
    producer: Producer,
    coordinator: Coordinator<Request>,
    group_coordinator: Coordinator<Request>,
    identity: ProducerState,
    is_v2: bool,
    phase: Phase,
    transaction: Transaction,
    events: VecDeque<TransactionEvent>,
    /// A method call left work for the next input.
    needs_pump: bool,
    now: Instant,
}

impl TransactionalProducer {
    /// Creates a producer that fences its predecessors as soon as it is driven.
    ///
    /// # Errors
    ///
    /// Returns an [`IdempotenceError`] unless `producer.acks` is [`Acks::All`](super::Acks::All).
    pub fn new(
        client: ClientConfig,
        producer: ProducerConfig,
        config: TransactionConfig,
    ) -> Result<Self, IdempotenceError> {
        let mut producer = Producer::idempotent(client.clone(), producer, Idempotence::Required)?;
        let mut coordinator =
            Coordinator::for_transactions(client.clone(), &config.transactional_id);
        let mut group_coordinator = Coordinator::new(client, "");
        producer.number_connections(0, 3);
        coordinator.network.number_connections(1, 3);
        group_coordinator.network.number_connections(2, 3);
        Ok(Self {
            config,
            producer,
            coordinator,
            group_coordinator,
            identity: ProducerState::NONE,
            is_v2: false,
            phase: Phase::Initializing,
            transaction: Transaction::default(),
            events: VecDeque::new(),
            needs_pump: true,
            now: Instant::ORIGIN,
        })
    }

    /// Opens a transaction.
    ///
    /// # Errors
    ///
    /// Returns [`TransactionError::NotReady`] unless the producer is initialized and the previous transaction has ended.
    pub fn begin(&mut self) -> Result<(), TransactionError> {
        if self.phase != Phase::Ready {
            return Err(TransactionError::NotReady);
        }
        self.phase = Phase::Open;
        self.producer
            .begin_transaction(wire(&self.config.transactional_id), self.is_v2);
        Ok(())
    }

    /// Adds a record to the transaction.
    ///
    /// # Errors
    ///
    /// Fails if no transaction is open, if it can only abort, or as [`Producer::send`] does.
    pub fn send(&mut self, now: Now, record: ProduceRecord) -> Result<(), TransactionError> {
        self.check_writable()?;
        self.producer.send(now, record)?;
        self.transaction.has_content = true;
        Ok(())
    }

    /// Adds a consumer's offsets to the transaction. Each is the offset of the next record to process.
    ///
    /// # Errors
    ///
    /// Fails if no transaction is open, or if it can only abort.
    pub fn send_offsets(
        &mut self,
        group: GroupMetadata,
        offsets: BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), TransactionError> {
        self.check_writable()?;
        if !offsets.is_empty() {
            self.transaction
                .offsets
                .entry(group)
                .or_default()
                .extend(offsets);
            self.transaction.has_content = true;
        }
        Ok(())
    }

    /// Flushes and commits the transaction. If any part of it fails, it ends with [`TransactionEvent::Aborted`] instead.
    ///
    /// # Errors
    ///
    /// Returns [`TransactionError::NotOpen`] if no transaction is open.
    pub fn commit(&mut self) -> Result<(), TransactionError> {
        self.end(Phase::Committing)?;
        self.producer.flush();
        Ok(())
    }

    /// Aborts the transaction without waiting for its records.
    ///
    /// # Errors
    ///
    /// Returns [`TransactionError::NotOpen`] if no transaction is open.
    pub fn abort(&mut self) -> Result<(), TransactionError> {
        self.end(Phase::Aborting)?;
        self.abandon_records();
        Ok(())
    }

    /// Returns the coordinator error after which the producer is retrying.
    #[must_use]
    pub fn last_error(&self) -> Option<&ApiError> {
        self.coordinator
            .last_error()
            .or_else(|| self.group_coordinator.last_error())
    }

    fn check_writable(&self) -> Result<(), TransactionError> {
        if self.phase != Phase::Open {
            return Err(TransactionError::NotOpen);
        }
        self.transaction.error.clone().map_or(Ok(()), Err)
    }

    fn end(&mut self, phase: Phase) -> Result<(), TransactionError> {
        if self.phase != Phase::Open {
            return Err(TransactionError::NotOpen);
        }
        self.phase = phase;
        self.needs_pump = true;
        Ok(())
    }

    fn abandon_records(&mut self) {
        self.producer
            .abandon_records(Failure::Rejected(ErrorCode::TransactionAbortable));
        while let Some(report) = self.producer.poll_report() {
            self.events.push_back(TransactionEvent::Delivery(report));
        }
    }

    /// Rules out a commit of the current transaction.
    fn fail_transaction(&mut self, error: TransactionError) {
        self.transaction.error.get_or_insert(error);
        self.abandon_records();
    }

    fn step(&mut self) -> Result<(), RequestError> {
        while let Some(report) = self.producer.poll_report() {
            let outcome = report.outcome;
            self.events.push_back(TransactionEvent::Delivery(report));
            if let Outcome::Failed(failure) | Outcome::Unknown(failure) = outcome {
                self.fail_transaction(TransactionError::Delivery(failure));
            }
        }
        while let Some((request, response)) = self.coordinator.poll_response(self.now)? {
            self.on_response(request, response.as_ref())?;
        }
        while let Some((request, response)) = self.group_coordinator.poll_response(self.now)? {
            self.on_response(request, response.as_ref())?;
        }
        if self.phase == Phase::Committing && self.transaction.error.is_some() {
            self.phase = Phase::Aborting;
        }
        if matches!(self.phase, Phase::Committing | Phase::Aborting)
            && !self.transaction.has_content
        {
            self.complete();
        }
        self.send_next()
    }

    /// Reports the end of the transaction, and prepares for the next.
    fn complete(&mut self) {
        let transaction = std::mem::take(&mut self.transaction);
        let is_abort = self.phase == Phase::Aborting;
        self.events.push_back(if is_abort {
            TransactionEvent::Aborted(transaction.error)
        } else {
            TransactionEvent::Committed
        });
        // An abort leaves gaps in the sequence numbers, and requests in flight.
        if !self.is_v2 && transaction.has_content && (is_abort || transaction.has_lost_request) {
            self.phase = Phase::Initializing;
        } else {
            self.become_ready();
        }
    }

    fn become_ready(&mut self) {
        self.phase = Phase::Ready;
        self.events.push_back(TransactionEvent::Ready);
    }
}

impl ClientMachine for TransactionalProducer {
    type Event = TransactionEvent;

    fn handle(&mut self, now: Now, input: ClientInput) {
        if self.phase == Phase::Failed {
            return;
        }
        self.now = self.now.max(now.instant);
        self.needs_pump = false;
        self.coordinator.network.handle(self.now, input.clone());
        self.group_coordinator
            .network
            .handle(self.now, input.clone());
        self.producer.handle(now, input);
        if let Err(error) = self.step() {
            self.abandon_records();
            self.phase = Phase::Failed;
            self.events.push_back(TransactionEvent::Failed(error));
        }
    }

    fn poll_output(&mut self) -> Option<ClientOutput<TransactionEvent>> {
        self.producer
            .poll_network()
            .or_else(|| self.coordinator.network.poll_output())
            .or_else(|| self.group_coordinator.network.poll_output())
            .or_else(|| self.events.pop_front().map(ClientOutput::Event))
    }

    fn deadline(&self) -> Option<Instant> {
        if self.phase == Phase::Failed {
            return None;
        }
        let deadlines = [
            self.needs_pump.then_some(self.now),
            self.producer.deadline(),
            self.coordinator.deadline(self.now),
            self.group_coordinator.deadline(self.now),
        ];
        deadlines.into_iter().flatten().min()
    }
}
