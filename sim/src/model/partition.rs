//! The reference model of one partition.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    config::OverrideMap,
    ids::{Epoch, NodeId, TopicPartition},
};

use super::{
    ReferenceModel,
    deletion::Deletion,
    guarantee::{Guarantee, Loss, Losses},
    holders::Holders,
    replicas::ReplicaStates,
    settings::Settings,
};
use crate::{
    admin_operation::Order,
    batch::SeenRecord,
    disk::Disk,
    flushed_offsets,
    history::{Acks, Note},
    node::{PartitionProbe, Probe},
    partition_table,
    time::SimTime,
};

/// Whether an unclean election was allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Ruling {
    /// It has every guaranteed record, or an operator or the topic's configuration accepts the loss.
    Allowed,
    /// It lacks guaranteed records.
    NotEligible,
    /// It lacks guaranteed records that these nodes have.
    Beside(Vec<usize>),
}

/// The election of a leader that may lack committed records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UncleanElection {
    /// The leader's node index.
    pub(crate) leader: Option<usize>,
    /// Whether the election was allowed.
    pub(crate) ruling: Ruling,
}

#[derive(Clone, Debug)]
pub(super) struct PartitionModel {
    /// The guarantee at topic creation.
    pub(super) at_first: Guarantee,
    /// The weakest guarantee in effect now.
    pub(super) guarantee: Guarantee,
    pub(super) settings: Settings,
    pub(super) losses: Losses,
    pub(super) deletion: Deletion,
    pub(super) replicas: ReplicaStates,
    pub(super) holders: Holders,
    /// Requested unclean elections that may still happen.
    pub(super) requested_elections: u32,
    pub(super) unclean: BTreeMap<Epoch, UncleanElection>,
    /// The highest log start of any replica, as far as `deletion` allows it.
    pub(super) start: i64,
    /// Nodes whose replica was corrupted.
    pub(super) corrupted: BTreeSet<usize>,
    /// Corrupt replicas that reopened; their segments are checked at the next append.
    pub(super) reopened: BTreeSet<usize>,
    /// Nodes whose replica was corrupted since the log last opened.
    pub(super) unseen: BTreeSet<usize>,

    /// The nodes that have yet to open the log; if it is corrupt, with the checkpointed flushed offset that their recovery will read.
    pub(super) flushed_offset: BTreeMap<usize, Option<i64>>,
    /// When a sole replica was recovered with corruption, and the offset from which that could pass for a torn tail.
    pub(super) past_checkpoint: Vec<(SimTime, i64)>,
    /// The highest that any replica has had.
    pub(super) high_watermark: i64,
    /// That offset for the last recovery on each node, if the log was corrupt.
    pub(super) opened_past: BTreeMap<usize, i64>,
    pub(super) offline: BTreeSet<usize>,
    /// Nodes whose replica last went offline for an I/O error.
    pub(super) io_errors: BTreeSet<usize>,
    pub(super) read: BTreeMap<i64, SeenRecord>,
    pub(super) drained: Option<(i64, i64)>,
    pub(super) unreadable: Option<i16>,
}

impl PartitionModel {
    pub(super) fn new(guarantee: Guarantee) -> Self {
        Self {
            at_first: guarantee,
            guarantee,
            settings: Settings::new(guarantee),
            losses: Losses::default(),
            deletion: Deletion::default(),
            replicas: ReplicaStates::default(),
            holders: Holders::default(),
            requested_elections: 0,
            unclean: BTreeMap::new(),
            start: 0,
            corrupted: BTreeSet::new(),
            reopened: BTreeSet::new(),

            unseen: BTreeSet::new(),
            flushed_offset: BTreeMap::new(),
            past_checkpoint: Vec::new(),
            high_watermark: 0,
            opened_past: BTreeMap::new(),
            offline: BTreeSet::new(),
            io_errors: BTreeSet::new(),
            read: BTreeMap::new(),
            drained: None,
            unreadable: None,
        }
    }

    /// Counts a request for an unclean election, or its rejection. A request without a response may still take effect, and the
    /// admin client may see a success before any live broker knows of the election.
    pub(super) fn order(&mut self, is_declined: bool) {
        if is_declined {
            self.requested_elections = self.requested_elections.saturating_sub(1);
        } else {
            self.requested_elections += 1;
        }
    }

    /// Applies topic configs that take effect at metadata offset `end`.
    pub(super) fn configure(&mut self, configs: &OverrideMap, end: i64) {
        let min_isr = self.settings.newest_min_isr();
        self.settings.change(self.at_first, configs, end);
        // With a lower min ISR, the ISR may now commit without the others.
        let isr = self
            .replicas
            .agreed_epoch()
            .and_then(|epoch| self.replicas.isr_under(epoch));
        let lowered = self.settings.newest_min_isr()..min_isr;
        if let Some(isr) = isr.filter(|it| lowered.contains(&it.members.len())) {
            self.holders.narrow(&isr.members);
        }
        self.guarantee.min_isr = self.guarantee.min_isr.min(self.settings.newest_min_isr());
        self.guarantee.durable &= self.settings.has_fixed_flush_policy();
        self.guarantee.unclean = self.settings.allows_unclean();
    }

