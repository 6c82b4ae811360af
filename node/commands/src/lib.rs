//! The commands of the `seedlog` binary, and what they share with `seedlog test` and Kafka's tools.
//!
//! Nothing here is a stable interface. Depend on the package `seedlog`.

#![expect(
    unnameable_types,
    missing_debug_implementations,
    reason = "only the binary and its tools use this crate"
)]

#[doc(hidden)]
pub mod acl;
mod balance;
#[doc(hidden)]
pub mod bench;
#[doc(hidden)]
pub mod blocking;
#[doc(hidden)]
pub mod bootstrap;
#[doc(hidden)]
pub mod broker_config;
#[doc(hidden)]
pub mod client_options;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod connect_errors;
#[doc(hidden)]
pub mod consume;
#[doc(hidden)]
pub mod dev;
#[doc(hidden)]
pub mod dump;
mod elections;
mod features;
#[doc(hidden)]
pub mod format;
#[doc(hidden)]
pub mod frames;
#[doc(hidden)]
pub mod group;
mod group_config;
#[doc(hidden)]
pub mod import;
mod inputs;
#[doc(hidden)]
pub mod interrupts;
#[doc(hidden)]
pub mod java;
#[doc(hidden)]
pub mod json;
#[doc(hidden)]
pub mod link;
mod listing;
#[doc(hidden)]
pub mod output;
#[doc(hidden)]
pub mod produce;
#[doc(hidden)]
pub mod quota;
#[doc(hidden)]
pub mod recover;
#[doc(hidden)]
pub mod releases;
#[doc(hidden)]
pub mod replay;
#[doc(hidden)]
pub mod schema;
#[doc(hidden)]
pub mod session;
#[doc(hidden)]
pub mod start;
#[doc(hidden)]
pub mod times;
#[doc(hidden)]
pub mod topic;
#[doc(hidden)]
pub mod transaction;
#[doc(hidden)]
pub mod user;
#[doc(hidden)]
pub mod voter;
