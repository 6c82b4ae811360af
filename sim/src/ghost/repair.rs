//! Corrupt replicas of replicated partitions. The exemption ends when the disk holds an intact log again.

use seedlog_core::event::Event;

use super::Ghost;
use crate::{disk::Disk, history::Place, time::SimTime};

impl Ghost {
    pub(super) fn see_replica_event(&mut self, at: SimTime, node: usize, event: &Event) {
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
            Event::PartitionOffline { .. } => {
                known.offline.insert(node);
                // Like an unclean restart, this ends its eligibility.
                known.eligible.doubt(node);
                known.eligible.restart(node);
            }
            Event::ReplicaSetAside { .. } => self.lose_replica(at, node, place),
            _ if known.promise.copies > 1 && known.damaged.contains(&node) => {
                known.reopened.insert(node);
            }
            _ => {}
        }
    }

    pub(crate) fn is_corrupt_on(&self, node: usize, place: Place) -> bool {
        self.known[place.0].damaged.contains(&node)
    }

    /// A corrupt replica counts as lost as a whole, because a repair discards all of it.
    pub(super) fn lose_replica(&mut self, at: SimTime, node: usize, place: Place) {
        let known = &mut self.known[place.0];
        known.reopened.remove(&node);
        let end = known.copies.copies().get(&node).map_or(0, |copy| copy.end);
        if known.promise.copies > 1 && end > 0 {
            known.lose(at, node, (0, end), true);
        }
    }

    /// Checks a replica at its first append after it reopened; returns whether that ends its exemption.
    pub(crate) fn see_refetch(&mut self, node: usize, place: Place, disk: &Disk) -> bool {
        let known = &mut self.known[place.0];
        if !known.reopened.remove(&node) {
            return false;
        }
        let directory = self.places.folder(place);
        let segments = disk.segments(&directory);
        let is_intact = |id: &_| {
            disk.batches(*id).last().map_or(0, |mark| mark.end)
                == disk.content(*id).map_or(0, |(bytes, _)| bytes.len())
        };
        let mut batches = segments.iter().flat_map(|id| disk.batches(*id));
        let end = batches.try_fold(known.start, |next, mark| {
            (mark.base <= next).then_some(next.max(mark.last + 1))
        });
        if end.is_none() || !segments.iter().all(is_intact) {
            return false;
        }
        known.damaged.remove(&node);
        known.losses.bound(node, known.deletion.end);
        self.health
            .of_mut(node)
            .corrupted
            .retain(|path| path.split('/').next() != Some(&directory));
        true
    }
}
