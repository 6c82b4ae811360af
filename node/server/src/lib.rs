//! The production driver of Seedlog: sockets, files and configuration around the sans-IO core.
//!
//! Depend on the package `seedlog`, which re-exports this one and adds the command line. They are separate so that only the code on
//! the request path is optimised. Items that are hidden here are for the command line, and are not a stable interface.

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
pub mod embedded;
pub mod faults;
pub mod files;
pub mod logging;
mod machine;
#[doc(hidden)]
pub mod monitor;
#[doc(hidden)]
pub mod node;
mod oidc;
pub mod recording;
mod registry;
#[doc(hidden)]
pub mod remote;
pub mod shard;
#[doc(hidden)]
pub mod signals;
#[doc(hidden)]
pub mod sys;
mod systemd;
#[doc(hidden)]
pub mod tls;

pub use machine::Machine;
pub use node::{StartError, run};
pub use seedlog_net::Clock;
use seedlog_net::resolver;
