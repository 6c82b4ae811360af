//! Applies process and disk failures to the reference model, and records the resulting data loss.

use std::collections::BTreeSet;

use super::{LogView, ReferenceModel, holders::Since, safe_ends, view};
use crate::{checker::NodeChange, disk::Disk, history::PartitionRef, time::SimTime};

const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

impl ReferenceModel {
    pub(super) fn changed(
        &mut self,
        at: SimTime,
        node: usize,
        change: &NodeChange<'_>,
        disk: &Disk,
    ) {
        // A starting process has its predecessor's marker, whose broker epoch its own registration supersedes.
        let has_stale_marker = matches!(change, NodeChange::Crashed | NodeChange::LostPower { .. })
            && self.health.of(node).starting_since.is_some();
        self.health.see_change(at, node, change);
        self.quorum.see_change(node, change, disk);
        if change.ends_process() {
            self.end_process(at, node, disk);
        }
        match change {
            NodeChange::LostPower { before, .. } => {
                self.lose(at, node, before, disk, false);
                self.fsync_losses.remove(&node);
            }
            NodeChange::LostDirty { before } => {
                let lost = self.lose(at, node, before, disk, true);
                self.fsync_losses.entry(node).or_default().extend(lost);
            }
            NodeChange::Corrupted(done) => {
                let directory = done.path.split('/').next().unwrap_or_default();
                for partition_ref in self.partition_table.all() {
                    let is_own = self.partition_table.directory_name(partition_ref) == directory;
                    if is_own && done.path.ends_with(".log") {
                        self.see_corruption(at, node, partition_ref, disk);
                    }
                }
            }
            NodeChange::Restored { before } => self.restored(at, node, before, disk),
            NodeChange::Wiped => self.wiped(at, node),
            NodeChange::Lied => {
                self.unreliable.insert(node);
                self.lied.insert(node);
                let replicated = self
                    .partitions
                    .iter_mut()
                    .filter(|it| it.guarantee.replication_factor > 1);
                replicated.for_each(|state| state.lose(at, node, (0, i64::MAX), true));
            }
            NodeChange::Started => self.started(node, disk),
            // A process appends after the hole until it sees the failed fsync. Those writes are lost too, up to the end of the
            // process.
            NodeChange::Crashed
            | NodeChange::Stopped
            | NodeChange::StopOverdue
            | NodeChange::GaveUp(_)
            | NodeChange::Panicked(_) => {
                for (partition_ref, from) in self.fsync_losses.remove(&node).unwrap_or_default() {
                    self.partitions[partition_ref.0].lose(at, node, (from, i64::MAX), false);
                }
            }
            NodeChange::LeftBehind => {
                self.left_behind.insert(node);
            }
            NodeChange::Ready => {
                // A wiped broker has registered again, so it is in no ISR and every check applies to it.
                if !self.is_quorum_exempt(node) {
                    self.unreliable.remove(&node);
                }
            }
            NodeChange::StopRequested => {}
        }
        let is_unclean =
            change.ends_process() && (has_stale_marker || disk.read_file(CLEAN_SHUTDOWN).is_none());
        if is_unclean
            || matches!(
                change,
                NodeChange::Restored { .. } | NodeChange::Corrupted(_)
            )
        {
            for state in &mut self.partitions {
                state.holders.record(node, Since::Interrupted);
            }
        }
    }

    fn end_process(&mut self, at: SimTime, node: usize, disk: &Disk) {
        for partition_ref in self.partition_table.all() {
            let is_own = self.partition_table.is_own(partition_ref, disk);
            let safe = is_own
                .then(|| safe_ends(disk, &self.partition_table.directory_name(partition_ref)));
            let replicas = &mut self.partitions[partition_ref.0].replicas;
            replicas.end_process(at, node, safe.unwrap_or_default());
        }
    }

    fn restored(&mut self, at: SimTime, node: usize, before: &LogView, disk: &Disk) {
        for (partition_ref, from) in self.lose(at, node, before, disk, false) {
            // The replica may end below the log start offset.
            let end = safe_ends(disk, &self.partition_table.directory_name(partition_ref)).written;
            let state = &mut self.partitions[partition_ref.0];
            let from = if end > 0 { from.min(end) } else { from };
            state.lose(at, node, (from, state.end()), true);
        }
    }

    /// Records the loss of a disk's current contents. Later writes are unaffected.
    fn wiped(&mut self, at: SimTime, node: usize) {
        self.unreliable.insert(node);

        for state in &mut self.partitions {
            state.holders.record(node, Since::Emptied);
            let replica = state.replicas.replicas().get(&node);
            let end = if state.guarantee.replication_factor == 1 {
                i64::MAX
            } else {
                replica.map_or(0, |replica| replica.end)
            };
            if end > 0 {
                state.lose(at, node, (0, end), true);
            }
        }
    }

    fn started(&mut self, node: usize, disk: &Disk) {
        for partition_ref in self.partition_table.all() {
            let state = &mut self.partitions[partition_ref.0];
            if !state.corrupted.contains(&node) && !self.lied.contains(&node) {
                state.offline.remove(&node);
                state.losses.bound(node, state.deletion.end);
            }
            state.flushed_offset.entry(node).or_default();
            state.read_flushed_offset(node, self.partition_table.partition(partition_ref), disk);
        }
    }

    /// Records the batches that a disk lost and may still lose; returns each affected partition with its lowest lost offset.
    fn lose(
        &mut self,
        at: SimTime,
        node: usize,
        before: &LogView,
        disk: &Disk,
        goes_on: bool,
    ) -> Vec<(PartitionRef, i64)> {
        let after = view(&self.partition_table, disk);
        let mut all = Vec::new();
        for (partition_ref, batches) in before {
            let left = after.get(partition_ref).map_or(&[][..], Vec::as_slice);
            let left: BTreeSet<u64> = left
                .iter()
                .map(|flushed_offset| flushed_offset.digest)
                .collect();
            let lost = batches
                .iter()
                .find(|flushed_offset| !left.contains(&flushed_offset.digest));
            if let Some(lost) = lost {
                let state = &mut self.partitions[partition_ref.0];
                let is_only = state.guarantee.replication_factor == 1;
                let end = batches
                    .last()
                    .map_or(i64::MAX, |flushed_offset| flushed_offset.last + 1);
                let to = if goes_on || is_only { i64::MAX } else { end };
                state.lose(at, node, (lost.base, to), false);
                all.push((*partition_ref, lost.base));
            }
        }
        all
    }
}
