//! How the nodes of a scenario find their quorum.

use seedlog_core::broker::Voter;

use super::{CONTROLLER_PORT, Scenario, host_name, node_id};

pub(crate) const BOOTSTRAP_SERVERS: &str = "controller.quorum.bootstrap.servers";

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

    /// Returns a node's `controller.quorum.voters`.
    pub(super) fn voter_list(&self, node: usize) -> Vec<Voter> {
        let count = if self.properties.contains_key(BOOTSTRAP_SERVERS) {
            usize::from(node == 0)
        } else {
            self.voters()
        };
        (0..count)
            .map(|node| Voter {
                node_id: node_id(node),
                host: host_name(node),
                port: CONTROLLER_PORT,
            })
            .collect()
    }
}
