//! Routes between the frontend, the group coordinator and the replica manager.

use super::Broker;
use crate::{
    controller::image::Change,
    coordinator::GroupCoordinator,
    replica_manager::{Env, ReplicaManager},
    replication::Context,
};

impl Broker {
    /// Returns the coordinator and the replica manager, with everything that they borrow for a step.
    pub(super) fn coordinator(&mut self) -> (&mut GroupCoordinator, &mut ReplicaManager, Env<'_>) {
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
        (&mut self.groups, &mut self.replicas, env)
    }

    pub(super) fn settle_coordinator(&mut self) -> bool {
        while let Some((call, context, request)) = self.frontend.poll_group_request() {
            let (groups, replicas, env) = self.coordinator();
            groups.submit(replicas, &env, call, &context, request);
        }
        let (groups, replicas, mut env) = self.coordinator();
        let mut busy = groups.run(replicas, &mut env);
        while let Some((call, response)) = self.groups.poll_response() {
            busy = true;
            self.with_frontend(|frontend, services| frontend.answer(services, call, response));
        }
        // The driver reports no `Input::Closed` for a connection that the broker closed.
        while let Some(connection) = self.frontend.poll_evicted() {
            self.groups.on_closed(connection);
        }
        busy
    }

    /// Passes on a change that the replica manager has applied; `None` if the image was replaced.
    pub(super) fn notify_metadata(&mut self, change: Option<&Change>) {
        let (groups, replicas, env) = self.coordinator();
        groups.on_metadata(replicas, &env, change);
        self.with_frontend(|frontend, services| frontend.on_metadata(services));
    }
}
