//! Tests of the log on a disk that loses unsynced writes, fails, reorders operations and corrupts files.

mod basics;
mod compaction;
mod corruption;
mod crash;
mod cross_checks;
pub(crate) mod disk;
mod faults;
pub(crate) mod host;
mod identity;
mod layout;
mod max_timestamps;
mod mirroring;
mod missing_segments;
mod planning;
mod producers;
mod scrub;
mod size;
mod storm;
mod time;
mod transactions;
mod trimming;
mod write_times;
