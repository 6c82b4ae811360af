//! The replicas that acknowledged a partition's committed records. The fault budget and the liveness guarantee count these.
//!
//! Only a running leader can commit without a replica, so only a running leader narrows the set. An outage never does.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::{Epoch, NodeId};

use super::ReferenceModel;
use crate::{history::PartitionRef, node::PartitionProbe};

/// What happened to a replica since it was last in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Since {
    /// At most a clean shutdown.
    Nothing,
    /// A crash or an I/O error. Its own disk cannot show that it lost nothing.
    Interrupted,
    /// Its log is gone.
    Emptied,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Holders {
    /// The replicas without which no leader has committed, or proposed to.
    sure: BTreeMap<usize, Since>,
    /// All replicas that were in sync at the last commit or later.
    possible: BTreeSet<usize>,
    /// The leader's ISR at the end of its last step.
    last_isr: Vec<usize>,
    high_watermark: (Epoch, i64),
    was_led: bool,
}

impl Holders {
    pub(super) fn nodes(&self) -> Vec<usize> {
        self.sure.keys().copied().collect()
    }

    fn describe(&self) -> String {
        let Self { sure, possible, .. } = self;
        let sure: Vec<_> = sure.iter().map(|(node, since)| (node + 1, since)).collect();
        let possible: Vec<_> = possible.iter().map(|node| node + 1).collect();
        format!("in sync, and their faults since: {sure:?}; perhaps in sync: {possible:?}")
    }

    pub(super) fn record(&mut self, node: usize, since: Since) {
        self.sure
            .entry(node)
            .and_modify(|state| *state = since.max(*state));
    }

    /// The committed ISR is now `isr`; the other replicas cannot know that they missed nothing.
    pub(super) fn leave(&mut self, isr: &[usize]) {
        for node in self.nodes().into_iter().filter(|node| !isr.contains(node)) {
            self.record(node, Since::Interrupted);
        }
    }

    /// After an unclean election, the committed records are whatever the leader has.
    pub(super) fn replace(&mut self, leader: usize) {
        self.sure = BTreeMap::from([(leader, Since::Interrupted)]);
        self.possible.insert(leader);
    }

    /// These replicas of a new partition or leader lack no committed record.
    pub(super) fn create(&mut self, replicas: Vec<usize>) {
        self.possible.extend(replicas);
    }

    /// From now on, records may be committed by these nodes alone.
    pub(super) fn narrow(&mut self, nodes: &[usize]) {
        self.sure.retain(|node, _| nodes.contains(node));
    }
}

impl ReferenceModel {
    /// The newest leader shows its ISR.
    pub(super) fn see_holders(
        &mut self,
        partition_ref: PartitionRef,
        leader: &PartitionProbe,
        metadata_end: i64,
    ) {
        let (isr, maximal) = (
            self.nodes_of(&leader.isr),
            self.nodes_of(&leader.maximal_isr),
        );
        let committed = self
            .committed_state(partition_ref)
            .map(|state| self.nodes_of(&state.isr));
        let has_min_isr = isr.len() >= self.min_isr(partition_ref, metadata_end).0;
        let is_outdated = Some(leader.leader_epoch) < self.agreed_epoch(partition_ref);
        // One step may commit with a replica, and then learn that the controller has removed it.
        let mut committed_with = self.partitions[partition_ref.0].holders.last_isr.clone();
        committed_with
            .retain(|node| self.log_end(*node, partition_ref) >= Some(leader.high_watermark));

        let partition_state = &mut self.partitions[partition_ref.0];
        let holders = &mut partition_state.holders;
        let now = (leader.leader_epoch, leader.high_watermark);
        let before = std::mem::replace(&mut holders.high_watermark, now);
        // Below min ISR, the commit came under an earlier ISR of the same step.
        if before.0 == now.0 && before.1 < now.1 && has_min_isr {
            holders.possible = committed_with.into_iter().collect();
        }
        holders.last_isr.clone_from(&isr);
        holders.was_led = true;
        holders.possible.extend(isr.iter().chain(&maximal));
        // A proposal of the unchanged ISR also says that the leader goes on without the others.
        if has_min_isr {
            holders.narrow(&maximal);
        }
        if leader.is_isr_changing {
            return;
        }
        // A leader that has missed a reassignment still lists the replicas that it deleted.
        for node in isr
            .into_iter()
            .filter(|it| !is_outdated || committed.iter().flatten().any(|id| id == it))
        {
            let since = holders.sure.entry(node).or_insert(Since::Interrupted);
            // The leader's ISR may predate the node's restart.
            if self.health.of(node).is_ready()
                && !partition_state.offline.contains(&node)
                && committed.as_ref().is_none_or(|isr| isr.contains(&node))
            {
                *since = Since::Nothing;
            }
        }
    }

