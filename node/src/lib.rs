//! Seedlog's Kafka [`client`] and, with the default feature `server`, its production driver: sockets, files, configuration and the
//! command line around the sans-IO core.
//!
//! A broker's decisions are the core's, which the simulator drives as well. Commands are clients outside it: some, such as
//! `link copy-back`, produce records and commit offsets. In `seedlog-server`, read `shard` first, the loop that owns a machine and
//! its sockets, then `files`, which performs its file operations.

#[cfg(feature = "server")]
pub mod cli;

#[cfg(not(feature = "server"))]
#[doc(inline)]
pub use seedlog_net::{Clock, client};
#[cfg(feature = "server")]
#[doc(inline)]
pub use seedlog_server::{
    Clock, Machine, StartError, client, config, embedded, faults, files, logging, recording, run,
    shard,
};
