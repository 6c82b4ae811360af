//! All that is known of one partition.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{config::OverrideMap, ids::Epoch};

use super::{
    Ghost,
    copies::Copies,
    deletion::Deletion,
    eligible::{Eligible, Ruling},
    promise::{Loss, Losses, Promise},
    settings::Settings,
};
use crate::{
    batch::SeenRecord,
    history::{Acks, Note},
    node::{PartitionProbe, Probe},
    order::Order,
    places,
    time::SimTime,
};

/// A leader that was elected though it may miss records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UncleanElection {
    /// Who, by its place in the cluster.
    pub leader: Option<usize>,
    /// Whether it might be.
    pub ruling: Ruling,
}

/// What is known of one partition.
#[derive(Clone, Debug)]
pub(super) struct Known {
    /// What was promised when the topic was created.
    pub(super) at_first: Promise,
    /// The least that is promised now.
    pub(super) promise: Promise,
    pub(super) settings: Settings,
    pub(super) losses: Losses,
    pub(super) deletion: Deletion,
    pub(super) copies: Copies,
    pub(super) eligible: Eligible,
    /// Unclean elections that operators asked for and that may still happen.
    pub(super) asked: u32,
    /// Leaders that were elected though they may miss records, by epoch.
    pub(super) unclean: BTreeMap<Epoch, UncleanElection>,
    /// The highest log start of any replica, as far as `deletion` allows it.
    pub(super) start: i64,
    /// Nodes on which bytes went bad.
    pub(super) damaged: BTreeSet<usize>,
    /// The only replica reopened after corruption; its segments are checked at the next append.
    pub(super) may_be_repaired: bool,
    /// The same for the replicas of a replicated partition.
    pub(super) reopened: BTreeSet<usize>,
    /// Nodes on which bytes went bad since the log last opened.
    pub(super) unseen: BTreeSet<usize>,
    /// The synced mark that the next opening of a log with such bytes finds, by node.
    pub(super) mark: BTreeMap<usize, i64>,
    /// When the only copy opened with such bytes, and from where on damage could pass for a torn tail then.
    pub(super) past_mark: Vec<(SimTime, i64)>,
    /// The same of the last opening on each node, if there were such bytes.
    pub(super) opened_past: BTreeMap<usize, i64>,
    /// Nodes that cannot serve it.
    pub(super) offline: BTreeSet<usize>,
    pub(super) read: BTreeMap<i64, SeenRecord>,
    pub(super) drained: Option<(i64, i64)>,
    pub(super) unreadable: Option<i16>,
}

impl Known {
    pub(super) fn new(promise: Promise) -> Self {
        Self {
            at_first: promise,
            promise,
            settings: Settings::new(promise),
            losses: Losses::default(),
            deletion: Deletion::default(),
            copies: Copies::default(),
            eligible: Eligible::default(),
            asked: 0,
            unclean: BTreeMap::new(),
            start: 0,
            damaged: BTreeSet::new(),
            may_be_repaired: false,
            reopened: BTreeSet::new(),
            unseen: BTreeSet::new(),
            mark: BTreeMap::new(),
            past_mark: Vec::new(),
            opened_past: BTreeMap::new(),
            offline: BTreeSet::new(),
            read: BTreeMap::new(),
            drained: None,
            unreadable: None,
        }
    }

    /// An operator asks for an unclean election, again perhaps, or hears that there is none. A request that is never answered may still be
    /// served, and an election may be known to none of those who run by the time at which the operator hears of it.
    pub(super) fn order(&mut self, is_declined: bool) {
        if is_declined {
            self.asked = self.asked.saturating_sub(1);
        } else {
            self.asked += 1;
        }
    }

    /// The topic has these configs from an end of the metadata log on.
    pub(super) fn configure(&mut self, configs: &OverrideMap, end: i64) {
        self.settings.change(self.at_first, configs, end);
        self.promise.min_isr = self.promise.min_isr.min(self.settings.newest_min_isr());
        self.promise.durable &= self.settings.keeps_rule();
        self.promise.unclean = self.settings.allows_unclean();
    }

    /// A node shows its copy.
    pub(super) fn hear(&mut self, at: SimTime, node: usize, probe: &Probe, copy: &PartitionProbe) {
        let committed = probe.committed_metadata;
        if !self.settings.keeps_rule() {
            self.settings.hear(at, node, committed);
        }
        // All that is committed by now is on every replica in sync, and what follows has as many copies as this leader wants.
        if copy.leads && self.copies.newest() == Some(copy.leader_epoch) {
            let (least, _) = self.settings.min_isr(committed);
            let surely = least.min(copy.isr.len());
            self.promise.min_isr = self.promise.min_isr.max(surely);
        }
    }

