//! Attributes probes, events and history entries to topic incarnations, so that checkers see a recreated topic as a new one.

use seedlog_core::{
    event::Event,
    ids::{TopicPartition, Uuid},
};

use super::Cluster;
use crate::{checker::Seen, history::Note, partition_table};

impl Cluster {
    /// Fills in a probe's partition indexes, and drops topics whose deletion was requested.
    pub(super) fn attribute_probe(&mut self, node: usize) {
        let (probe, checkers) = (&mut self.probe, &mut self.checkers);
        probe.partitions.retain_mut(|partition| {
            partition.partition_ref = checkers.admit(&partition.partition, partition.topic_id);
            let partition_table = checkers.model().partition_table();
            let Some(partition_ref) = partition.partition_ref else {
                return true;
            };
            if partition_table.is_any_gone() {
                partition.partition = partition_table.partition(partition_ref).clone();
            }
            !partition_table.is_gone(partition_ref)
        });
        if !checkers.model().partition_table().is_any_gone() {
            return;
        }
        let topic_ids = &mut self.hosts[node].topic_ids;
        topic_ids.clear();
        probe.assigned.retain_mut(|assigned| {
            topic_ids.insert(assigned.partition.clone(), assigned.topic_id);
            let partition_ref = checkers.admit(&assigned.partition, assigned.topic_id);
            let partition_table = checkers.model().partition_table();
            if let Some(partition_ref) = partition_ref {
                assigned.partition = partition_table.partition(partition_ref).clone();
            }
            partition_ref.is_none_or(|partition_ref| !partition_table.is_gone(partition_ref))
        });
    }

    /// Passes a broker event to the checkers, unless its topic's deletion was requested.
    pub(super) fn emit_event(&mut self, node: usize, event: &Event) {
        let moment = self.moment();
        if !self.checkers.model().partition_table().is_any_gone() {
            return self.checkers.see(moment, &Seen::Event { node, event });
        }
        let mut event = event.clone();
        if let Some((partition, topic_id)) = subject(&mut event) {
            let known = self.hosts[node].topic_ids.get(partition).copied();
            let topic_id = topic_id.or(known).unwrap_or(Uuid::ZERO);
            if let Some(partition_ref) = self.checkers.admit(partition, topic_id) {
                let partition_table = self.checkers.model().partition_table();
                if partition_table.is_gone(partition_ref) {
                    return;
                }
                *partition = partition_table.partition(partition_ref).clone();
            }
        }
        let event = &event;
        self.checkers.see(moment, &Seen::Event { node, event });
    }

    /// Sets a history entry's partition index from its topic id.
    pub(super) fn attribute_note(&mut self, topic_id: Uuid, note: &mut Note) {
        let Some(partition_ref) = note.partition_state_mut() else {
            return;
        };
        let named = partition_table::real(
            self.checkers
                .model()
                .partition_table()
                .partition(*partition_ref),
        );
        if let Some(own) = self.checkers.admit(&named, topic_id) {
            *partition_ref = own;
        }
    }
}

/// Returns an event's partition, and its topic id if the event has one.
fn subject(event: &mut Event) -> Option<(&mut TopicPartition, Option<Uuid>)> {
    match event {
        Event::PartitionChanged {
            partition,
            topic_id,
            ..
        }
        | Event::ReplicaSetAside {
            partition,
            topic_id,
            ..
        }
        | Event::LeaderElectedUncleanly {
            partition,
            topic_id,
            ..
        } => Some((partition, Some(*topic_id))),
        Event::LogOpened { partition, .. }
        | Event::TailTruncated { partition, .. }
        | Event::IndexRebuilt { partition, .. }
        | Event::PartitionOffline { partition, .. }
        | Event::DiskFull { partition, .. }
        | Event::SegmentRolled { partition, .. }
        | Event::LogStartMoved { partition, .. }
        | Event::BecameLeader { partition, .. }
        | Event::BecameFollower { partition, .. }
        | Event::LogDiverged { partition, .. }
        | Event::IsrProposed { partition, .. }
        | Event::IsrRejected { partition, .. }
        | Event::PayloadRejected { partition, .. }
        | Event::HighWatermark { partition, .. }
        | Event::FutureTimestamp { partition, .. } => Some((partition, None)),
        _ => None,
    }
}
