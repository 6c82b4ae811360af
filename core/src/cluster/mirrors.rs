//! Carries the changes of mirror topics to the controller, and reports the committed ones.

use super::{Cluster, ClusterEvent, controller_requests::Purpose};
use crate::{
    controller::{AnyRequest, records::Record},
    protocol::{
        messages::AssignReplicasToDirsRequestData,
        private::{
            Carrier,
            linking::{MirrorProposals, Proposal},
        },
    },
    time::Instant,
};

const TIMEOUT_MS: u64 = 5_000;

impl Cluster {
    pub(crate) fn is_proposing_mirrors(&self) -> bool {
        self.controller_requests
            .has(|purpose| matches!(purpose, Purpose::Mirrors))
    }

    pub(crate) fn propose_mirrors(&mut self, now: Instant, proposals: &[Proposal]) {
        let request = AssignReplicasToDirsRequestData {
            broker_id: self.node_id.0,
            broker_epoch: self.broker_epoch().unwrap_or(-1),
            ..Default::default()
        }
        .with_payload(&MirrorProposals(proposals.to_vec()));
        let request = AnyRequest::AssignReplicasToDirs(request);
        self.controller_requests
            .add(now, request, Purpose::Mirrors, TIMEOUT_MS);
    }

    pub(super) fn report_mirrors(&mut self, records: &[Record]) {
        self.events
            .extend(records.iter().filter_map(|record| match record {
                Record::MirrorTopic(it) => Some(ClusterEvent::Mirror(it.topic_id, None)),
                Record::MirrorPartition(it) => {
                    Some(ClusterEvent::Mirror(it.topic_id, Some(it.partition_id)))
                }
                _ => None,
            }));
    }
}
