//! Runs the share fetches, and sends their responses.

use crate::{
    frontend::{Frontend, Services, response_queue::SMALL_BYTES},
    share::{ShareKey, StateOp},
};

impl Frontend {
    /// Does all pending work of share fetches; returns the operations for the share coordinators.
    pub(crate) fn settle_shares(
        &mut self,
        services: &mut Services<'_>,
    ) -> Vec<(u64, ShareKey, StateOp)> {
        while self.shares.work(services, &mut self.responses) || !self.shares.complete.is_empty() {
            for (id, mut request) in std::mem::take(&mut self.shares.complete) {
                let call = request.call;
                if !self.connections.is_open(call.token.connection) {
                    request.session_id = None;
                }
                self.shares
                    .deliver(services, &mut self.responses, id, &mut request);
                let record_bytes = request.results.record_bytes();
                // A small response keeps the place that another partition's large batch needs.
                if record_bytes >= SMALL_BYTES {
                    self.on_records_sent(call.token.connection, record_bytes);
                }
                let throttle_ms = request.quota.map_or(0, |quota| {
                    self.throttle(services, call, quota, record_bytes)
                });
                let lock_ms = self
                    .shares
                    .table
                    .settings(services, &request.session.group)
                    .lock_ms;
                let response = request.into_response(
                    services,
                    &self.listener_name(call.token.connection),
                    lock_ms,
                    throttle_ms,
                );
                self.respond(services, call, response);
            }
        }
        while let Some(topic) = self.shares.dead_letters.poll_missing_topic() {
            self.create_own_topic(services, topic);
        }
        self.shares.table.take_ops(services)
    }
}
