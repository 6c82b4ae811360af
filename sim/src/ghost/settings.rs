//! What the settings of a partition's topic promise, while operators change them.
//!
//! | setting | what is promised |
//! | --- | --- |
//! | `min.insync.replicas` | A record has as many copies when it is committed as the leader knows to be wanted, and no fewer once so many are in sync under a leader that knows of more. |
//! | `flush.messages` | A write with acks=1 is fsynced if it begins after the leader has heard of the change, one with acks=-1 from the next leader epoch on: only then every follower has heard of it too. |
//! | `unclean.leader.election.enable` | A leader that misses records is elected only while this is allowed. |

use std::collections::BTreeMap;

use seedlog_core::config::OverrideMap;

use super::{Promise, setting::Setting};
use crate::time::SimTime;

/// See the module.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) copies: usize,
    min_isr: Setting<usize>,
    /// Whether a copy counts only when it is flushed.
    durable: Setting<bool>,
    unclean: Setting<bool>,
    /// Since when each node surely counts nothing that is not flushed, if it does.
    flushes: BTreeMap<usize, SimTime>,
}

impl Settings {
    pub(super) fn new(promise: Promise) -> Self {
        Self {
            copies: promise.copies,
            min_isr: Setting::new(promise.min_isr),
            durable: Setting::new(promise.durable),
            unclean: Setting::new(promise.unclean),
            flushes: BTreeMap::new(),
        }
    }

    /// The topic's configs are these from an end of the metadata log on; what they do not name is as it was at first.
    pub(super) fn change(&mut self, at_first: Promise, configs: &OverrideMap, end: i64) {
        let value = |name| configs.get(name).map(String::as_str);
        let min_isr = value("min.insync.replicas").and_then(|value| value.parse().ok());
        // More than there are copies cannot be wanted.
        let min_isr = min_isr.map_or(at_first.min_isr, |value: usize| value.clamp(1, self.copies));
        self.min_isr.change(min_isr, end);
        let durable = value("flush.messages").map_or(at_first.durable, |value| value == "1");
        self.durable.change(durable, end);
        let unclean = value("unclean.leader.election.enable");
        let unclean = unclean.map_or(at_first.unclean, |value| value == "true");
        self.unclean.change(unclean, end);
    }

    /// Returns the least and the most in-sync replicas that a node may want that knows the metadata log up to an end.
    pub(super) fn min_isr(&self, committed: i64) -> (usize, usize) {
        let (least, most) = (
            self.min_isr.possible(committed).min(),
            self.min_isr.possible(committed).max(),
        );
        (least.unwrap_or(1), most.unwrap_or(self.copies))
    }

    /// Returns how many in-sync replicas the controller wants by now.
    pub(super) fn newest_min_isr(&self) -> usize {
        self.min_isr.newest()
    }

    /// Returns whether a leader may be elected by now that misses records.
    pub(super) fn allows_unclean(&self) -> bool {
        self.unclean.newest()
    }

    /// Returns whether the flush rule was always the same.
    pub(super) const fn keeps_rule(&self) -> bool {
        !self.durable.has_moved()
    }

    /// A node knows the metadata log up to an end.
    pub(super) fn hear(&mut self, at: SimTime, node: usize, committed: i64) {
        if self.durable.is_surely(true, committed) {
            self.flushes.entry(node).or_insert(at);
        } else {
            self.flushes.remove(&node);
        }
    }

    /// Returns since when a node surely counts nothing that is not flushed, if it does.
    pub(super) fn flushes_since(&self, node: usize) -> Option<SimTime> {
        self.flushes.get(&node).copied()
    }
}
