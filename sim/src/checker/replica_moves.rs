//! ReplicaMoves: reassignments are safe and complete, removed replicas leave the disk, and a grown cluster ends balanced.

use std::collections::BTreeMap;

use seedlog_core::{controller::image::PartitionImage, ids::NodeId};

use super::{Checker, Phase, Seen, Verdict, exemptions::corrupted};
use crate::{ghost::Ghost, history::Place};

#[derive(Debug, Default)]
pub(super) struct ReplicaMoves {
    /// By node, a removed replica whose segments were still in place at the last look.
    undeleted: BTreeMap<usize, Option<Place>>,
}

impl Checker for ReplicaMoves {
    fn name(&self) -> &'static str {
        "ReplicaMoves"
    }

    fn see(&mut self, model: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, disk, .. } = *seen else {
            return;
        };
        if let Some((guarantee, seen)) = &model.replica_sets.violation {
            verdict.fail(*guarantee, seen);
        }
        if model.phase().0 == Phase::Drain {
            let places = model.places();
            let is_on_disk = |place: &Place| {
                !places.is_gone(*place) && !disk.segments(&places.folder(*place)).is_empty()
            };
            self.undeleted
                .insert(node, model.replica_sets.removed_from(node).find(is_on_disk));
        }
    }

    fn judge(&mut self, model: &Ghost, verdict: &mut Verdict<'_>) {
        if !model.is_whole() {
            return;
        }
        if let Some((node, place)) = self
            .undeleted
            .iter()
            .find_map(|(node, place)| Some((node, (*place)?)))
        {
            verdict.fail(
                "a removed replica is deleted",
                format!(
                    "broker {} has {}",
                    node + 1,
                    model.places().partition(place)
                ),
            );
        }
        let (image, sets) = (model.committed_image(), &model.replica_sets);
        let mut counts: BTreeMap<NodeId, usize> =
            image.brokers().keys().map(|id| (*id, 0)).collect();
        for topic in image.topics() {
            for partition in topic.partitions() {
                if !partition.adding_replicas.is_empty() || !partition.removing_replicas.is_empty()
                {
                    if is_lost(model, topic.name().as_str(), partition) {
                        return verdict.allow("move of an audit's log whose replicas are corrupt");
                    }
                    if awaits_operator(model, partition) {
                        return verdict.allow("move to a replica that keeps lost records");
                    }
                    return verdict.fail(
                        "a reassignment completes in a healed cluster",
                        format!("{}: {partition:?}", topic.name()),
                    );
                }
                for id in &partition.replicas {
                    *counts.entry(*id).or_default() += 1;
                }
            }
        }
        if let Some(id) = sets.draining.iter().find(|id| counts.remove(id) > Some(0)) {
            verdict.fail(
                "a decommissioned broker ends without replicas",
                format!("broker {id} has some"),
            );
        }
        let is_automatic = !model
            .health
            .of(0)
            .properties
            .contains_key("seedlog.balance.auto.enable");
        // Racks of different sizes have different shares.
        let rack = |id: &NodeId| image.broker(*id).map(|broker| &broker.rack);
        let is_overloaded = |(id, count): (&NodeId, &usize)| {
            counts
                .iter()
                .any(|(other, fewer)| rack(id) == rack(other) && *count > fewer + 1)
        };
        if is_automatic && sets.expects_balance() && counts.iter().any(is_overloaded) {
            verdict.fail(
                "after a broker has joined, replica counts in a rack end within one of each other",
                format!("{counts:?}"),
            );
        }
    }
}

/// Whether an added replica has committed records that its leader lost beyond the fault budget. An operator must choose a history.
fn awaits_operator(model: &Ghost, partition: &PartitionImage) -> bool {
    let is_same = |state: &PartitionImage| std::ptr::eq(state, partition);
    let mut places = model.places().all();
    let place = places.find(|place| model.committed_state(*place).is_some_and(is_same));
    let added = partition.adding_replicas.iter();
    let mut added = added.filter_map(|id| model.node(*id));
    place.is_some_and(|place| added.any(|node| model.is_stranded(node, place)))
}

/// Whether faults have left the partition of an audit, which has no place, leaderless and beyond the fault budget.
fn is_lost(model: &Ghost, topic: &str, partition: &PartitionImage) -> bool {
    let directory = format!("{topic}-0/");
    let is_destroyed = |node: usize| {
        model.health.of(node).was_wiped
            || corrupted(model, node).any(|path| path.starts_with(&directory))
    };
    let mut old = partition.replicas.clone();
    old.retain(|id| !partition.adding_replicas.contains(id));
    let destroyed = old
        .iter()
        .filter(|id| model.node(**id).is_some_and(is_destroyed));
    topic.starts_with("audit-") && partition.isr.is_empty() && destroyed.count() >= old.len().min(2)
}
