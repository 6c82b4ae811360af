//! The production driver of Seedlog: sockets, files, configuration and the command line around the sans-IO core.
//!
//! It decides nothing that could lose data: every decision is the core's, which the simulator drives as well. Read
//! [`shard`] first, the loop that owns a machine and its sockets, then [`files`], which performs its file operations.

pub mod cli;

#[doc(inline)]
pub use seedlog_server::{
    Clock, Machine, StartError, client, config, embedded, faults, files, logging, recording, run,
    shard,
};
use seedlog_server::{monitor, node, signals, sys, tls};
