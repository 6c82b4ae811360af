//! The `seedlog` process and its driver, tested with real sockets, files and signals.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

mod access;
mod bearer_tokens;
mod closing;
mod compaction;
mod configuration;
#[cfg(target_os = "linux")]
mod corrected_clocks;
mod deletion;
mod driver;
mod embedded;
mod embedded_faults;
mod fencing;
mod formats;
mod formatting;
mod hard_links;
mod io_threads;
mod key_stores;
mod lasting_faults;
mod lockouts;
mod may_stop;
mod memory;
mod monitoring;
mod neighbours;
mod new_clusters;
mod pasted_settings;
mod permissions;
mod records;
mod redundancy;
mod replay;
mod scale;
mod schemas;
mod secret_files;
mod security;
mod shutdown;
mod start;
mod starvation;
mod tiering;
mod writer;
