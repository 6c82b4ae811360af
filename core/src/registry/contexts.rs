//! Confluent's contexts, each of which has its own ids. Only the default one is served.

use std::collections::{BTreeMap, BTreeSet};

use super::{Code, Error, Record, records::Stored};

/// The versions that a takeover found in other contexts. Records still carry their ids, which must not resolve to other schemas.
#[derive(Debug, Default)]
pub(super) struct OtherContexts {
    versions: BTreeMap<(String, i32), Stored>,
    /// Each id with its subject, without the context.
    ids: BTreeSet<(i32, String)>,
}

impl OtherContexts {
    pub(super) fn apply(&mut self, subject: String, version: i32, stored: Option<Stored>) {
        match stored {
            Some(stored) => {
                self.ids.insert((stored.id, split(&subject).1.to_owned()));
                self.versions.insert((subject, version), stored)
            }
            None => self.versions.remove(&(subject, version)),
        };
    }

    pub(super) fn has(&self, id: i32, subject: &str) -> bool {
        self.ids.contains(&(id, subject.to_owned()))
    }

    pub(super) fn max_id(&self) -> i32 {
        self.ids.last().map_or(0, |(id, _)| *id)
    }

    pub(super) fn names(&self) -> BTreeSet<&str> {
        self.versions.keys().map(|(it, _)| split(it).0).collect()
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        self.versions.iter().map(|((subject, version), it)| {
            Record::Version(subject.clone(), *version, Some(it.clone()))
        })
    }
}

pub(super) fn is_in_context(subject: &str) -> bool {
    subject.starts_with(":.")
}

/// Removes the prefix of the default context, and fails on any other.
pub(super) fn unqualified(subject: &str) -> Result<&str, Error> {
    Some(subject.strip_prefix(":.:").unwrap_or(subject))
        .filter(|it| !is_in_context(it))
        .ok_or_else(unsupported)
}

pub(super) fn unsupported() -> Error {
    Code::InvalidSubject.because("Schema contexts are not supported.")
}

fn split(qualified: &str) -> (&str, &str) {
    let rest = qualified.trim_start_matches(':');
    rest.split_once(':').unwrap_or((rest, ""))
}
