//! Corrupt replicas. A replica's exemption ends when its disk holds an intact log again.

use seedlog_core::event::{Event, OfflineReason};

use super::{ReferenceModel, holders::Since};
use crate::{
    disk::{
        Disk,
        oracle::{intact_end, intact_prefix},
    },
    history::Place,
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
        let Some(place) = self.places.place(partition) else {
            return;
        };
        let known = &mut self.known[place.0];
        match event {
            Event::PartitionOffline { reason, .. } => {
                if matches!(reason, OfflineReason::Fault(_)) {
                    known.io_errors.insert(node);
                } else {
                    known.io_errors.remove(&node);
                }
                known.offline.insert(node);
                known.holders.record(node, Since::Interrupted);
            }
            Event::ReplicaSetAside { .. } => {
                // The broker chose this, so it allows no loss.
                known.reopened.remove(&node);
                known.holders.record(node, Since::Emptied);
                known.replicas.truncate(node, 0);
                known.losses.open_gap(node, (0, known.end()), true);
            }
            _ if known.corrupted.contains(&node) => {
                known.reopened.insert(node);
            }
            _ => {}
        }
    }

    pub(crate) fn is_corrupt_on(&self, node: usize, place: Place) -> bool {
        self.known[place.0].corrupted.contains(&node)
    }

    /// Whether no replica is intact, as when the only one is corrupt.
    pub(crate) fn is_corrupt_everywhere(&self, place: Place) -> bool {
        self.known[place.0].corrupted.len() >= self.promise(place).copies
    }

    /// A fault changed a replica's segments. It has lost everything from its first hole on, or from a stale batch that a restore
    /// brought back.
    pub(super) fn see_corruption(&mut self, at: SimTime, node: usize, place: Place, disk: &Disk) {
        let directory = self.places.folder(place);
        let log = intact_prefix(disk, &directory, self.start(place));
        let stale = log.iter().find(|batch| {
            let committed = self.committed_at(place, batch.base);
            committed.is_some_and(|committed| !committed.is(batch))
        });
        let from = stale.map_or_else(
            || intact_end(disk, &directory, self.start(place), false),
            |batch| batch.base,
        );
        let known = &mut self.known[place.0];
        known.corrupted.insert(node);
        known.unseen.insert(node);
        known.reopened.remove(&node);
        if known.guarantee.copies > 1 {
            known.lose(at, node, (from, known.end().max(from + 1)), true);
        }
    }

    /// Checks a corrupt replica at its first append after it reopened, which is at `base`; returns whether that ends its
    /// exemption.
    pub(crate) fn see_repair(&mut self, node: usize, place: Place, base: i64, disk: &Disk) -> bool {
        if !self.known[place.0].reopened.remove(&node) {
            return false;
        }
        let directory = self.places.folder(place);
        let end = intact_end(disk, &directory, self.start(place), false);
        let is_intact = |id: &_| {
            let last = disk.batches(*id).last();
            last.is_none_or(|batch| batch.last < end)
                && last.map_or(0, |batch| batch.end)
                    == disk.content(*id).map_or(0, |(bytes, _)| bytes.len())
        };

        let known = &mut self.known[place.0];
        let is_only = known.guarantee.copies == 1;
        // An empty active segment shows a missing predecessor only by the offset of its first batch.
        if base > end
            || !disk.segments(&directory).iter().all(is_intact)
            || is_only && Some(&end) < known.opened_past.get(&node)
        {
            return false;
        }
        known.corrupted.remove(&node);
        known.losses.bound(node, known.deletion.end);
        // Records that recovery truncated from the only replica become an ordinary loss.
        for (at, from) in known.past_checkpoint.clone() {
            known.lose(at, node, (from, i64::MAX), true);
        }
        let corrupted = &mut self.health.of_mut(node).corrupted;
        corrupted.retain(|path| {
            path.split('/').next() != Some(&directory) || is_only && !path.ends_with(".log")
        });
        true
    }
}