    /// Applies a replica's probe.
    pub(super) fn see_progress(
        &mut self,
        at: SimTime,
        node: usize,
        probe: &Probe,
        replica: &PartitionProbe,
    ) {
        self.high_watermark = self.high_watermark.max(replica.high_watermark);
        let committed = probe.committed_metadata;
        if !self.settings.has_fixed_flush_policy() {
            self.settings.see_progress(at, node, committed);
        }
        // The whole ISR has all committed records, and later commits use this leader's min ISR.
        if replica.leads && self.replicas.newest() == Some(replica.leader_epoch) {
            let (least, _) = self.settings.min_isr(committed);
            let surely = least.min(replica.isr.len());
            self.guarantee.min_isr = self.guarantee.min_isr.max(surely);
        }
    }

    /// Whether the response to a write guarantees an fsync. A response can wait behind others, so a change of `flush.messages`
    /// covers only the writes that begin after it.
    pub(super) fn guarantees_fsync(
        &self,
        node: Option<usize>,
        (invoked, sent_at): (SimTime, SimTime),
        acks: Acks,
    ) -> bool {
        if self.settings.has_fixed_flush_policy() {
            return self.guarantee.durable;
        }
        let since = node.and_then(|node| self.settings.flushes_since(node));
        let (Some(node), Some(since)) = (node, since) else {
            return false;
        };
        let began = if acks == Acks::All && self.guarantee.replication_factor > 1 {
            self.replicas.led_since(node, sent_at)
        } else {
            Some(invoked)
        };
        began.is_some_and(|began| began > since)
    }

    /// Whether all ISR members acknowledge only fsynced records under the latest leader.
    pub(super) fn counts_flushed(&self) -> bool {
        if self.settings.has_fixed_flush_policy() {
            return self.guarantee.durable;
        }
        self.replicas.leader().is_some_and(|leader| {
            let since = self.settings.flushes_since(leader);
            let began = self.replicas.led_since(leader, SimTime::NEVER);
            since.is_some() && began > since
        })
    }

    /// Returns the highest log end that any replica has had.
    pub(super) fn end(&self) -> i64 {
        self.deletion.end.max(self.replicas.end())
    }

    /// Records that a fault destroyed a range of offsets on one replica.
    pub(super) fn lose(&mut self, at: SimTime, node: usize, range: (i64, i64), by_disk: bool) {
        self.replicas.truncate(node, range.0);
        if self.guarantee.durable && !by_disk {
            return;
        }
        if self.guarantee.replication_factor == 1 {
            return self.losses.allow(Loss {
                at,
                from: range.0,
                by_disk,
                epoch: None,
                is_unclean: false,
            });
        }
        self.losses.open_gap(node, range, by_disk);
        self.allow_beyond_budget(at);
    }

    /// The controller has changed the partition. A removed holder takes along the records that the others have already lost.
    pub(super) fn see_assignment(
        &mut self,
        at: SimTime,
        replicas: &[usize],
        leader: Option<usize>,
    ) {
        // No other broker can know whether an elected leader got as far as a commit.
        self.holders.create(Vec::from_iter(leader));
        let before = self.holders.nodes();
        self.holders.narrow(replicas);
        let holders = self.holders.nodes();
        if holders != before && !holders.is_empty() {
            self.allow_beyond_budget(at);
        }
    }

    fn allow_beyond_budget(&mut self, at: SimTime) {
        let epoch = self.replicas.newest().map(|epoch| Epoch(epoch.0 + 1));
        let holders = self.holders.nodes();
        for by_disk in [true, false] {
            if self.losses.is_strict && (by_disk || self.guarantee.durable) {
                continue;
            }
            if let Some(from) = self
                .losses
                .beyond_budget(&holders, &self.corrupted, by_disk)
            {
                self.losses.allow(Loss {
                    at,
                    from,
                    by_disk,
                    epoch,
                    is_unclean: false,
                });
                self.replicas.forget(from);
                // A leader that is unaware of its removal still reports the lost records as committed.
                if let Some((leader, next)) = self.replicas.leader().zip(epoch)
                    && !holders.contains(&leader)
                {
                    self.replicas.see_unclean_election(next);
                }
            }
        }
    }

    /// Returns the allowed losses that can include a record that was acknowledged or read at a time, in a leader epoch if known.
    pub(super) fn losses_of(
        &self,
        ack: SimTime,
        epoch: Option<Epoch>,
    ) -> impl Iterator<Item = &Loss> {
        let all = self.losses.since(SimTime::START);
        all.filter(move |loss| match (loss.epoch, epoch) {
            (Some(first), Some(epoch)) => epoch < first,
            (Some(first), None) => loss.at >= ack || self.replicas.was_led_before(first, ack),
            (None, _) => loss.at >= ack,
        })
    }

