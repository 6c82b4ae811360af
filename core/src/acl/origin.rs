//! Finds the ACLs of another cluster that would act differently here. Cluster links and the import share these checks.

use super::{Acl, AclFlaw, DENY, Operation, Resource};
use crate::protocol::messages::create_acls_request::AclCreation;

/// How the cluster that an ACL comes from matches hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AclOrigin {
    /// Kafka compares addresses as text. Seedlog parses them.
    pub is_seedlog: bool,
    /// Kafka does from 4.4 on, and Seedlog from 0.4.0.
    pub matches_subnets: bool,
}

/// Why an ACL of another cluster would act differently here, or is a DENY that denies nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AclDifference {
    /// It is invalid here.
    #[error("it cannot be stored here: {0}")]
    Invalid(AclFlaw),
    /// No request matches it here.
    #[error("it can never match here: {0}")]
    NeverMatches(AclFlaw),
    /// Its address matches only here.
    #[error("{}", AclFlaw::AddressForm)]
    AddressForm,
    /// Its subnet matches only here.
    #[error("a subnet matches here, but not at a source before Kafka 4.4 or Seedlog 0.4.0")]
    Subnet,
    /// It denies a super user of this cluster.
    #[error("it can never match here: the principal is in super.users")]
    SuperUser,
}

impl AclOrigin {
    /// Reviews an ACL of that cluster. `is_super_user` says whether a principal is in this cluster's `super.users`.
    #[must_use]
    pub fn difference(
        self,
        acl: &AclCreation,
        is_super_user: impl FnOnce(&str) -> bool,
    ) -> Option<AclDifference> {
        self.difference_of(&Acl::from(acl), is_super_user)
    }

    pub(crate) fn difference_of(
        self,
        acl: &Acl<'_>,
        is_super_user: impl FnOnce(&str) -> bool,
    ) -> Option<AclDifference> {
        let is_deny = acl.permission_type == DENY;
        let flaw = match acl.flaw() {
            // Such an ALLOW may still imply Describe or an idempotent producer's InitProducerId, so its host counts.
            Some(AclFlaw::TopicName | AclFlaw::Operation) if !is_deny => Acl {
                resource_type: Resource::Topic as i8,
                name: "any".into(),
                operation: Operation::All as i8,
                ..acl.clone()
            }
            .flaw(),
            flaw => flaw,
        };

        let difference = match flaw {
            Some(flaw @ AclFlaw::Invalid(_)) => Some(AclDifference::Invalid(flaw)),
            Some(AclFlaw::AddressForm) => (!self.is_seedlog).then_some(AclDifference::AddressForm),
            // Such an ALLOW admits nobody on Kafka either.
            Some(AclFlaw::Host) if !is_deny => None,
            Some(flaw) => Some(AclDifference::NeverMatches(flaw)),
            None => (acl.has_subnet() && !self.matches_subnets).then_some(AclDifference::Subnet),
        };
        difference.or_else(|| {
            (is_deny && is_super_user(&acl.principal)).then_some(AclDifference::SuperUser)
        })
    }
}
