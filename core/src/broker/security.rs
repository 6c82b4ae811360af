//! The broker's interface to a driver that terminates TLS, and the routing of SASL steps on connections to other nodes.

use std::sync::Arc;

use super::{Broker, Output};
use crate::{
    config::{OverrideMap, is_dynamic_store_setting},
    event::Event,
    ids::ConnectionId,
    protocol::Listener,
    security::{ClientStep, TokenVerifier},
    storage::Frame,
    time::Instant,
};

impl Broker {
    /// Reports the TLS handshake of an accepted connection, after `Input::Connected` and before its first frame. `name` is the
    /// principal of the verified client certificate, or `ANONYMOUS` without one. A TLS listener serves no connection without it.
    pub fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        self.frontend.on_peer_certificate(connection, name);
    }

    /// Replaces the keys that verify the bearer tokens of a listener, by its index. Call it after every successful fetch.
    ///
    /// # Panics
    /// Unless [`uses_bearer_tokens`](crate::security::uses_bearer_tokens) holds for the listener.
    pub fn set_token_keys(&mut self, now: Instant, listener: usize, keys: Arc<dyn TokenVerifier>) {
        self.frontend.set_token_keys(listener, keys, now);
    }

    /// Returns whether a connection to a SASL listener has authenticated.
    #[must_use]
    pub fn is_authenticated(&self, connection: ConnectionId) -> bool {
        self.frontend.is_authenticated(connection)
    }

    /// Returns the kind of listener that an [`Output::Dial`] leads to; `None` once the broker has closed the connection.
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
                ClientStep::Send(frame) => self.outputs.push_back(Output::Send {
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
                    self.outputs.push_back(Output::Close { connection });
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
