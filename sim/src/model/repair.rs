//! Corrupt replicas. A replica's exemption ends when its disk holds an intact log again.

use seedlog_core::event::{Event, OfflineReason};

use super::{ReferenceModel, holders::Since};
use crate::{
    disk::{
        Disk,
        oracle::{intact_end, intact_prefix},
    },
    history::PartitionRef,
    time::SimTime,
};

impl ReferenceModel {
    pub(super) fn see_replica_event(&mut self, node: usize, event: &Event) {
        let (Event::PartitionOffline { partition, .. }
        | Event::ReplicaSetAside { partition, .. }
        | Event::LogOpened { partition, .. }) = event
        else {
            return;
        };
        let Some(partition_ref) = self.partition_table.partition_ref(partition) else {
            return;
        };
        let state = &mut self.partitions[partition_ref.0];
        match event {
            Event::PartitionOffline { reason, .. } => {
                if matches!(reason, OfflineReason::Fault(_)) {
                    state.io_errors.insert(node);
                } else {
                    state.io_errors.remove(&node);
                }
                state.offline.insert(node);
                state.holders.record(node, Since::Interrupted);
            }
            Event::ReplicaSetAside { .. } => {
                // The broker chose this, so it allows no loss.
                state.reopened.remove(&node);
                state.holders.record(node, Since::Emptied);
                state.replicas.truncate(node, 0);
                state.losses.open_gap(node, (0, state.end()), true);
            }
            _ if state.corrupted.contains(&node) => {
                state.reopened.insert(node);
            }
            _ => {}
        }
    }

    pub(crate) fn is_corrupt_on(&self, node: usize, partition_ref: PartitionRef) -> bool {
        self.partitions[partition_ref.0].corrupted.contains(&node)
    }

    /// Whether no replica is intact, as when the only one is corrupt.
    pub(crate) fn is_corrupt_everywhere(&self, partition_ref: PartitionRef) -> bool {
        self.partitions[partition_ref.0].corrupted.len()
            >= self.guarantee(partition_ref).replication_factor
    }

    /// A fault changed a replica's segments. It has lost everything from its first hole on, or from a stale batch that a restore
    /// brought back.
    pub(super) fn see_corruption(
        &mut self,
        at: SimTime,
        node: usize,
        partition_ref: PartitionRef,
        disk: &Disk,
    ) {
        let directory = self.partition_table.directory_name(partition_ref);
        let log = intact_prefix(disk, &directory, self.local_start(partition_ref));
        let stale = log.iter().find(|batch| {
            let committed = self.committed_at(partition_ref, batch.base);
            committed.is_some_and(|committed| !committed.is(batch))
        });
        let from = stale.map_or_else(
            || intact_end(disk, &directory, self.local_start(partition_ref), false),
            |batch| batch.base,
        );
        let state = &mut self.partitions[partition_ref.0];
        state.corrupted.insert(node);
        state.unseen.insert(node);
        state.reopened.remove(&node);
        if state.guarantee.replication_factor > 1 {
            state.lose(at, node, (from, state.end().max(from + 1)), true);
        }
        state.read_flushed_offset(node, self.partition_table.partition(partition_ref), disk);
    }

    /// Checks a corrupt replica at its first append after it reopened, which is at `base`; returns whether that ends its
    /// exemption.
    pub(crate) fn see_repair(
        &mut self,
        node: usize,
        partition_ref: PartitionRef,
        base: i64,
        disk: &Disk,
    ) -> bool {
        if !self.partitions[partition_ref.0].reopened.remove(&node) {
            return false;
        }
        let directory = self.partition_table.directory_name(partition_ref);
        let end = intact_end(disk, &directory, self.local_start(partition_ref), false);
        let is_intact = |id: &_| {
            let last = disk.batches(*id).last();
            last.is_none_or(|batch| batch.last < end)
                && last.map_or(0, |batch| batch.end)
                    == disk.content(*id).map_or(0, |(bytes, _)| bytes.len())
        };

        let state = &mut self.partitions[partition_ref.0];
        let is_only = state.guarantee.replication_factor == 1;
        // An empty active segment shows a missing predecessor only by the offset of its first batch.
        if base > end
            || !disk.segments(&directory).iter().all(is_intact)
            || is_only && Some(&end) < state.opened_past.get(&node)
        {
            return false;
        }
        state.corrupted.remove(&node);
        state.losses.bound(node, state.deletion.end);
        // Records that recovery truncated from the only replica become an ordinary loss.
        for (at, from) in state.past_checkpoint.clone() {
            state.lose(at, node, (from, i64::MAX), true);
        }
        let corrupted = &mut self.health.of_mut(node).corrupted;
        corrupted.retain(|path| {
            path.split('/').next() != Some(&directory) || is_only && !path.ends_with(".log")
        });
        true
    }
}
