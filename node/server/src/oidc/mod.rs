//! The I/O and cryptography of SASL OAUTHBEARER: a node fetches its issuer's keys, and verifies tokens.

mod issuer;
mod keys;
mod signatures;

pub(crate) use seedlog_net::oidc::TokenSource;

pub(crate) use self::{issuer::Issuer, keys::KeySet};
