//! The endpoints that read one subject, and the form of a schema in a response.

use serde_json::{Value, json};

use super::{
    Host, Result, Schema,
    request::{Request, unsupported},
    resolver::Resolver,
    routes::VersionNumber,
};
use crate::registry::{Code, Command, Content, Error, Guid, Version, annotations};

pub(super) async fn versions(request: &Request<'_, impl Host>, subject: &str) -> Result<Value> {
    let (only_deleted, negates) = (
        request.flag("deletedOnly"),
        request.flag("deletedAsNegative"),
    );
    let subject = request.leader().subject(subject).await?;
    let mut versions = subject.visible(request.flag("deleted") || only_deleted || negates)?;
    versions.retain(|it| it.is_deleted || !only_deleted || negates);
    request.page(versions.iter().map(|it| match it.is_deleted && negates {
        true => -it.number,
        false => it.number,
    }))
}

pub(super) async fn version(
    request: &Request<'_, impl Host>,
    subject: &str,
    number: VersionNumber,
) -> Result<Value> {
    request.reject(&["findTags"])?;
    let version = request
        .leader()
        .version(subject, number, request.flag("deleted"))
        .await?;
    describe(request, subject, version).await
}

/// Finds the newest version whose metadata has each `key` with its `value`.
pub(super) async fn latest_with_metadata(
    request: &Request<'_, impl Host>,
    name: &str,
) -> Result<Value> {
    let subject = request.leader().subject(name).await?;
    for version in subject.visible(request.flag("deleted"))?.into_iter().rev() {
        let content = request.leader().content(version.id).await?;
        let mut wanted = request.parameters("key").zip(request.parameters("value"));
        if annotations::read(&content, "metadata")
            .is_some_and(|it| wanted.all(|(key, value)| it["properties"][key] == value))
        {
            return Ok(with_version(
                formatted(request, content).await?,
                name,
                version,
            ));
        }
    }
    Err(schema_not_found())
}

pub(super) async fn referrers(
    request: &Request<'_, impl Host>,
    subject: &str,
    number: VersionNumber,
) -> Result<Value> {
    let subject = request.leader().subject(subject).await?;
    let version = subject.version(number, number.is_some())?.number;
    let subject = subject.name;
    let command = match request.flag("deleted") {
        true => Command::AllReferrers { subject, version },
        false => Command::Referrers { subject, version },
    };
    request.page(request.leader().numbers(command).await?)
}

pub(super) async fn describe(
    request: &Request<'_, impl Host>,
    subject: &str,
    version: Version,
) -> Result<Value> {
    let content = request.leader().content(version.id).await?;
    Ok(with_version(
        formatted(request, content).await?,
        subject,
        version,
    ))
}

pub(super) fn with_version(mut schema: Value, subject: &str, version: Version) -> Value {
    schema["subject"] = json!(subject);
    schema["version"] = json!(version.number);
    schema["id"] = json!(version.id);
    schema["deleted"] = json!(version.is_deleted);
    schema
}

pub(super) fn entity(content: &Content) -> Value {
    let mut json = content.to_json();
    json["schemaType"] = json!(content.schema_type);
    json["guid"] = json!(Guid::of(content).to_string());
    json
}

/// Like [`entity`], with the text in the requested format. A client may request one before it knows the schema's type.
pub(super) async fn formatted(request: &Request<'_, impl Host>, content: Content) -> Result<Value> {
    let (mut json, format) = (
        entity(&content),
        request.parameter("format").to_ascii_lowercase(),
    );
    if format == "ignore_extensions" && content.schema_type == "PROTOBUF" {
        return Err(unsupported("format=ignore_extensions"));
    }
    if !format.is_empty()
        && let Some(text) = Resolver::new(request)
            .parse(content, move |it| Ok(it.formatted(&format)))
            .await?
    {
        json["schema"] = json!(text);
    }
    Ok(json)
}

pub(super) fn schema_not_found() -> Error {
    Code::SchemaNotFound.because("Schema not found")
}
