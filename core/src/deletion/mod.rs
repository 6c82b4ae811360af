//! The facts and bounds of a deletion, which the cluster agrees on. Logs, coordinators and tiered storage pick what to delete within them.
//!
//! | question | decided by | evidence |
//! | --- | --- | --- |
//! | How long is state kept? | [`Defaults`] | the topic's config, or the default of all brokers that keeps most |
//! | What time is it? | [`Clock`] | this node's clock, and those of a majority of all nodes |
//! | How far may a replica delete? | [`retention_end`], [`local_step`] | its leader's log start, and the committed manifest |
//! | Is a range in the store? | [`Proof`] | the objects, read back by the replica that deletes it |
//! | May this broker change the store? | [`Ownership`] | the cluster's claim and its brokers' markers in that store |
//! | Is an object garbage? | [`is_garbage`] | the committed manifest |

mod clock;
mod defaults;
mod ownership;
mod proof;
mod ranges;
#[cfg(test)]
mod tests;

pub(crate) use self::{
    clock::{Clock, without_jump},
    defaults::{Defaults, longer_retention, retention_defaults},
    ownership::{Ownership, Permission, RESTORED, Standing, TAKEOVER},
    proof::{Depth, Proof, Verdict},
    ranges::{LocalStep, expired_segments, expiry_ms, is_garbage, local_step, retention_end},
};
use crate::{
    config::{Layers, StaticConfig},
    ids::NodeId,
    planted::PlantedSet,
    protocol::health::Condition,
    time::Instant,
};

/// How long after its start a node waits for the defaults that are relayed below feature level 6: enough for all brokers to start, with bounded disk use.
const UPGRADE_MS: u64 = 3_600_000;

/// A node's part in the agreement on settings and time.
#[derive(Debug)]
pub(crate) struct Agreement {
    pub(crate) clock: Clock,
    pub(crate) defaults: Defaults,
}

impl Agreement {
    pub(crate) fn new(node_id: NodeId, fixed: &StaticConfig, planted: PlantedSet) -> Self {
        let none = Default::default();
        Self {
            clock: Clock::new(node_id, &Layers::new(fixed, &none, &none), planted),
            defaults: Defaults::new(node_id, fixed),
        }
    }

    /// Returns whether nothing may expire by a default yet.
    pub(crate) fn awaits_defaults(&self, now: Instant) -> bool {
        !self.defaults.is_complete() && now < self.clock.started_at().plus_millis(UPGRADE_MS)
    }

    /// Describes the defaults and the clocks in which the nodes differ.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        [self.defaults.conditions(), &self.clock.conditions()].concat()
    }
}
