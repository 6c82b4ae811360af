//! Injects restores from a snapshot, nodes that never return, and the loss of a majority.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::Epoch;

use super::{
    Cluster, Status,
    inject::{Effect, millis},
};
use crate::{
    checker::{Checkers, NodeChange},
    disk::Disk,
    model::{LogView, view},
    node::QuorumProbe,
    plan::{Glob, Trigger},
};

/// How often a restored voter checks whether it may start.
const POLL_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Disasters {
    snapshots: BTreeMap<usize, Disk>,
    /// Restored voters that have not started yet, each with the last quorum epoch that it has forgotten.
    waiting: BTreeMap<usize, Epoch>,
    /// Nodes that never start again.
    lost: BTreeSet<usize>,
    pub(super) mistakes: super::operator_faults::Mistakes,
    pub(super) lasting: super::lasting_faults::LastingFaults,
}

impl Disasters {
    pub(super) fn allow_start(&mut self, node: usize) {
        self.lost.remove(&node);
    }

    /// A snapshot from before a disk replacement would bring back a directory id that has left the cluster.
    pub(super) fn drop_snapshot(&mut self, node: usize) {
        self.snapshots.remove(&node);
    }
}

impl Cluster {
    pub(super) fn take_snapshot(&mut self, node: usize) -> Effect {
        // A restore would bring back corruption after its exemption has ended.
        let mut corrupted = self.checkers.model().health.of(node).corrupted.iter();
        if corrupted.any(|path| path.ends_with(".log")) || self.hosts[node].is_absent {
            return Effect::None;
        }
        let Some(snapshot) = self.hosts[node].device.disk.snapshot(&mut self.chance) else {
            return Effect::None;
        };
        self.disasters.snapshots.insert(node, snapshot);
        Effect::Now
    }

    pub(super) fn restore(
        &mut self,
        node: usize,
        directory: Option<&Glob>,
        down_nanos: u64,
    ) -> Effect {
        let is_safe = directory.is_some() || self.checkers.model().has_quorum_without(node);
        if !is_safe
            || !self.may_destroy(node)
            || self.hosts[node].is_left_behind
            || !self.disasters.snapshots.contains_key(&node)
        {
            return Effect::None;
        }
        self.crash(node, down_nanos);
        let before = &self.log_view(node);
        let (disk, snapshot) = (
            &mut self.hosts[node].device.disk,
            &self.disasters.snapshots[&node],
        );
        if let Some(directory) = directory {
            if has_reused_offsets(&self.checkers, before, snapshot) {
                return Effect::None;
            }
            let Some(done) = disk.restore_directory(snapshot, directory, &mut self.chance) else {
                return Effect::None;
            };
            self.node_changed(node, NodeChange::Corrupted(&done));
        } else {
            disk.restore(snapshot);
            let model = self.checkers.model();
            if model.is_voter(node) {
                self.disasters
                    .waiting
                    .insert(node, model.quorum_epoch(node));
            }
            self.node_changed(node, NodeChange::Restored { before });
        }
        self.plan.lossy += 1;
        Effect::Now
    }

    /// Whether a node that is due to start must stay down. If that is temporary, its start is scheduled again.
    pub(super) fn must_stay_down(&mut self, node: usize) -> bool {
        if self.disasters.lost.contains(&node) {
            return true;
        }
        // In an epoch that no other node is in, it has voted only for itself, and the others may never get there.
        let others = (0..self.hosts.len()).filter(|other| *other != node);
        let reached = others.map(|other| self.checkers.model().quorum_epoch(other));
        let forgotten = self.disasters.waiting.get(&node).zip(reached.max());
        if forgotten.is_some_and(|(own, reached)| !self.has_current_majority(reached.min(*own))) {
            // Only the process waits. After a power loss the machine is back, and refuses connections.
            self.hosts[node].status = Status::Down;
            self.return_after(node, millis(POLL_MS));
            return true;
        }
        self.disasters.waiting.remove(&node);
        false
    }

    /// Whether a majority of the voters has fsynced the whole log of a leader of `epoch` or later. From then on, the votes and
    /// entries that a restored voter has forgotten decide nothing.
    fn has_current_majority(&self, epoch: Epoch) -> bool {
        let model = self.checkers.model();
        let probes: Vec<_> = (0..self.hosts.len())
            .map(|node| self.probe_of(node))
            .collect();
        probes.iter().enumerate().any(|(leader, probe)| {
            let Some(probe) = probe else { return false };
            let QuorumProbe {
                epoch: current,
                log_end,
                ..
            } = probe.quorum;
            let follows = |node: usize| {
                probes[node].as_ref().is_some_and(|probe| {
                    let quorum = probe.quorum;
                    quorum.epoch == current
                        && quorum.leader.and_then(|id| model.node(id)) == Some(leader)
                        && quorum.flushed >= log_end
                })
            };
            current >= epoch
                && probe.committed_metadata == log_end
                && follows(leader)
                && model.is_quorum(follows)
        })
    }

    pub(super) fn never_return(&mut self, node: usize) -> Effect {
        if self.hosts[node].is_left_behind || !self.checkers.model().has_quorum_without(node) {
            return Effect::None;
        }
        self.crash(node, 0);
        self.disasters.lost.insert(node);
        self.hosts[node].is_left_behind = true;
        self.node_changed(node, NodeChange::LeftBehind);
        Effect::Now
    }

    pub(super) fn lose_majority(&mut self, first: usize) -> Effect {
        let model = self.checkers.model();
        let voters: Vec<usize> = (0..self.hosts.len())
            .filter(|node| model.is_voter(*node))
            .collect();
        let majority = model.majority();
        if majority == voters.len() {
            return Effect::None;
        }
        self.checkers.model_mut().lose_majority();
        for node in 0..self.hosts.len() {
            let down_ms = self.chance.magnitude(1..=5_000);
            self.crash(node, millis(down_ms));
        }
        for node in voters
            .iter()
            .cycle()
            .skip(first % voters.len())
            .take(majority)
        {
            self.replace_disk(*node);
        }
        Effect::Now
    }

    /// Injects the faults that wait for [`Trigger::End`]; returns whether there are any.
    pub(crate) fn inject_final_faults(&mut self) -> bool {
        let faults = self.plan.waiting_for(&Trigger::End);
        for index in &faults {
            self.fire(*index);
        }
        !faults.is_empty()
    }
}

/// Whether a snapshot has other records than the disk at the same offsets of a partition's only replica. No broker can detect
/// a restore of that directory.
fn has_reused_offsets(checkers: &Checkers, now: &LogView, snapshot: &Disk) -> bool {
    let model = checkers.model();
    view(model.partition_table(), snapshot)
        .iter()
        .any(|(partition_ref, old)| {
            let is_replaced = old.last().is_some_and(|last| {
                now[partition_ref]
                    .iter()
                    .any(|it| it.base <= last.last && it.leader_epoch > last.leader_epoch)
            });
            is_replaced && model.guarantee(*partition_ref).replication_factor == 1
        })
}
