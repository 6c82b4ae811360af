//! All ACLs, sorted so that a check visits only those of its resource and principal.

use std::{
    collections::BTreeSet,
    hash::{Hash, Hasher},
};

use siphasher::sip::SipHasher13;

use super::{ANY_PRINCIPAL, Acl, LITERAL, PREFIXED, WILDCARD};

/// A resource type, a pattern type and a name.
pub(crate) type Pattern<'a> = (i8, i8, &'a str);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Acls {
    sorted: BTreeSet<Acl<'static>>,
    fingerprint: u64,
    /// Those that can never match.
    ineffective_denies: BTreeSet<Acl<'static>>,
}

impl Acls {
    pub(crate) fn set(&mut self, acl: Acl<'static>, is_present: bool) {
        if self.sorted.contains(&acl) == is_present {
            return;
        }
        let mut hasher = SipHasher13::new();
        acl.hash(&mut hasher);
        self.fingerprint ^= hasher.finish();

        let is_ineffective = acl.is_ineffective_deny();
        if is_present {
            (self.ineffective_denies).extend(is_ineffective.then(|| acl.clone()));
            self.sorted.insert(acl);
        } else {
            self.ineffective_denies.remove(&acl);
            self.sorted.remove(&acl);
        }
    }

    pub(super) const fn ineffective_denies(&self) -> &BTreeSet<Acl<'_>> {
        &self.ineffective_denies
    }

    /// Returns a value that changes with the decisions, to invalidate cached results.
    pub(crate) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(crate) const fn all(&self) -> &BTreeSet<Acl<'_>> {
        &self.sorted
    }

    /// Lists the ACLs of a pattern, from the first of `principal` on.
    pub(crate) fn of<'a>(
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

    /// Lists the ACLs that apply to every resource of a pattern.
    pub(crate) fn covering<'a>(
        &'a self,
        pattern: Pattern<'a>,
    ) -> impl Iterator<Item = &'a Acl<'a>> {
        self.wider(pattern).flat_map(|wider| self.of(wider, ""))
    }

    /// Lists those of them that apply to every client of another ACL.
    pub(crate) fn including<'a>(
        &'a self,
        pattern: Pattern<'a>,
        other: &'a Acl<'a>,
    ) -> impl Iterator<Item = &'a Acl<'a>> {
        let of_principal = move |wider, principal: &'a str| {
            (self.of(wider, principal)).take_while(move |acl| acl.principal == principal)
        };
        (self.wider(pattern))
            .flat_map(move |it| {
                of_principal(it, &other.principal).chain(of_principal(it, ANY_PRINCIPAL))
            })
            .filter(move |acl| acl.host == WILDCARD || acl.host == other.host)
    }

    fn wider<'a>(
        &'a self,
        (resource_type, pattern_type, name): Pattern<'a>,
    ) -> impl Iterator<Item = Pattern<'a>> {
        self.patterns(resource_type, name)
            .filter(move |(_, kind, name)| {
                pattern_type == LITERAL || *kind == PREFIXED || *name == WILDCARD
            })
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
