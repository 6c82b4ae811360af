//! The endpoints that list and return schemas.

use seedlog_core::{
    broker::schemas::Permission,
    registry::{Code, Command, Content, Reply, Subject, Version},
};
use serde_json::{Value, json};

use super::{
    Result, failure,
    link::unexpected_reply,
    resolver::Resolver,
    routes::{Request, VersionNumber},
};

const LISTING_BYTES_MAX: usize = 16 << 20;

pub(super) async fn subjects(request: &Request<'_>) -> Result<Value> {
    let is_listed = |subject: &Subject| match subject.versions.iter().all(|it| it.is_deleted) {
        true => with_deleted(request),
        false => !request.flag("deletedOnly"),
    };
    let all = list(request, Permission::Describe).await?;
    Ok(page(request, all.into_iter().filter(is_listed).map(|it| it.name)).collect())
}

pub(super) async fn schemas(request: &Request<'_>) -> Result<Value> {
    let all = list(request, Permission::Read).await?;
    let versions = all.iter().flat_map(|subject| {
        let versions = subject.visible(request.flag("deleted")).unwrap_or_default();
        let older = if request.flag("latestOnly") {
            versions.len().saturating_sub(1)
        } else {
            0
        };
        versions
            .into_iter()
            .skip(older)
            .map(|version| (&subject.name, version))
    });
    let (mut listing, mut bytes) = (Vec::new(), 0);
    for (subject, version) in page(request, versions) {
        let content = match request.link().content(version.id).await {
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
        listing.push(with_version(content.to_json(), subject, version));
    }
    Ok(listing.into())
}

pub(super) async fn schema(request: &Request<'_>, id: i32) -> Result<Value> {
    let Reply::Schema {
        content,
        subjects,
        max_id,
    } = request.link().run(Command::Schema(id)).await?
    else {
        return Err(unexpected_reply());
    };
    if request
        .permitted(Permission::Read, subjects)
        .await?
        .is_empty()
    {
        permitted_uses(request, id, Permission::Read).await?;
    }
    let mut schema = formatted(request, content).await?;
    if request.flag("fetchMaxId") {
        schema["maxId"] = json!(max_id);
    }
    // Karapace's REST proxy needs this extension.
    if request.flag("includeSubjects") {
        schema["subjects"] = uses(request, id, |subject, _| json!(subject)).await?;
    }
    Ok(schema)
}

pub(super) async fn uses(
    request: &Request<'_>,
    id: i32,
    entry: fn(&str, i32) -> Value,
) -> Result<Value> {
    let uses = permitted_uses(request, id, Permission::Describe).await?;
    let visible = uses
        .iter()
        .filter(|(_, it)| !it.is_deleted || request.flag("deleted"));
    let mut entries: Vec<Value> = visible
        .map(|(subject, it)| entry(subject, it.number))
        .collect();
    entries.dedup();
    Ok(page(request, entries.into_iter()).collect())
}

pub(super) async fn versions(request: &Request<'_>, subject: &str) -> Result<Value> {
    let versions = request
        .link()
        .subject(subject)
        .await?
        .visible(with_deleted(request))?;
    let listed = versions
        .iter()
        .filter(|it| it.is_deleted || !request.flag("deletedOnly"));
    Ok(page(request, listed.map(|it| it.number)).collect())
}

pub(super) async fn version(
    request: &Request<'_>,
    subject: &str,
    number: VersionNumber,
) -> Result<Value> {
    let version = request
        .link()
        .subject(subject)
        .await?
        .version(number, request.flag("deleted"))?;
    describe(request, subject, version).await
}

pub(super) async fn referrers(
    request: &Request<'_>,
    subject: &str,
    number: VersionNumber,
) -> Result<Value> {
    let subject = request.link().subject(subject).await?;
    let version = subject.version(number, number.is_some())?.number;
    let ids = request
        .link()
        .numbers(Command::Referrers {
            subject: subject.name,
            version,
        })
        .await?;
    Ok(page(request, ids.into_iter()).collect())
}

pub(super) async fn describe(
    request: &Request<'_>,
    subject: &str,
    version: Version,
) -> Result<Value> {
    let content = request.link().content(version.id).await?;
    Ok(with_version(
        formatted(request, content).await?,
        subject,
        version,
    ))
}

fn with_version(mut schema: Value, subject: &str, version: Version) -> Value {
    schema["subject"] = json!(subject);
    schema["version"] = json!(version.number);
    schema["id"] = json!(version.id);
    schema
}

async fn formatted(request: &Request<'_>, content: Content) -> Result<Value> {
    let (mut json, format) = (
        content.to_json(),
        request.parameter("format").to_ascii_lowercase(),
    );
    if !format.is_empty()
        && let Some(text) = Resolver::new(request)
            .parse(content, move |it| Ok(it.formatted(&format)))
            .await?
    {
        json["schema"] = json!(text);
    }
    Ok(json)
}

/// Fails unless the caller has the permission on one of the schema's subjects.
async fn permitted_uses(
    request: &Request<'_>,
    id: i32,
    permission: Permission,
) -> Result<Vec<(String, Version)>> {
    let Reply::Uses(mut uses) = request.link().run(Command::Uses(id)).await? else {
        return Err(unexpected_reply());
    };
    let permitted = request
        .permitted(
            permission,
            uses.iter().map(|(subject, _)| subject.clone()).collect(),
        )
        .await?;
    uses.retain(|(subject, _)| permitted.contains(subject));
    if uses.is_empty() {
        return Err(request.deny(permission, &format!("every subject of schema {id}")));
    }
    Ok(uses)
}

async fn list(request: &Request<'_>, permission: Permission) -> Result<Vec<Subject>> {
    // Confluent's clients name all contexts, or the default one.
    let prefix = request
        .parameter("subjectPrefix")
        .trim_start_matches(":*:")
        .trim_start_matches(":.:");
    let (mut all, mut after) = (Vec::new(), String::new());
    loop {
        let Reply::Subjects(page) = request
            .link()
            .run(Command::Subjects {
                prefix: prefix.to_owned(),
                after,
            })
            .await?
        else {
            return Err(unexpected_reply());
        };
        let Some(last) = page.last() else {
            return Ok(all);
        };
        after = last.name.clone();
        let permitted = request
            .permitted(permission, page.iter().map(|it| it.name.clone()).collect())
            .await?;
        all.extend(page.into_iter().filter(|it| permitted.contains(&it.name)));
    }
}

fn with_deleted(request: &Request<'_>) -> bool {
    request.flag("deleted") || request.flag("deletedOnly")
}

fn page<T>(request: &Request<'_>, items: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
    let number = |name| request.parameter(name).parse().ok().filter(|it| *it > 0);
    items
        .skip(number("offset").unwrap_or(0))
        .take(number("limit").unwrap_or(usize::MAX))
}
