//! Configures the early removal of slow followers, and names them for the operator.

use std::time::Duration;

use super::{Env, ReplicaManager};
use crate::{
    protocol::health::{Condition, ConditionKind},
    replication::STALL_TIMEOUT,
};

impl ReplicaManager {
    pub(super) fn configure_stragglers(&mut self, env: &Env<'_>) {
        let millis = env.cluster().layers().broker_number(STALL_TIMEOUT);
        let timeout = Duration::from_millis(millis.unwrap_or(0).unsigned_abs());
        (self.partitions.stragglers()).set_timeout(timeout, env.io.now.instant);
    }

    /// Returns a condition for each slow follower, if they have changed.
    pub(crate) fn take_follower_conditions(&mut self) -> Option<Vec<Condition>> {
        let (leader, stragglers) = (self.node_id, self.partitions.stragglers());
        let describe = |node| {
            let message = format!(
                "broker {node} fetches much more slowly from broker {leader} than the other followers, and is left out of the \
                 ISRs that can spare it; check its CPU, disk and network, or raise {STALL_TIMEOUT}"
            );
            Condition::new(ConditionKind::SlowFollower, message)
        };
        (stragglers.take_change()).then(|| stragglers.slow().map(describe).collect())
    }
}
