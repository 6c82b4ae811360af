//! Applies process and disk failures to the reference model, and records the resulting data loss.

use std::collections::BTreeSet;

use super::{LogView, ReferenceModel, holders::Since, safe_ends, view};
use crate::{
    checker::NodeChange, disk::Disk, flushed_offsets, history::Place, places, time::SimTime,
};

const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";

impl ReferenceModel {
    pub(super) fn changed(
        &mut self,
        at: SimTime,
        node: usize,
        change: &NodeChange<'_>,
        disk: &Disk,
    ) {
        self.health.see_change(at, node, change);
        self.quorum.see_change(node, change, disk);
        if change.ends_process() {
            self.end_process(at, node, disk);
        }
        match change {
            NodeChange::LostPower { before, .. } => {
                self.lose(at, node, before, disk, false);
                self.taken.remove(&node);
            }
            NodeChange::LostDirty { before } => {
                let lost = self.lose(at, node, before, disk, true);
                self.taken.entry(node).or_default().extend(lost);
            }
            NodeChange::Damaged(done) => {
                let directory = done.path.split('/').next().unwrap_or_default();
                for place in self.places.all() {
                    let is_own = self.places.folder(place) == directory;
                    if is_own && done.path.ends_with(".log") {
                        self.see_corruption(at, node, place, disk);
                    }
                }
            }
            NodeChange::Restored { before } => {
                for (place, from) in self.lose(at, node, before, disk, false) {
                    // The replica may end below the log start offset.
                    let end = safe_ends(disk, &self.places.folder(place)).written;
                    let known = &mut self.known[place.0];
                    let from = if end > 0 { from.min(end) } else { from };
                    known.lose(at, node, (from, known.end()), true);
                }
            }
            NodeChange::Wiped => self.wiped(at, node),
            NodeChange::Lied => {
                self.beyond.insert(node);
                self.lied.insert(node);
                let replicated = self.known.iter_mut().filter(|it| it.guarantee.copies > 1);
                replicated.for_each(|known| known.lose(at, node, (0, i64::MAX), true));
            }
            NodeChange::Started => self.started(node, disk),
            // A process appends after the hole until it sees the failed fsync. Those writes are lost too, up to the end of the
            // process.
            NodeChange::Crashed
            | NodeChange::Stopped
            | NodeChange::StopOverdue
            | NodeChange::GaveUp(_)
            | NodeChange::Panicked(_) => {
                for (place, from) in self.taken.remove(&node).unwrap_or_default() {
                    self.known[place.0].lose(at, node, (from, i64::MAX), false);
                }
            }
            NodeChange::LeftBehind => {
                self.left_behind.insert(node);
            }
            NodeChange::Ready => {
                // A wiped broker has registered again, so it is in no ISR and every check applies to it.
                if !self.is_quorum_exempt(node) {
                    self.beyond.remove(&node);
                }
            }
            NodeChange::StopAsked => {}
        }
        let is_unclean = change.ends_process() && disk.read_file(CLEAN_SHUTDOWN).is_none();
        if is_unclean || matches!(change, NodeChange::Restored { .. } | NodeChange::Damaged(_)) {
            for known in &mut self.known {
                known.holders.record(node, Since::Interrupted);
            }
        }
    }

    fn end_process(&mut self, at: SimTime, node: usize, disk: &Disk) {
        for place in self.places.all() {
            let is_own = self.places.is_own(place, disk);
            let safe = is_own.then(|| safe_ends(disk, &self.places.folder(place)));
            let copies = &mut self.known[place.0].replicas;
            copies.end_process(at, node, safe.unwrap_or_default());
        }
    }

    /// Records the loss of a disk's current contents. Later writes are unaffected.
    fn wiped(&mut self, at: SimTime, node: usize) {
        self.beyond.insert(node);

        for known in &mut self.known {
            known.holders.record(node, Since::Emptied);
            let replica = known.replicas.replicas().get(&node);
            let end = if known.guarantee.copies == 1 {
                i64::MAX
            } else {
                replica.map_or(0, |replica| replica.end)
            };
            if end > 0 {
                known.lose(at, node, (0, end), true);
            }
        }
    }

    fn started(&mut self, node: usize, disk: &Disk) {
        for place in self.places.all() {
            let known = &mut self.known[place.0];
            if !known.corrupted.contains(&node) && !self.lied.contains(&node) {
                known.offline.remove(&node);
                known.losses.bound(node, known.deletion.end);
            }
            if known.unseen.contains(&node) {
                let mark =
                    flushed_offsets::synced(disk, &places::real(self.places.partition(place)));
                known.flushed_offset.insert(node, mark);
            }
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
    ) -> Vec<(Place, i64)> {
        let after = view(&self.places, disk);
        let mut all = Vec::new();
        for (place, batches) in before {
            let left = after.get(place).map_or(&[][..], Vec::as_slice);
            let left: BTreeSet<u64> = left.iter().map(|mark| mark.digest).collect();
            let lost = batches.iter().find(|mark| !left.contains(&mark.digest));
            if let Some(lost) = lost {
                let known = &mut self.known[place.0];
                let is_only = known.guarantee.copies == 1;
                let end = batches.last().map_or(i64::MAX, |mark| mark.last + 1);
                let to = if goes_on || is_only { i64::MAX } else { end };
                known.lose(at, node, (lost.base, to), false);
                all.push((*place, lost.base));
            }
        }
        all
    }
}
