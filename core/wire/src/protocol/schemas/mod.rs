//! The shapes of the requests that the wire crate decodes, as in Kafka's message schemas.
//!
//! Names are Kafka's; versions that are not served are left out.

pub(super) mod admin;
pub(super) mod cluster;
pub(super) mod groups;
pub(super) mod membership;
pub(super) mod producers;
pub(super) mod quorum;
pub(super) mod security;
pub(super) mod share;
pub(super) mod streams;
pub(super) mod transactions;
