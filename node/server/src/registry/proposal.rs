//! The endpoints that take a schema: register it, look it up, and check its compatibility.

use std::sync::Arc;

use seedlog_core::{
    broker::schemas::Permission,
    registry::{
        Code, Command, Compatibility, Content, Mode, Reference, Registration, Reply, Subject,
        Version,
    },
};
use seedlog_schema::{SCHEMA_BYTES_MAX, Schema};
use serde_json::{Value, json};

use super::{
    Result, failure,
    link::unexpected_reply,
    reads,
    resolver::{Resolver, check_references, invalid, missing},
    routes::{Request, VersionNumber},
};

/// Confluent sends 40901 from 8.2 on, but clients such as franz-go know only this code.
const INCOMPATIBLE: u32 = 409;

/// Repeats its check until no other change gets in between. The request's time limit bounds that.
pub(super) async fn register(request: &Request<'_>, name: &str) -> Result<Value> {
    Subject::check_name(name)?;
    let (id, version) = (number(request, "id", 0)?, number(request, "version", 1)?);
    if id.is_some() {
        // All subjects share the ids.
        request.require(Permission::AlterConfigs, "").await?;
    }
    loop {
        let subject = request.link().subject(name).await?;
        let mut proposal = Proposal::read(request, &subject).await?;
        let live = subject.visible(false).unwrap_or_default();
        let is_wanted = |it: &Version| {
            id.is_none_or(|id| id == it.id) && version.is_none_or(|number| number == it.number)
        };
        let candidates: Vec<Version> = live.iter().copied().filter(is_wanted).collect();
        if let Some(same) = proposal.find(&candidates).await? {
            return Ok(json!({ "id": same.id }));
        }
        // The leader rejects a registration that the mode does not permit.
        if subject.mode() == Mode::Readwrite {
            let reasons = proposal
                .incompatibilities(subject.compatibility(), &live)
                .await?;
            if !reasons.is_empty() {
                // The reasons name the fields and types of stored versions.
                let readable = request.permitted(Permission::Read, vec![name.to_owned()]);
                let reasons = match readable.await?.contains(name) {
                    true => reasons.join("; "),
                    false => "the reasons need Read on the subject".to_owned(),
                };
                let level = json!(subject.compatibility());
                return Err(failure(
                    INCOMPATIBLE,
                    format!(
                        "The schema is incompatible with subject '{name}' at level {level}: {reasons}"
                    ),
                ));
            }
        }
        let registration = Registration {
            stamp: subject.stamp(),
            subject: subject.name,
            content: proposal.content,
            reference_ids: proposal.references.iter().map(|it| it.id).collect(),
            id,
            version,
        };
        match request
            .link()
            .run(Command::Register(Box::new(registration)))
            .await?
        {
            Reply::Registered { id, .. } => return Ok(json!({ "id": id })),
            Reply::Stale => {}
            _ => return Err(unexpected_reply()),
        }
    }
}

pub(super) async fn look_up(request: &Request<'_>, name: &str) -> Result<Value> {
    let subject = request.link().subject(name).await?;
    let versions = subject.visible(request.flag("deleted"))?;
    let found = match has_schema(&request.body)? {
        true => {
            Proposal::read(request, &subject)
                .await?
                .find(&versions)
                .await?
        }
        false => None,
    };
    reads::describe(
        request,
        name,
        found.ok_or_else(|| Code::SchemaNotFound.because("Schema not found"))?,
    )
    .await
}

/// Checks against one version, or as a registration would.
pub(super) async fn check(
    request: &Request<'_>,
    name: &str,
    version: Option<VersionNumber>,
) -> Result<Value> {
    let subject = request.link().subject(name).await?;
    let mut versions = subject.visible(false).unwrap_or_default();
    if let Some(number) = version {
        versions = Vec::from_iter(subject.version(number, false));
        if let Some(number) = number.filter(|_| versions.is_empty()) {
            return Err(Code::VersionNotFound.because(format!("Version {number} not found.")));
        }
    }
    let verdict = async {
        Proposal::read(request, &subject)
            .await?
            .incompatibilities(subject.compatibility(), &versions)
            .await
    };
    let messages = match verdict.await {
        Err(error) if error.is(Code::InvalidSchema) && request.flag("verbose") => {
            vec![error.message]
        }
        verdict => verdict?,
    };
    let mut response = json!({ "is_compatible": messages.is_empty() });
    if request.flag("verbose") {
        response["messages"] = json!(messages);
    }
    Ok(response)
}

/// Fails if the body has the wrong shape.
fn has_schema(body: &Value) -> Result<bool> {
    match (body, &body["schema"], &body["references"]) {
        (Value::Null, ..) => Err(failure(422, "The request needs a body.")),
        (_, Value::Object(_) | Value::Array(_), _) => Err(failure(400, "schema must be a string.")),
        (Value::Object(_), schema, Value::Null | Value::Array(_)) => {
            Ok(schema.as_str().is_some_and(|it| !it.trim().is_empty()))
        }
        _ => Err(failure(
            400,
            "The body must be an object, and its references an array.",
        )),
    }
}

