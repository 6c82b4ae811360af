//! Tracks a partition's guarantees across topic config changes.
//!
//! | config | guarantee |
//! | --- | --- |
//! | `min.insync.replicas` | A commit needs as many replicas as the value known to the leader. A higher value covers earlier records once the leader knows it and the ISR is that large. |
//! | `flush.messages` | An acks=1 write is fsynced if it begins after the leader has applied the change. An acks=-1 write is fsynced from the next leader epoch on, when every follower has applied it too. |
//! | `unclean.leader.election.enable` | A leader that lacks records is elected only while this is set. |

use std::collections::BTreeMap;

use seedlog_core::config::OverrideMap;

use super::{Guarantee, setting::Setting};
use crate::time::SimTime;

#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) replication_factor: usize,
    min_isr: Setting<usize>,
    /// Whether replicas fsync before they acknowledge.
    durable: Setting<bool>,
    unclean: Setting<bool>,
    /// Since when each node is known to use the `durable` flush policy.
    flushes: BTreeMap<usize, SimTime>,
}

impl Settings {
    pub(super) fn new(guarantee: Guarantee) -> Self {
        Self {
            replication_factor: guarantee.replication_factor,
            min_isr: Setting::new(guarantee.min_isr),
            durable: Setting::new(guarantee.durable),
            unclean: Setting::new(guarantee.unclean),
            flushes: BTreeMap::new(),
        }
    }

    /// Applies topic configs at metadata offset `end`. Absent configs take their initial values.
    pub(super) fn change(&mut self, at_first: Guarantee, configs: &OverrideMap, end: i64) {
        let value = |name| configs.get(name).map(String::as_str);
        let min_isr = value("min.insync.replicas").and_then(|value| value.parse().ok());
        // Min ISR is capped at the replication factor.
        let min_isr = min_isr.map_or(at_first.min_isr, |value: usize| {
            value.clamp(1, self.replication_factor)
        });
        self.min_isr.change(min_isr, end);
        let durable = value("flush.messages").map_or(at_first.durable, |value| value == "1");
        self.durable.change(durable, end);
        let unclean = value("unclean.leader.election.enable");
        let unclean = unclean.map_or(at_first.unclean, |value| value == "true");
        self.unclean.change(unclean, end);
    }

    /// Returns the lowest and highest min ISR that may apply at metadata offset `committed`.
    pub(super) fn min_isr(&self, committed: i64) -> (usize, usize) {
        let (least, most) = (
            self.min_isr.possible(committed).min(),
            self.min_isr.possible(committed).max(),
        );
        (least.unwrap_or(1), most.unwrap_or(self.replication_factor))
    }

    pub(super) fn newest_min_isr(&self) -> usize {
        self.min_isr.newest()
    }

    pub(super) fn allows_unclean(&self) -> bool {
        self.unclean.newest()
    }

    /// Returns whether the flush policy never changed.
    pub(super) const fn has_fixed_flush_policy(&self) -> bool {
        !self.durable.has_moved()
    }

    /// Records that a node has reached metadata offset `committed`.
    pub(super) fn see_progress(&mut self, at: SimTime, node: usize, committed: i64) {
        if self.durable.is_surely(true, committed) {
            self.flushes.entry(node).or_insert(at);
        } else {
            self.flushes.remove(&node);
        }
    }

    pub(super) fn flushes_since(&self, node: usize) -> Option<SimTime> {
        self.flushes.get(&node).copied()
    }
}
