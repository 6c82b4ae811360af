//! Connects cluster links to the driver and the controller.

use super::Broker;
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
    /// Whether the link's file applies: the driver completes TLS and SASL before it reports [`Call::Dialled`](super::Call::Dialled),
    /// and replaces an empty host with one of the file's servers. Otherwise a request has chosen the address, which must get no
    /// credentials.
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
    pub(super) fn route_to_link(&mut self, connection: ConnectionId, input: ClientInput) {
        if let Some(client) = self.outbound.mirrors.client_of(connection) {
            client.handle(self.now.instant, input);
        }
    }

    pub(super) fn on_link_failed(&mut self, connection: ConnectionId, reason: &str) {
        if let Some(client) = self.outbound.mirrors.client_of(connection) {
            client.set_error(reason);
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
