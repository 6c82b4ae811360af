//! The commands of the `seedlog` binary, and what they share with `seedlog test` and Kafka's tools.
//!
//! This crate is internal: any release may change it.

#![expect(missing_docs, reason = "an internal crate")]
#![expect(
    unnameable_types,
    missing_debug_implementations,
    reason = "only the binary and its tools use this crate"
)]

pub mod acl;
mod balance;
pub mod bench;
pub mod blocking;
pub mod bootstrap;
pub mod broker_config;
pub mod client_options;
pub mod cluster;
pub mod connect_errors;
pub mod consume;
pub mod dev;
mod disks;
pub mod dump;
mod elections;
mod features;
pub mod format;
pub mod frames;
pub mod group;
mod group_config;
pub mod import;
mod inputs;
pub mod interrupts;
pub mod java;
pub mod json;
pub mod link;
mod listing;
mod logger_config;
mod may_stop;
pub mod output;
pub mod produce;
pub mod quota;
mod raw_config;
pub mod recover;
pub mod releases;
pub mod replay;
pub mod schema;
pub mod session;
pub mod start;
pub mod times;
pub mod top;
pub mod topic;
pub mod transaction;
pub mod user;
pub mod voter;
