//! The idempotent producer's id, and the start of each partition's epochs.

use std::collections::BTreeMap;

use super::{Acks, Failure, Producer, ProducerConfig, Request, queue::Queue, sequencer::Sequencer};
use crate::{
    batch::ProducerState,
    client::{ClientConfig, Cluster, hedge::Hedge, network::Peer, request::check},
    ids::TopicPartition,
    planted::Planted,
    protocol::{
        ErrorCode,
        messages::{InitProducerIdRequestData, InitProducerIdResponseData},
    },
    time::Instant,
};

/// What an idempotent producer does if the cluster denies it a producer id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Idempotence {
    /// It reports its records as failed.
    Required,
    /// It continues without idempotence.
    IfSupported,
}

/// The configuration does not allow idempotence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("an idempotent producer requires acks=all")]
#[non_exhaustive]
pub struct IdempotenceError;

#[derive(Debug)]
pub(super) struct IdempotentState {
    mode: Idempotence,
    /// The state in which a partition starts, once the cluster has assigned an id.
    initial: Option<ProducerState>,
    hedge: Hedge,
    sequencers: BTreeMap<TopicPartition, Sequencer>,
}

impl IdempotentState {
    pub(super) fn may_send(
        &self,
        now: Instant,
        cluster: &Cluster,
        partition: &TopicPartition,
        queue: &Queue,
    ) -> bool {
        self.sequencers.get(partition).is_some_and(|sequencer| {
            sequencer.may_send(now, cluster.leader_epoch(partition), queue)
        })
    }

    pub(super) fn deadline(&self, now: Instant) -> Option<Instant> {
        self.hedge.deadline(now).filter(|_| self.initial.is_none())
    }
}

pub(super) fn sequencer<'a>(
    state: &'a mut Option<IdempotentState>,
    partition: &TopicPartition,
) -> Option<&'a mut Sequencer> {
    state.as_mut()?.sequencers.get_mut(partition)
}

pub(super) fn producer_id(
    response: Option<InitProducerIdResponseData>,
) -> Result<ProducerState, ErrorCode> {
    let response = response.ok_or(ErrorCode::NetworkException)?;
    check(response.error_code, None).map_err(|error| error.code)?;
    if response.producer_id < 0 || response.producer_epoch < 0 {
        return Err(ErrorCode::UnknownServerError);
    }
    Ok(ProducerState {
        producer_id: response.producer_id,
        producer_epoch: response.producer_epoch,
        base_sequence: 0,
    })
}

impl Producer {
    /// Creates an idempotent producer (`enable.idempotence`): delivered records are in their partition once and in order, and records
    /// with an unknown outcome at most once. At most five batches per partition are in flight.
    ///
    /// # Errors
    ///
    /// Returns an [`IdempotenceError`] unless `config.acks` is [`Acks::All`].
    pub fn idempotent(
        client: ClientConfig,
        config: ProducerConfig,
        mode: Idempotence,
    ) -> Result<Self, IdempotenceError> {
        if config.acks != Acks::All {
            return Err(IdempotenceError);
        }
        let state = IdempotentState {
            mode,
            initial: None,
            hedge: Hedge::default(),
            sequencers: BTreeMap::new(),
        };
        Ok(Self {
            idempotent: Some(state),
            ..Self::new(client, config)
        })
    }

    /// Returns whether the producer is idempotent; see [`Idempotence::IfSupported`].
    #[must_use]
    pub const fn is_idempotent(&self) -> bool {
        self.idempotent.is_some()
    }

    /// Restarts all sequences in an epoch that the transaction coordinator has assigned.
    pub(in crate::client) fn start_epoch(&mut self, initial: ProducerState) {
        assert_eq!(self.records, 0, "an epoch starts between transactions");
        if let Some(state) = &mut self.idempotent {
            state.initial = Some(initial);
            state.sequencers.clear();
        }
    }

    pub(super) fn request_producer_id(&mut self, now: Instant) {
        let Some(state) = &mut self.idempotent else {
            return;
        };
        if state.initial.is_some() || self.queues.values().all(Queue::is_empty) {
            return;
        }
        let Some(peer) = state.hedge.next(now, &mut self.network) else {
            return;
        };
        let request = InitProducerIdRequestData::default().with_transaction_timeout_ms(i32::MAX);
        if self
            .network
            .request(now, peer, Request::InitProducerId(peer), |_| request)
            .is_err()
        {
            self.on_producer_id(peer, Err(ErrorCode::UnsupportedVersion));
        }
    }

    pub(super) fn on_producer_id(&mut self, peer: Peer, result: Result<ProducerState, ErrorCode>) {
        let Some(state) = &mut self.idempotent else {
            return;
        };
        state.hedge.complete(self.now, peer, &mut self.network);
        if state.initial.is_some() {
            return;
        }
        let error = match result {
            Ok(initial) => {
                state.initial = Some(initial);
                // Stamped batches rule out a later fallback.
                state.mode = Idempotence::Required;
                self.queues
                    .values_mut()
                    .for_each(|queue| queue.rejection = None);
                return;
            }
            Err(error) => error,
        };
        if !error.is_retriable() && state.mode == Idempotence::IfSupported {
            self.idempotent = None;
            return;
        }
        let mut failed = Vec::new();
        let waiting = self
            .queues
            .iter_mut()
            .filter(|(partition, _)| !state.sequencers.contains_key(partition));
        for (partition, queue) in waiting {
            queue.rejection = Some((
                error,
                Some("the cluster did not assign a producer id".into()),
            ));
            if !error.is_retriable() {
                failed.extend(
                    queue
                        .ready
                        .drain(..)
                        .map(|batch| (partition.clone(), batch)),
                );
            }
        }
        for (partition, batch) in failed {
            self.finish(partition, batch, Failure::Rejected(error));
        }
    }

    /// Starts an epoch for every partition that has batches and no usable one.
    pub(super) fn restart_sequences(&mut self) {
        let Some(state) = &mut self.idempotent else {
            return;
        };
        let mut in_doubt = Vec::new();
        for (partition, queue) in &mut self.queues {
            let Some(sequencer) = state.sequencers.get_mut(partition) else {
                state.sequencers.extend(
                    state
                        .initial
                        .map(|initial| (partition.clone(), Sequencer::new(initial))),
                );
                continue;
            };
            if !sequencer.is_finished(queue) {
                continue;
            }
            // Only the coordinator bumps a transactional producer's epoch, after the abort that these failures cause.
            if self.scope.is_some() {
                in_doubt.extend(
                    queue
                        .ready
                        .drain(..)
                        .map(|batch| (partition.clone(), batch)),
                );
                continue;
            }
            for mut batch in std::mem::take(&mut queue.ready) {
                batch.stamp = None;
                // Under a new number, a batch that may have been appended could be appended again.
                if batch.is_unwritten() || self.planted.has(Planted::PRODUCER_RENUMBERS) {
                    queue.ready.push_back(batch);
                } else {
                    in_doubt.push((partition.clone(), batch));
                }
            }
            if let Some(next) = sequencer.next_epoch() {
                *sequencer = next;
            } else {
                state.sequencers.remove(partition);
                state.initial = None;
            }
        }
        for (partition, batch) in in_doubt {
            self.finish(
                partition,
                batch,
                Failure::Rejected(ErrorCode::OutOfOrderSequenceNumber),
            );
        }
    }
}
