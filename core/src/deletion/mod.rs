//! Decides what may be deleted, from facts that the cluster agrees on. Logs, coordinators and tiered storage only carry it out.
//!
//! | question | decided by | evidence |
//! | --- | --- | --- |
//! | How long is state kept? | [`Defaults`] | the topic's config, or the default of all brokers that keeps most |
//! | What time is it? | [`Clock`] | the clocks of a majority of the voters |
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
    clock::{Clock, Members, without_jump},
    defaults::{Defaults, longer_retention, retention_defaults},
    ownership::{Ownership, RESTORED, Standing, TAKEOVER},
    proof::{Depth, Proof, Verdict},
    ranges::{LocalStep, expired_segments, expiry_ms, is_garbage, local_step, retention_end},
};
use crate::{
    config::{Layers, StaticConfig},
    event::Event,
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
    time::Instant,
};

/// How long after its start a node waits for the defaults of older releases: enough for a rolling upgrade, with bounded disk use.
const UPGRADE_MS: u64 = 3_600_000;

/// A node's part in the agreement on settings and time, and the conditions that it reports.
#[derive(Debug)]
pub(crate) struct Agreement {
    pub(crate) clock: Clock,
    pub(crate) defaults: Defaults,
    store: Vec<Condition>,
    followers: Vec<Condition>,
    dead_letters: Option<Condition>,
    links: Vec<Condition>,
    logged: Vec<Condition>,
}

impl Agreement {
    pub(crate) fn new(node_id: NodeId, fixed: &StaticConfig) -> Self {
        let none = Default::default();
        Self {
            clock: Clock::new(node_id, &Layers::new(fixed, &none, &none)),
            defaults: Defaults::new(node_id, fixed),
            store: Vec::new(),
            followers: Vec::new(),
            dead_letters: None,
            links: Vec::new(),
            logged: Vec::new(),
        }
    }

    /// Returns whether nothing may expire by a default yet.
    pub(crate) fn awaits_defaults(&self, now: Instant) -> bool {
        !self.defaults.is_complete() && now < self.clock.started_at().plus_millis(UPGRADE_MS)
    }

    pub(crate) fn set_store_conditions(&mut self, conditions: Vec<Condition>) {
        self.store = conditions;
    }

    pub(crate) fn set_follower_conditions(&mut self, conditions: Vec<Condition>) {
        self.followers = conditions;
    }

    pub(crate) fn set_dead_letter_condition(&mut self, condition: Option<Condition>) {
        self.dead_letters = condition;
    }

    pub(crate) fn set_link_conditions(&mut self, conditions: Vec<Condition>) {
        self.links = conditions;
    }

    /// Returns the conditions that only this broker knows, for its heartbeats.
    pub(crate) fn own_conditions(&self) -> Vec<Condition> {
        [
            &self.store[..],
            &self.followers,
            self.dead_letters.as_slice(),
            &self.links,
        ]
        .concat()
    }

    pub(crate) fn conditions(&self) -> Vec<Condition> {
        [
            self.defaults.conditions(),
            &self.clock.conditions(),
            &self.own_conditions(),
        ]
        .concat()
    }

    /// Returns the events for the conditions that have begun or ended since the last call.
    pub(crate) fn changes(&mut self) -> Vec<Event> {
        let mut current = self.conditions();
        // The store logs its own failures.
        current.retain(|it| it.kind != ConditionKind::StoreFailed);
        let has = |all: &[Condition], kind| all.iter().any(|it| it.kind == kind);
        let ended = ConditionKind::ALL
            .iter()
            .filter(|kind| has(&self.logged, **kind) && !has(&current, **kind))
            .map(|kind| Event::ConditionEnded(*kind));
        let begun = current.iter().filter(|it| !self.logged.contains(it));
        let events = begun
            .cloned()
            .map(Event::ConditionBegan)
            .chain(ended)
            .collect();
        self.logged = current;
        events
    }
}
