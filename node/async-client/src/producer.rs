//! The async producer: sends records and awaits their acknowledgements.

use std::{collections::BTreeMap, sync::Arc};

use seedlog_wire::{
    client::{self, Acks, DeliveryReport, Idempotence, Outcome, ProduceRecord, SendError},
    ids::TopicName,
};

use crate::{
    Delivery, Error, Record, Result,
    runtime::Runtime,
    session::{Session, Slot, State},
    settings::Settings,
};

/// Writes records. Clones share connections and batches.
#[derive(Clone, Debug)]
pub struct Producer {
    session: Arc<Session<Producing>>,
    max_block_ms: u64,
}

impl Producer {
    pub(crate) fn new(runtime: &Arc<dyn Runtime>, settings: Settings) -> Result<Self> {
        let timeouts = settings.producer_timeouts();
        let Settings {
            client,
            producer: config,
            idempotence,
            ..
        } = settings;
        let max_block_ms = config.max_block_ms;
        let machine = match (idempotence, config.acks == Acks::All && config.retries > 0) {
            (Some(false), _) | (None, false) => Some(client::Producer::new(client, config)),
            (None, true) => {
                client::Producer::idempotent(client, config, Idempotence::IfSupported).ok()
            }
            (Some(true), true) => {
                client::Producer::idempotent(client, config, Idempotence::Required).ok()
            }
            (Some(true), false) => None,
        };
        let state = Producing {
            machine: machine.ok_or_else(|| {
                Error::Invalid(
                    "enable.idempotence=true requires acks=all and retries > 0".to_owned(),
                )
            })?,
            pending: BTreeMap::new(),
            next_token: 0,
        };
        Ok(Self {
            session: Arc::new(Session::start(runtime, state, timeouts)),
            max_block_ms,
        })
    }

    /// Writes a record and waits for the acknowledgement that `acks` requires. A cancelled call may still write it.
    pub async fn send(&self, record: Record) -> Result<Delivery> {
        self.delivery(self.enqueue(record).await?).await
    }

    /// Writes records in batches and waits for all of them. Returns the first error; other records may be written nevertheless.
    pub async fn send_all(
        &self,
        records: impl IntoIterator<Item = Record>,
    ) -> Result<Vec<Delivery>> {
        let mut slots = Vec::new();
        for record in records {
            slots.push(self.enqueue(record).await?);
        }
        let mut deliveries = Vec::with_capacity(slots.len());
        for slot in slots {
            deliveries.push(self.delivery(slot).await?);
        }
        Ok(deliveries)
    }

    /// Flushes the records and sockets, and closes the producer and its clones. With `acks=0`, call it before the process exits.
    pub async fn close(self) -> Result<()> {
        self.session.update(|state, _| state.machine.flush());
        self.session
            .wait("Producer::close", |state, _| {
                state.pending.is_empty().then_some(Ok(()))
            })
            .await?;
        self.session.close("Producer::close").await;
        Ok(())
    }

    async fn enqueue(&self, record: Record) -> Result<Slot<Result<Delivery>>> {
        self.session
            .wait_at_most("Producer::send", self.max_block_ms, |state, now| {
                let token = state.next_token;
                match state.machine.send(
                    now,
                    ProduceRecord {
                        token,
                        ..record.0.clone()
                    },
                ) {
                    Ok(()) => {}
                    Err(SendError::BufferFull { .. }) => return None,
                    Err(error) => return Some(Err(error.into())),
                }
                let slot = Slot::default();
                state.next_token += 1;
                state
                    .pending
                    .insert(token, (record.0.topic.clone(), Arc::clone(&slot)));
                Some(Ok(slot))
            })
            .await
    }

    async fn delivery(&self, slot: Slot<Result<Delivery>>) -> Result<Delivery> {
        let result = self
            .session
            .wait("Producer::send", |_, _| slot.get().cloned())
            .await;
        // A clone may have closed the producer after the acknowledgement.
        slot.get().cloned().unwrap_or(result)
    }
}

struct Producing {
    machine: client::Producer,
    pending: BTreeMap<u64, (TopicName, Slot<Result<Delivery>>)>,
    next_token: u64,
}

impl State for Producing {
    type Machine = client::Producer;

    fn machine(&mut self) -> &mut client::Producer {
        &mut self.machine
    }

    fn on_event(&mut self, report: DeliveryReport, runtime: &dyn Runtime) {
        trace_delivery(&report, runtime);
        let partition = report.partition.map_or(-1, |to| to.partition);
        for (delta, record) in (0..).zip(report.records) {
            let offset = match report.outcome {
                Outcome::Delivered { base_offset, .. } => {
                    Ok(base_offset.checked_add(delta).filter(|_| base_offset >= 0))
                }
                Outcome::Unacknowledged => Ok(None),
                Outcome::Failed(failure) => Err(Error::NotWritten(failure)),
                Outcome::Unknown(failure) => Err(Error::MaybeWritten(failure)),
            };
            let (_, slot) = self
                .pending
                .remove(&record.token)
                .expect("each record is reported once");
            slot.get_or_init(|| offset.map(|offset| Delivery { partition, offset }));
        }
    }

    fn status(&self) -> String {
        match self.pending.values().next() {
            Some((topic, _)) => format!(
                "{} unacknowledged, the oldest for topic {:?}",
                self.pending.len(),
                topic.as_str()
            ),
            None => "no unacknowledged records".to_owned(),
        }
    }
}

pub(crate) fn trace_delivery(report: &DeliveryReport, runtime: &dyn Runtime) {
    let (Some(partition), count) = (&report.partition, report.records.len()) else {
        return;
    };
    match report.outcome {
        Outcome::Delivered { base_offset, .. } => {
            runtime.trace(format_args!("wrote {count} at {partition}@{base_offset}"))
        }
        Outcome::Unacknowledged => runtime.trace(format_args!("sent {count} to {partition}")),
        Outcome::Failed(failure) | Outcome::Unknown(failure) => runtime.trace(format_args!(
            "write of {count} to {partition} failed: {failure}"
        )),
    }
}
