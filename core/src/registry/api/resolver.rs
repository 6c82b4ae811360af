//! Loads the references of a schema, and parses it on a worker.

use std::collections::{BTreeMap, BTreeSet};

use super::{Host, Permission, Result, Schema, request::Request};
use crate::registry::{Code, Content, Error, Reference, Version, contexts::unqualified};

/// Both include indirect references.
const REFERENCES_MAX: usize = 500;
const REFERENCED_BYTES_MAX: usize = 4 << 20;

/// Remembers each reference's version for one check, so that the registration can name what was checked.
pub(super) struct Resolver<'a, H> {
    request: &'a Request<'a, H>,
    versions: BTreeMap<(String, i32), Version>,
}

impl<'a, H: Host> Resolver<'a, H> {
    pub(super) const fn new(request: &'a Request<'a, H>) -> Self {
        Self {
            request,
            versions: BTreeMap::new(),
        }
    }

    /// Version -1 is the latest live one. Any other may be soft-deleted.
    pub(super) async fn resolve(&mut self, reference: &Reference) -> Result<Version> {
        let subject = unqualified(&reference.subject)?;
        if let Some(version) = self.versions.get(&(subject.to_owned(), reference.version)) {
            return Ok(*version);
        }
        // A resolved text or a compatibility error reveals the referenced types.
        self.request.require(Permission::Read, subject).await?;
        let (leader, number) = (
            self.request.leader(),
            Some(reference.version).filter(|it| *it != -1),
        );
        let version = match leader.version(subject, number, number.is_some()).await {
            Err(error) if error.is(Code::SubjectNotFound) || error.is(Code::VersionNotFound) => {
                return Err(missing(reference));
            }
            version => version?,
        };
        let key = (subject.to_owned(), version.number);
        Ok(*self.versions.entry(key).or_insert(version))
    }

    /// Parses a schema and passes it to `job`, both on a worker.
    pub(super) async fn parse<T: Send + 'static>(
        &mut self,
        content: Content,
        job: impl FnOnce(H::Schema) -> Result<T, String> + Send + 'static,
    ) -> Result<T> {
        let dependencies = self.dependencies(&content.references).await?;
        let parse = move || H::Schema::parse(&content, dependencies).and_then(job);
        self.request.host.compute(parse).await?.map_err(invalid)
    }

    /// Returns each dependency before those that refer to it. Of several with one name, the first counts.
    async fn dependencies(&mut self, references: &[Reference]) -> Result<Vec<(String, String)>> {
        let mut stack: Vec<(Reference, Option<String>)> = references
            .iter()
            .rev()
            .map(|it| (it.clone(), None))
            .collect();
        let (mut dependencies, mut names, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        while let Some((reference, text)) = stack.pop() {
            if let Some(text) = text {
                dependencies.push((reference.name, text));
            } else if names.insert(reference.name.clone()) {
                let content = self
                    .request
                    .leader()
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
