//! TLS with rustls, configured by Kafka's `ssl.*` properties.

mod algorithms;
mod chain;
mod configs;
mod contexts;
mod expiry;
mod handshakes;
mod jks;
mod key_choice;
mod key_password;
mod legacy_keys;
mod peers;
mod pem;
mod principal;
mod stores;
mod stream;
mod trust;
mod verifier;

pub use self::{
    configs::{ring_provider, server as server_config},
    contexts::{Connector, Reloading},
    handshakes::{Step as HandshakeStep, Threads},
    peers::{ClientCertificate, TrustWatch},
    principal::PrincipalMapper,
    stores::{SETTINGS, Sources},
    stream::{RECORDS_BYTES_MAX, Tls, is_rejection, rejection},
    trust::NO_SYSTEM_CA,
};
pub(crate) use self::{stores::own_subject, stream::explain};
