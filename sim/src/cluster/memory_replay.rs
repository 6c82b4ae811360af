//! MemoryReplay: at random moments, a node's memory equals what a restart would load from its disk.
//!
//! [`seedlog_core::replay_check`] lists what is compared, and what may differ.

use std::collections::BTreeMap;

use super::Cluster;
use crate::{guard::guard, random::Stream, time::SimTime};

const NAME: &str = "MemoryReplay";
/// The time between two comparisons on one node. A comparison reads whole logs, so the pauses grow with the run.
const PAUSE_MS_MIN: u64 = 1_000;
const PAUSE_MS_MAX: u64 = 20_000;

#[derive(Debug)]
pub(super) struct MemoryReplay {
    /// Its own, so that the check changes no run.
    stream: Stream,
    due: BTreeMap<usize, SimTime>,
}

impl MemoryReplay {
    pub(super) const fn new(stream: Stream) -> Self {
        Self {
            stream,
            due: BTreeMap::new(),
        }
    }
}

impl Cluster {
    /// Call this at the end of a node's step.
    pub(super) fn compare_with_replay(&mut self, node: usize) {
        let now = self.now();
        let MemoryReplay { stream, due } = &mut self.memory_replay;
        let due = due.entry(node).or_default();
        if now < *due {
            return;
        }
        *due =
            now.plus_millis(stream.magnitude(PAUSE_MS_MIN..=PAUSE_MS_MAX) + now.as_millis() / 20);
        self.compare_producers(node);
        if !self.checkers.is_checking(NAME) || !self.has_sound_disk(node) {
            return;
        }

        let host = &mut self.hosts[node];
        let Some(machine) = host.machine.as_mut() else {
            return;
        };
        let mut view = host.device.disk.read_only();
        let comparisons = match guard(|| machine.compare_with_replay(&mut |op| view.perform(&op))) {
            Ok(comparisons) => comparisons,
            Err(message) => return self.panicked(node, &message),
        };

        for comparison in comparisons {
            *self.tally.events.entry("compared-with-replay").or_default() += 1;
            if let Some(difference) = comparison.difference {
                let seen = format!("broker {}, {}: {difference}", node + 1, comparison.machine);
                return self.fail(NAME, "a node's memory equals a replay of its disk", seen);
            }
        }
    }

    /// Whether the disk still has what the node wrote: no fault has corrupted it, lied to it or dropped its dirty pages.
    pub(super) fn has_sound_disk(&self, node: usize) -> bool {
        let model = self.checkers.model();
        model.health.of(node).corrupted.is_empty()
            && !model.has_lied(node)
            && !model.has_lost_dirty_pages(node)
    }
}
