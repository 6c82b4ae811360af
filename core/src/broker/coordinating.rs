//! Routes between the frontend, the coordinators and the replica manager.

use super::Broker;
use crate::{
    config::Layers,
    controller::image::Change,
    coordinator::{
        BrokerCall, BrokerCaller, CallId, CoordinatorKind, CoordinatorRequest, GroupCoordinator,
        SchemaCoordinator, ShareCoordinator, TransactionCoordinator,
    },
    deadline::earliest,
    frontend::Frontend,
    ids::ConnectionId,
    protocol::ResponseBody,
    replica_manager::{Completed, Env, Origin, ReplicaManager},
    replication::{Context, SlotId},
    request::Call,
    time::Instant,
};

#[derive(Debug)]
pub(super) struct Coordinators {
    pub(super) groups: GroupCoordinator,
    pub(super) transactions: TransactionCoordinator,
    pub(super) shares: ShareCoordinator,
    pub(super) schemas: SchemaCoordinator,
}

impl Coordinators {
    pub(super) fn new(layers: &Layers<'_>) -> Self {
        Self {
            groups: GroupCoordinator::new(layers),
            transactions: TransactionCoordinator::new(layers),
            shares: ShareCoordinator::new(layers),
            schemas: SchemaCoordinator::new(layers),
        }
    }

    fn submit(&mut self, replicas: &ReplicaManager, env: &Env<'_>, request: CoordinatorRequest) {
        match request.kind {
            CoordinatorKind::Group => self.groups.submit(replicas, env, request),
            CoordinatorKind::Transaction => self.transactions.submit(replicas, env, request),
            CoordinatorKind::Share => self.shares.shards.submit(replicas, env, request),
            CoordinatorKind::Schema => self.schemas.submit(replicas, env, request),
        }
    }

    fn run(&mut self, replicas: &mut ReplicaManager, env: &mut Env<'_>) -> bool {
        self.groups.run(replicas, env)
            | self.transactions.run(replicas, env)
            | self.shares.run(&mut self.groups, replicas, env)
            | self.schemas.shards.run(replicas, env)
    }

    fn poll_response(&mut self) -> Option<(Call, ResponseBody)> {
        let response = self.groups.poll_response();
        response
            .or_else(|| self.transactions.poll_response())
            .or_else(|| self.shares.shards.poll_response())
            .or_else(|| self.schemas.poll_response())
    }

    fn poll_call(&mut self, env: &Env<'_>) -> Option<BrokerCall> {
        let call = self.transactions.poll_call(env);
        call.or_else(|| self.shares.poll_call(env)).or_else(|| {
            self.schemas
                .router
                .poll_call(env.cluster().node_id(), env.cluster().image())
        })
    }

    pub(super) fn on_completed(&mut self, origin: Origin, completed: Completed) {
        match origin {
            Origin::GroupCoordinator => self.groups.on_completed(completed),
            Origin::TransactionCoordinator => self.transactions.shards.on_completed(completed),
            Origin::ShareCoordinator => self.shares.shards.on_completed(completed),
            Origin::SchemaRegistry => self.schemas.shards.on_completed(completed),
            Origin::Client | Origin::Upload | Origin::Mirror => {
                unreachable!("these take their own results")
            }
        }
    }

    fn on_metadata(&mut self, replicas: &ReplicaManager, env: &Env<'_>, change: Option<&Change>) {
        self.groups.on_metadata(replicas, env, change);
        self.transactions.shards.on_metadata(replicas, env, change);
        self.shares.shards.on_metadata(replicas, env, change);
        self.schemas.shards.on_metadata(replicas, env, change);
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.groups.on_closed(connection);
        self.transactions.on_closed(connection);
        self.shares.shards.on_closed(connection);
        self.schemas.on_closed(connection);
    }

    pub(super) fn on_partition_change(&mut self, replicas: &ReplicaManager, slot: SlotId) {
        self.groups.on_partition_change(replicas, slot);
        self.transactions.shards.on_partition_change(replicas, slot);
        self.shares.shards.on_partition_change(replicas, slot);
        self.schemas.shards.on_partition_change(replicas, slot);
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        self.groups.on_timeout(now);
        self.transactions.shards.on_timeout(now);
        self.shares.shards.on_timeout(now);
        self.schemas.on_timeout(now);
    }

