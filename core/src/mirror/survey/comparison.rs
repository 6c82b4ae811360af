//! Compares who may use a resource at the source and here, and finds the ACL changes that make the two alike.
//!
//! Each ACL of the source is narrowed to the resource, since a prefix or `*` would also open or close this cluster's own resources.
//! ACLs that the link has not added are never changed: one that admits too many is only reported.

use std::collections::BTreeSet;

use super::access::{Guarded, OPEN_WITHOUT_ACL, WithoutAcl};
use crate::{
    acl::{ALLOW, Acl, Acls, Authorizer, CLUSTER, DENY, LITERAL, Operation, Pattern, Resource},
    controller::{Capability, decide::link_acls::can_store, image::MetadataImage},
    ids::Uuid,
    protocol::private::linking::AclChange,
};

/// Every survey visits them, and `*` makes one for each mirror.
const ACLS_MAX: usize = 100_000;
const THE_CLUSTER: Pattern<'static> = (Resource::Cluster as i8, LITERAL, CLUSTER);

/// Whether the source has shown a resource to the link in this survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Visibility {
    Seen,
    /// It is closed to the link, or deleted. The data here outlives the ACLs that were deleted with it.
    Unseen,
}

#[derive(Debug, Default)]
pub(super) struct Verdict {
    /// Why the resource is more open here, even after the changes.
    pub(super) weakness: Option<String>,
    /// In an order in which no first few admit a client that is denied both before and after all.
    pub(super) changes: Vec<AclChange>,
}

pub(super) struct Comparison<'a> {
    source: &'a Guarded,
    image: &'a MetadataImage,
    authorizer: Option<Authorizer>,
    link_id: Uuid,
    /// The source's ACLs, except those that the operator has created here too, and that act alike.
    missing: Acls,
    /// The ALLOWs here that neither the link has added, nor the source has.
    extra: Acls,
    /// The number of narrowed ACLs so far.
    count: usize,
}

impl<'a> Comparison<'a> {
    pub(super) fn new(
        source: &'a Guarded,
        image: &'a MetadataImage,
        authorizer: Option<Authorizer>,
        link_id: Uuid,
    ) -> Self {
        let is_owned = |acl: &Acl<'_>| image.links.acl_owner(acl) == Some(link_id);
        let is_super = |user: &str| authorizer.as_ref().is_some_and(|it| it.is_super_user(user));
        let (mut missing, mut extra) = (Acls::default(), Acls::default());
        for acl in source.acls.all() {
            if !image.acls().all().contains(acl)
                || is_owned(acl)
                || source.origin.difference_of(acl, is_super).is_some()
            {
                missing.set(acl.clone().into_owned(), true);
            }
        }
        for acl in image.acls().all() {
            if acl.permission_type == ALLOW
                && !is_owned(acl)
                && !source.acls.all().contains(acl)
                && !is_super(&acl.principal)
            {
                extra.set(acl.clone().into_owned(), true);
            }
        }

        Self {
            source,
            image,
            authorizer,
            link_id,
            missing,
            extra,
            count: 0,
        }
    }

    pub(super) fn compare(&mut self, resource: Pattern<'_>, visibility: Visibility) -> Verdict {
        let has_acls = self.source.acls.covering(resource).next().is_some();
        let is_open = !has_acls && self.source.without_acl == WithoutAcl::Open;
        let Some(authorizer) = &self.authorizer else {
            let cause = match self.is_exposed(resource) {
                true => "the source restricts access",
                false => "the source may restrict access",
            };
            let weakness = (!is_open).then(|| {
                format!("{cause}, but this cluster has no authorizer; set authorizer.class.name")
            });
            let changes = Vec::new();
            return Verdict { weakness, changes };
        };
        if self.count > ACLS_MAX {
            let weakness = Some(format!(
                "the link would need over {ACLS_MAX} ACLs; copy the source's patterns with `seedlog link copy-acls`"
            ));
            let changes = Vec::new();
            return Verdict { weakness, changes };
        }

        let (wanted, flaw) = self.narrow(resource, authorizer);
        let (mut added, mut removed) = self.differences(resource, &wanted);
        let is_open_without_acl = authorizer.is_open_without_acl();
        let present = self.image.acls().covering(resource).take(removed.len() + 1);
        let present = present.count();

        // An ALLOW may rely on the DENY that does not work here. But any ACL closes a resource that is open to all.
        let accepts_flaws = self.image.links.consent(self.link_id).to_weaker_mirrors;
        if flaw.is_some() && !accepts_flaws && !(is_open_without_acl && present == 0) {
            added.retain(|acl| acl.permission_type == DENY);
            removed.retain(|acl| acl.permission_type == ALLOW);
        }
        if visibility == Visibility::Unseen {
            removed.retain(|acl| acl.permission_type == ALLOW);
        }
        let would_open = is_open_without_acl && added.is_empty() && present == removed.len();
        if would_open && !(is_open && visibility == Visibility::Seen) {
            removed.clear();
        }

        let mut changes = ordered_changes(&added, &removed);
        let mut weakness = flaw;
        if !is_open {
            weakness = weakness
                .or_else(|| self.extra_grant(resource))
                .or_else(|| self.open_default(resource).filter(|_| is_open_without_acl));
        }
        if let Err(remedy) = self.image.require(Capability::LinkAcls)
            && !std::mem::take(&mut changes).is_empty()
        {
            weakness = Some(remedy);
        }
        self.count += wanted.len();
        Verdict { weakness, changes }
    }

