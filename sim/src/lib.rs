//! Seedlog's deterministic simulator: the real broker, on a simulated network, disks and clocks with injected faults.
//!
//! One event queue in virtual time drives brokers, clients and faults. A run is a pure function of a scenario and a seed; its
//! [`report`] ends with the line that replays it, and its digest says whether two runs were the same.
//!
//! To test an application of your own, use the module `kit`. The other modules are internal: they serve Seedlog's own tests, and any
//! release may change them.
//!
//! **What it is not.** It does not mock the broker: the machines are those that the node runs, behind the trait [`node::Node`].
//! Checkers read only client histories, the simulated disks and each broker's probe. The package `seedlog` never links this crate.
//!
//! **Read first** [`scenario::Scenario`], which describes the cluster, its workload and its faults, and
//! [`plan::Plan`], the faults as data. Then [`checker`] for what must hold, and [`disk`] for what a power loss may do.
//!
//! ```
//! use seedlog_core::ids::NodeId;
//! use seedlog_sim::{broker::real_brokers, disk::Survival, history::Acks, plan::Fault, scenario::{Producers, FlushPolicy, Scenario}};
//!
//! Scenario::new("durable", "power_loss_loses_nothing")
//!     .topic("orders", 3, FlushPolicy::Durable)
//!     .producers(Producers::new(2, Acks::All))
//!     .readers(1)
//!     .lasting_ms(2_000)
//!     .fault_at(1_000, Fault::PowerLoss { node: NodeId(1), down_ms: 20, survival: Survival::Scattered })
//!     .run(7, &real_brokers())
//!     .assert_ok();
//! ```

#![expect(missing_docs, reason = "an internal crate")]
#![cfg_attr(
    not(all(feature = "madsim", madsim)),
    allow(dead_code, reason = "the hooks of the kit")
)]

#[cfg(all(feature = "madsim", not(madsim), not(doc)))]
compile_error!(
    r#"seedlog-sim needs `--cfg madsim`. The book's page "The Rust test kit" sets it for simulated tests alone.

To set it for every build, release builds included, add these lines to .cargo/config.toml in the root of your workspace:

[target.'cfg(all())']
rustflags = ["--cfg", "madsim"]

An exported RUSTFLAGS overrides that file: unset it, or add `--cfg madsim` to it.
To use the simulator without the test kit, set `default-features = false`."#
);

/// Builds a message whose other fields have their defaults.
macro_rules! message {
    ($($name:ident)::+ { $($field:ident $(: $value:expr)?),* $(,)? }) => {
        $($name)::+ { $($field $(: $value)?,)* ..Default::default() }
    };
}

mod admin_operation;
mod aim;
mod application;
mod audit;
pub mod batch;
pub mod broker;
pub mod budget;
mod capacities;
pub mod checker;
pub mod client;
pub mod clock;
pub mod cluster;
pub mod digest;
pub mod disk;
pub mod engine;
pub mod flushed_offsets;
mod glob;
pub mod group;
mod guard;
pub mod history;
mod kind;
#[cfg(all(feature = "madsim", madsim))]
#[warn(missing_docs)]
pub mod kit;
mod linking;
pub mod model;
pub mod nemesis;
pub mod network;
pub mod node;
mod object_store;
mod partition_table;
pub mod plan;
pub mod random;
pub mod report;
pub mod run;
pub mod scenario;
mod schemas;
mod share;
mod sockets;
mod source;
#[cfg(test)]
mod tests;
pub mod time;
mod timeline;
pub mod trace;
pub mod transaction;
mod trigger;
pub mod workload;
