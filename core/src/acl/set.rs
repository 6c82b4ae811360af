//! All ACLs, sorted so that a check visits only those of its resource and principal.

use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;

use super::{Acl, LITERAL, PREFIXED, WILDCARD};
use crate::sorted::SortedSet;

/// A resource type, a pattern type and a name.
pub(super) type Pattern<'a> = (i8, i8, &'a str);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acls {
    sorted: SortedSet<Acl<'static>>,
    fingerprint: u64,
}

impl Acls {
    pub(crate) fn set(&mut self, acl: Acl<'static>, is_present: bool) {
        let mut hasher = SipHasher13::new();
        acl.hash(&mut hasher);
        let changed = if is_present {
            self.sorted.insert(acl)
        } else {
            self.sorted.remove(&acl)
        };
        if changed {
            self.fingerprint ^= hasher.finish();
        }
    }

    /// Returns a value that changes with the ACLs, to invalidate cached results.
    pub(crate) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(crate) const fn all(&self) -> &SortedSet<Acl<'_>> {
        &self.sorted
    }

    /// Lists the ACLs of a pattern, from the first of `principal` on.
    pub(super) fn of<'a>(
        &'a self,
        pattern: Pattern<'a>,
        principal: &'a str,
    ) -> impl Iterator<Item = &'a Acl<'a>> {
        self.all()
            .range(lowest(pattern, principal)..)
            .take_while(move |acl| acl.pattern() == pattern)
    }

    /// Lists the patterns that match a resource and have ACLs.
    pub(super) fn patterns<'a>(
        &'a self,
        resource_type: i8,
        name: &'a str,
    ) -> impl Iterator<Item = Pattern<'a>> {
        let literals = [name, WILDCARD].map(|name| (resource_type, LITERAL, name));
        let shorter = move |name: &&'a str| self.longest_proper_prefix(resource_type, name);
        let prefixes = std::iter::successors(Some(name), shorter)
            .map(move |name| (resource_type, PREFIXED, name));
        literals
            .into_iter()
            .chain(prefixes)
            .filter(|pattern| self.of(*pattern, "").next().is_some())
    }

    /// Returns the longest proper prefix of `name` that may have prefixed ACLs: the one it shares with its predecessor.
    fn longest_proper_prefix<'a>(&'a self, resource_type: i8, name: &'a str) -> Option<&'a str> {
        let [from, to] = ["", name].map(|name| lowest((resource_type, PREFIXED, name), ""));
        let before = self.all().range(from..to).next_back()?;
        let shared = before
            .name
            .bytes()
            .zip(name.bytes())
            .take_while(|(a, b)| a == b)
            .count();
        Some(&name[..name.floor_char_boundary(shared)])
    }
}

impl Acl<'_> {
    pub(crate) fn pattern(&self) -> Pattern<'_> {
        (self.resource_type, self.pattern_type, &self.name)
    }
}

fn lowest<'a>((resource_type, pattern_type, name): Pattern<'a>, principal: &'a str) -> Acl<'a> {
    Acl {
        resource_type,
        pattern_type,
        name: name.into(),
        principal: principal.into(),
        operation: i8::MIN,
        permission_type: i8::MIN,
        host: "".into(),
    }
}
