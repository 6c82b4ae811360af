//! Fetches the controller's requests to hand partitions over. They come with heartbeat responses, so a heartbeat is sent early
//! whenever some may be waiting.

use super::{Cluster, ClusterEvent};
use crate::{
    controller::{messages::BrokerHeartbeatResponseData, records::Record},
    ids::TopicIdPartition,
    protocol::private::{Carrier, HandoverRequests},
    time::Instant,
};

impl Cluster {
    /// The controller announces new requests with an empty change of a partition that this broker leads.
    pub(super) fn watch_for_handovers(&mut self, records: &[Record]) {
        let is_announcement = |record: &Record| match record {
            Record::PartitionChange(change) if change.is_none() => {
                let key = TopicIdPartition::new(change.topic_id, change.partition_id);
                (self.image().partition_at(key)).is_some_and(|it| it.leader == self.node_id)
            }
            _ => false,
        };
        if records.iter().any(is_announcement) {
            self.heartbeat_early();
        }
    }

    pub(super) fn take_handovers(&mut self, response: &BrokerHeartbeatResponseData) {
        if let Some(requests) = response.payload::<HandoverRequests>() {
            self.events.push_back(ClusterEvent::HandOver(requests));
            // A response has one slice of them.
            self.heartbeat_early();
        }
    }

    fn heartbeat_early(&mut self) {
        if let Some(registration) = self.registration.as_mut().filter(|it| it.is_read()) {
            registration.heartbeat_at(Instant::ORIGIN);
        }
    }
}
