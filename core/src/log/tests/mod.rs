//! The log against a disk that forgets, fails, lies about order, and is damaged.

mod basics;
mod compaction;
mod crash;
mod damage;
pub(crate) mod disk;
mod faults;
mod host;
mod identity;
mod layout;
mod missing_segments;
mod producers;
mod scrub;
mod size;
mod storm;
mod time;
mod transactions;
mod trimming;
mod write_times;
