//! Health reports for which Kafka has no field. They travel as tagged fields, which Kafka and older releases ignore.
//!
//! The encoding is that of [`super::balancing`]. A later release may append fields.

use super::{
    balancing::{brokers, count, put_brokers, put_count, tagged, untagged},
    messages::{BrokerHeartbeatRequestData, DescribeQuorumResponseData},
};
use crate::ids::NodeId;

/// The problems that only the active controller knows, from its DescribeQuorum response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HealthReport {
    /// The brokers whose last heartbeat reported a stalled disk.
    pub stalled_disks: Vec<NodeId>,
    /// The partitions of internal topics that have fewer replicas than configured, although there are brokers for more.
    pub internal_partitions_to_grow: usize,
}

impl HealthReport {
    /// Leaves the response of a healthy cluster as Kafka's.
    pub(crate) fn attach(&self, response: &mut DescribeQuorumResponseData) {
        if *self != Self::default() {
            let mut data = Vec::new();
            put_brokers(&mut data, &self.stalled_disks);
            put_count(&mut data, self.internal_partitions_to_grow);
            response._unknown_tagged_fields = tagged(data);
        }
    }

    pub(crate) fn from_response(response: &DescribeQuorumResponseData) -> Option<Self> {
        let data = &mut untagged(&response._unknown_tagged_fields)?;
        Some(Self {
            stalled_disks: brokers(data)?,
            internal_partitions_to_grow: count(data)?,
        })
    }
}

/// Makes a heartbeat request fencing because of a stalled disk.
pub(crate) fn report_stalled_disk(request: &mut BrokerHeartbeatRequestData) {
    request.want_fence = true;
    request._unknown_tagged_fields = tagged(vec![1]);
}

pub(crate) fn reports_stalled_disk(request: &BrokerHeartbeatRequestData) -> bool {
    untagged(&request._unknown_tagged_fields).is_some_and(|data| data.first() == Some(&1))
}
