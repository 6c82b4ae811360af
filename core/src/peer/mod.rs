//! The inter-node RPC client: outbound connections, request correlation and timeouts.
//!
//! A caller submits a request body for a node and a [`Lane`] (a traffic class), and gets exactly one result. Each lane has its own
//! connection (a channel), so that Raft traffic never waits behind replication.
//!
//! | channel state | new call | driver event | deadline |
//! | --- | --- | --- | --- |
//! | down | queued; connects after the backoff | | queued calls time out |
//! | dialling | queued | connected: queued calls are sent; failed: all get [`CallError::LinkLost`] | treated as failed |
//! | up | sent up to the in-flight limit, else queued | closed: all get [`CallError::LinkLost`] | in flight: the channel closes, as responses are ordered; queued: only that call fails |
//!
//! Any frame other than the oldest call's response, within its size limit, closes the connection. Connection ids are never reused,
//! and input for old ones is ignored. Queued calls and bytes, in-flight calls and response sizes are bounded.
//!
//! The host must perform [`PeerOutput`]s in order, report each connect result and disconnect, and call [`Peers::on_timeout`] at
//! [`Peers::deadline`]. It may lose a connection at any time, and need not report a requested close.

mod call;
mod channel;
mod config;
mod detector;
mod peers;
#[cfg(test)]
mod tests;

pub use self::call::{Call, Lane};
pub(crate) use self::{
    call::{CallError, CallId, CallResult, PeerOutput},
    config::{LaneConfig, PeerConfig},
    peers::Peers,
};
pub(crate) use self::{
    config::CLIENT_ID_PREFIX,
    detector::{DetectorOutput, FailureDetector, Target},
};
