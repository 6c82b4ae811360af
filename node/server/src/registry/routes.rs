//! Maps each endpoint to its permission and its handler.

use std::collections::{BTreeMap, BTreeSet};

use hyper::{Uri, http::request::Parts};
use percent_encoding::percent_decode_str;
use seedlog_core::{
    broker::schemas::Permission::{
        self, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
    },
    registry::{Code, Command, Error},
};
use seedlog_schema::Schema;
use serde_json::{Value, json};

use super::{Result, access::Caller, failure, http::Server, link::Link, proposal, reads, settings};

/// An authenticated request.
pub(super) struct Request<'a> {
    pub(super) server: &'a Server,
    pub(super) body: Value,
    caller: Caller,
    query: BTreeMap<String, String>,
}

impl<'a> Request<'a> {
    pub(super) fn new(server: &'a Server, caller: Caller, uri: &Uri, body: Value) -> Self {
        let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes())
            .into_owned()
            .collect();
        Self {
            server,
            body,
            caller,
            query,
        }
    }

    pub(super) async fn route(&self, head: &Parts) -> Result<Value> {
        // Only the outer slashes are dropped: `/subjects//versions` must not name the subject `versions`.
        let segments = head.uri.path().trim_matches('/').split_terminator('/');
        let segments: Option<Vec<_>> = segments
            .map(|it| percent_decode_str(it).decode_utf8().ok())
            .collect();
        let segments = segments.ok_or_else(|| failure(400, "The path is not UTF-8."))?;
        let path: Vec<&str> = segments.iter().map(AsRef::as_ref).collect();
        // The handlers of lists and of ids apply the ACLs to the subjects that they find.
        match (head.method.as_str(), &path[..]) {
            _ if path.contains(&"") => Err(not_found()),
            ("GET" | "HEAD" | "POST", []) => Ok(json!({})),
            ("GET", ["contexts"]) => Ok(json!(["."])),
            ("GET", ["subjects"]) => reads::subjects(self).await,
            ("GET", ["schemas"]) => reads::schemas(self).await,
            ("GET", ["schemas", "types"]) => Ok(json!(Schema::TYPES)),
            ("GET", ["schemas", "ids", id, rest @ ..]) => {
                self.route_id(id.parse().map_err(|_| not_found())?, rest)
                    .await
            }
            (method, ["subjects", subject, rest @ ..]) => {
                self.route_subject(method, subject, rest).await
            }
            (method, [kind @ ("config" | "mode")]) => self.route_settings(method, kind, "").await,
            (method, [kind @ ("config" | "mode"), subject]) => {
                self.route_settings(method, kind, subject).await
            }
            (
                "POST",
                [
                    "compatibility",
                    "subjects",
                    subject,
                    "versions",
                    version @ ..,
                ],
            ) if version.len() <= 1 => {
                let version = version.first().copied().map(version_number).transpose()?;
                proposal::check(self, self.require(Read, subject).await?, version).await
            }
            (_, [] | ["subjects" | "schemas"]) => Err(wrong_method()),
            _ => Err(not_found()),
        }
    }

    async fn route_id(&self, id: i32, path: &[&str]) -> Result<Value> {
        match path {
            [] => reads::schema(self, id).await,
            ["schema"] => Ok(reads::schema(self, id).await?["schema"].take()),
            ["subjects"] => reads::uses(self, id, |subject, _| json!(subject)).await,
            ["versions"] => {
                reads::uses(
                    self,
                    id,
                    |subject, version| json!({ "subject": subject, "version": version }),
                )
                .await
            }
            _ => Err(not_found()),
        }
    }

    async fn route_subject(&self, method: &str, subject: &str, path: &[&str]) -> Result<Value> {
        let with = |permission| self.require(permission, subject);
        match (method, path) {
            ("POST", []) => proposal::look_up(self, with(Read).await?).await,
            ("POST", ["versions"]) => proposal::register(self, with(Write).await?).await,
            ("GET", ["versions"]) => reads::versions(self, with(Describe).await?).await,
            ("GET", ["versions", it]) => {
                reads::version(self, with(Read).await?, version_number(it)?).await
            }
            ("GET", ["versions", it, "schema"]) => {
                Ok(
                    reads::version(self, with(Read).await?, version_number(it)?).await?["schema"]
                        .take(),
                )
            }
            ("GET", ["versions", it, "referencedby"]) => {
                reads::referrers(self, with(Describe).await?, version_number(it)?).await
            }
            ("DELETE", []) => Ok(json!(self.delete(with(Delete).await?, None).await?)),
            ("DELETE", ["versions", it]) => Ok(json!(
                self.delete(with(Delete).await?, Some(version_number(it)?))
                    .await?
                    .first()
            )),
            (_, [] | ["versions"] | ["versions", _]) => Err(wrong_method()),
            _ => Err(not_found()),
        }
    }

    async fn route_settings(&self, method: &str, kind: &str, subject: &str) -> Result<Value> {
        self.require(
            if method == "GET" {
                DescribeConfigs
            } else {
                AlterConfigs
            },
            subject,
        )
        .await?;
        // A change is sent only once, so this read also waits for a leader.
        let subject = self.link().subject(subject).await?;
        match (method, kind) {
            ("GET", "config") => settings::config(self, &subject),
            ("GET", _) => settings::mode(self, &subject),
            ("PUT", "config") => settings::set_config(self, subject).await,
            ("PUT", _) => settings::set_mode(self, subject).await,
            ("DELETE", "config") => settings::delete_config(self, subject).await,
            ("DELETE", _) => settings::delete_mode(self, subject).await,
            _ => Err(wrong_method()),
        }
    }

    async fn delete(&self, subject: &str, version: Option<VersionNumber>) -> Result<Vec<i32>> {
        let (subject, is_permanent) = (self.link().subject(subject).await?, self.flag("permanent"));
        let version = match version {
            Some(None) => Some(subject.version(None, is_permanent)?.number),
            given => given.flatten(),
        };
        self.link()
            .numbers(Command::Delete {
                subject: subject.name,
                version,
                is_permanent,
            })
            .await
    }

    /// Returns the subject if the caller has the permission on it. The empty name stands for the cluster.
    pub(super) async fn require<'s>(
        &self,
        permission: Permission,
        subject: &'s str,
    ) -> Result<&'s str> {
        match self
            .permitted(permission, vec![subject.to_owned()])
            .await?
            .contains(subject)
        {
            true => Ok(subject),
            false if subject.is_empty() => Err(self.deny(permission, "the cluster")),
            false => Err(self.deny(permission, &format!("subject {subject}"))),
        }
    }

    pub(super) async fn permitted(
        &self,
        permission: Permission,
        subjects: Vec<String>,
    ) -> Result<BTreeSet<String>> {
        self.server
            .guard
            .permitted(self.link(), &self.caller, permission, subjects)
            .await
    }

    pub(super) fn deny(&self, permission: Permission, resource: &str) -> Error {
        self.server.guard.deny(&self.caller, permission, resource)
    }

    pub(super) const fn link(&self) -> &'a Link {
        &self.server.link
    }

    /// Returns a query parameter; empty if it is absent.
    pub(super) fn parameter(&self, name: &str) -> &str {
        self.query.get(name).map_or("", String::as_str)
    }

    pub(super) fn flag(&self, name: &str) -> bool {
        self.parameter(name).eq_ignore_ascii_case("true")
    }
}

/// `None` is the latest version.
pub(super) type VersionNumber = Option<i32>;

fn version_number(text: &str) -> Result<VersionNumber> {
    match text.trim().parse() {
        Ok(number @ 1..) => Ok(Some(number)),
        Ok(-1) => Ok(None),
        _ if text.trim().eq_ignore_ascii_case("latest") => Ok(None),
        _ => Err(Code::InvalidVersion.because(format!(
            "Version '{text:.40}' is neither \"latest\" nor a number from 1 to {}.",
            i32::MAX
        ))),
    }
}

fn not_found() -> Error {
    failure(404, "HTTP 404 Not Found")
}

fn wrong_method() -> Error {
    failure(405, "HTTP 405 Method Not Allowed")
}
