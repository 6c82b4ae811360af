//! Carries the changes of mirror topics to the controller, and reports the committed ones.

use super::{Cluster, ClusterEvent, controller_requests::Purpose};
use crate::{
    controller::{AnyRequest, decide::mirrors::Proposal, records::Record},
    protocol::{linking::attach, messages::AssignReplicasToDirsRequestData},
    time::Instant,
};

const TIMEOUT_MS: u64 = 5_000;

pub(crate) fn is_proposing(cluster: &Cluster) -> bool {
    cluster
        .controller_requests
        .has(|purpose| matches!(purpose, Purpose::Mirrors))
}

pub(crate) fn propose(cluster: &mut Cluster, now: Instant, proposals: &[Proposal]) {
    let request = AnyRequest::AssignReplicasToDirs(AssignReplicasToDirsRequestData {
        broker_id: cluster.node_id.0,
        broker_epoch: cluster.broker_epoch().unwrap_or(-1),
        _unknown_tagged_fields: attach(&proposals),
        ..Default::default()
    });
    cluster
        .controller_requests
        .add(now, request, Purpose::Mirrors, TIMEOUT_MS);
}

pub(super) fn report(cluster: &mut Cluster, records: &[Record]) {
    cluster
        .events
        .extend(records.iter().filter_map(|record| match record {
            Record::MirrorTopic(it) => Some(ClusterEvent::Mirror(it.topic_id, None)),
            Record::MirrorPartition(it) => {
                Some(ClusterEvent::Mirror(it.topic_id, Some(it.partition_id)))
            }
            _ => None,
        }));
}
