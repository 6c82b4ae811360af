//! The interface for machines of other programs, as released up to 0.3.0, and its adapter to the event loop's [`Core`].

use seedlog_core::{
    broker::{self, Broker, CompressedProduce, Effect, Input, Output},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    recording::Call,
    remote::StoreRequest,
    time::{Instant, Now},
};

use super::Core;

/// A sans-IO state machine, which turns inputs into ordered outputs.
///
/// After every input the driver calls [`poll_output`](Self::poll_output) until it returns `None`. Non-blocking operations complete
/// immediately, so a machine can get inputs while its earlier outputs are still queued.
pub trait Machine {
    /// Handles one input.
    fn handle(&mut self, now: Now, input: Input);

    /// Takes a frame whose batches an I/O thread has checked.
    fn handle_prevalidated(
        &mut self,
        now: Now,
        connection: ConnectionId,
        request: CompressedProduce,
    ) {
        let bytes = request.frame().clone();
        self.handle(now, Input::Frame { connection, bytes });
    }

    /// Takes a call that is not an input: the volume's size, fsync progress, an issuer's keys or an object store's result.
    fn update(&mut self, call: Call) {
        if let Some(broker) = self.as_broker() {
            let (now, call) = call.split();
            crate::recording::apply(broker, now.unwrap_or_default(), call);
        }
    }

    /// Returns the broker, if the machine is one. Metrics and health checks need it.
    fn as_broker(&mut self) -> Option<&mut Broker> {
        None
    }

    /// Takes the oldest queued output.
    fn poll_output(&mut self) -> Option<Output>;

    /// Takes the oldest request to the object store. Its result arrives through [`update`](Self::update).
    fn poll_store_request(&mut self) -> Option<StoreRequest> {
        self.as_broker()?.poll_store_request()
    }

    /// Returns when [`Input::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;

    /// Returns the size of the Produce requests that the machine still holds.
    fn pending_produce_bytes(&self) -> usize {
        0
    }

    /// Takes the principal of an accepted TLS connection, before its first frame.
    fn on_peer_certificate(&mut self, _connection: ConnectionId, _name: &str) {}

    /// Returns whether a connection to a SASL listener has authenticated. Until then the driver limits its frames and its time.
    fn is_authenticated(&self, _connection: ConnectionId) -> bool {
        false
    }

    /// Returns the kind of listener whose TLS settings apply to a dialled connection; `None` if it will carry no frames.
    fn dialled_listener(&self, _connection: ConnectionId) -> Option<Listener> {
        Some(Listener::Broker)
    }

    /// Returns the key store and trust store settings that were altered at run time.
    fn dynamic_tls_settings(&self) -> OverrideMap {
        OverrideMap::new()
    }
}

impl Machine for Broker {
    fn handle(&mut self, now: Now, input: Input) {
        Self::handle(self, now, input);
    }

    fn handle_prevalidated(
        &mut self,
        now: Now,
        connection: ConnectionId,
        request: CompressedProduce,
    ) {
        Self::handle_prevalidated(self, now, connection, request);
    }

    fn as_broker(&mut self) -> Option<&mut Self> {
        Some(self)
    }

    fn poll_output(&mut self) -> Option<Output> {
        Self::poll_output(self)
    }

    fn poll_store_request(&mut self) -> Option<StoreRequest> {
        Self::poll_store_request(self)
    }

    fn deadline(&self) -> Option<Instant> {
        Self::deadline(self)
    }

    fn on_peer_certificate(&mut self, connection: ConnectionId, name: &str) {
        Self::on_peer_certificate(self, connection, name);
    }

    fn is_authenticated(&self, connection: ConnectionId) -> bool {
        Self::is_authenticated(self, connection)
    }

    fn dialled_listener(&self, connection: ConnectionId) -> Option<Listener> {
        Self::dialled_listener(self, connection)
    }

    fn dynamic_tls_settings(&self) -> OverrideMap {
        Self::dynamic_tls_settings(self)
    }

    fn pending_produce_bytes(&self) -> usize {
        Self::pending_produce_bytes(self)
    }
}

/// Lets the event loop drive a [`Machine`].
pub(crate) struct Adapter(Box<dyn Machine>);

impl Adapter {
    pub(crate) fn new(machine: impl Machine + 'static) -> Self {
        Self(Box::new(machine))
    }
}

impl Core for Adapter {
    fn call(&mut self, now: Now, call: broker::Call) {
        match Call::join(Some(now), call) {
            Call::Input(now, input) => self.0.handle(now, input),
            Call::Prevalidated(now, connection, request) => {
                self.0.handle_prevalidated(now, connection, request);
            }
            Call::PeerCertificate(connection, name) => {
                self.0.on_peer_certificate(connection, &name)
            }
            other => self.0.update(other),
        }
    }

    fn poll_effect(&mut self) -> Option<Effect> {
        let output = self.0.poll_output().map(Effect::from);
        output
            .or_else(|| self.0.poll_store_request().map(Effect::Store))
            .or_else(|| self.0.as_broker()?.poll_schema_outcome())
    }

    fn deadline(&self) -> Option<Instant> {
        self.0.deadline()
    }

    fn broker(&mut self) -> Option<&Broker> {
        self.0.as_broker().map(|broker| &*broker)
    }

    fn takes_end_of_stream(&mut self, _connection: ConnectionId) -> bool {
        self.0.as_broker().is_some()
    }

    fn pending_produce_bytes(&self) -> usize {
        self.0.pending_produce_bytes()
    }

    fn is_authenticated(&self, connection: ConnectionId) -> bool {
        self.0.is_authenticated(connection)
    }

    fn dialled_listener(&self, connection: ConnectionId) -> Option<Listener> {
        self.0.dialled_listener(connection)
    }

    fn dynamic_tls_settings(&self) -> OverrideMap {
        self.0.dynamic_tls_settings()
    }
}
