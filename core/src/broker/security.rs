//! The broker's interface to a driver that terminates TLS, and the routing of SASL steps on connections to other nodes.

use super::{Broker, Effect};
use crate::{
    config::{OverrideMap, is_dynamic_store_setting},
    event::Event,
    ids::ConnectionId,
    protocol::Listener,
    security::ClientStep,
    storage::Frame,
};

impl Broker {
    /// Returns whether a connection to a SASL listener has authenticated.
    #[must_use]
    pub fn is_authenticated(&self, connection: ConnectionId) -> bool {
        self.frontend.is_authenticated(connection)
    }

    /// Returns the kind of listener that an [`Effect::Dial`] leads to; `None` once the broker has closed the connection.
    #[must_use]
    pub fn dialled_listener(&self, connection: ConnectionId) -> Option<Listener> {
        self.outbound.target(connection).map(|(_, kind)| kind)
    }

    /// Returns the key store and trust store settings that were altered at run time. There are none until the node has
    /// caught up with the quorum, because its snapshot may name a trust store that was replaced.
    #[must_use]
    pub fn dynamic_tls_settings(&self) -> OverrideMap {
        let layers = self
            .cluster
            .iter()
            .filter(|cluster| cluster.has_caught_up())
            .map(|cluster| cluster.image().layers(&self.fixed, self.config.node_id));
        let stores = layers
            .flat_map(|layers| layers.per_broker())
            .filter(|(name, _)| is_dynamic_store_setting(name));
        stores
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect()
    }

    pub(super) fn settle_logins(&mut self) -> bool {
        let mut busy = false;
        while let Some((connection, step)) = self.outbound.logins.poll() {
            match step {
                ClientStep::Send(frame) => self.outputs.push_back(Effect::Send {
                    connection,
                    frame: Frame::Whole(frame),
                }),
                ClientStep::Ready => {
                    busy = true;
                    self.outbound.on_ready(self.now.instant, connection);
                }
                ClientStep::Failed(reason) => {
                    busy = true;
                    if let Some((node, _)) = self.outbound.target(connection) {
                        self.emit(Event::PeerLoginFailed { node, reason });
                    }
                    self.outputs.push_back(Effect::Close { connection });
                    self.outbound.on_closed(self.now.instant, connection);
                }
            }
        }
        busy
    }

    /// Tracks how recent the stored credentials and ACLs are. Call this once all committed metadata is applied.
    pub(super) fn settle_stored_access(&mut self) -> bool {
        let (stored, now) = (&mut self.frontend.authenticator.stored, self.now.instant);
        let cluster = self.cluster.as_ref();
        let has_logins = cluster.is_some_and(|cluster| stored.observe(cluster.raft(), now));
        if has_logins {
            self.with_frontend(|frontend, services| frontend.confirm_logins(services));
        }
        has_logins
    }
}
