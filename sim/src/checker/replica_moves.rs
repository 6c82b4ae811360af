//! ReplicaMoves: reassignments are safe and complete, removed replicas leave the disk, and a grown cluster ends balanced.

use std::collections::BTreeMap;

use seedlog_core::{controller::image::PartitionImage, ids::NodeId};

use super::{Checker, Phase, Seen, Verdict, exemptions::corrupted};
use crate::{
    disk::{BatchMark, Disk, segments::marks_from},
    ghost::Ghost,
    history::Place,
    node::Probe,
};

#[derive(Debug, Default)]
pub(super) struct ReplicaMoves {
    /// By node, a removed replica whose segments were still in place at the last look.
    undeleted: BTreeMap<usize, Option<Place>>,
    /// For partitions that still move in the drain phase, each replica's batches below its high watermark.
    committed: BTreeMap<(usize, Place), Vec<BatchMark>>,
}

impl Checker for ReplicaMoves {
    fn name(&self) -> &'static str {
        "ReplicaMoves"
    }

    fn see(&mut self, model: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, disk } = *seen else {
            return;
        };
        if let Some((guarantee, seen)) = &model.replica_sets.violation {
            verdict.fail(*guarantee, seen);
        }
        if model.phase().0 == Phase::Drain {
            self.see_moving(model, node, probe, disk);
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
        // A stalled move also stalls the drain or the rebalance that it belongs to.
        if self.judge_moves(model, verdict) {
            return;
        }
        for partition in image.topics().flat_map(|topic| topic.partitions()) {
            for id in &partition.replicas {
                *counts.entry(*id).or_default() += 1;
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

impl ReplicaMoves {
    /// Judges each move that has not completed; returns whether there is one.
    fn judge_moves(&self, model: &Ghost, verdict: &mut Verdict<'_>) -> bool {
        let mut has_stalled = false;
        for topic in model.committed_image().topics() {
            for (index, partition) in (0..).zip(topic.partitions()) {
                if partition.adding_replicas.is_empty() && partition.removing_replicas.is_empty() {
                    continue;
                }
                has_stalled = true;
                let place = model.places().by_id(topic.id(), index);
                if is_lost(model, topic.name().as_str(), partition) {
                    verdict.allow("move of an audit's log whose replicas are corrupt");
                } else if place.is_some_and(|it| self.awaits_operator(model, it, partition)) {
                    verdict.allow("move to a replica that keeps lost records");
                } else {
                    verdict.fail(
                        "a reassignment completes in a healed cluster",
                        format!("{}: {partition:?}", topic.name()),
                    );
                }
            }
        }
        has_stalled
    }

    fn see_moving(&mut self, model: &Ghost, node: usize, probe: &Probe, disk: &Disk) {
        for replica in &probe.partitions {
            let is_moving = |place: &Place| {
                let state = model.committed_state(*place);
                state.is_some_and(|it| !it.adding_replicas.is_empty())
            };
            if let Some(place) = replica.place.filter(is_moving) {
                let mut batches =
                    marks_from(disk, &model.places().folder(place), model.start(place));
                batches.retain(|batch| batch.last < replica.high_watermark);
                self.committed.insert((node, place), batches);
            }
        }
    }

    /// Whether an added replica has committed records that its leader lost beyond the fault budget. An operator must choose a history.
    fn awaits_operator(&self, model: &Ghost, place: Place, partition: &PartitionImage) -> bool {
        let log = |id: NodeId| self.committed.get(&(model.node(id)?, place));
        let (Some(leader), Some(lost_from)) = (log(partition.leader), model.lost_unsynced(place))
        else {
            return false;
        };
        let added = partition.adding_replicas.iter();
        added.filter_map(|id| log(*id)?.last()).any(|last| {
            last.last >= lost_from && leader.iter().all(|batch| batch.digest != last.digest)
        })
    }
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
