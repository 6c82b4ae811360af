//! Decides whether fencing a broker with a stalled disk gains anything. The broker cannot: its metadata is stale.

use super::Controller;
use crate::{
    controller::image::{BrokerImage, NO_LEADER},
    ids::NodeId,
};

impl Controller {
    /// Lists the brokers whose last heartbeat reported a stalled disk.
    pub(crate) fn stalled_disks(&self) -> Vec<NodeId> {
        let leading = self.leading.as_ref();
        leading.map_or_else(Vec::new, |it| it.sessions.stalled_disks())
    }

    /// Returns whether an unfenced broker should keep serving reads, because no other could take over any of its work.
    pub(super) fn keeps_stalled_broker(&self, id: NodeId) -> bool {
        let Some(image) = self.speculative() else {
            return false;
        };
        let stalled = self.stalled_disks();
        let is_successor = |other: &NodeId| {
            *other != id
                && !stalled.contains(other)
                && image.broker(*other).is_some_and(BrokerImage::is_active)
        };
        let mut partitions = image
            .partitions_in_sync_with(id)
            .filter_map(|key| image.partition_at(key))
            .peekable();
        let mut has_successor = match partitions.peek() {
            Some(_) => partitions.any(|partition| partition.holders().any(|id| is_successor(&id))),
            None => image.brokers().keys().any(is_successor),
        };
        // An election waits for the log of each unfenced replica, and this broker cannot learn that it should report.
        for key in image.partitions_in_sync_with(NO_LEADER) {
            let partition = image.partition_at(key).expect("the index is current");
            if partition.replicas.contains(&id) {
                for other in &partition.replicas {
                    has_successor |= is_successor(other);
                }
            }
        }
        // A stalled controller still leads only if the quorum cannot commit without its disk.
        image.broker(id).is_some_and(|broker| !broker.fenced)
            && (id == self.node_id || !has_successor)
    }
}
