//! The endpoints that take a schema: register it, look it up, and check its compatibility.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{
    Host, Permission, Result, Schema, failure,
    fingerprints::{Fingerprint, hash_identity, hash_references},
    leader::unexpected_reply,
    reads,
    request::{Request, unsupported},
    resolver::{Resolver, check_references, invalid, missing},
    routes::VersionNumber,
};
use crate::registry::{
    Code, Command, Compatibility, Content, Digest, Mode, Registration, Reply, Subject, Version,
    annotations,
    contexts::unqualified,
    inheritance::{Fit, Inheritance},
    unsupported::unsupported_settings,
};

/// The fields of a request that edit the schema in Confluent's registry.
const TAG_FIELDS: [&str; 3] = [
    "schemaTagsToAdd",
    "schemaTagsToRemove",
    "propagateSchemaTags",
];

/// Confluent sends 40901 from 8.2 on, but clients such as franz-go know only this code.
const INCOMPATIBLE: u32 = 409;

/// Repeats its check until no other change gets in between. The request's time limit bounds that.
///
/// The response has the stored text, from which a Protobuf serialiser takes its message indexes.
pub(super) async fn register(request: &Request<'_, impl Host>, name: &str) -> Result<Value> {
    Subject::check_name(name)?;
    let (id, version) = (number(request, "id", 0)?, number(request, "version", 1)?);
    if id.is_some() {
        // All subjects share the ids.
        request.require(Permission::AlterConfigs, "").await?;
    }
    loop {
        let subject = request.leader().subject(name).await?;
        let mut proposal = Proposal::read(request, &subject).await?;
        let live = subject.visible(false).unwrap_or_default();
        let is_wanted = |it: &Version| {
            id.is_none_or(|id| id == it.id) && version.is_none_or(|number| number == it.number)
        };
        let candidates: Vec<Version> = live.iter().copied().filter(is_wanted).collect();
        if let Some(same) = proposal.find_identical(&candidates) {
            return existing(request, name, same).await;
        }
        let Some(inheritance) = inheritance(request, &subject).await? else {
            continue;
        };
        if let Some((Fit::Exact | Fit::Inherited, same)) =
            proposal.find(&candidates, &inheritance).await?
        {
            return existing(request, name, same).await;
        }
        inheritance.apply(&mut proposal.content);

        // The leader rejects a registration that the mode does not permit.
        if subject.mode() == Mode::Readwrite {
            require_compatible(&mut proposal, &subject, &live).await?;
        }
        // Nothing may fail after the write.
        let response = reads::formatted(request, proposal.content.clone()).await?;
        let response = readable(request, name, response).await?;
        let digest = proposal.content.digest();
        let registration = Registration {
            stamp: subject.stamp(),
            subject: subject.name,
            content: proposal.content,
            reference_ids: proposal.references.iter().map(|it| it.id).collect(),
            id,
            version,
        };
        match request
            .leader()
            .run(Command::Register(Box::new(registration)))
            .await?
        {
            Reply::Registered { id, version } => {
                let version = Version {
                    number: version,
                    id,
                    is_deleted: false,
                    digest,
                };
                return Ok(reads::with_version(response, name, version));
            }
            Reply::Stale => {}
            _ => return Err(unexpected_reply()),
        }
    }
}

async fn require_compatible(
    proposal: &mut Proposal<'_, impl Host>,
    subject: &Subject,
    live: &[Version],
) -> Result<()> {
    let (name, level) = (&subject.name, subject.compatibility());
    let reasons = proposal.incompatibilities(level, live).await?;
    if reasons.is_empty() {
        return Ok(());
    }

    // The reasons name the fields and types of stored versions.
    let reasons = match proposal.request.may(Permission::Read, name).await? {
        true => reasons.join("; "),
        false => "the reasons need Read on the subject".to_owned(),
    };
    let level = json!(level);
    Err(failure(
        INCOMPATIBLE,
        format!("The schema is incompatible with subject '{name}' at level {level}: {reasons}"),
    ))
}

