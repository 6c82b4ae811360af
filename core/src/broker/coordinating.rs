//! Routes between the frontend, the coordinators and the replica manager.

use super::Broker;
use crate::{
    config::Layers,
    controller::image::Change,
    coordinator::{GroupCoordinator, TransactionCoordinator},
    ids::ConnectionId,
    protocol::{ApiKey, ResponseBody},
    replica_manager::{Env, ReplicaManager},
    replication::{Context, SlotId},
    time::Instant,
};

#[derive(Debug)]
pub(super) struct Coordinators {
    pub(super) groups: GroupCoordinator,
    pub(super) transactions: TransactionCoordinator,
}

impl Coordinators {
    pub(super) fn new(layers: &Layers<'_>) -> Self {
        Self {
            groups: GroupCoordinator::new(layers),
            transactions: TransactionCoordinator::new(layers),
        }
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.groups.on_closed(connection);
        self.transactions.on_closed(connection);
    }

    pub(super) fn on_partition_change(&mut self, replicas: &ReplicaManager, slot: SlotId) {
        self.groups.on_partition_change(replicas, slot);
        self.transactions.shards.on_partition_change(replicas, slot);
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.groups.on_timeout(now);
        self.transactions.shards.on_timeout(now);
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.groups
            .deadline()
            .into_iter()
            .chain(self.transactions.deadline())
            .min()
    }

    pub(super) fn stop(&mut self) {
        self.groups.stop();
        self.transactions.shards.stop();
    }
}

impl Broker {
    /// Returns the coordinator and the replica manager, with everything that they borrow for a step.
    pub(super) fn coordinator(&mut self) -> (&mut Coordinators, &mut ReplicaManager, Env<'_>) {
        let env = Env {
            io: Context {
                now: self.now,
                storage: &mut self.storage,
                planted: self.config.planted,
            },
            outputs: &mut self.outputs,
            rng: &mut self.rng,
            cluster: self.cluster.as_deref(),
        };
        (&mut self.coordinators, &mut self.replicas, env)
    }

    pub(super) fn settle_coordinator(&mut self) -> bool {
        if self.cluster.is_none() {
            return false;
        }
        while let Some(request) = self.frontend.poll_coordinator_request() {
            let (coordinators, replicas, env) = self.coordinator();
            match request.body.api() {
                ApiKey::InitProducerId
                | ApiKey::AddPartitionsToTxn
                | ApiKey::AddOffsetsToTxn
                | ApiKey::EndTxn
                | ApiKey::DescribeTransactions
                | ApiKey::ListTransactions => {
                    coordinators.transactions.submit(replicas, &env, request)
                }
                _ => coordinators.groups.submit(replicas, &env, request),
            }
        }
        let (coordinators, replicas, mut env) = self.coordinator();
        let mut busy = coordinators.groups.run(replicas, &mut env);
        busy |= coordinators.transactions.run(replicas, &mut env);
        while let Some((call, response)) = self
            .coordinators
            .groups
            .poll_response()
            .or_else(|| self.coordinators.transactions.poll_response())
        {
            busy = true;
            self.with_frontend(|frontend, services| frontend.answer(services, call, response));
        }
        busy |= self.settle_transaction_calls();
        while let Some(connection) = self.frontend.poll_evicted() {
            self.coordinators.on_closed(connection);
        }
        busy
    }

    /// Carries verifications and markers to their brokers, and the results back.
    fn settle_transaction_calls(&mut self) -> bool {
        let mut busy = false;
        while let Some(verification) = self.frontend.poll_verification() {
            let (coordinators, _, env) = self.coordinator();
            coordinators.transactions.verify(&env, verification);
        }
        while let Some(call) = self
            .coordinators
            .transactions
            .poll_call(self.config.node_id)
        {
            busy = true;
            if call.node == self.config.node_id {
                self.with_frontend(|frontend, services| frontend.call_locally(services, call));
            } else {
                let address = self.broker_address(call.node);
                self.links
                    .transactions
                    .call(self.now.instant, address, &call);
            }
        }
        while let Some((call, response)) = self.poll_transaction_response() {
            busy = true;
            let (coordinators, replicas, env) = self.coordinator();
            coordinators
                .transactions
                .on_response(replicas, &env, call, response.as_ref());
        }
        while let Some((ticket, errors)) = self.coordinators.transactions.poll_verified() {
            busy = true;
            self.with_frontend(|frontend, services| {
                frontend.on_verified(services, ticket, &errors)
            });
        }
        busy
    }

    fn poll_transaction_response(&mut self) -> Option<(u64, Option<ResponseBody>)> {
        let local = self
            .frontend
            .poll_local_response()
            .map(|(call, response)| (call, Some(response)));
        local.or_else(|| self.links.transactions.poll_response())
    }

    /// Passes on a change that the replica manager has applied; `None` if the image was replaced.
    pub(super) fn notify_metadata(&mut self, change: Option<&Change>) {
        let (coordinators, replicas, env) = self.coordinator();
        coordinators.groups.on_metadata(replicas, &env, change);
        coordinators
            .transactions
            .shards
            .on_metadata(replicas, &env, change);
        self.with_frontend(|frontend, services| frontend.on_metadata(services));
    }
}
