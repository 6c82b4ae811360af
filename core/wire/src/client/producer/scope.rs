//! The producer's part in a transaction. The [`TransactionalProducer`](crate::client::TransactionalProducer) owns its id and epoch.

use std::collections::BTreeSet;

use super::{Failure, Producer};
use crate::{ids::TopicPartition, protocol::KafkaString, time::Instant};

/// From the next version on, a Produce request adds its partitions to the transaction.
const LAST_PRODUCE_VERSION_V1: i16 = 11;

/// The current transaction.
#[derive(Debug)]
pub(super) struct Scope {
    pub(super) transactional_id: KafkaString,
    is_v2: bool,
    added: BTreeSet<TopicPartition>,
}

impl Scope {
    pub(super) fn includes(&self, partition: &TopicPartition) -> bool {
        self.is_v2 || self.added.contains(partition)
    }

    pub(super) const fn produce_version_max(&self) -> i16 {
        if self.is_v2 {
            i16::MAX
        } else {
            LAST_PRODUCE_VERSION_V1
        }
    }
}

impl Producer {
    pub(in crate::client) const fn number_connections(&mut self, first: u64, step: u64) {
        self.network.number_connections(first, step);
    }

    pub(in crate::client) fn begin_transaction(
        &mut self,
        transactional_id: KafkaString,
        is_v2: bool,
    ) {
        self.scope = Some(Scope {
            transactional_id,
            is_v2,
            added: BTreeSet::new(),
        });
    }

    /// Returns the partitions whose batches wait for AddPartitionsToTxn.
    pub(in crate::client) fn partitions_to_add(&self) -> BTreeSet<TopicPartition> {
        self.queues
            .keys()
            .filter(|partition| !self.is_in_scope(partition))
            .cloned()
            .collect()
    }

    pub(super) fn is_in_scope(&self, partition: &TopicPartition) -> bool {
        self.scope
            .as_ref()
            .is_none_or(|scope| scope.includes(partition))
    }

    pub(in crate::client) fn on_partitions_added(&mut self, partitions: BTreeSet<TopicPartition>) {
        if let Some(scope) = &mut self.scope {
            scope.added.extend(partitions);
        }
        self.needs_pump = true;
    }

    /// Reports every outstanding record, including those in flight.
    pub(in crate::client) fn abandon_records(&mut self, failure: Failure) {
        for undecided in std::mem::take(&mut self.undecided).into_values().flatten() {
            self.give_up(&undecided, failure);
        }
        let partitions: Vec<TopicPartition> = self.queues.keys().cloned().collect();
        for partition in partitions {
            self.seal(&partition);
            for batch in self
                .queues
                .remove(&partition)
                .unwrap_or_default()
                .expire(Instant::NEVER)
            {
                self.finish(partition.clone(), batch, failure);
            }
        }
    }

    pub(in crate::client) fn poll_report(&mut self) -> Option<super::DeliveryReport> {
        self.reports.pop_front()
    }

    pub(in crate::client) fn poll_network<E>(&mut self) -> Option<super::ClientOutput<E>> {
        self.network.poll_output()
    }
}
