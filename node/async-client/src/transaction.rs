//! The async transactional producer.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_wire::client::{self, SendError, TransactionError, TransactionEvent};

use crate::{
    Error, Message, Record, Result,
    producer::trace_delivery,
    record::{Offsets, next_offsets},
    runtime::{Runtime, Timeout},
    session::{Session, State},
    settings::Settings,
};

/// A producer with a `transactional.id`. Each call waits for at most `max.block.ms`.
#[derive(Debug)]
pub struct TransactionalProducer {
    session: Session<Transacting>,
    max_block_ms: u64,
}

impl TransactionalProducer {
    pub(crate) async fn new(
        runtime: &Arc<dyn Runtime>,
        mut settings: Settings,
        id: &str,
    ) -> Result<Self> {
        let max_block_ms = settings.producer.max_block_ms;
        let mut timeouts = settings.producer_timeouts();
        timeouts.push(Timeout::lease(
            "transaction.timeout.ms",
            settings.transaction.transaction_timeout_ms,
        ));
        settings.transaction.transactional_id = id.to_owned();
        let machine = client::TransactionalProducer::new(
            settings.client,
            settings.producer,
            settings.transaction,
        );
        let state = Transacting {
            machine: machine.map_err(|error| Error::Invalid(error.to_string()))?,
            id: id.to_owned(),
            is_initialized: false,
            outcome: None,
            failure: None,
        };
        let producer = Self {
            session: Session::start(runtime, state, timeouts),
            max_block_ms,
        };
        producer
            .wait("Client::transactional_producer", |state| {
                state.is_initialized.then_some(Ok(()))
            })
            .await?;
        Ok(producer)
    }

    /// Begins a transaction once the previous one has ended.
    pub async fn begin(&mut self) -> Result<Transaction<'_>> {
        self.wait("TransactionalProducer::begin", |state| {
            state.outcome = None;
            state.machine.begin().ok().map(Ok)
        })
        .await?;
        Ok(Transaction(self))
    }

    async fn wait(
        &self,
        name: &'static str,
        mut attempt: impl FnMut(&mut Transacting) -> Option<Result<()>>,
    ) -> Result<()> {
        self.session
            .wait_at_most(name, self.max_block_ms, |state, _| {
                attempt(state).or_else(|| state.failure.clone().map(Err))
            })
            .await
    }
}

/// An open transaction. Dropping it starts an abort.
#[derive(Debug)]
#[must_use = "a transaction aborts unless it is committed"]
pub struct Transaction<'a>(&'a mut TransactionalProducer);

impl Transaction<'_> {
    /// Adds a record. This waits only for buffer space; a failed delivery fails the commit.
    pub async fn send(&mut self, record: Record) -> Result<()> {
        self.0
            .session
            .wait_at_most(
                "Transaction::send",
                self.0.max_block_ms,
                |state, now| match state.machine.send(now, record.0.clone()) {
                    Err(TransactionError::Send(SendError::BufferFull { .. })) => None,
                    result => Some(result.map_err(|error| state.error(error))),
                },
            )
            .await
    }

    /// Marks a consumer's messages as processed if the transaction commits. It cannot commit once their partitions have moved.
    pub fn send_offsets<'a>(
        &mut self,
        messages: impl IntoIterator<Item = &'a Message>,
    ) -> Result<()> {
        let mut by_member: BTreeMap<_, Offsets> = BTreeMap::new();
        for (partition, ownership, next) in next_offsets(messages)? {
            let offsets = by_member.entry(ownership.member()).or_default();
            let offset = offsets.entry(partition).or_default();
            *offset = next.max(*offset);
        }
        by_member.into_iter().try_for_each(|(member, offsets)| {
            self.0.session.update(|state, _| {
                state
                    .machine
                    .send_offsets(member, offsets)
                    .map_err(|error| state.error(error))
            })
        })
    }

    /// Commits the transaction. After [`Error::Aborted`] none of it is visible; after any other error the outcome is unknown.
    pub async fn commit(self) -> Result<()> {
        self.0
            .session
            .update(|state, _| state.machine.commit().map_err(|error| state.error(error)))?;
        self.0
            .wait("Transaction::commit", |state| state.outcome.take())
            .await
    }

    /// Aborts the transaction and waits for the acknowledgement.
    pub async fn abort(self) -> Result<()> {
        self.0
            .session
            .update(|state, _| state.machine.abort().map_err(|error| state.error(error)))?;
        self.0
            .wait("Transaction::abort", |state| {
                state.outcome.take().map(|_| Ok(()))
            })
            .await
    }
}

impl Drop for Transaction<'_> {
    fn drop(&mut self) {
        // Fails, without an effect, if the transaction is already ending.
        let _ = self.0.session.update(|state, _| state.machine.abort());
    }
}

struct Transacting {
    machine: client::TransactionalProducer,
    id: String,
    is_initialized: bool,
    /// `Ok` if the transaction ended as requested.
    outcome: Option<Result<()>>,
    failure: Option<Error>,
}

impl Transacting {
    fn error(&self, error: TransactionError) -> Error {
        match (&self.failure, error) {
            (Some(failure), _) => failure.clone(),
            (None, TransactionError::Send(error)) => error.into(),
            (None, error) => Error::Aborted(error),
        }
    }
}

impl State for Transacting {
    type Machine = client::TransactionalProducer;

    fn machine(&mut self) -> &mut Self::Machine {
        &mut self.machine
    }

    fn on_event(&mut self, event: TransactionEvent, runtime: &dyn Runtime) {
        match event {
            TransactionEvent::Ready => self.is_initialized = true,
            TransactionEvent::Delivery(report) => trace_delivery(&report, runtime),
            TransactionEvent::Committed => {
                runtime.trace(format_args!("committed a transaction"));
                self.outcome = Some(Ok(()));
            }
            TransactionEvent::Aborted(cause) => {
                runtime.trace(format_args!("aborted a transaction"));
                self.outcome = Some(cause.map(Error::Aborted).map_or(Ok(()), Err));
            }
            TransactionEvent::Failed(error) => self.failure = Some(error.into()),
            _ => {}
        }
    }

    fn status(&self) -> String {
        let problem = self
            .machine
            .last_error()
            .map(|error| format!(", last error: {error}"));
        format!(
            "transactional id {:?}{}",
            self.id,
            problem.unwrap_or_default()
        )
    }
}
