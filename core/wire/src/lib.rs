//! Kafka's wire and record formats, and the producer, consumer and admin client as sans-IO state machines.
//!
//! This is the part of Seedlog's core that a client needs. It uses no socket, file, clock, thread or entropy source, and has no
//! broker code. `seedlog-core` re-exports it, and `seedlog::client` drives the machines on tokio.
//!
//! This crate is internal: any release may change what `seedlog-client` does not re-export.

#![expect(missing_docs, reason = "an internal crate")]

pub mod batch;
pub mod client;
pub mod id_ranges;
pub mod ids;
pub mod planted;
pub mod properties;
pub mod protocol;
pub mod security;
pub mod time;
