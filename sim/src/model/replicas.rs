//! Tracks a partition's leaders, replica logs and committed batches from the probes and disks of all nodes.

use std::collections::BTreeMap;

use seedlog_core::ids::{Epoch, NodeId};

use super::{batches::Batches, batches_from};
use crate::{
    disk::{
        Disk, StoredBatch,
        oracle::{SafeEnds, safe_ends},
    },
    node::PartitionProbe,
    partition_table,
    time::SimTime,
};

/// A batch below some leader's high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Offset of its first record.
    pub base: i64,
    /// Offset of its last record.
    pub last: i64,
    /// Epoch of the leader that appended it.
    pub epoch: i32,
    /// Digest of its bytes.
    pub digest: u64,
    /// Epoch of the leader whose high watermark first passed it.
    pub under: Epoch,
}

impl Committed {
    const fn of(batch: &StoredBatch, under: Epoch) -> Self {
        Self {
            base: batch.base,
            last: batch.last,
            epoch: batch.leader_epoch,
            digest: batch.digest,
            under,
        }
    }

    /// Whether a batch on a disk is this one.
    #[must_use]
    pub const fn is(&self, batch: &StoredBatch) -> bool {
        self.digest == batch.digest && self.base == batch.base
    }
}

/// A committed ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSync {
    /// The partition epoch.
    pub partition_epoch: i32,
    /// The members' node indexes.
    pub members: Vec<usize>,
}

/// The last observed state of a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaState {
    /// Whether its process runs, as far as was seen.
    pub runs: bool,
    /// Whether the node considers itself the leader.
    pub leads: bool,
    /// The leader epoch that it knows.
    pub epoch: Epoch,
    /// The leader that it knows.
    pub leader: Option<NodeId>,
    /// The partition epoch that it knows.
    pub partition_epoch: i32,
    /// The in-sync replicas that it knows.
    pub isr: Vec<NodeId>,
    /// Its high watermark.
    pub high_watermark: i64,
    /// Its log end offset.
    pub end: i64,
    /// The written and fsynced end offsets on its disk.
    pub safe: SafeEnds,
    /// The offset up to which its disk holds the committed log.
    pub holds: i64,
    pub(crate) is_isr_changing: bool,
    /// The leader epoch of its last record.
    pub(super) last_epoch: Option<Epoch>,
    /// The written and flushed offsets at the last disk scan.
    looked: (i64, i64),
}

/// All replicas of one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaStates {
    /// Each node's leadership changes: the time, and the epoch that it leads from then on, if any.
    leads: BTreeMap<usize, Vec<(SimTime, Option<Epoch>)>>,
    /// The first leader observed in each epoch.
    leaders: BTreeMap<Epoch, usize>,
    committed: Vec<Committed>,
    replicas: BTreeMap<usize, ReplicaState>,
    isr: Option<InSync>,
    /// The last ISR of each leader epoch.
    isr_under: BTreeMap<Epoch, InSync>,
    /// The epoch of the last unclean election. Leaders of older epochs can no longer commit.
    since: Option<Epoch>,
    pub(super) batches: Batches,
}

impl ReplicaStates {
    /// Records a node's leadership from its probe.
    pub(super) fn lead(&mut self, at: SimTime, node: usize, probe: &PartitionProbe) {
        if !probe.leads {
            self.end_leadership(at, node);
            return;
        }
        let epoch = probe.leader_epoch;
        let own = self.leads.entry(node).or_default();
        if own.last().is_none_or(|(_, last)| *last != Some(epoch)) {
            own.push((at, Some(epoch)));
            self.leaders.entry(epoch).or_insert(node);
        }
    }

    fn end_leadership(&mut self, at: SimTime, node: usize) {
        if let Some(own) = self.leads.get_mut(&node)
            && own.last().is_some_and(|(_, last)| last.is_some())
        {
            own.push((at, None));
        }
    }

