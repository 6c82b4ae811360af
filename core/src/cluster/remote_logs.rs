//! Carries the changes of remote logs to the controller, and reports the committed ones.

use super::{Cluster, ClusterEvent, controller_requests::Purpose};
use crate::{
    controller::{AnyRequest, decide::remote_logs::commit_request, records::Record},
    ids::{Epoch, Offset},
    time::Instant,
};

const TIMEOUT_MS: u64 = 5_000;

pub(crate) fn is_proposing(cluster: &Cluster) -> bool {
    cluster
        .controller_requests
        .has(|purpose| matches!(purpose, Purpose::RemoteLogs))
}

pub(crate) fn propose(cluster: &mut Cluster, now: Instant, changes: &[(Epoch, Record)]) {
    let request = commit_request(
        cluster.node_id,
        cluster.broker_epoch().unwrap_or(-1),
        changes,
    );
    cluster.controller_requests.add(
        now,
        AnyRequest::AssignReplicasToDirs(request),
        Purpose::RemoteLogs,
        TIMEOUT_MS,
    );
}

pub(super) fn report(cluster: &mut Cluster, records: &[Record]) {
    for record in records {
        if let Record::RemoteLog(it) = record {
            cluster
                .events
                .push_back(ClusterEvent::RemoteLog(it.topic_id, it.partition_id));
        }
    }
}

pub(crate) const fn committed_end(cluster: &Cluster) -> Offset {
    cluster.controller.committed_end()
}