    /// Whether an answer of a node that left at a time rests on synced copies alone.
    pub(super) fn rests_on_disks(&self, node: Option<usize>, left: SimTime, acks: Acks) -> bool {
        if self.settings.keeps_rule() {
            return self.promise.durable;
        }
        let since = node.and_then(|node| self.settings.flushes_since(node));
        let (Some(node), Some(since)) = (node, since) else {
            return false;
        };
        let began = if acks == Acks::All && self.promise.copies > 1 {
            self.copies.led_since(node, left)
        } else {
            Some(left)
        };
        began.is_some_and(|began| began > since)
    }

    /// Whether all in-sync replicas count only what is flushed, as far as the newest leader is concerned.
    pub(super) fn counts_flushed(&self) -> bool {
        if self.settings.keeps_rule() {
            return self.promise.durable;
        }
        self.copies.leader().is_some_and(|leader| {
            let since = self.settings.flushes_since(leader);
            let began = self.copies.led_since(leader, SimTime::NEVER);
            since.is_some() && began > since
        })
    }

    /// A node lost what it had of some offsets.
    pub(super) fn lose(&mut self, at: SimTime, node: usize, range: (i64, i64), by_disk: bool) {
        self.copies.cut(node, range.0);
        let from = self.losses.lose(self.promise, at, node, range, by_disk);
        if let Some(from) = from {
            self.copies.forget(from);
        }
    }

    /// Returns what was lost with leave of that which somebody vouched for at a time, in a leader epoch if that is known.
    ///
    /// An unclean election takes what was vouched for in older epochs, and a leader that has not heard of it goes on for a while.
    pub(super) fn losses_of(
        &self,
        vouched: SimTime,
        epoch: Option<Epoch>,
    ) -> impl Iterator<Item = &Loss> {
        let all = self.losses.since(SimTime::START);
        all.filter(move |loss| match (loss.elected(), epoch) {
            (Some(elected), Some(epoch)) => epoch < elected,
            (Some(elected), None) => {
                loss.at >= vouched || self.copies.was_led_before(elected, vouched)
            }
            (None, _) => loss.at >= vouched,
        })
    }

    /// A leader was elected that may miss records.
    pub(super) fn elect_uncleanly(&mut self, at: SimTime, leader: Option<usize>, epoch: Epoch) {
        let ruling = leader.map_or(Ruling::NotEligible, |leader| {
            self.eligible.judge(leader, epoch)
        });
        let last = leader.filter(|_| ruling == Ruling::Allowed);
        if let Some(leader) = leader {
            self.eligible.begin_anew(leader, epoch);
        }
        // Who may lead anyway needs no operator.
        let is_ordered = !self.promise.unclean && ruling != Ruling::Allowed && self.asked > 0;
        let (ruling, from) = if self.promise.unclean || is_ordered {
            if is_ordered {
                self.asked -= 1;
            }
            // What the elected one has stays, and nothing else.
            let copy = leader.and_then(|leader| self.copies.copies().get(&leader));
            let from = copy.map_or(0, |copy| copy.holds);
            self.losses.elect_uncleanly(at, leader, (epoch, from));
            self.copies.begin_anew(epoch);
            (Ruling::Allowed, Some(from))
        } else {
            let from = last.and_then(|last| self.losses.give_up(self.promise, at, (last, epoch)));
            (ruling, from)
        };
        self.unclean
            .insert(epoch, UncleanElection { leader, ruling });
        if let Some(from) = from {
            self.copies.forget(from);
        }
    }
}

impl Ghost {
    /// An operator asks for an unclean election, or hears that there is none.
    pub(super) fn hear_order(&mut self, note: &Note) {
        let (place, order, is_declined) = match note {
            Note::Ordered { place, order } => (*place, order, false),
            Note::Declined { place, order, .. } => (*place, order, true),
            _ => return,
        };
        if !matches!(order, Order::ElectUncleanly { .. }) {
            return;
        }
        // Orders go by name: one that is under way when a topic is created anew may come to either.
        let named = places::real(self.places.partition(place));
        for other in self.places.all() {
            if places::real(self.places.partition(other)) == named {
                self.known[other.0].order(is_declined);
            }
        }
    }
}
