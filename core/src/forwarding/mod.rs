//! What brokers send on to the active controller for their clients: what they ask, in an envelope that says who asked
//! and from where (KIP-590).
//!
//! | the controller says | the broker |
//! | --- | --- |
//! | an answer | tells the client, in the client's version |
//! | NOT_CONTROLLER | asks again, of whoever leads then |
//! | another error | answers UNKNOWN_SERVER_ERROR: the client cannot know what an envelope's errors mean |
//!
//! Kafka's brokers close the client's connection where the controller does not speak the request's version. Here the version is the
//! broker's choice, and the client could do nothing about it.
//!
//! This module is pure: it makes and opens envelopes. How long a request is tried again, and over which link, is the host's
//! matter.

mod envelope;
mod principal;
#[cfg(test)]
mod tests;

pub(crate) use self::envelope::says_not_controller;
pub use self::{
    envelope::{Answered, ENVELOPE, Forwarded, answer, open_answer, refuse, seal, unseal},
    principal::{Principal, PrincipalFault},
};
