//! One or two tests of each feature with real processes, for `cargo test`. `.ci/run` adds the others, in `broker` and `cli`.

#![expect(
    clippy::unwrap_used,
    reason = "an error in a helper should fail the calling test"
)]

mod application_test;
mod compaction;
mod embedded;
mod failover;
mod groups;
mod import;
mod kills;
mod linking;
mod replay;
mod schemas;
mod security;
mod start;
mod status;
mod tiering;
mod topics;
mod transactions;
