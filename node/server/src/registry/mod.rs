//! The schema registry's HTTP server. It runs on its own thread and parses on workers, so no schema delays the event loop.
//!
//! | module | job |
//! | --- | --- |
//! | `listener`, `http` | connections, and the limits and media types of a request |
//! | `access` | authentication and ACLs |
//! | `host` | what the core's endpoints need: the broker, the ACLs and the parsers |
//! | `broker_handle` | the channel to the event loop, and the workers |

mod access;
mod audit;
mod broker_handle;
mod host;
mod http;
mod listener;

use seedlog_core::registry::{Error, api::failure};

pub(crate) use self::{
    access::{Caller, Guard, Security, Stream},
    broker_handle::{BrokerHandle, Message},
    listener::spawn,
};

pub(crate) const WORKER_THREAD: &str = "seedlog-parser";

type Result<T> = std::result::Result<T, Error>;
