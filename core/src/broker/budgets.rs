//! What a driver and an operator learn about the memory budget.

use super::Broker;
use crate::{
    cluster::Source,
    config::broker_keys,
    ids::ConnectionId,
    protocol::health::{Condition, ConditionKind},
    storage::FetchReads,
    time::Instant,
};

impl Broker {
    /// Returns the clients that have stopped reading a response whose memory others wait for. The driver calls this once a second
    /// and closes them. `last_progress` gives the time at which a connection's socket last took bytes, if it has any left to send.
    #[must_use]
    pub fn stalled_readers(
        &self,
        now: Instant,
        last_progress: &dyn Fn(ConnectionId) -> Option<Instant>,
    ) -> Vec<ConnectionId> {
        self.frontend.stalled_readers(now, last_progress)
    }

    /// Returns a sum that is 0 once the broker holds no request, response, read or download for a client.
    #[must_use]
    pub fn client_bytes(&self) -> usize {
        self.frontend.counted_bytes() + self.replicas.partitions().remote_cache_bytes()
    }

    /// Returns what fetches have read since the start.
    #[must_use]
    pub const fn fetch_reads(&self) -> FetchReads {
        self.storage.fetch_reads()
    }

    /// Names the budgets for which clients wait long.
    pub(super) fn report_full_budgets(&mut self) {
        let (node, now) = (self.config.node_id, self.now.instant);
        let remote_cache = self.replicas.partitions().is_remote_cache_too_small(now);
        let budgets = [
            ("requests", self.request_waits.is_recent(now)),
            ("responses", self.frontend.is_response_share_too_small(now)),
            ("downloads from the object store", remote_cache),
        ];
        let describe = |(budget, _)| {
            let setting = match budget {
                "requests" => "queued.max.request.bytes or seedlog.memory.budget.bytes",
                _ => broker_keys::SEEDLOG_MEMORY_BUDGET_BYTES.name(),
            };
            let message = format!(
                "clients of broker {node} wait for over 10 s because slow clients fill its memory for {budget}; raise {setting} and restart the broker"
            );
            Condition::new(ConditionKind::BudgetFull, message)
        };
        let full = budgets.into_iter().filter(|(_, is_full)| *is_full);
        if let Some(cluster) = &mut self.cluster {
            (cluster.conditions).set(Source::Budgets, full.map(describe).collect());
        }
    }
}
