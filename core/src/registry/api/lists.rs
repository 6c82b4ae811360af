//! The endpoints that list all subjects or schemas.

use serde_json::Value;

use super::{
    Host, Permission, Result, failure,
    reads::{entity, with_version},
    request::Request,
};
use crate::registry::{Code, Subject, contexts::unqualified};

const LISTING_BYTES_MAX: usize = 16 << 20;

pub(super) async fn subjects(request: &Request<'_, impl Host>) -> Result<Value> {
    let (with_deleted, only_deleted) = (request.flag("deleted"), request.flag("deletedOnly"));
    let name = |subject: Subject| {
        let is_listed = match subject.versions.iter().all(|it| it.is_deleted) {
            true => with_deleted || only_deleted,
            false => !only_deleted,
        };
        is_listed.then_some(subject.name)
    };
    Ok(list(request, Permission::Describe, name).await?.into())
}

pub(super) async fn schemas(request: &Request<'_, impl Host>) -> Result<Value> {
    request.reject(&["ruleType", "resourceType", "associationType", "lifecycle"])?;
    let (with_deleted, only_latest) = (request.flag("deleted"), request.flag("latestOnly"));
    let versions = |subject: Subject| {
        let versions = subject.visible(with_deleted).unwrap_or_default();
        let older = if only_latest {
            versions.len().saturating_sub(1)
        } else {
            0
        };
        let listed = versions.into_iter().skip(older);
        listed.map(move |version| (subject.name.clone(), version))
    };
    let (mut listing, mut bytes) = (Vec::new(), 0);
    for (subject, version) in list(request, Permission::Read, versions).await? {
        let content = match request.leader().content(version.id).await {
            Err(error) if error.is(Code::SchemaNotFound) => continue,
            content => content?,
        };
        bytes += subject.len() + content.bytes();
        if bytes > LISTING_BYTES_MAX {
            return Err(failure(
                422,
                format!(
                    "The list exceeds the limit of {LISTING_BYTES_MAX} bytes; use offset and limit."
                ),
            ));
        }
        listing.push(with_version(entity(&content), &subject, version));
    }
    Ok(listing.into())
}

/// Reads the permitted subjects in name order, until their entries fill the request's window.
async fn list<I: IntoIterator>(
    request: &Request<'_, impl Host>,
    permission: Permission,
    entries: impl Fn(Subject) -> I,
) -> Result<Vec<I::Item>> {
    // Confluent's clients name all contexts, or the default one.
    let prefix = unqualified(request.parameter("subjectPrefix").trim_start_matches(":*:"))?;
    let window = request.window()?;
    let (mut all, mut after, mut limit) = (Vec::new(), String::new(), window.end);
    while all.len() < window.end {
        let mut page = request.leader().page(prefix, after, limit).await?;
        let Some(last) = page.last() else { break };
        // Doubling bounds the number of commands if most subjects have no entry.
        (after, limit) = (last.name.clone(), limit.saturating_mul(2));
        let names = page.iter().map(|it| &it.name);
        let permitted = request.permitted(permission, names).await?;
        page.retain(|it| permitted.contains(&it.name));
        all.extend(page.into_iter().flat_map(&entries));
    }
    all.truncate(window.end);
    Ok(all.into_iter().skip(window.start).collect())
}
