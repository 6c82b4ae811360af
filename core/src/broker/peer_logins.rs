//! SASL on the connections to other nodes.

use bytes::Bytes;

use crate::{
    ids::ConnectionId,
    peer::PeerOutput,
    protocol::Listener,
    security::{ClientStep, Login, SaslClient, SecuritySettings, generator},
    time::Instant,
};

/// One SASL client for each kind of listener that requires it.
#[derive(Debug)]
pub(super) struct PeerLogins(Vec<(Listener, SaslClient)>);

impl PeerLogins {
    pub(super) fn new(settings: &SecuritySettings, seed: [u8; 32]) -> Self {
        let client = |kind: Listener, login: &Option<Login>, purpose: &str| {
            Some((
                kind,
                SaslClient::new(login.clone()?, generator(seed, purpose)),
            ))
        };
        let clients = [
            client(Listener::Broker, &settings.broker_login, "broker nonces"),
            client(
                Listener::Controller,
                &settings.controller_login,
                "controller nonces",
            ),
        ];
        Self(clients.into_iter().flatten().collect())
    }

    /// Returns `false` if the connection needs no authentication.
    pub(super) fn authenticate(
        &mut self,
        connection: ConnectionId,
        kind: Option<Listener>,
    ) -> bool {
        let Some((_, client)) = self.0.iter_mut().find(|(served, _)| Some(*served) == kind) else {
            return false;
        };
        client.authenticate(connection);
        true
    }

    /// Returns `false` if the frame is not a SASL response.
    pub(super) fn on_frame(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        frame: &Bytes,
    ) -> bool {
        self.clients()
            .any(|client| client.on_frame(now, connection, frame))
    }

    pub(super) fn on_closed(&mut self, connection: ConnectionId) {
        self.clients()
            .for_each(|client| client.on_closed(connection));
    }

    /// Takes the requests of SASL connections, which [`Self::poll`] releases, and returns any other output.
    pub(super) fn filter(&mut self, now: Instant, output: PeerOutput) -> Option<PeerOutput> {
        match &output {
            PeerOutput::Send { connection, frame } => {
                if let Some(client) = self.clients().find(|client| client.owns(*connection)) {
                    client.send(now, *connection, frame.clone());
                    return None;
                }
            }
            PeerOutput::Close { connection } => self.on_closed(*connection),
            PeerOutput::Dial { .. } => {}
        }
        Some(output)
    }

    pub(super) fn poll(&mut self) -> Option<(ConnectionId, ClientStep)> {
        self.clients().find_map(SaslClient::poll)
    }

    pub(super) const fn is_used(&self) -> bool {
        !self.0.is_empty()
    }

    fn clients(&mut self) -> impl Iterator<Item = &mut SaslClient> {
        self.0.iter_mut().map(|(_, client)| client)
    }
}
