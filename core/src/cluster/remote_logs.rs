//! Carries the changes of remote logs to the controller, and reports the committed ones.

use super::{Cluster, ClusterEvent, controller_requests::Purpose};
use crate::{
    controller::{AnyRequest, decide::remote_logs::commit_request, records::Record},
    ids::{Epoch, Offset},
    time::Instant,
};

const TIMEOUT_MS: u64 = 5_000;

impl Cluster {
    pub(crate) fn is_proposing_remote_logs(&self) -> bool {
        self.controller_requests
            .has(|purpose| matches!(purpose, Purpose::RemoteLogs))
    }

    pub(crate) fn propose_remote_logs(&mut self, now: Instant, changes: &[(Epoch, Record)]) {
        let request = commit_request(self.node_id, self.broker_epoch().unwrap_or(-1), changes);
        self.controller_requests.add(
            now,
            AnyRequest::AssignReplicasToDirs(request),
            Purpose::RemoteLogs,
            TIMEOUT_MS,
        );
    }

    pub(super) fn report_remote_logs(&mut self, records: &[Record]) {
        for record in records {
            if let Record::RemoteLog(it) = record {
                self.events
                    .push_back(ClusterEvent::RemoteLog(it.topic_id, it.partition_id));
            }
        }
    }

    pub(crate) const fn committed_end(&self) -> Offset {
        self.controller.committed_end()
    }
}
