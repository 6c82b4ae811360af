//! Forwards client requests to the active controller, in an Envelope with the client's principal and address (KIP-590).
//!
//! | the controller returns | the broker |
//! | --- | --- |
//! | a response | relays it in the client's version |
//! | NOT_CONTROLLER | retries with the current leader |
//! | another error | returns UNKNOWN_SERVER_ERROR: Envelope errors mean nothing to a client |
//!
//! Kafka's brokers close the client's connection if the controller does not support the request's version. Here the broker chooses
//! the version, so the client could not fix that.
//!
//! This module only encodes and decodes envelopes. The host handles retries and connections.

mod envelope;
mod principal;
#[cfg(test)]
mod tests;

pub(crate) use self::envelope::has_not_controller_error;
pub(crate) use self::envelope::{ENVELOPE, ForwardOutcome, open_response, seal_response, unseal};
pub use self::{
    envelope::{reject, seal},
    principal::{Principal, PrincipalFault},
};
