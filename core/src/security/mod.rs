//! Authentication: the server side of SASL PLAIN, SCRAM and OAUTHBEARER.
//!
//! TLS belongs to the driver, which reports each handshake with
//! [`Call::PeerCertificate`](crate::broker::Call::PeerCertificate). A client machine gets SASL from [`Authenticated`].

mod bearer;
mod initial_users;
mod password;
mod server;
mod settings;
#[cfg(test)]
mod tests;
mod unsupported;

pub use seedlog_wire::security::CertificateValidity;
pub use seedlog_wire::security::{
    Authenticated, Login, SecurityProtocol, UNAUTHENTICATED_FRAME_BYTES_MAX, jaas_options,
    listener_setting, salted_password,
};
pub(crate) use seedlog_wire::security::{
    ClientStep, Credential, ITERATIONS, Mechanism, SaslClient, Scram, generator,
};
use seedlog_wire::security::{jaas, login, messages, protocol, scram};

pub use self::{
    bearer::{Claims, TokenError, TokenVerifier, bearer_setting},
    initial_users::without_passwords,
    password::PasswordCheck,
    settings::{check_settings, inter_broker_login, uses_bearer_tokens},
};
pub(crate) use self::{
    initial_users::{initial_user_entry, initial_users},
    server::{Exchange, Progress, Rejection},
    settings::{ListenerSecurity, SecuritySettings},
};

/// Runs every SASL parser on `bytes`, for fuzzing. Returns how many accepted them.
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