    /// Records a replica's log and, for a leader, the newly committed batches.
    pub(super) fn observe_log(
        &mut self,
        node: usize,
        probe: &PartitionProbe,
        isr: impl FnOnce(&[NodeId]) -> Vec<usize>,
        disk: &Disk,
        is_corrupt: bool,
    ) {
        let is_new = self
            .isr
            .as_ref()
            .is_none_or(|state| state.partition_epoch < probe.partition_epoch);
        if is_new && !probe.isr.is_empty() {
            self.isr = Some(InSync {
                partition_epoch: probe.partition_epoch,
                members: isr(&probe.isr),
            });
        }
        let replica = self
            .replicas
            .entry(node)
            .or_insert_with(|| ReplicaState::of(probe));
        let is_truncated = probe.end < replica.end;
        let has_moved = replica.looked != (probe.written, probe.flushed);
        replica.see(probe);
        if is_truncated || has_moved {
            let dir = partition_table::directory_name(&probe.partition);
            let replica_end = if is_truncated {
                probe.end
            } else {
                replica.holds
            };
            replica.safe = safe_ends(disk, &dir);
            replica.looked = (probe.written, probe.flushed);
            replica.holds = replica.holds.min(replica_end);
            let readable = probe.written.max(probe.high_watermark.min(probe.end));
            self.batches.see(node, disk, &dir, readable, is_corrupt);
        }
        let leads_now = probe.leads
            && self.newest() == Some(probe.leader_epoch)
            && Some(probe.leader_epoch) >= self.since;
        if leads_now && probe.high_watermark > self.end() {
            self.commit(probe, disk);
        }
        self.compare(node, probe, disk);
    }

    /// Determines how much of the committed log a replica holds.
    fn compare(&mut self, node: usize, probe: &PartitionProbe, disk: &Disk) {
        let end = self.end();
        let Some(replica) = self.replicas.get_mut(&node) else {
            return;
        };
        let until = end.min(probe.end);
        if replica.holds >= until {
            return;
        }
        let from = replica.holds.max(probe.start);
        let batches = batches_from(
            disk,
            &partition_table::directory_name(&probe.partition),
            from,
        );
        let mut batches = batches.iter();
        let first = self.committed.partition_point(|batch| batch.last < from);
        replica.holds = from.min(until);
        for batch in &self.committed[first..] {
            if !batches.next().is_some_and(|stored| batch.is(stored)) {
                break;
            }
            replica.holds = batch.last + 1;
        }
    }

    fn commit(&mut self, leader: &PartitionProbe, disk: &Disk) {
        let end = self.end();
        let batches = batches_from(
            disk,
            &partition_table::directory_name(&leader.partition),
            end,
        );
        let fresh = batches
            .iter()
            .filter(|batch| batch.base >= end && batch.last < leader.high_watermark);
        let fresh = fresh.map(|batch| Committed::of(batch, leader.leader_epoch));
        self.committed.extend(fresh);
    }

