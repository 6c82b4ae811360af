//! Seedlog's sans-IO core: every decision of a Kafka-compatible replicated log.
//!
//! This crate implements request handling, the on-disk format, recovery, replication and the controller as state machines. It
//! re-exports the wire and record formats and the client state machines of `seedlog-wire`.
//!
//! **What it is not.** It uses no socket, file, clock, thread, entropy source or async runtime. Its only futures compress,
//! decompress and validate batches; the broker polls them itself, to split a large batch into slices of work. The package
//! `seedlog` drives these machines with tokio, and `seedlog-sim` drives them through simulated failures. [`storage`] and
//! [`broker`] state what a driver must guarantee.
//!
//! **Read first** [`broker::Broker`], the outer machine with its [`broker::Call`]s and [`broker::Effect`]s.
//!
//! This crate is internal: it exports what Seedlog's other crates use, and any release may change it.
//!
//! The core of a driver:
//!
//! ```no_run
//! use seedlog_core::{broker::{Broker, Call, Effect}, time::{Instant, Now}};
//!
//! fn turn(
//!     broker: &mut Broker,
//!     now: Now,
//!     call: Call,
//!     mut perform: impl FnMut(Effect),
//! ) -> Option<Instant> {
//!     broker.call(now, call);
//!     while let Some(effect) = broker.poll_effect() {
//!         perform(effect); // its completion, if any, is a later call
//!     }
//!     broker.deadline() // when `Call::Timeout` is due
//! }
//! ```
//!
//! Machines are modules; each documents its responsibility, its states, and what its host must guarantee. They exchange owned
//! messages, and [`broker`] routes between them.

#![expect(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "an internal crate"
)]

mod acl;
pub mod admission;
mod boundary;
pub mod broker;
pub mod capacity;
mod cluster;
pub mod config;
pub mod controller;
mod coordinator;
mod deadline;
mod deletion;
mod effect;
pub mod event;
pub mod forwarding;
mod frontend;
pub mod import;
mod index_set;
pub mod log;
pub mod logdir;
mod mirror;
pub mod peer;
pub mod raft;
pub mod recording;
pub mod recover;
pub mod registry;
pub mod remote;
pub mod replay_check;
mod replica_manager;
pub mod replication;
mod request;
pub mod security;
mod share;
pub mod size;
pub mod storage;
#[cfg(test)]
mod test_model;
#[cfg(test)]
mod test_requests;
mod work;

pub use acl::{AclDifference, AclFlaw, AclOrigin, KAFKA_SUBNETS, SUBNETS_LEVEL};
pub use coordinator::{RecordField, decode_internal_record};
use seedlog_wire::id_ranges;
pub use seedlog_wire::planted;
#[doc(inline)]
pub use seedlog_wire::{batch, client, ids, protocol, time};
