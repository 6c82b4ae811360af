//! The schema registry's coordinator: the shard on the leader of `_schemas`, and the router on every broker.

mod router;
mod shard;

pub(crate) use self::router::Sender;
use self::{router::Router, shard::RegistryShard};
use super::{CoordinatorRequest, runtime::Config, service::Coordinator};
use crate::{
    batch::Compression,
    config::Layers,
    controller::Capability,
    ids::{ConnectionId, Offset},
    logdir::{Found, files::LOST_SCHEMAS},
    protocol::{ResponseBody, private::Hop},
    registry::{Command, LISTENER, Store, TOPIC, carried, owns},
    replica_manager::{Env, Origin, ReplicaManager},
    request::Call,
    time::Instant,
};

#[derive(Debug)]
pub(crate) struct SchemaCoordinator {
    pub(crate) shards: Coordinator<RegistryShard>,
    pub(crate) router: Router,
    is_stopped: bool,
}

impl SchemaCoordinator {
    pub(crate) fn new(layers: &Layers<'_>) -> Self {
        let mut shards = Coordinator::with_config(Config {
            topic: TOPIC,
            origin: Origin::SchemaRegistry,
            capability: Capability::SchemaRegistry,
            commit_timeout_ms: 5_000,
            load_buffer_bytes: 1 << 20,
            compression: Compression::None,
        });
        if !owns(layers, TOPIC) {
            shards.stop();
        }
        Self {
            shards,
            router: Router::default(),
            is_stopped: false,
        }
    }

    pub(crate) fn on_found(&mut self, found: &Found) {
        let names = found.entries.iter().map(|entry| &entry.name);
        let losses = names.filter(|name| name.starts_with(LOST_SCHEMAS));
        self.shards.runtime.set_losses(losses.cloned().collect());
    }

    pub(crate) fn submit(
        &mut self,
        replicas: &ReplicaManager,
        env: &Env<'_>,
        request: CoordinatorRequest,
    ) {
        let (hop, command) = carried(&request.body).expect("the frontend found a command");
        let sender = Sender::Connection(request.call);
        if let Err(reason) = check_enabled(env) {
            self.router.reject(sender, reason);
        } else if hop != Hop::Forward {
            self.shards.submit(replicas, env, request);
        } else if let Some(command) = Command::decode(&command) {
            self.route(env, sender, command);
        } else {
            self.router
                .reject(sender, "The command cannot be decoded.".to_owned());
        }
    }

    pub(crate) fn route(&mut self, env: &Env<'_>, sender: Sender, command: Command) {
        match check_enabled(env) {
            Ok(()) if self.is_stopped => self
                .router
                .reject(sender, "The node is stopping.".to_owned()),
            Ok(()) => self.router.push(env.io.now.instant, sender, command),
            Err(reason) => self.router.reject(sender, reason),
        }
    }

    pub(crate) fn poll_response(&mut self) -> Option<(Call, ResponseBody)> {
        self.shards
            .poll_response()
            .or_else(|| self.router.poll_response())
    }

    pub(crate) fn on_closed(&mut self, connection: ConnectionId) {
        self.shards.on_closed(connection);
        self.router.on_closed(connection);
    }

    pub(crate) fn on_timeout(&mut self, now: Instant) {
        self.shards.on_timeout(now);
        self.router.on_timeout(now);
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
        self.shards.stop();
        self.router.stop();
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.shards
            .deadline()
            .into_iter()
            .chain(self.router.deadline())
            .min()
    }

    /// Returns the state, if this broker has loaded it, and the high watermark that commits it.
    pub(crate) fn state(&self) -> Option<(&Store, Offset)> {
        self.shards
            .runtime
            .active_shard(0)
            .map(RegistryShard::state)
    }
}

fn check_enabled(env: &Env<'_>) -> Result<(), String> {
    let cluster = env.cluster();
    if !owns(&cluster.layers(), TOPIC) {
        return Err(format!(
            "Broker {} lacks {LISTENER}; set it on every node.",
            cluster.node_id()
        ));
    }
    cluster.image().require(Capability::SchemaRegistry)
}
