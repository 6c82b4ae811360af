//! Finds the part of a broker's state that must be checked again after a step.
//!
//! Most steps change one replica or none. A replica is due when it changed, or when its partition's committed end did. Anything
//! rarer (new metadata, a restart, an event, a phase) makes all replicas of all nodes due.

use std::collections::BTreeMap;

use seedlog_core::event::Event;

use super::Seen;
use crate::{
    model::ReferenceModel,
    node::{PartitionProbe, Probe},
};

#[derive(Debug, Default)]
pub(super) struct ProbeDiff {
    checked: BTreeMap<usize, Checked>,
    changes: Probe,
    /// The highest committed end of the metadata log on any node.
    metadata_end: i64,
}

/// A node's state when it was last checked.
#[derive(Debug)]
struct Checked {
    probe: Probe,
    /// One for each of `probe.partitions`.
    committed_ends: Vec<Option<i64>>,
}

impl ProbeDiff {
    pub(super) fn see(&mut self, seen: &Seen<'_>) {
        match seen {
            Seen::Note { .. }
            | Seen::Event {
                event: Event::HighWatermark { .. } | Event::SegmentRolled { .. },
                ..
            } => {}
            _ => self.checked.clear(),
        }
    }

    /// Returns `probe` without the replicas that are not due, or `None` if nothing is.
    pub(super) fn changes<'a>(
        &'a mut self,
        model: &ReferenceModel,
        node: usize,
        probe: &'a Probe,
    ) -> Option<&'a Probe> {
        if probe.committed_metadata > self.metadata_end {
            self.metadata_end = probe.committed_metadata;
            self.checked.clear();
        }
        let committed_end = |replica: &PartitionProbe| {
            replica
                .partition_ref
                .map(|partition_ref| model.committed_end(partition_ref))
        };
        let checked = self.checked.get_mut(&node).filter(|checked| {
            checked.probe.committed_metadata == probe.committed_metadata
                && checked.probe.quorum == probe.quorum
                && checked.probe.voter_ends == probe.voter_ends
                && checked.probe.assigned == probe.assigned
                && checked.probe.partitions.len() == probe.partitions.len()
        });
        let Some(checked) = checked else {
            let committed_ends = probe.partitions.iter().map(committed_end).collect();
            self.checked.insert(
                node,
                Checked {
                    probe: probe.clone(),
                    committed_ends,
                },
            );
            return Some(probe);
        };
        let changes = &mut self.changes;
        changes.partitions.clear();
        let before = checked
            .probe
            .partitions
            .iter_mut()
            .zip(&mut checked.committed_ends);
        for (replica, (old, old_end)) in probe.partitions.iter().zip(before) {
            let end = committed_end(replica);
            if end != *old_end || replica != old {
                (*old, *old_end) = (replica.clone(), end);
                changes.partitions.push(replica.clone());
            }
        }
        if changes.partitions.is_empty() {
            return None;
        }

        (changes.committed_metadata, changes.quorum) = (probe.committed_metadata, probe.quorum);
        changes.voter_ends.clone_from(&probe.voter_ends);
        Some(changes)
    }
}
