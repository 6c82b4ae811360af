//! The decisions of the REST API: permissions, which versions are the same, what is compared, and when to retry.
//!
//! A request is a client of the leader of `_schemas`. It waits only for its [`Host`], so it needs no runtime, and it runs unchanged in a
//! node, in the simulator and in unit tests.
//!
//! | module | job |
//! | --- | --- |
//! | `host`, `leader` | what a driver provides, and commands through it |
//! | `request`, `routes` | a request's parameters, and each endpoint with its permission |
//! | `ids`, `reads`, `lists`, `settings`, `proposal` | the endpoints |
//! | `resolver`, `fingerprints` | parse a schema with its references, and remember its identity |

mod fingerprints;
mod host;
mod ids;
mod leader;
mod lists;
mod proposal;
mod reads;
mod request;
mod resolver;
mod routes;
mod settings;
#[cfg(test)]
mod tests;

use serde_json::Value;

pub use self::host::{Host, Permission, Schema};
use self::{fingerprints::Fingerprints, request::Request};
use super::Error;

type Result<T, E = Error> = std::result::Result<T, E>;

/// An authenticated request, without percent-encoding.
#[derive(Debug)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    pub path: &'a [&'a str],
    pub query: Vec<(String, String)>,
    pub body: Value,
}

/// The state that the requests to one node share.
#[derive(Debug, Default)]
pub struct Api {
    fingerprints: Fingerprints,
}

impl Api {
    /// Returns the response's body; a string is a schema's own text. The caller must limit the time.
    pub async fn handle(&self, host: &impl Host, http: HttpRequest<'_>) -> Result<Value> {
        let request = Request::new(host, &self.fingerprints, http.query, http.body);
        routes::route(&request, http.method, http.path).await
    }
}

/// An error that only the REST layer gives. The first three digits of `code` are the HTTP status.
pub fn failure(code: u32, message: impl Into<String>) -> Error {
    Error {
        code,
        message: message.into(),
    }
}
