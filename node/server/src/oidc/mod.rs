//! The I/O and cryptography of SASL OAUTHBEARER: a node fetches its issuer's keys, and a client fetches tokens.

mod endpoint;
mod issuer;
mod keys;
mod signatures;
mod tokens;

pub(crate) use self::{issuer::Issuer, keys::KeySet, tokens::TokenSource};