    /// Records the end of a process. It may have reported progress since its last probe, so `safe` gives the ends on its disk.
    pub(super) fn end_process(&mut self, at: SimTime, node: usize, safe: SafeEnds) {
        self.end_leadership(at, node);
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.runs = false;
            replica.leads = false;
            replica.safe = safe;
        }
    }

    pub(super) fn remove(&mut self, at: SimTime, node: usize) {
        self.end_leadership(at, node);
        self.replicas.remove(&node);
        self.batches.forget(node);
    }

    /// Records that a replica lost its records from an offset on.
    pub(super) fn truncate(&mut self, node: usize, from: i64) {
        if let Some(replica) = self.replicas.get_mut(&node) {
            replica.end = replica.end.min(from);
            replica.safe.written = replica.safe.written.min(from);
            replica.safe.durable = replica.safe.durable.min(from);
            replica.holds = replica.holds.min(from);
            replica.looked = (-1, -1);
        }
        self.batches.forget(node);
    }

    /// Returns one past the last committed offset.
    pub(super) fn end(&self) -> i64 {
        self.committed.last().map_or(0, |batch| batch.last + 1)
    }

    /// Returns the end offset committed in `epoch` or earlier.
    pub(super) fn end_under(&self, epoch: Epoch) -> i64 {
        if self
            .committed
            .last()
            .is_some_and(|batch| batch.under <= epoch)
        {
            return self.end();
        }
        let count = self.committed.partition_point(|batch| batch.under <= epoch);
        self.committed[..count]
            .last()
            .map_or(0, |batch| batch.last + 1)
    }

    pub(super) fn committed(&self) -> &[Committed] {
        &self.committed
    }

    pub(super) const fn isr(&self) -> Option<&InSync> {
        self.isr.as_ref()
    }

    /// Records the committed ISR of a leader epoch.
    pub(super) fn agree(&mut self, epoch: Epoch, isr: InSync) {
        self.isr_under.insert(epoch, isr);
    }

    pub(super) fn isr_under(&self, epoch: Epoch) -> Option<&InSync> {
        self.isr_under.get(&epoch)
    }

    /// Returns the latest committed leader epoch.
    pub(super) fn agreed_epoch(&self) -> Option<Epoch> {
        self.isr_under.last_key_value().map(|(epoch, _)| *epoch)
    }

    pub(super) const fn replicas(&self) -> &BTreeMap<usize, ReplicaState> {
        &self.replicas
    }

    pub(super) fn covering(&self, offset: i64) -> Option<&Committed> {
        let at = self.committed.partition_point(|batch| batch.last < offset);
        self.committed.get(at).filter(|batch| batch.base <= offset)
    }

    /// Drops the committed batches from an offset on, because they may be lost.
    pub(super) fn forget(&mut self, from: i64) {
        let keep = self.committed.partition_point(|batch| batch.last < from);
        self.committed.truncate(keep);
        let end = self.end();
        for replica in self.replicas.values_mut() {
            replica.holds = replica.holds.min(end);
        }
    }

    /// Returns the epoch in which a node led at a time, or believed so.
    pub(super) fn leadership(&self, node: usize, at: SimTime) -> Option<Epoch> {
        let own = self.leads.get(&node)?;
        let state = own.partition_point(|(since, _)| *since <= at);
        let last = state.checked_sub(1)?;
        let (since, epoch) = own[last];
        // A response sent in the step that ended a leadership belongs to that leadership.
        let before = (since == at).then(|| last.checked_sub(1)).flatten();
        epoch.or_else(|| before.and_then(|before| own[before].1))
    }

    /// Returns the epoch in which a node appended a write that it acknowledged at `at`. It may have been deposed in between,
    /// because responses queue on their connection.
    pub(super) fn append_epoch(&self, node: usize, at: SimTime) -> Option<Epoch> {
        let own = self.leads.get(&node)?;
        let state = own.partition_point(|(since, _)| *since <= at);
        let mut ended = own[..state].iter().rev();
        let last = || ended.find_map(|(_, epoch)| *epoch);
        self.leadership(node, at).or_else(last)
    }

    /// Records an unclean election.
    pub(super) fn see_unclean_election(&mut self, epoch: Epoch) {
        self.since = self.since.max(Some(epoch));
    }

    /// Returns the epoch of the last unclean election.
    pub(super) const fn since(&self) -> Option<Epoch> {
        self.since
    }

    /// Returns whether any node acted as the leader of an earlier epoch at `at`.
    pub(super) fn was_led_before(&self, epoch: Epoch, at: SimTime) -> bool {
        let mut epochs = self
            .leads
            .keys()
            .filter_map(|node| self.leadership(*node, at));
        epochs.any(|led| led < epoch)
    }

    /// Returns the start of the leadership that a node held at `at`.
    pub(super) fn led_since(&self, node: usize, at: SimTime) -> Option<SimTime> {
        let own = self.leads.get(&node)?;
        let last = own
            .partition_point(|(since, _)| *since <= at)
            .checked_sub(1)?;
        let (since, epoch) = own[last];
        epoch.map(|_| since)
    }

    /// Returns the latest epoch that had a leader.
    pub(super) fn newest(&self) -> Option<Epoch> {
        self.leaders.last_key_value().map(|(epoch, _)| *epoch)
    }

    pub(super) fn leader(&self) -> Option<usize> {
        self.leaders.last_key_value().map(|(_, node)| *node)
    }
}

impl ReplicaState {
    fn of(probe: &PartitionProbe) -> Self {
        Self {
            runs: true,
            leads: probe.leads,
            epoch: probe.leader_epoch,
            leader: probe.leader,
            partition_epoch: probe.partition_epoch,
            isr: probe.isr.clone(),
            high_watermark: probe.high_watermark,
            end: probe.end,
            safe: SafeEnds::default(),
            holds: 0,
            is_isr_changing: false,
            last_epoch: None,
            looked: (-1, -1),
        }
    }

    fn see(&mut self, probe: &PartitionProbe) {
        self.runs = true;
        self.leads = probe.leads;
        self.is_isr_changing = probe.is_isr_changing;
        self.epoch = probe.leader_epoch;
        self.leader = probe.leader;
        self.high_watermark = probe.high_watermark;
        self.end = probe.end;
        let last = probe.epochs.iter().rfind(|(_, start)| *start < probe.end);
        self.last_epoch = last.map(|(epoch, _)| *epoch);
        if self.partition_epoch != probe.partition_epoch {
            self.partition_epoch = probe.partition_epoch;
            self.isr.clone_from(&probe.isr);
        }
    }
}