    pub(super) fn has_dirty_shards(&self) -> bool {
        self.groups.has_dirty_shards()
            || self.transactions.shards.has_dirty_shards()
            || self.shares.shards.has_dirty_shards()
            || self.schemas.shards.has_dirty_shards()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        earliest!(
            self.groups.deadline(),
            self.transactions.deadline(),
            self.shares.deadline(),
            self.schemas.deadline()
        )
    }

    pub(super) fn stop(&mut self) {
        self.groups.stop();
        self.transactions.shards.stop();
        self.shares.shards.stop();
        self.schemas.stop();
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
            coordinators.submit(replicas, &env, request);
        }
        let mut busy = self.settle_shares();
        let (coordinators, replicas, mut env) = self.coordinator();
        busy |= coordinators.run(replicas, &mut env);
        while let Some((call, response)) = self.coordinators.poll_response() {
            busy = true;
            self.with_frontend(|frontend, services| frontend.respond(services, call, response));
        }
        busy |= self.settle_broker_calls();
        while let Some(connection) = self.frontend.poll_evicted() {
            self.coordinators.on_closed(connection);
        }
        busy || self.frontend.shares.has_work()
    }

    /// Runs the share fetches, and carries their state to the share coordinators.
    fn settle_shares(&mut self) -> bool {
        for (id, outcome) in self.coordinators.shares.take_outcomes() {
            self.frontend.shares.on_outcome(id, outcome);
        }
        let busy = self.frontend.shares.has_work();
        if busy {
            for (id, key, op) in self
                .with_frontend(Frontend::settle_shares)
                .into_iter()
                .flatten()
            {
                self.coordinators.shares.send(self.now.instant, id, key, op);
            }
        }
        busy
    }

    /// Passes on a change that the replica manager has applied; `None` if the image was replaced.
    pub(super) fn notify_metadata(&mut self, change: Option<&Change>) {
        let (coordinators, replicas, env) = self.coordinator();
        coordinators.on_metadata(replicas, &env, change);
        self.with_frontend(|frontend, services| {
            services.mirrors.on_metadata(services.cluster.image());
            frontend.on_metadata(services);
        });
    }

    /// Carries the requests of coordinators to their brokers, and the results back.
    fn settle_broker_calls(&mut self) -> bool {
        let mut busy = false;
        while let Some(verification) = self.frontend.poll_verification() {
            let (coordinators, _, env) = self.coordinator();
            coordinators.transactions.verify(&env, verification);
        }

        while let (coordinators, _, env) = self.coordinator()
            && let Some(call) = coordinators
                .poll_call(&env)
                .or_else(|| self.frontend.shares.dead_letters.poll_call())
                .or_else(|| self.outbound.mirrors.poll_call())
        {
            busy = true;
            if call.node == self.config.node_id {
                self.with_frontend(|frontend, services| frontend.call_locally(services, call));
            } else {
                let address = self.broker_address(call.node);
                self.outbound
                    .coordinators
                    .call(self.now.instant, address, &call);
            }
        }

        while let Some((call, response)) = self.poll_broker_response() {
            busy = true;
            self.route_broker_response(call, response);
        }

        while let Some((ticket, errors)) = self.coordinators.transactions.poll_verified() {
            busy = true;
            self.with_frontend(|frontend, services| {
                frontend.on_verified(services, ticket, &errors)
            });
        }
        busy
    }

    /// Returns the next response to a [`BrokerCall`], from this broker or another. It is `None` if the call has failed.
    fn poll_broker_response(&mut self) -> Option<(CallId, Option<ResponseBody>)> {
        let local = self.frontend.poll_local_response();
        local
            .map(|(call, response)| (call, Some(response)))
            .or_else(|| self.outbound.coordinators.poll_response())
    }

    fn route_broker_response(&mut self, (caller, number): CallId, response: Option<ResponseBody>) {
        let (coordinators, replicas, env) = self.coordinator();
        match caller {
            BrokerCaller::Transactions => {
                let transactions = &mut coordinators.transactions;
                transactions.on_response(replicas, &env, number, response.as_ref());
            }
            BrokerCaller::ShareState => coordinators.shares.on_response(&env, number, response),
            BrokerCaller::Schemas => {
                let router = &mut coordinators.schemas.router;
                router.on_response(env.io.now.instant, number, response.as_ref());
            }
            BrokerCaller::DeadLetters => {
                let letters = &mut self.frontend.shares.dead_letters;
                letters.on_response(number, response.as_ref());
            }
            BrokerCaller::Links => self.outbound.mirrors.on_response(number, response.as_ref()),
        }
    }
}
