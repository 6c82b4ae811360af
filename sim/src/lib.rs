//! Seedlog's deterministic simulator: the real broker, on a simulated network, disks and clocks with injected faults.
//!
//! One event queue in virtual time drives brokers, clients and faults. A run is a pure function of a scenario and a seed; its
//! [`report`] ends with the line that replays it, and its digest says whether two runs were the same.
//!
//! To test an application of your own, start at the module `kit`.
//!
//! **What it is not.** It does not mock the broker: the machines are those that the node runs, behind the trait [`node::Node`], of
//! which several releases can take part in one run. Checkers read only client histories, the simulated disks and each broker's
//! versioned probe. The package `seedlog` never links this crate.
//!
//! **Read first** [`scenario::Scenario`], which describes the cluster, its workload and its faults, and
//! [`plan::Plan`], the faults as data. Then [`checker`] for what must hold, and [`disk`] for what a power loss may do.
//! Modules that are public only for Seedlog's own crates are hidden from these docs.
//!
//! ```
//! use seedlog_sim::{broker::today, disk::Survival, history::Acks, plan::Fault, scenario::{Producers, FlushPolicy, Scenario}};
//!
//! Scenario::new("durable", "power_loss_loses_nothing")
//!     .topic("orders", 3, FlushPolicy::Durable)
//!     .producers(Producers::new(2, Acks::All))
//!     .readers(1)
//!     .lasting_ms(2_000)
//!     .fault_at(1_000, Fault::PowerLoss { node: 0, down_ms: 20, survival: Survival::Scattered })
//!     .run(7, &today())
//!     .assert_ok();
//! ```

#![cfg_attr(
    not(all(feature = "madsim", madsim)),
    allow(dead_code, reason = "the hooks of the kit")
)]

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
#[doc(hidden)]
pub mod batch;
pub mod broker;
#[doc(hidden)]
pub mod budget;
mod capacities;
pub mod checker;
#[doc(hidden)]
pub mod client;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod digest;
pub mod disk;
#[doc(hidden)]
pub mod driver;
#[doc(hidden)]
pub mod engine;
#[doc(hidden)]
pub mod flushed_offsets;
mod glob;
#[doc(hidden)]
pub mod group;
mod guard;
pub mod history;
mod kind;
#[cfg(all(feature = "madsim", madsim))]
pub mod kit;
mod linking;
#[doc(hidden)]
pub mod model;
#[doc(hidden)]
pub mod nemesis;
#[doc(hidden)]
pub mod network;
#[doc(hidden)]
pub mod node;
mod object_store;
#[doc(hidden)]
pub mod partition_table;
pub mod plan;
#[doc(hidden)]
pub mod random;
pub mod report;
#[doc(hidden)]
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
#[doc(hidden)]
pub mod trace;
#[doc(hidden)]
pub mod transaction;
mod trigger;
#[doc(hidden)]
pub mod workload;
