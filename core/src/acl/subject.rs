//! The authorization decision.

use std::{collections::BTreeSet, net::IpAddr};

use super::{ALLOW, ANY_PRINCIPAL, Acl, Acls, CLUSTER, LITERAL, Operation, Resource, host::Host};
use crate::{
    config::{StaticConfig, broker_keys},
    forwarding::Principal,
    protocol::private::Permission,
};

/// A node's authorizer settings.
#[derive(Debug)]
pub(crate) struct Authorizer {
    super_users: BTreeSet<String>,
    allow_if_no_acl: bool,
}

impl Authorizer {
    /// Returns `None` if authorization is off.
    pub(crate) fn of(config: &StaticConfig) -> Option<Self> {
        let text = |setting| config.get::<String>(setting).unwrap_or_default();
        (!text(broker_keys::AUTHORIZER_CLASS_NAME).is_empty()).then(|| Self {
            super_users: text(broker_keys::SUPER_USERS)
                .split(';')
                .map(|user| user.trim().to_owned())
                .collect(),
            allow_if_no_acl: config.get(broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND) == Some(true),
        })
    }

    pub(crate) fn is_super_user(&self, principal: &str) -> bool {
        self.super_users.contains(principal)
    }

    pub(crate) const fn is_open_without_acl(&self) -> bool {
        self.allow_if_no_acl
    }

    /// Returns `None` for a super user.
    pub(crate) fn subject(
        &self,
        principal: &Principal,
        host: IpAddr,
        is_loaded: bool,
    ) -> Option<Subject> {
        let principal = [&principal.kind, ":", &principal.name].concat();
        (!self.is_super_user(&principal)).then(|| Subject {
            principal,
            host: host.to_canonical(),
            allow_if_no_acl: self.allow_if_no_acl,
            is_loaded,
        })
    }
}

/// The sender of a request to which ACLs apply.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) principal: String,
    pub(crate) host: IpAddr,
    allow_if_no_acl: bool,
    /// False until the node has caught up with the metadata log. It may lack a DENY until then, so it denies everything.
    pub(crate) is_loaded: bool,
}

impl Subject {
    pub(crate) fn may(
        &self,
        acls: &Acls,
        operation: Operation,
        resource: Resource,
        name: &str,
    ) -> bool {
        let (mut has_acls, mut is_allowed) = (false, false);
        for pattern in acls.patterns(resource as i8, name) {
            has_acls = true;
            for principal in [&self.principal, ANY_PRINCIPAL] {
                let own = acls
                    .of(pattern, principal)
                    .take_while(|acl| acl.principal == principal);
                for acl in own.filter(|acl| self.matches(acl, operation)) {
                    if acl.permission_type != ALLOW {
                        return false;
                    }
                    is_allowed = true;
                }
            }
        }
        self.is_loaded && (is_allowed || (!has_acls && self.allow_if_no_acl))
    }

    /// Returns whether a private payload's own permission admits this subject, regardless of Kafka's rule for the API.
    pub(crate) fn holds(&self, acls: &Acls, permission: Permission) -> bool {
        match permission {
            Permission::Api(_) => false,
            Permission::ClusterAction | Permission::ClusterActionOrApi(_) => {
                self.may(acls, Operation::ClusterAction, Resource::Cluster, CLUSTER)
            }
        }
    }

    /// Returns whether the operation is allowed on some resource of a type, existing or not.
    pub(crate) fn may_any(&self, acls: &Acls, operation: Operation, resource: Resource) -> bool {
        // No resource name ends in NUL, so such a name stands for the rest of a prefix.
        let under = |prefix: &str| self.may(acls, operation, resource, &format!("{prefix}\0"));
        let mut own = acls.all().iter().filter(|acl| {
            acl.resource_type == resource as i8
                && (acl.principal == self.principal || acl.principal == ANY_PRINCIPAL)
                && self.matches(acl, operation)
        });
        under("")
            || own.any(|acl| match acl.pattern_type {
                LITERAL => self.may(acls, operation, resource, &acl.name),
                _ => under(&acl.name),
            })
    }

    /// Clears the denied operations in an authorized-operations bit field (KIP-430).
    pub(crate) fn restrict(
        &self,
        acls: &Acls,
        operations: &mut i32,
        resource: Resource,
        name: &str,
    ) {
        for operation in Operation::CONCRETE {
            let bit = 1 << operation as i8;
            if *operations & bit != 0 && !self.may(acls, operation, resource, name) {
                *operations &= !bit;
            }
        }
    }

    fn matches(&self, acl: &Acl<'_>, operation: Operation) -> bool {
        let has_client = |host: Host| host.contains(self.host);
        acl.covers(operation) && Host::parse(&acl.host).is_some_and(has_client)
    }
}
