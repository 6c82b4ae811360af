//! The production driver of Seedlog: sockets, files and configuration around the sans-IO core.
//!
//! This crate is internal: any release may change what the package `seedlog` does not re-export.

#![expect(missing_docs, reason = "an internal crate")]

/// Replaces the macro from which `tracing` takes an event's target. Log filters and JSON logs use the paths `seedlog::…`.
macro_rules! module_path {
    () => {{
        const PATH: &str = std::module_path!();
        const BYTES: [u8; PATH.len() - "_server".len()] =
            $crate::logging::without_crate_suffix(PATH);
        const RENAMED: &str = match str::from_utf8(&BYTES) {
            Ok(path) => path,
            Err(_) => unreachable!(),
        };
        RENAMED
    }};
}

mod cgroup;
pub mod client;
pub mod config;
#[warn(missing_docs)]
pub mod embedded;
#[warn(missing_docs)]
pub mod faults;
pub mod files;
pub mod logging;
mod machine;
pub mod monitor;
pub mod node;
mod oidc;
pub mod recording;
mod registry;
pub mod remote;
pub mod shard;
pub mod signals;
pub mod sys;
mod systemd;
pub mod tls;

pub use machine::Machine;
pub use node::{StartError, run};
pub use seedlog_net::Clock;
use seedlog_net::resolver;