    /// A leader proposes an ISR. The controller may accept it even if the leader dies now.
    pub(super) fn see_proposal(
        &mut self,
        leader: usize,
        partition_ref: PartitionRef,
        epoch: Epoch,
        isr: &[NodeId],
    ) {
        let (min_isr, _) = self.min_isr(partition_ref, self.health.of(leader).metadata_end);
        if isr.len() >= min_isr && self.agreed_epoch(partition_ref) <= Some(epoch) {
            let isr = self.nodes_of(isr);
            self.partitions[partition_ref.0].holders.narrow(&isr);
        }
    }

    /// Whether a replica that was in sync at the last commit is missing from an ISR.
    pub(crate) fn has_dropped_holder(&self, partition_ref: PartitionRef, isr: &[usize]) -> bool {
        self.partitions[partition_ref.0]
            .holders
            .possible
            .iter()
            .any(|node| !isr.contains(node))
    }

    /// Whether the replicas that are not gone for good show, by themselves, that one of them has every guaranteed record.
    pub(crate) fn must_have_leader(&self, partition_ref: PartitionRef) -> bool {
        let state = &self.partitions[partition_ref.0];
        let Holders { sure, possible, .. } = &state.holders;
        let is_intact = |node: &usize| !state.offline.contains(node);
        let live: Vec<Since> = sure
            .iter()
            .filter(|(node, since)| {
                **since != Since::Emptied && is_intact(node) && !self.is_left_behind(**node)
            })
            .map(|(_, since)| *since)
            .collect();
        // Under `durable`, at most one disk has lost anything.
        let has_two =
            state.guarantee.durable && live.len() >= 2 && !self.have_diverged(partition_ref);
        // Records behind an I/O error are intact, and out of reach until a restart.
        let is_unreadable = |node: &usize| !is_intact(node) && state.io_errors.contains(node);
        let is_reachable = |node: &usize| !self.is_left_behind(*node) && !is_unreadable(node);
        let has_all = !live.is_empty() && possible.iter().all(is_reachable);
        let is_new = !state.holders.was_led && self.left_behind.is_empty();
        self.must_recover(partition_ref)
            || live.contains(&Since::Nothing)
            || has_two
            || has_all
            || is_new
    }

    /// Describes what [`Self::must_have_leader`] goes by, with broker ids.
    pub(crate) fn describe_holders(&self, partition_ref: PartitionRef) -> String {
        self.partitions[partition_ref.0].holders.describe()
    }

    /// Whether a replica has committed records that left the log in a loss beyond the fault budget. It need not follow a leader.
    /// A fault that changes its segments can undo a truncation, and the replica cannot tell the records that return from such records.
    /// Only the log start ends this: an upload of other records at those offsets does not give them up.
    pub(crate) fn is_stranded(&self, node: usize, partition_ref: PartitionRef) -> bool {
        self.replicas(partition_ref)
            .get(&node)
            .is_some_and(|replica| {
                replica.high_watermark > replica.holds.max(self.log_start(partition_ref))
                    && (self.is_corrupt_on(node, partition_ref) && !self.is_strict()
                        || self
                            .lost_unsynced(partition_ref)
                            .is_some_and(|from| from < replica.high_watermark))
            })
    }

    /// Returns whether a partition must accept writes once the faults are over: it must have a leader, and min ISR replicas can
    /// follow.
    #[must_use]
    pub(crate) fn can_go_on(&self, partition_ref: PartitionRef) -> bool {
        let nodes = || self.replicas(partition_ref).keys();
        let is_away =
            |node: &&usize| self.is_left_behind(**node) || self.is_stranded(**node, partition_ref);
        let away = nodes().filter(is_away).count();
        let is_complete = away == 0 && self.left_behind.is_empty();
        self.must_have_leader(partition_ref)
            && (is_complete || nodes().count() - away >= self.min_isr_now(partition_ref).1)
    }

    /// Whether two logs continue differently after the committed records, so that neither need contain the other.
    fn have_diverged(&self, partition_ref: PartitionRef) -> bool {
        let live = || {
            self.replicas(partition_ref)
                .values()
                .filter(|replica| replica.runs)
        };
        live().any(|one| {
            one.end > one.holds
                && live().any(|other| other.end > one.holds && other.last_epoch > one.last_epoch)
        })
    }
}
