//! The state that all logs of a log directory share: identity, startup, checkpoints, group commit and the journal.

mod checkpoints;
mod clean_marker;
mod closed_sizes;
pub mod cluster_id;
pub mod files;
mod flushed_offsets;
mod flusher;
mod format;
mod identity_backup;
mod journal;
mod log_starts;
pub(crate) mod names;
mod repair;
mod startup;
#[cfg(test)]
mod tests;

pub(crate) use checkpoints::{CheckpointKind, Checkpoints};
pub(crate) use clean_marker::MarkerRemoval;
pub(crate) use closed_sizes::{ClosedSize, ClosedSizes};
pub use flushed_offsets::FlushedOffsets;
pub(crate) use flushed_offsets::FlushedOffsetsRewrite;
pub(crate) use flusher::Flusher;
pub(crate) use format::BootstrapDenial;
pub(crate) use identity_backup::{IDENTITY_BACKUP, IdentityBackup};
pub(crate) use journal::{Journal, JournalConfig, JournalEvent};
pub use journal::{JournalReplay, Replayed};
pub(crate) use log_starts::LogStarts;
pub(crate) use repair::Repair;
pub(crate) use startup::Startup;
pub use startup::{Found, StartError};
