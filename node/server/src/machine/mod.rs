//! The interface between the event loop and the state machine that it drives.

mod released;

use seedlog_core::{
    broker::{Broker, Call, Effect},
    config::OverrideMap,
    ids::ConnectionId,
    protocol::Listener,
    time::{Instant, Now},
};

pub(crate) use self::released::Adapter;
pub use self::released::Machine;

/// What the event loop drives: a broker, perhaps behind a recorder or injected faults.
///
/// Only [`call`](Self::call) and [`poll_effect`](Self::poll_effect) change it, so a recording misses nothing. Non-blocking
/// operations complete at once, so it can get calls while earlier effects are still queued.
pub(crate) trait Core {
    /// Handles one call.
    fn call(&mut self, now: Now, call: Call);

    /// Takes the oldest effect.
    fn poll_effect(&mut self) -> Option<Effect>;

    /// Returns when [`Call::Timeout`] is next due.
    fn deadline(&self) -> Option<Instant>;

    /// Returns the broker for queries, unless this is another machine.
    fn broker(&mut self) -> Option<&Broker>;

    /// Returns whether it will close the connection after a [`Call::EndOfStream`]. Otherwise the driver closes it at once.
    fn takes_end_of_stream(&mut self, connection: ConnectionId) -> bool;

    /// Returns the size of the Produce requests that it still holds.
    fn pending_produce_bytes(&self) -> usize;

    /// Returns whether a connection to a SASL listener has authenticated.
    fn is_authenticated(&self, connection: ConnectionId) -> bool;

    /// Returns the kind of listener whose TLS settings apply to a dialled connection; `None` if it will carry no frames.
    fn dialled_listener(&self, connection: ConnectionId) -> Option<Listener>;

    /// Returns the key store and trust store settings that were altered at run time.
    fn dynamic_tls_settings(&self) -> OverrideMap;
}
