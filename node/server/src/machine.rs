//! The interface between the I/O driver and the broker's state machine.

use seedlog_core::{
    broker::{CompressedProduce, Input, Output},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    recording::Call,
    remote::StoreRequest,
    storage::RecordWrite,
    time::{Instant, Now},
};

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

    /// Takes the end of an accepted connection's stream. Returns whether the machine will close the connection itself, after its
    /// last response. Otherwise [`Input::Closed`] follows.
    #[doc(hidden)]
    fn on_end_of_stream(&mut self, now: Now, connection: ConnectionId) -> bool {
        self.update(Call::EndOfStream(now, connection));
        self.as_broker().is_some()
    }

    /// Takes a call that is not an input: the volume's size, fsync progress, an issuer's keys or an object store's result.
    fn update(&mut self, call: Call) {
        if let Some(broker) = self.as_broker() {
            crate::recording::apply(broker, call);
        }
    }

    /// Returns the broker, if the machine is one. Metrics and health checks need it.
    fn as_broker(&mut self) -> Option<&mut seedlog_core::broker::Broker> {
        None
    }

    /// Takes the oldest queued output.
    fn poll_output(&mut self) -> Option<Output>;

    /// Takes the write of a journal record out of the queued outputs, so that another thread can assemble it.
    #[doc(hidden)]
    fn take_record_write(&mut self) -> Option<RecordWrite> {
        None
    }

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

impl Machine for seedlog_core::broker::Broker {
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

    #[inline]
    fn take_record_write(&mut self) -> Option<RecordWrite> {
        seedlog_core::broker::take_record_write(self)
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
