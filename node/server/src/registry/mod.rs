//! The schema registry's REST API. It runs on its own thread and parses on workers, so no schema delays the event loop.
//!
//! | module | job |
//! | --- | --- |
//! | `listener`, `http` | connections, and the limits and media types of a request |
//! | `access` | authentication and ACLs |
//! | `routes` | each endpoint with its permission |
//! | `reads`, `settings`, `proposal` | the endpoints |
//! | `resolver` | loads and parses a schema with its references |
//! | `link` | commands to the broker, which decides ids, versions and deletions |

mod access;
mod http;
mod link;
mod listener;
mod proposal;
mod reads;
mod resolver;
mod routes;
mod settings;

use seedlog_core::registry::Error;

pub(crate) use self::{access::Security, link::Message, listener::spawn};

pub(crate) const WORKER_THREAD: &str = "seedlog-parser";

type Result<T> = std::result::Result<T, Error>;

/// An error that only the REST layer gives. The first three digits of `code` are the HTTP status.
fn failure(code: u32, message: impl Into<String>) -> Error {
    Error {
        code,
        message: message.into(),
    }
}