/// Returns `None` if the latest version has been deleted permanently since the subject was read.
async fn inheritance(
    request: &Request<'_, impl Host>,
    subject: &Subject,
) -> Result<Option<Inheritance>> {
    // An import stores what it is given, and the read-only modes store nothing.
    if subject.mode() != Mode::Readwrite {
        return Ok(Some(Inheritance::default()));
    }
    let latest = match subject.version(None, false) {
        Ok(latest) => match request.leader().content(latest.id).await {
            Err(error) if error.is(Code::SchemaNotFound) => return Ok(None),
            content => content?,
        },
        Err(_) => Content::default(),
    };
    let last = subject.versions.last().map_or(0, |it| it.number);
    Ok(Some(Inheritance::new(latest, last.saturating_add(1))))
}

async fn existing(request: &Request<'_, impl Host>, name: &str, version: Version) -> Result<Value> {
    let response = reads::describe(request, name, version).await?;
    readable(request, name, response).await
}

/// Without Read, the caller gets only the annotations that it sent.
async fn readable(
    request: &Request<'_, impl Host>,
    name: &str,
    mut response: Value,
) -> Result<Value> {
    if !request.may(Permission::Read, name).await?
        && let Some(fields) = response.as_object_mut()
    {
        fields.retain(|it, _| {
            !annotations::NAMES.contains(&it.as_str()) || !request.body[it].is_null()
        });
    }
    Ok(response)
}

pub(super) async fn look_up(request: &Request<'_, impl Host>, name: &str) -> Result<Value> {
    let subject = request.leader().subject(name).await?;
    let versions = subject.visible(request.flag("deleted"))?;
    if !has_schema(&request.body)? {
        return Err(reads::schema_not_found());
    }
    let mut proposal = Proposal::read(request, &subject).await?;
    if let Some(same) = proposal.find_identical(&versions) {
        return reads::describe(request, name, same).await;
    }

    // Any fit will do: a serialiser sends no annotations, and must still find the version that has them.
    let inheritance = inheritance(request, &subject).await?.unwrap_or_default();
    let mut found = proposal.find(&versions, &inheritance).await?;
    if found.is_none() && !proposal.normalize && subject.config().normalize == Some(true) {
        // The proposal kept its layout, but this client cannot register that, and top-level messages do not need it.
        let schema = Arc::clone(&proposal.schema);
        proposal.content.text = request.host.compute(move || schema.canonical(true)).await?;
        proposal.normalize = true;
        found = proposal.find(&versions, &inheritance).await?;
    }
    let (_, version) = found.ok_or_else(reads::schema_not_found)?;
    reads::describe(request, name, version).await
}

/// Checks against one version, or as a registration would.
pub(super) async fn check(
    request: &Request<'_, impl Host>,
    name: &str,
    version: Option<VersionNumber>,
) -> Result<Value> {
    let subject = request.leader().subject(name).await?;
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
fn number(request: &Request<'_, impl Host>, name: &str, min: i32) -> Result<Option<i32>> {
    let number: Option<i32> = serde_json::from_value(request.body[name].clone())
        .map_err(|_| failure(400, format!("{name} must be a 32-bit integer.")))?;
    Ok(number.filter(|it| *it >= min))
}

/// The schema of a request, in its canonical form.
struct Proposal<'a, H: Host> {
    request: &'a Request<'a, H>,
    resolver: Resolver<'a, H>,
    content: Content,
    references: Vec<Version>,
    schema: Arc<H::Schema>,
    normalize: bool,
}

