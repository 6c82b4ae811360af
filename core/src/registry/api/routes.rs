//! Maps each endpoint to its permission and its handler.

use serde_json::{Value, json};

use super::{
    Host,
    Permission::{AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write},
    Result, Schema, failure, ids, lists, proposal, reads,
    request::Request,
    settings,
};
use crate::registry::{
    Code, Command, Error,
    contexts::{self, unqualified},
};

pub(super) async fn route<H: Host>(
    request: &Request<'_, H>,
    method: &str,
    path: &[&str],
) -> Result<Value> {
    let method = if method == "HEAD" { "GET" } else { method };
    let path = match path {
        _ if path.contains(&"") => return Err(not_found()),
        ["contexts", "." | ":.:", rest @ ..] => rest,
        ["contexts", _, ..] => return Err(contexts::unsupported()),
        _ => path,
    };
    // The handlers of lists and of ids apply the ACLs to the subjects that they find.
    match (method, path) {
        ("GET" | "POST", []) => Ok(json!({})),
        ("GET", ["v1", "metadata", "id"]) => {
            let clusters = json!({
                "kafka-cluster": request.host.cluster_id().await?,
                "schema-registry-cluster": "schema-registry",
            });
            Ok(json!({ "scope": { "path": [], "clusters": clusters } }))
        }
        ("GET", ["v1", "metadata", "version"]) => {
            Ok(json!({ "version": env!("CARGO_PKG_VERSION") }))
        }
        ("GET", ["contexts"]) => {
            let prefix = request.parameter("contextPrefix");
            request.page(["."].into_iter().filter(|it| it.starts_with(prefix)))
        }
        ("GET", ["subjects"]) => lists::subjects(request).await,
        ("GET", ["schemas"]) => lists::schemas(request).await,
        ("GET", ["schemas", "types"]) => Ok(json!(H::Schema::TYPES)),
        ("GET", ["schemas", "ids", id, rest @ ..]) => {
            route_id(request, id.parse().map_err(|_| not_found())?, rest).await
        }
        ("GET", ["schemas", "guids", guid]) => ids::by_guid(request, guid).await,
        ("GET", ["schemas", "guids", guid, "ids"]) => ids::of_guid(request, guid).await,
        (_, ["subjects", subject, rest @ ..]) => {
            route_subject(request, method, subject_name(subject)?, rest).await
        }
        (_, [kind @ ("config" | "mode")]) => route_settings(request, method, kind, "").await,
        (_, [kind @ ("config" | "mode"), subject]) => {
            route_settings(request, method, kind, unqualified(subject)?).await
        }
        ("POST", ["compatibility", "subjects", subject, "versions", rest @ ..])
            if rest.len() <= 1 =>
        {
            let version = rest.first().copied().map(version_number).transpose()?;
            let subject = request.require(Read, subject_name(subject)?).await?;
            proposal::check(request, subject, version).await
        }
        (_, [] | ["subjects" | "schemas"]) => Err(wrong_method()),
        _ => Err(not_found()),
    }
}

async fn route_id(request: &Request<'_, impl Host>, id: i32, path: &[&str]) -> Result<Value> {
    match path {
        [] => ids::schema(request, id).await,
        ["schema"] => Ok(ids::schema(request, id).await?["schema"].take()),
        ["subjects"] => ids::uses(request, id, |subject, _| json!(subject)).await,
        ["versions"] => {
            let entry = |subject: &str, version| json!({ "subject": subject, "version": version });
            ids::uses(request, id, entry).await
        }
        _ => Err(not_found()),
    }
}

async fn route_subject(
    request: &Request<'_, impl Host>,
    method: &str,
    subject: &str,
    path: &[&str],
) -> Result<Value> {
    let with = |permission| request.require(permission, subject);
    match (method, path) {
        ("POST", []) => proposal::look_up(request, with(Read).await?).await,
        ("POST", ["versions"]) => proposal::register(request, with(Write).await?).await,
        ("GET", ["metadata"]) => reads::latest_with_metadata(request, with(Read).await?).await,
        ("GET", ["versions"]) => reads::versions(request, with(Describe).await?).await,
        ("GET", ["versions", it]) => {
            reads::version(request, with(Read).await?, version_number(it)?).await
        }
        ("GET", ["versions", it, "schema"]) => {
            let version = reads::version(request, with(Read).await?, version_number(it)?);
            Ok(version.await?["schema"].take())
        }
        ("GET", ["versions", it, "referencedby"]) => {
            reads::referrers(request, with(Describe).await?, version_number(it)?).await
        }
        ("DELETE", []) => Ok(json!(delete(request, with(Delete).await?, None).await?)),
        ("DELETE", ["versions", it]) => {
            let deleted = delete(request, with(Delete).await?, Some(version_number(it)?));
            Ok(json!(deleted.await?.first()))
        }
        (_, [] | ["versions"] | ["versions", _]) => Err(wrong_method()),
        _ => Err(not_found()),
    }
}

async fn route_settings(
    request: &Request<'_, impl Host>,
    method: &str,
    kind: &str,
    subject: &str,
) -> Result<Value> {
    let permission = match method {
        "GET" => DescribeConfigs,
        _ => AlterConfigs,
    };
    request.require(permission, subject).await?;
    // A change is sent only once, so this read also waits for a leader.
    let subject = request.leader().subject(subject).await?;
    match (method, kind) {
        ("GET", "config") => settings::config(request, &subject),
        ("GET", _) => settings::mode(request, &subject),
        ("PUT", "config") => settings::set_config(request, subject).await,
        ("PUT", _) => settings::set_mode(request, subject).await,
        ("DELETE", "config") => settings::delete_config(request, subject).await,
        ("DELETE", _) => settings::delete_mode(request, subject).await,
        _ => Err(wrong_method()),
    }
}

async fn delete(
    request: &Request<'_, impl Host>,
    subject: &str,
    version: Option<VersionNumber>,
) -> Result<Vec<i32>> {
    let subject = request.leader().subject(subject).await?;
    let is_permanent = request.flag("permanent");
    let version = match version {
        Some(None) => Some(subject.version(None, is_permanent)?.number),
        given => given.flatten(),
    };
    let command = Command::Delete {
        subject: subject.name,
        version,
        is_permanent,
    };
    request.leader().numbers(command).await
}

/// The empty name would get the permissions of the cluster.
fn subject_name(segment: &str) -> Result<&str> {
    Some(unqualified(segment)?)
        .filter(|it| !it.is_empty())
        .ok_or_else(not_found)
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
