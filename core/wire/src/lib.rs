//! Kafka's wire and record formats, and the producer, consumer and admin client as sans-IO state machines.
//!
//! This is the part of Seedlog's core that a client needs. It uses no socket, file, clock, thread or entropy source, and has no
//! broker code. `seedlog-core` re-exports it, and `seedlog::client` drives the machines on tokio.
//!
//! Hidden items are for Seedlog's own crates, and are not a stable interface.

pub mod batch;
pub mod client;
#[doc(hidden)]
pub mod id_ranges;
pub mod ids;
#[doc(hidden)]
pub mod planted;
#[doc(hidden)]
pub mod properties;
pub mod protocol;
#[doc(hidden)]
pub mod security;
pub mod time;
