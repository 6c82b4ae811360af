//! The audit line of a request that changes the schema registry.

use hyper::{header, http::request::Parts};
use seedlog_core::{
    event::Requester,
    registry::{Code, Error, api::HttpRequest},
};
use serde_json::Value;

use super::{Result, access::Caller, http::field};
use crate::logging::AuditLine;

/// Writes its line when it is dropped, because a change may commit although its request has timed out or its client has left.
pub(super) struct Audit {
    requester: Requester,
    resource: String,
    change: String,
    result: Option<String>,
    is_limited: bool,
}

impl Audit {
    /// Returns `None` for a request that only reads. Schemas are left out: they are large, and their defaults may be secret.
    pub(super) fn of(caller: &Caller, head: &Parts, request: &HttpRequest<'_>) -> Option<Self> {
        let resource = match (request.method, request.path) {
            ("POST", ["subjects", subject, "versions"])
            | ("PUT" | "DELETE", ["subjects" | "config" | "mode", subject, ..]) => {
                format!("Subject:{subject:.256}")
            }
            ("PUT" | "DELETE", ["config" | "mode"]) => "SchemaRegistry".to_owned(),
            _ => return None,
        };

        let mut change = format!("{} {:.512}", request.method, head.uri.to_string());
        for name in ["compatibility", "mode"] {
            if let Some(value) = request.body[name].as_str() {
                change += &format!(" {name}={value:.32}");
            }
        }
        Some(Self {
            requester: Requester {
                principal: format!("User:{:.256}", caller.user),
                host: caller.host,
                client_id: format!("{:.256}", field(head, &header::USER_AGENT)),
                forwarded_by: None,
            },
            resource,
            change,
            result: None,
            is_limited: false,
        })
    }

    pub(super) fn finish(mut self, result: &Result<Value>) {
        // A wrong path fails before any check of permissions.
        let is_free = |error: &Error| error.is(Code::Denied) || [404, 405].contains(&error.code);
        self.is_limited = result.as_ref().is_err_and(is_free);
        self.result = Some(match result {
            Ok(_) => "OK".to_owned(),
            Err(error) => error.code.to_string(),
        });
    }
}

impl Drop for Audit {
    fn drop(&mut self) {
        let line = AuditLine {
            requester: &self.requester,
            api: "SchemaRegistry",
            resource: &self.resource,
            change: &self.change,
            result: self.result.as_deref(),
            is_limited: self.is_limited,
        };
        line.write();
    }
}