    pub(super) fn elect_uncleanly(&mut self, at: SimTime, leader: Option<usize>, epoch: Epoch) {
        let replicas = self.replicas.replicas();
        let replica = leader.and_then(|leader| replicas.get(&leader));
        let committed = self.replicas.end();
        let start = self.start.max(self.deletion.uploads.local_start);
        let is_complete = replica.map_or(0, |replica| replica.end).max(start) >= committed;
        let holders = replicas
            .iter()
            .filter(|(_, replica)| replica.holds >= committed);
        let holders: Vec<usize> = holders.map(|(node, _)| *node).collect();
        let ruling = if self.guarantee.unclean || self.requested_elections > 0 {
            self.requested_elections -= u32::from(!self.guarantee.unclean && !is_complete);
            // A power loss can still take what the new leader has not fsynced.
            let from = replica.map_or(0, |it| it.holds.min(it.safe.by(self.guarantee.durable)));
            // A replica that has only deleted offsets may have crashed while it moved its empty log there.
            let from = if from <= start { 0 } else { from };
            self.losses.allow(Loss {
                at,
                from,
                by_disk: true,
                epoch: Some(epoch),
                is_unclean: true,
            });
            self.replicas.see_unclean_election(epoch);
            self.replicas.forget(from);
            if let Some(leader) = leader {
                self.holders.replace(leader);
                self.losses.regain(leader, i64::MAX);
            }
            Ruling::Allowed
        } else if is_complete {
            Ruling::Allowed
        } else if holders.is_empty() {
            Ruling::NotEligible
        } else {
            Ruling::Beside(holders)
        };
        self.unclean
            .insert(epoch, UncleanElection { leader, ruling });
    }

    pub(super) fn observe_log(
        &mut self,
        node: usize,
        nodes: &[NodeId],
        partition: &PartitionProbe,
        disk: &Disk,
    ) {
        let indexes = |isr: &[NodeId]| {
            isr.iter()
                .filter_map(|id| nodes.iter().position(|it| it == id))
                .collect()
        };
        let is_corrupt = self.corrupted.contains(&node);
        self.replicas
            .observe_log(node, partition, indexes, disk, is_corrupt);
    }

    /// Accounts for lost records that a replica has fetched again.
    pub(super) fn shrink_gap(&mut self, node: usize) {
        if let Some(gap) = self.losses.gap(node) {
            let held = self
                .replicas
                .replicas()
                .get(&node)
                .map(|replica| replica.holds);
            if let Some(held) = held.filter(|held| *held > gap) {
                self.losses.regain(node, held);
            }
        }
    }

    /// Reads the checkpoint of a corrupt log that awaits its recovery.
    pub(super) fn read_flushed_offset(
        &mut self,
        node: usize,
        partition: &TopicPartition,
        disk: &Disk,
    ) {
        if let Some(offset) = self
            .flushed_offset
            .get_mut(&node)
            .filter(|_| self.unseen.contains(&node))
        {
            *offset = Some(flushed_offsets::synced(
                disk,
                &partition_table::real(partition),
            ));
        }
    }

    pub(super) fn on_log_opened(&mut self, at: SimTime, node: usize, end: i64) {
        self.offline.remove(&node);
        self.unseen.remove(&node);

        self.opened_past.remove(&node);
        if let Some(flushed_offset) = self.flushed_offset.remove(&node).flatten() {
            let from = flushed_offset.max(end);
            self.opened_past.insert(node, from);
            if self.guarantee.replication_factor == 1 {
                self.past_checkpoint.push((at, from));
            }
        }
    }
}

impl ReferenceModel {
    /// Applies a history entry that requests or rejects an unclean election.
    pub(super) fn see_admin_operation(&mut self, note: &Note) {
        let (partition_ref, order, is_declined) = match note {
            Note::Ordered {
                partition_ref,
                order,
            } => (*partition_ref, order, false),
            Note::Declined {
                partition_ref,
                order,
                ..
            } => (*partition_ref, order, true),
            _ => return,
        };
        if !matches!(order, Order::ElectUncleanly { .. }) {
            return;
        }
        // The request names its topic, so during a recreation it may reach either incarnation.
        let named = partition_table::real(self.partition_table.partition(partition_ref));
        for other in self.partition_table.all() {
            if partition_table::real(self.partition_table.partition(other)) == named {
                self.partitions[other.0].order(is_declined);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_flush_policy_covers_only_writes_that_begin_after_it() {
        let mut state = PartitionModel::new(Guarantee::single(false));
        state.configure(&[("flush.messages".to_owned(), "1".to_owned())].into(), 5);
        let at = SimTime::from_millis;
        state.settings.see_progress(at(10), 0, 5);
        let is_durable =
            |invoked| state.guarantees_fsync(Some(0), (at(invoked), at(20)), Acks::Leader);
        assert!(!is_durable(9) && is_durable(11));
    }
}
