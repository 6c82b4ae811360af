//! Security protocols, the messages of SASL PLAIN, SCRAM and OAUTHBEARER, and their client side.

#![expect(
    missing_debug_implementations,
    reason = "messages and JAAS options hold secrets"
)]

mod authenticated;
pub mod bearer;
mod client;
pub mod jaas;
pub mod login;
pub mod messages;
pub mod protocol;
pub mod scram;
mod validity;

pub use self::validity::CertificateValidity;
pub use self::{
    authenticated::Authenticated,
    client::{ClientStep, SaslClient},
    jaas::jaas_options,
    login::{Login, Mechanism, salted_password},
    protocol::{SecurityProtocol, listener_setting},
    scram::{Credential, ITERATIONS, Scram, generator},
};

/// The largest frame that a peer may send before it has authenticated, except for a bearer token.
pub const UNAUTHENTICATED_FRAME_BYTES_MAX: usize = 16 * 1024;
