//! The test kit's hooks into a cluster. The kit ends its faults and writes their trace lines itself.

use std::collections::BTreeSet;

use seedlog_core::ids::TopicPartition;

use super::{ClientId, Cluster, inject::Effect};
use crate::{
    client::ClientInput,
    disk::Disk,
    node::NodeFactory,
    plan::{Fault, node_index},
    run::{self, Watch},
    scenario::Scenario,
    time::SimTime,
    trace::{Item, Step, StepKind},
};

impl Cluster {
    pub(crate) fn next_event_at(&self) -> SimTime {
        self.engine.peek_time().unwrap_or(SimTime::NEVER)
    }

    /// Takes the outputs and the deadline of a client that changed outside an input.
    pub fn poll_client(&mut self, client: ClientId) {
        self.feed_client(client.0, ClientInput::Rest(0));
    }

    pub(crate) fn record_step(&mut self, kind: StepKind, actor: &str, text: String) {
        self.engine.fold_bytes(text.as_bytes());
        let actor = actor.to_owned();
        self.trace.push_entry(self.now(), self.steps(), || {
            Item::Step(Step { kind, actor, text })
        });
    }

    pub(crate) fn fail(&mut self, checker: &'static str, guarantee: &str, observed: String) {
        let moment = self.moment();
        self.checkers
            .verdict(checker, moment)
            .fail(guarantee, observed);
    }

    /// Injects a fault. A node that it stops stays down until [`Self::start_node`].
    pub(crate) fn apply(&mut self, fault: &Fault) {
        if let Fault::Crash { node, .. } | Fault::PowerLoss { node, .. } = fault {
            self.hosts[node_index(*node)].returning = true;
        }
        let is_effective = matches!(self.inject(fault), Effect::Now);
        let tally = self.tally.fault(fault.kind());
        tally.fired += 1;
        tally.effective += u64::from(is_effective);
    }

    pub fn is_node_running(&self, node: usize) -> bool {
        self.hosts[node].is_running()
    }

    pub fn start_node(&mut self, node: usize) {
        self.start(node);
    }

    /// No checker learns of a change that is made through this.
    pub fn disk_mut(&mut self, node: usize) -> &mut Disk {
        &mut self.hosts[node].device.disk
    }

    pub(crate) fn end_faults(&mut self) {
        for node in 0..self.hosts.len() {
            if !self.hosts[node].is_absent {
                self.start(node);
            }
        }
        self.heal();
        let health = &mut self.checkers.model_mut().health;
        health.end_faults(self.engine.now());
    }

    /// Returns the partitions of the scenario and those that a running broker knows.
    pub(crate) fn known_partitions(&self) -> BTreeSet<TopicPartition> {
        let partition_table = self.checkers.model().partition_table();
        let probes = (0..self.hosts.len()).filter_map(|node| self.probe_of(node));
        let assigned = probes
            .flat_map(|probe| probe.assigned)
            .map(|assigned| assigned.partition);
        partition_table
            .all()
            .map(|partition_ref| partition_table.partition(partition_ref).clone())
            .chain(assigned)
            .collect()
    }
}

impl Scenario {
    /// As [`Self::cluster`], for a test that has its own oracle.
    #[must_use]
    pub fn cluster_without_checkers(&self, seed: u64, factory: &NodeFactory) -> Cluster {
        let watch = Watch {
            checkers: false,
            trace_lines: 0,
            ..Watch::default()
        };
        run::start_cluster(self, seed, factory, &watch)
    }
}
