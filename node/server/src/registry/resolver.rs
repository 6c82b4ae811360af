//! Loads the references of a schema, and parses it on a worker.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    broker::schemas::Permission,
    registry::{Code, Content, Error, Reference, Version},
};
use seedlog_schema::{Dependency, Schema};

use super::{Result, routes::Request};

/// Both include indirect references.
const REFERENCES_MAX: usize = 500;
const REFERENCED_BYTES_MAX: usize = 4 << 20;

/// Remembers each reference's version for one check, so that the registration can name what was checked.
pub(super) struct Resolver<'a> {
    request: &'a Request<'a>,
    versions: BTreeMap<(String, i32), Version>,
}

impl<'a> Resolver<'a> {
    pub(super) const fn new(request: &'a Request<'a>) -> Self {
        Self {
            request,
            versions: BTreeMap::new(),
        }
    }

    /// Version -1 is the latest live one. Any other may be soft-deleted.
    pub(super) async fn resolve(&mut self, reference: &Reference) -> Result<Version> {
        if let Some(version) = self
            .versions
            .get(&(reference.subject.clone(), reference.version))
        {
            return Ok(*version);
        }
        // A resolved text or a compatibility error reveals the referenced types.
        self.request
            .require(Permission::Read, &reference.subject)
            .await?;
        let subject = self.request.link().subject(&reference.subject).await?;
        let number = Some(reference.version).filter(|it| *it != -1);
        let version = subject
            .version(number, number.is_some())
            .map_err(|_| missing(reference))?;
        Ok(*self
            .versions
            .entry((subject.name, version.number))
            .or_insert(version))
    }

    /// Parses a schema and passes it to `job`, both on a worker.
    pub(super) async fn parse<T: Send + 'static>(
        &mut self,
        content: Content,
        job: impl FnOnce(Schema) -> std::result::Result<T, seedlog_schema::Error> + Send + 'static,
    ) -> Result<T> {
        let dependencies = self.dependencies(&content.references).await?;
        let parse =
            move || Schema::parse(&content.schema_type, &content.text, &dependencies).and_then(job);
        self.request
            .server
            .parsers
            .run(parse)
            .await?
            .map_err(invalid)
    }

    /// Returns each dependency before those that refer to it. Of several with one name, the first counts.
    async fn dependencies(&mut self, references: &[Reference]) -> Result<Vec<Dependency>> {
        let mut stack: Vec<(Reference, Option<String>)> = references
            .iter()
            .rev()
            .map(|it| (it.clone(), None))
            .collect();
        let (mut dependencies, mut names, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        while let Some((reference, text)) = stack.pop() {
            if let Some(text) = text {
                dependencies.push(Dependency {
                    name: reference.name,
                    text,
                });
            } else if names.insert(reference.name.clone()) {
                let content = self
                    .request
                    .link()
                    .content(self.resolve(&reference).await?.id)
                    .await?;
                bytes += content.bytes();
                check_references(names.len(), bytes)?;
                stack.push((reference, Some(content.text)));
                stack.extend(content.references.into_iter().rev().map(|it| (it, None)));
            }
        }
        Ok(dependencies)
    }
}

pub(super) fn check_references(count: usize, bytes: usize) -> Result<()> {
    if count > REFERENCES_MAX || bytes > REFERENCED_BYTES_MAX {
        return Err(invalid(format!(
            "its references exceed the limit of {REFERENCES_MAX} schemas or {REFERENCED_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

pub(super) fn missing(reference: &Reference) -> Error {
    invalid(format!(
        "reference '{:.256}': subject '{:.256}' has no version {}",
        reference.name, reference.subject, reference.version
    ))
}

pub(super) fn invalid(reason: impl std::fmt::Display) -> Error {
    Code::InvalidSchema.because(format!("Invalid schema: {reason}"))
}
