//! The sockets, TLS and token requests of Seedlog's Kafka client.
//!
//! Depend on the package `seedlog`, which re-exports this one. Hidden items are shared with the server, and are not a stable
//! interface.

pub mod client;
mod clock;
#[doc(hidden)]
pub mod http;
#[doc(hidden)]
pub mod oidc;
#[doc(hidden)]
pub mod resolver;
#[doc(hidden)]
pub mod settings_file;
#[doc(hidden)]
pub mod sys;
#[doc(hidden)]
pub mod text_file;
#[doc(hidden)]
pub mod tls;

pub use clock::Clock;