impl<'a, H: Host> Proposal<'a, H> {
    async fn read(request: &'a Request<'a, H>, subject: &Subject) -> Result<Self> {
        let has_schema = has_schema(&request.body)?;
        let content = Content::from_json(&request.body).filter(|_| has_schema);
        let mut content = content.ok_or_else(|| invalid("the body needs the string `schema`, and each reference a name, a subject and a version"))?;
        check_size(&content, H::Schema::BYTES_MAX)?;
        check_references(content.references.len(), 0)?;
        annotations::check(&request.body).map_err(invalid)?;
        if let Some(name) =
            unsupported_settings(&request.body, &[]).find(|it| TAG_FIELDS.contains(it))
        {
            return Err(unsupported(name));
        }
        let is_requested = request.flag("normalize");
        let mut normalize = is_requested || subject.config().normalize == Some(true);
        if normalize {
            content
                .references
                .sort_by(|left, right| left.name.cmp(&right.name));
        }
        let (mut resolver, mut references) = (Resolver::new(request), Vec::new());
        for reference in &mut content.references {
            let version = resolver.resolve(reference).await?;
            reference.subject = unqualified(&reference.subject)?.to_owned();
            reference.version = version.number;
            references.push(version);
        }
        let schema;
        (content.text, schema, normalize) = resolver
            .parse(content.clone(), move |it| {
                // A client that does not know of the subject's setting cannot allow for it.
                let normalize = is_requested || normalize && !it.needs_own_layout();
                Ok((it.canonical(normalize), Arc::new(it), normalize))
            })
            .await?;
        check_size(&content, H::Schema::BYTES_MAX)?;
        Ok(Self {
            request,
            resolver,
            content,
            references,
            schema,
            normalize,
        })
    }

    fn find_identical(&self, versions: &[Version]) -> Option<Version> {
        let digest = self.content.digest();
        versions.iter().rfind(|it| it.digest == digest).copied()
    }

    /// Finds the schema among `versions`, which another registry may have stored in another layout. Of those whose annotations fit
    /// best, it returns the newest.
    async fn find(
        &mut self,
        versions: &[Version],
        inheritance: &Inheritance,
    ) -> Result<Option<(Fit, Version)>> {
        if versions.is_empty() {
            return Ok(None);
        }
        // Normalizing can move Protobuf's message indexes, so this is of the text that would be stored.
        let Some(wanted) = self.identity(self.content.clone()).await? else {
            return Ok(None);
        };
        let (known, own_references) = (self.request.fingerprints, hash_references(&self.content));
        // A generated Avro class has the referenced types inline.
        let is_inlined = self.content.schema_type == "AVRO" && self.content.references.is_empty();
        let may_match = |it: Fingerprint| {
            (is_inlined || it.references == own_references)
                && it.identity.is_none_or(|it| it == wanted)
        };
        let mut best: Option<(Fit, Version)> = None;
        for &version in versions.iter().rev() {
            // The cache only rules versions out: a match needs this caller's permissions on the references.
            let cached = known.get(version, self.normalize);
            if !cached.is_none_or(may_match) {
                continue;
            }
            let stored = match self.request.leader().content(version.id).await {
                Err(error) if error.is(Code::SchemaNotFound) => continue,
                stored => stored?,
            };
            let fit = inheritance.fit(&self.content, &stored, version.number);
            let is_candidate =
                stored.schema_type == self.content.schema_type && fit > best.map(|it| it.0);
            let mut found = cached.unwrap_or_else(|| Fingerprint {
                references: hash_references(&stored),
                identity: None,
            });
            if may_match(found) && (is_candidate || found.identity.is_none()) {
                found.identity = self.identity(stored).await?;
            }
            known.insert(version, self.normalize, found);
            if is_candidate && found.identity == Some(wanted) {
                best = fit.map(|fit| (fit, version));
                if fit == Some(Fit::Exact) {
                    break;
                }
            }
        }
        Ok(best)
    }

    /// Returns `None` if the schema is invalid, or has a reference that the caller cannot read.
    async fn identity(&mut self, content: Content) -> Result<Option<Digest>> {
        let normalize = self.normalize;
        let job = move |it| Ok(hash_identity(&it, normalize));
        let unusable = [Code::InvalidSchema, Code::InvalidSubject, Code::Denied];
        match self.resolver.parse(content, job).await {
            Err(error) if unusable.into_iter().any(|it| error.is(it)) => Ok(None),
            found => found.map(Some),
        }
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
            .host
            .compute(move || new.validate(normalize))
            .await?
            .map_err(invalid)?;
        for &Version { number, id, .. } in level.compared(versions).iter().rev() {
            let new = Arc::clone(&self.schema);
            let compare = move |old: H::Schema| {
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
            let stored = self.request.leader().content(id).await?;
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

fn check_size(content: &Content, limit: usize) -> Result<()> {
    if content.text.len() > limit {
        return Err(
            Code::SchemaTooLarge.because(format!("The schema exceeds the limit of {limit} bytes."))
        );
    }
    Ok(())
}
