//! Remembers a hash of each stored schema's identity, so that a search of a subject parses each version only once.

#![expect(
    clippy::disallowed_types,
    reason = "concurrent requests share this cache, which changes no result"
)]

use std::collections::{BTreeMap, BTreeSet};

use std::cell::RefCell;

use sha2::{Digest as _, Sha256};

use super::Schema;
use crate::registry::{Content, Digest, Version};

/// About 20 MB.
const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Copy, Debug)]
pub(super) struct Fingerprint {
    pub(super) references: Digest,
    /// `None` while the references have ruled out every search, which saves loading them.
    pub(super) identity: Option<Digest>,
}

/// The id is part of the key because it fixes what the references resolve to.
#[derive(Debug, Default)]
pub(super) struct Fingerprints(RefCell<BTreeMap<(Digest, i32, bool), Fingerprint>>);

impl Fingerprints {
    pub(super) fn get(&self, version: Version, normalize: bool) -> Option<Fingerprint> {
        self.0
            .borrow()
            .get(&(version.digest, version.id, normalize))
            .copied()
    }

    pub(super) fn insert(&self, version: Version, normalize: bool, fingerprint: Fingerprint) {
        let (mut entries, key) = (self.0.borrow_mut(), (version.digest, version.id, normalize));
        if entries.len() >= ENTRIES_MAX {
            // Keys start with a hash, so the next one is a random victim.
            if entries.extract_if(key.., |_, _| true).next().is_none() {
                entries.pop_first();
            }
        }
        entries.insert(key, fingerprint);
    }
}

pub(super) fn hash_identity(schema: &impl Schema, normalize: bool) -> Digest {
    Sha256::digest(schema.identity(normalize)).into()
}

/// Ignores their order.
pub(super) fn hash_references(content: &Content) -> Digest {
    let references = content.references.iter();
    let set: BTreeSet<_> = references
        .map(|it| (&it.name, &it.subject, it.version))
        .collect();
    Sha256::digest(format!("{set:?}")).into()
}
