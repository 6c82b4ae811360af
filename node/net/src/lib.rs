//! The sockets, TLS and token requests of Seedlog's Kafka client.
//!
//! This crate is internal: any release may change what the package `seedlog` does not re-export.

#![expect(missing_docs, reason = "an internal crate")]

pub mod client;
mod clock;
pub mod http;
pub mod oidc;
pub mod resolver;
pub mod settings_file;
pub mod sys;
pub mod text_file;
pub mod tls;

pub use clock::Clock;