/// Clients send a value below `min` to mean none.
fn number(request: &Request<'_>, name: &str, min: i32) -> Result<Option<i32>> {
    let number: Option<i32> = serde_json::from_value(request.body[name].clone())
        .map_err(|_| failure(400, format!("{name} must be a 32-bit integer.")))?;
    Ok(number.filter(|it| *it >= min))
}

/// The schema of a request, in its canonical form.
struct Proposal<'a> {
    request: &'a Request<'a>,
    resolver: Resolver<'a>,
    content: Content,
    references: Vec<Version>,
    schema: Arc<Schema>,
    normalize: bool,
}

impl<'a> Proposal<'a> {
    async fn read(request: &'a Request<'a>, subject: &Subject) -> Result<Self> {
        let has_schema = has_schema(&request.body)?;
        let content = Content::from_json(&request.body).filter(|_| has_schema);
        let mut content = content.ok_or_else(|| invalid("the body needs the string `schema`, and each reference a name, a subject and a version"))?;
        check_size(&content)?;
        check_references(content.references.len(), 0)?;
        if let Some((name, _)) = content
            .annotations
            .iter()
            .find(|(_, text)| !text.starts_with('{'))
        {
            return Err(invalid(format!("{name} must be an object")));
        }
        let normalize = request.flag("normalize") || subject.config().normalize == Some(true);
        if normalize {
            content
                .references
                .sort_by(|left, right| left.name.cmp(&right.name));
        }
        let (mut resolver, mut references) = (Resolver::new(request), Vec::new());
        for reference in &mut content.references {
            let version = resolver.resolve(reference).await?;
            reference.version = version.number;
            references.push(version);
        }
        let schema;
        (content.text, schema) = resolver
            .parse(content.clone(), move |it| {
                Ok((it.canonical(normalize), Arc::new(it)))
            })
            .await?;
        check_size(&content)?;
        Ok(Self {
            request,
            resolver,
            content,
            references,
            schema,
            normalize,
        })
    }

    /// Finds the schema among `versions`, which another registry may have stored in another layout.
    async fn find(&mut self, versions: &[Version]) -> Result<Option<Version>> {
        let digest = self.content.digest();
        if let Some(same) = versions.iter().rfind(|it| it.digest == digest) {
            return Ok(Some(*same));
        }
        // The order of JSON keys never distinguishes two schemas.
        let normalize = self.normalize || self.content.schema_type != "PROTOBUF";
        let schema = Arc::clone(&self.schema);
        let wanted = self
            .request
            .server
            .parsers
            .run(move || schema.canonical(normalize))
            .await?;
        for version in versions.iter().rev() {
            let stored = self.request.link().content(version.id).await?;
            if self.differs_beyond_text(&stored) {
                continue;
            }
            match self
                .resolver
                .parse(stored, move |it| Ok(it.canonical(normalize)))
                .await
            {
                Ok(text) if text == wanted => return Ok(Some(*version)),
                Err(error) if !error.is(Code::InvalidSchema) => return Err(error),
                _ => {}
            }
        }
        Ok(None)
    }

    /// A serialiser sends no annotations, and must still find the version that has them.
    fn differs_beyond_text(&self, stored: &Content) -> bool {
        let own = &self.content;
        let covers =
            |left: &[Reference], right: &[Reference]| left.iter().all(|it| right.contains(it));
        own.schema_type != stored.schema_type
            || !(covers(&own.references, &stored.references)
                && covers(&stored.references, &own.references))
            || own
                .annotations
                .iter()
                .any(|it| !stored.annotations.contains(it))
    }

    /// Returns the conflicts with the newest incompatible version. Fails if the schema is not valid as a new one.
    async fn incompatibilities(
        &mut self,
        level: Compatibility,
        versions: &[Version],
    ) -> Result<Vec<String>> {
        if let Some(at) = self.references.iter().position(|it| it.is_deleted) {
            return Err(missing(&self.content.references[at]));
        }
        let (new, normalize) = (Arc::clone(&self.schema), self.normalize);
        self.request
            .server
            .parsers
            .run(move || new.validate(normalize))
            .await?
            .map_err(invalid)?;
        for &Version { number, id, .. } in level.compared(versions).iter().rev() {
            let new = Arc::clone(&self.schema);
            let compare = move |old: Schema| {
                let mut reasons = Vec::new();
                for (applies, reader, writer, role) in [
                    (level.is_backward(), &*new, &old, "writer"),
                    (level.is_forward(), &old, &*new, "reader"),
                ] {
                    if applies {
                        reasons.extend(
                            reader
                                .incompatibilities(writer)?
                                .iter()
                                .map(|it| format!("{it} (the {role} is version {number})")),
                        );
                    }
                }
                Ok(reasons)
            };
            let stored = self.request.link().content(id).await?;
            let reasons = self.resolver.parse(stored, compare).await;
            let reasons = reasons.map_err(|error| {
                failure(
                    error.code,
                    format!("Cannot compare with version {number}. {}", error.message),
                )
            })?;
            if !reasons.is_empty() {
                return Ok(reasons);
            }
        }
        Ok(Vec::new())
    }
}

fn check_size(content: &Content) -> Result<()> {
    if content.text.len() > SCHEMA_BYTES_MAX {
        return Err(Code::SchemaTooLarge.because(format!(
            "The schema exceeds the limit of {SCHEMA_BYTES_MAX} bytes."
        )));
    }
    Ok(())
}
