//! Finds the ACLs that are stored, but do not do what they say.

use std::fmt::Write as _;

use super::{
    Acl, Acls, DENY, LITERAL, Operation, Resource, WILDCARD,
    host::{Host, kafka_text},
};
use crate::{
    protocol::{
        health::{Condition, ConditionKind},
        messages::create_acls_request::AclCreation,
    },
    registry::ACL_PREFIX,
};

/// The lowest level of `seedlog.metadata.version` at which a host may be a subnet.
pub const SUBNETS_LEVEL: u16 = 8;
/// Kafka's feature and its level 4.4-IV1, from which a host may be a subnet.
pub const KAFKA_SUBNETS: (&str, i16) = ("metadata.version", 32);
const TOPIC_NAME_BYTES_MAX: usize = 249;
/// Users' texts are cut to this many characters in a condition.
const QUOTED_CHARS_MAX: usize = 100;

/// Why an ACL does not do here what it says, or what it does on Kafka. The first that applies is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AclFlaw {
    /// It cannot be stored.
    #[error("{}", .0.trim_end_matches('.'))]
    Invalid(&'static str),
    /// It never matches here, but another authorizer may know the type.
    #[error("every client is a principal of the type User")]
    PrincipalType,
    /// It never matches.
    #[error("its host is not *, an IP address or a subnet such as 10.0.0.0/8")]
    Host,
    /// It never matches.
    #[error("no topic can have that name; * is a wildcard only on its own")]
    TopicName,
    /// It never matches.
    #[error("no request needs that operation on that type of resource")]
    Operation,
    /// It matches here, but Kafka compares addresses as text.
    #[error(
        "Kafka never matches an address in that form, but Seedlog does; Kafka needs the form 0:0:0:0:0:0:0:1 or 10.0.0.1"
    )]
    AddressForm,
}

impl AclFlaw {
    /// Reviews an ACL of a request.
    #[must_use]
    pub fn of(acl: &AclCreation) -> Option<Self> {
        Acl::from(acl).flaw()
    }
}

impl Acl<'_> {
    pub(super) fn flaw(&self) -> Option<AclFlaw> {
        let invalid = self.validate().err().map(AclFlaw::Invalid);
        let is_other_form = || match Host::parse(&self.host) {
            Some(Host::Address(address)) => kafka_text(address).as_deref() != Some(&self.host),
            _ => false,
        };
        invalid
            .or_else(|| self.never_matches())
            .or_else(|| is_other_form().then_some(AclFlaw::AddressForm))
    }

    /// Returns why no request can match this ACL.
    pub(super) fn never_matches(&self) -> Option<AclFlaw> {
        if !self.principal.starts_with("User:") {
            Some(AclFlaw::PrincipalType)
        } else if Host::parse(&self.host).is_none() {
            Some(AclFlaw::Host)
        } else if self.resource_type == Resource::Topic as i8 && !self.may_name_a_topic() {
            Some(AclFlaw::TopicName)
        } else {
            (!self.has_applicable_operation()).then_some(AclFlaw::Operation)
        }
    }

    pub(super) fn is_ineffective_deny(&self) -> bool {
        self.permission_type == DENY && self.never_matches().is_some()
    }

    pub(crate) fn has_subnet(&self) -> bool {
        Host::parse(&self.host).is_some_and(Host::is_subnet)
    }

    /// The subjects of the schema registry count as topics.
    fn may_name_a_topic(&self) -> bool {
        let name = &*self.name;
        let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let may_begin_one = name.len() <= TOPIC_NAME_BYTES_MAX && name.bytes().all(is_legal);
        name.starts_with(ACL_PREFIX)
            || match self.pattern_type {
                LITERAL => name == WILDCARD || may_begin_one && !matches!(name, "." | ".."),
                _ => may_begin_one || ACL_PREFIX.starts_with(name),
            }
    }

    fn has_applicable_operation(&self) -> bool {
        use Operation::{
            All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
            IdempotentWrite, Read, Write,
        };
        let is_any_of = |all: &[Operation]| all.iter().any(|it| *it as i8 == self.operation);
        let is_on = |resource: Resource| self.resource_type == resource as i8;

        let is_of_the_type = if is_on(Resource::Topic) {
            is_any_of(&[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                DescribeConfigs,
                AlterConfigs,
            ])
        } else if is_on(Resource::Group) {
            is_any_of(&[Read, Delete, DescribeConfigs, AlterConfigs])
        } else if is_on(Resource::Cluster) {
            is_any_of(&[Create, Delete, Alter, DescribeConfigs, AlterConfigs])
                || is_any_of(&[ClusterAction, IdempotentWrite])
        } else if is_on(Resource::TransactionalId) {
            is_any_of(&[Write]) || self.operation == super::TWO_PHASE_COMMIT
        } else {
            // Requests for delegation tokens always fail, so every DENY of them holds.
            true
        };
        is_of_the_type || is_any_of(&[All, Describe])
    }
}

impl Acls {
    /// Names the DENY ACLs that deny nothing.
    pub(crate) fn conditions(&self) -> Vec<Condition> {
        let ineffective = self.ineffective_denies();
        let never = ineffective.first().map(|acl| {
            let flaw = acl.never_matches().expect("it is indexed for its flaw");
            format!(
                "{} DENY ACL(s) can never match, so they deny nothing. The first is {}: {flaw}. Replace or remove them; see \
                 `seedlog acl list`",
                ineffective.len(),
                quoted(acl)
            )
        });

        let condition = |message| Condition::new(ConditionKind::DenyIneffective, message);
        never.into_iter().map(condition).collect()
    }
}

fn quoted(acl: &Acl<'_>) -> String {
    let mut text = String::new();
    for (word, value) in [
        ("for", &acl.principal),
        (" on", &acl.name),
        (" from", &acl.host),
    ] {
        // Writing to a string does not fail.
        let _ = write!(text, "{word} {value:.QUOTED_CHARS_MAX$}");
    }
    text
}
