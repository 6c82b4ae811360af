//! Passes evidence of failed processes and replicas to the quorum and the controller.

use super::{Cluster, Purpose, raft_context};
use crate::{
    controller::{AnyRequest, Evidence},
    ids::NodeId,
    protocol::messages::AssignReplicasToDirsRequestData,
    raft::EarlyElection,
    storage::StorageQueue,
    time::Now,
};

const REPORT_TIMEOUT_MS: u64 = 5_000;

impl Cluster {
    pub(crate) fn is_active_controller(&self) -> bool {
        self.controller.leading_epoch().is_some()
    }

    pub(crate) fn on_broker_failure(
        &mut self,
        now: Now,
        broker: NodeId,
        epoch: i64,
        evidence: Evidence,
    ) {
        self.controller
            .on_broker_failure(now.instant, broker, epoch, evidence);
    }

    pub(crate) fn act_on(
        &mut self,
        now: Now,
        storage: &mut StorageQueue,
        suspicion: EarlyElection,
    ) -> Option<EarlyElection> {
        self.raft
            .act_on(&mut raft_context(self.planted, now, storage), suspicion)
    }

    /// Reports offline or recovered replicas; [`ClusterEvent::ReplicasReported`](super::ClusterEvent::ReplicasReported) follows.
    pub(crate) fn report_replicas(&mut self, now: Now, request: AssignReplicasToDirsRequestData) {
        let request = AnyRequest::AssignReplicasToDirs(request);
        self.controller_requests.add(
            now.instant,
            request,
            Purpose::ReplicaReport,
            REPORT_TIMEOUT_MS,
        );
    }
}
