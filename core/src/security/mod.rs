//! Authentication: security protocols, and both sides of SASL PLAIN, SCRAM and OAUTHBEARER.
//!
//! TLS belongs to the driver, which reports each handshake with
//! [`Broker::on_peer_certificate`](crate::broker::Broker::on_peer_certificate). A client machine gets SASL from [`Authenticated`].

mod authenticated;
mod bearer;
mod client;
mod initial_users;
mod jaas;
mod login;
mod messages;
mod password;
mod protocol;
mod scram;
mod server;
mod settings;
#[cfg(test)]
mod tests;
mod unsupported;

pub use self::{
    authenticated::Authenticated,
    bearer::{Claims, TokenError, TokenVerifier, bearer_setting},
    jaas::jaas_options,
    login::{Login, salted_password},
    password::PasswordCheck,
    protocol::{SecurityProtocol, listener_setting},
    settings::{check_settings, inter_broker_login, uses_bearer_tokens},
};
pub(crate) use self::{
    client::{ClientStep, SaslClient},
    initial_users::initial_users,
    login::Mechanism,
    scram::{Credential, ITERATIONS, Scram, generator},
    server::{Exchange, Progress, Rejection},
    settings::{ListenerSecurity, SecuritySettings},
};

/// The largest frame that a peer may send before it has authenticated, except for a bearer token.
pub const UNAUTHENTICATED_FRAME_BYTES_MAX: usize = 16 * 1024;

/// Runs every SASL parser on `bytes`, for fuzzing. Returns how many accepted them.
#[doc(hidden)]
pub fn parse_untrusted(bytes: &[u8]) -> usize {
    let text = String::from_utf8_lossy(bytes);
    let accepted = [
        messages::plain(&text).is_some(),
        messages::ClientFirst::parse(&text).is_some(),
        messages::ServerFirst::parse(&text).is_some(),
        messages::ClientFinal::parse(&text).is_some(),
        messages::server_signature(&text).is_some(),
        bearer::parse(&text).is_some(),
        jaas::Jaas::parse(&text).is_ok(),
        initial_users::parse(&text).is_ok(),
    ];
    accepted.into_iter().filter(|accepted| *accepted).count()
}
