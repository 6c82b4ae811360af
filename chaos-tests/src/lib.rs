//! Failure scenarios, the planted-bug drill, and the implementation of the `chaos` command.
//!
//! A scenario is an integration test in `tests/`: about ten lines that set up a cluster, inject faults and check the result, with
//! a doc comment that names the guarantee and the invariant behind it. Each uses a fixed list of seeds, so `cargo test` is
//! deterministic.

pub mod capsule;
mod coverage;
pub mod drill;
pub mod focused;
mod pairs;
pub mod regression;
pub mod seeds;
mod shell;
pub mod shrink;
pub mod swarm;
pub mod sweep;
