//! How the nodes of a scenario find their quorum.

use std::ops::Range;

use seedlog_core::{
    broker::{Listener, Voter},
    protocol::Listener as Kind,
};

use super::{CONTROLLER_PORT, Scenario, host_name, node_id};
use crate::plan::Fault;

pub(crate) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";
const DEDICATED_CONTROLLERS: usize = 3;

impl Scenario {
    /// Replaces the voter list with bootstrap servers: the first node bootstraps the cluster, and the others add themselves as
    /// voters. Call it after [`Self::brokers`].
    #[must_use]
    pub fn auto_joining_voters(self) -> Self {
        let servers: Vec<String> = (0..self.voters())
            .map(|node| format!("{}:{CONTROLLER_PORT}", host_name(node)))
            .collect();
        self.property(BOOTSTRAP_SERVERS, &servers.join(","))
            .property("controller.quorum.auto.join.enable", "true")
    }

    /// Keeps only about `bytes` of the metadata log, so that a node that falls behind must fetch a snapshot, in several chunks.
    #[must_use]
    pub fn short_metadata_log(self, bytes: u64) -> Self {
        self.property(
            "metadata.log.max.record.bytes.between.snapshots",
            &bytes.to_string(),
        )
        .property("metadata.max.retention.bytes", "0")
        .property("metadata.log.segment.ms", "5000")
        .property("controller.quorum.fetch.snapshot.max.bytes", "700")
    }

    pub(crate) fn has_dedicated_controllers(&self) -> bool {
        let mut faults = self.plan.faults.iter();
        faults.any(|fault| fault.what == Fault::DedicatedControllers)
    }

    pub(crate) fn voter_nodes(&self) -> Range<usize> {
        if self.has_dedicated_controllers() {
            self.nodes()..self.nodes() + DEDICATED_CONTROLLERS
        } else {
            0..self.voters.unwrap_or(self.brokers).min(self.brokers)
        }
    }

    pub(crate) fn voters(&self) -> usize {
        self.voter_nodes().len()
    }

    /// Returns a node's `controller.quorum.voters`.
    pub(super) fn voter_list(&self, node: usize) -> Vec<Voter> {
        let voters = if self.properties.contains_key(BOOTSTRAP_SERVERS) {
            0..usize::from(node == 0)
        } else {
            self.voter_nodes()
        };
        voters
            .map(|node| Voter {
                node_id: node_id(node),
                host: host_name(node),
                port: CONTROLLER_PORT,
            })
            .collect()
    }
}

pub(super) fn controller_listener(node: usize) -> Listener {
    Listener {
        name: "CONTROLLER".to_owned(),
        advertised_host: host_name(node),
        advertised_port: CONTROLLER_PORT,
        kind: Kind::Controller,
    }
}
