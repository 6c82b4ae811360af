//! Polls the broker's state machines after a call, until none has work.
//!
//! Most calls concern only the data plane: the frontend and the partitions. Polling the idle control plane (the cluster, the
//! failure detector and the coordinators) would add its cache misses to every Produce, so it is skipped until it gets work.

use super::{Broker, Call, RAFT, Stage, outbound::Outbound};
use crate::{
    cluster::{Cluster, Tracked},
    protocol::Listener,
    storage::Completion,
};

/// The machines to which a call can give work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reach {
    /// The frontend, and only by letting a request start.
    Frontend,
    /// The frontend and the partitions, and the control plane only in the ways that [`Broker::has_control_work`] detects.
    DataPlane,
    Everything,
}

impl Reach {
    pub(super) fn of(call: &Call, outbound: &Outbound) -> Self {
        let is_data = |completion: &Completion| completion.id.owner != RAFT;
        match call {
            Call::Sent { .. } => Self::Frontend,
            Call::Frame { connection, .. } | Call::CheckedFrame { connection, .. }
                if !connection.is_dialled() || outbound.is_replication(*connection) =>
            {
                Self::DataPlane
            }
            Call::Storage(completion) if is_data(completion) => Self::DataPlane,
            Call::StorageMany(completions) if completions.iter().all(is_data) => Self::DataPlane,
            Call::Store { .. } => Self::DataPlane,
            _ => Self::Everything,
        }
    }
}

impl Broker {
    pub(super) fn settle(&mut self, reach: Reach) {
        if reach == Reach::Frontend && !self.has_runnable_request() && !self.has_control_work() {
            return;
        }
        let (is_data_plane, mut was_busy) = (reach != Reach::Everything, false);
        while self.poll_once(!is_data_plane || self.has_control_work())
            && !matches!(self.stage, Stage::Failed)
        {
            was_busy = true;
        }
        if matches!(self.stage, Stage::Failed) {
            return;
        }
        // Polling dirties the cluster, so the control plane is polled until a call leaves every machine idle.
        if is_data_plane
            && !was_busy
            && let Some(cluster) = &mut self.cluster
        {
            cluster.mark_clean(Cluster::deadline);
        }
        let (replicas, mut env) = self.replicas();
        replicas.end_turn(&mut env);
        self.report_log_dir();
        self.step_stopping();
    }

    /// Returns whether any machine had work.
    fn poll_once(&mut self, polls_control: bool) -> bool {
        let mut busy = polls_control && self.settle_peers();
        // Before metadata changes: a log's directory was matched against the current topics.
        busy |= self.settle_partitions();
        if polls_control || (busy && self.has_control_work()) {
            busy |= self.maybe_request_shutdown();
            busy |= self.settle_cluster();
            busy |= self.settle_stored_access();
            busy |= self.settle_liveness();
        }
        busy |= self.outbound.has_work() && self.settle_outbound();
        busy |= self.settle_partitions();
        busy |= self.replicas.has_actions() && self.settle_replica_actions();
        busy |= self.settle_repairs();
        // After the partitions, or a fetch would carry an outdated offset.
        busy |= self.settle_replication();
        busy |= self.run_requests();
        busy |= self.settle_tiering();
        busy |= self.settle_mirrors();
        if polls_control || (busy && self.has_control_work()) {
            busy |= self.settle_coordinator();
        }
        busy
    }

    fn has_runnable_request(&self) -> bool {
        self.frontend.is_runnable(Listener::Broker)
            || self.frontend.is_runnable(Listener::Controller)
    }

    fn has_control_work(&self) -> bool {
        !matches!(self.stage, Stage::Running)
            || self.is_withdrawn
            || self.cluster.as_ref().is_none_or(Tracked::is_dirty)
            || self.frontend.has_control_work()
            || self.coordinators.has_dirty_shards()
            || self.outbound.mirrors.has_calls()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        broker::tests::single::{CLIENT, Disk, Host, produce_request},
        protocol::encode_request,
    };

    #[test]
    fn produce_skips_the_control_plane_and_other_requests_still_reach_it() {
        let mut host = Host::start(Disk::default(), 1, &[]);
        host.create("orders");
        assert_eq!(host.produce("orders", 1, &["a"]), (0, 0));
        let request = produce_request("orders", 0, &["b"]);
        let bytes = encode_request(9, 0, "test", &request).unwrap().slice(4..);
        let connection = CLIENT;
        host.broker
            .call(host.now, Call::Frame { connection, bytes });
        assert!(!host.broker.has_control_work());
        // The host passes no timeout here.
        host.create("payments");
        assert_eq!(host.produce("payments", 1, &["c"]), (0, 0));
        assert_eq!(host.end_offset("orders"), 2);
    }
}
