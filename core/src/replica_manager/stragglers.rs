//! Configures the early removal of slow followers, and names them for the operator.

use std::time::Duration;

use super::{Env, ReplicaManager};
use crate::{
    cluster::lists_throttled_replicas,
    config::broker_keys,
    protocol::health::{Condition, ConditionKind},
    replication::{STALL_TIMEOUT, SlotId},
};

impl ReplicaManager {
    pub(super) fn configure_stragglers(&mut self, env: &Env<'_>) {
        let millis = env
            .cluster()
            .layers()
            .get(broker_keys::SEEDLOG_REPLICA_STALL_TIMEOUT_MS);
        let timeout = Duration::from_millis(millis.unwrap_or(0).unsigned_abs());
        (self.partitions.stragglers()).configure(timeout, env.io.now.instant, env.io.planted);
    }

    /// Call this for a new partition.
    pub(super) fn note_throttle(&mut self, env: &Env<'_>, slot: SlotId, topic: &str) {
        let is_throttled = lists_throttled_replicas(env.cluster().image().topic_configs(topic));
        (self.partitions.stragglers()).set_throttled(slot, is_throttled);
    }

    /// Returns a condition for each slow follower, if they have changed.
    pub(crate) fn take_follower_conditions(&mut self) -> Option<Vec<Condition>> {
        let leader = self.node_id;
        let describe = |node| {
            let message = format!(
                "broker {node} fetches much more slowly from broker {leader} than the other followers, and is left out of the \
                 ISRs that can spare it; check its CPU, disk and network, or raise {STALL_TIMEOUT}"
            );
            Condition::new(ConditionKind::SlowFollower, message)
        };
        let has_changed = self.partitions.stragglers().take_change();
        has_changed.then(|| {
            let slow = self.partitions.slow_followers();
            slow.into_iter().map(describe).collect()
        })
    }
}
