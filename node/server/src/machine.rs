//! The interface between the event loop and the state machine that it drives.

use seedlog_core::{
    broker::{Broker, Call, Effect},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    time::{Instant, Now},
};

/// What the event loop drives: a broker, perhaps behind a recorder or injected faults. The defaults suit the driver's tests, whose
/// machines are no brokers.
///
/// Only [`call`](Self::call) and [`poll_effect`](Self::poll_effect) change it, so a recording misses nothing. Non-blocking
/// operations complete at once, so it can get calls while earlier effects are still queued.
pub trait Machine {
    /// Handles one call.
    fn call(&mut self, now: Now, call: Call);

    /// Takes the oldest effect.
    fn poll_effect(&mut self) -> Option<Effect>;

    /// Returns when [`Call::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;

    /// Returns the broker for queries, unless this is another machine.
    fn broker(&mut self) -> Option<&Broker> {
        None
    }

    /// Returns whether it will close the connection after a [`Call::EndOfStream`]. Otherwise the driver closes it at once.
    fn takes_end_of_stream(&mut self, _connection: ConnectionId) -> bool {
        false
    }

    /// Returns the size of the Produce requests that it still holds.
    fn pending_produce_bytes(&self) -> usize {
        0
    }

    /// Returns whether a connection to a SASL listener has authenticated.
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