    /// Returns whether the source is known to restrict a resource that any client can use here, whatever the link stores.
    pub(super) fn is_exposed(&self, resource: Pattern<'_>) -> bool {
        let has_acls = self.source.acls.covering(resource).next().is_some();
        let is_closed = self.source.without_acl == WithoutAcl::Closed;
        self.authorizer
            .as_ref()
            .map_or(has_acls || is_closed, |authorizer| {
                let is_guarded = has_acls || self.image.acls().covering(resource).next().is_some();
                is_closed && authorizer.is_open_without_acl() && !is_guarded
            })
    }

    /// Describes what the source allows, and this cluster will not.
    pub(super) fn warnings(&self) -> Vec<String> {
        let Some(authorizer) = &self.authorizer else {
            return Vec::new();
        };
        let mut warnings = Vec::new();

        let is_left_out = |acl: &&Acl<'_>| !acl.names_one_topic_or_group();
        let count = self.missing.all().iter().filter(is_left_out).count();
        if count > 0 {
            warnings.push(format!(
                "{count} ACL(s) of the source name a prefix, *, the cluster or a transactional id, and the link applies ACLs only to its \
                 mirrors and groups; `seedlog link copy-acls` copies them whole"
            ));
        }
        if self.source.without_acl != WithoutAcl::Closed && !authorizer.is_open_without_acl() {
            warnings.push(format!(
                "{OPEN_WITHOUT_ACL} may be true at the source, but is false here, where only super users can use a topic or group without an ACL"
            ));
        }
        warnings
    }

    /// Returns the ACLs that the resource needs here, and why one of them would not act as it does at the source.
    fn narrow(
        &self,
        resource @ (_, pattern_type, name): Pattern<'_>,
        authorizer: &Authorizer,
    ) -> (BTreeSet<Acl<'static>>, Option<String>) {
        let (mut wanted, mut flaw) = (BTreeSet::new(), None);
        for acl in self.missing.covering(resource) {
            let narrowed = Acl {
                pattern_type,
                name: name.into(),
                ..acl.clone()
            };
            let is_super = |user: &str| authorizer.is_super_user(user);
            let difference = self.source.origin.difference_of(acl, is_super);
            let mut cause = difference.map(|it| it.to_string());
            if can_store(&narrowed) {
                wanted.insert(narrowed.into_owned());
            } else {
                cause.get_or_insert_with(|| "a link cannot store it".to_owned());
            }
            if let Some(cause) = cause {
                flaw.get_or_insert_with(|| {
                    format!("the source has {acl}, but {cause}; replace it there")
                });
            }
        }
        (wanted, flaw)
    }

    /// Returns the ACLs to add, and the link's own that are no longer wanted.
    fn differences(
        &self,
        resource: Pattern<'_>,
        wanted: &BTreeSet<Acl<'static>>,
    ) -> (Vec<Acl<'static>>, Vec<Acl<'static>>) {
        let (here, links) = (self.image.acls(), &self.image.links);
        let added = wanted.iter().filter(|acl| !here.all().contains(*acl));
        let removed = (here.of(resource, ""))
            .filter(|acl| links.acl_owner(acl) == Some(self.link_id))
            .map(|acl| acl.clone().into_owned())
            .filter(|acl| !wanted.contains(acl));
        (added.cloned().collect(), removed.collect())
    }

    fn extra_grant(&self, resource: Pattern<'_>) -> Option<String> {
        let grant = self.extra.covering(resource).find(|grant| {
            let is_granted = (self.source.acls.including(resource, grant))
                .any(|acl| acl.permission_type == ALLOW && acl.grants_all_of(grant));
            let is_denied = (self.image.acls().including(resource, grant))
                .any(|acl| acl.permission_type == DENY && acl.operation == Operation::All as i8);
            !is_granted && !is_denied
        })?;
        Some(format!(
            "only this cluster has {grant}; remove or narrow it, deny that principal all operations there, or grant it at the source too"
        ))
    }

    /// For a cluster that is open without an ACL, and a resource that the source does not leave open.
    fn open_default(&self, resource: Pattern<'_>) -> Option<String> {
        let (source, here) = (self.source, self.image.acls());
        let is_operators = |acl: &Acl<'_>| self.image.links.acl_owner(acl) != Some(self.link_id);
        if source.acls.covering(resource).next().is_none()
            && !here.covering(resource).any(is_operators)
        {
            let theirs = match source.without_acl {
                WithoutAcl::Hidden => {
                    "the source hides its value from the link, which may be a super user there"
                }
                WithoutAcl::Open | WithoutAcl::Closed => "not at the source",
            };
            return Some(format!(
                "the source has no ACL for that, and {OPEN_WITHOUT_ACL} is true here, but {theirs}; set it to false here, or add an ACL at the source"
            ));
        }

        let is_closed = source.without_acl == WithoutAcl::Closed
            || source.acls.covering(THE_CLUSTER).next().is_some();
        (is_closed && here.covering(THE_CLUSTER).next().is_none()).then(|| {
            format!(
                "any client can change the ACLs here, because {OPEN_WITHOUT_ACL} is true and the cluster has no ACL; give your \
                 administrator and the nodes `--cluster --operation all`"
            )
        })
    }
}

fn ordered_changes(added: &[Acl<'_>], removed: &[Acl<'_>]) -> Vec<AclChange> {
    let change = |acl: &Acl<'_>, is_present| AclChange {
        principal: acl.principal.to_string(),
        host: acl.host.to_string(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        is_present,
    };
    let mut changes = Vec::from_iter(added.iter().map(|acl| change(acl, true)));
    changes.extend(removed.iter().map(|acl| change(acl, false)));

    // The removals come last, since a resource may be open while it has no ACL.
    changes.sort_by_key(|it| {
        (
            !it.is_present,
            (it.permission_type == DENY) != it.is_present,
        )
    });
    changes
}
