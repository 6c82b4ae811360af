//! TLS with rustls, configured by Kafka's `ssl.*` properties.

mod algorithms;
mod chain;
mod configs;
mod contexts;
mod handshakes;
mod jks;
mod legacy_keys;
mod principal;
mod stores;
mod stream;
mod trust;
mod verifier;

pub use self::stream::is_rejection;
pub(crate) use self::{
    contexts::{Acceptor, Connector, NodeSecurity},
    handshakes::Step as HandshakeStep,
    stores::{SETTINGS, own_subject},
    stream::{RECORDS_BYTES_MAX, Tls, rejection},
};
