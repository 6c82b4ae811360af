//! Connects cluster links to the driver and the controller.

use super::{Broker, Input};
pub use crate::client::source::is_source;
use crate::{
    client::ClientInput,
    cluster::Source,
    ids::{ConnectionId, Uuid},
    protocol::private::linking::{LinkQuery, LinkStatus},
    replica_manager::Env,
    replication::Context,
    time::Now,
};

/// The link of a connection for which [`is_source`] holds. Such a connection must never present this node's own identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DialledLink {
    /// The link's name, which is safe as part of a file name.
    pub name: String,
    /// Whether the link's file applies: the driver completes TLS and SASL before it reports [`Input::Dialled`], and replaces an
    /// empty host with one of the file's servers. Otherwise a request has chosen the address, which must get no credentials.
    pub has_file: bool,
}

/// Returns `None` for other connections, and once the link has dropped this one.
#[must_use]
pub fn dialled_link(broker: &Broker, connection: ConnectionId) -> Option<DialledLink> {
    let link = broker.outbound.mirrors.link_of(connection)?;
    Some(DialledLink {
        name: link.name.clone(),
        has_file: link.source.is_empty(),
    })
}

/// Takes the reason for a failed connection to a source, before its [`Input::Closed`]. It must hold no secret.
pub fn on_dial_failed(broker: &mut Broker, connection: ConnectionId, reason: &str) {
    if let Some(client) = broker.outbound.mirrors.client_of(connection) {
        client.set_error(reason);
    }
}

/// Describes the links, with the partitions that this broker leads.
#[must_use]
pub fn status(broker: &Broker, now: Now) -> Vec<LinkStatus> {
    let query = LinkQuery {
        only_led: true,
        ..LinkQuery::default()
    };
    let cluster = broker.cluster.as_deref();
    cluster.map_or_else(Vec::new, |it| {
        broker
            .outbound
            .mirrors
            .report(now, it, broker.replicas.partitions(), &query)
            .links
    })
}

impl Broker {
    pub(super) fn route_to_mirrors(&mut self, connection: ConnectionId, input: Input) {
        if let Some(client) = self.outbound.mirrors.client_of(connection) {
            let input = match input {
                Input::Dialled { .. } => ClientInput::Connected { connection },
                Input::Frame { bytes, .. } => ClientInput::Frame { connection, bytes },
                _ => ClientInput::Disconnected { connection },
            };
            client.handle(self.now.instant, input);
        }
    }

    pub(super) fn on_mirrors_committed(&mut self, topic_id: Uuid, index: Option<i32>) {
        if self.serves_partitions() {
            let (replicas, mut env) = self.replicas();
            replicas.on_mirror(&mut env, topic_id, index);
        }
    }

    pub(super) fn settle_mirrors(&mut self) -> bool {
        if !self.outbound.mirrors.is_active() {
            return false;
        }
        let (is_serving, now) = (self.is_serving() && self.config.is_broker(), self.now);
        let (Some(cluster), outbound) = (&mut self.cluster, &mut self.outbound.mirrors) else {
            return false;
        };
        let mut env = Env {
            io: Context {
                now,
                storage: &mut self.storage,
                planted: self.config.planted,
            },
            outputs: &mut self.outputs,
            rng: &mut self.rng,
            cluster: Some(cluster),
        };
        let mut busy = outbound.run(&mut self.replicas, &mut env, is_serving);
        if !cluster.is_proposing_mirrors()
            && let Some(proposals) = outbound.take_proposals(now.instant, self.config.planted)
        {
            cluster.propose_mirrors(now.instant, &proposals);
            busy = true;
        }
        if let Some(conditions) = outbound.take_conditions(now.instant, cluster) {
            cluster.conditions.set(Source::Links, conditions);
        }
        busy
    }
}
