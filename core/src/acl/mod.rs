//! Access control lists, evaluated as by Kafka's `StandardAuthorizer`.
//!
//! This module decides whether a principal may perform one operation on one resource. `frontend::authorize` knows which
//! operations each API needs.

mod filter;
mod host;
mod origin;
mod review;
mod set;
mod subject;
#[cfg(test)]
mod tests;

use std::{borrow::Cow, fmt};

pub(crate) use self::{
    filter::AclFilter,
    set::{Acls, Pattern},
    subject::{Authorizer, Subject},
};
pub use self::{
    origin::{AclDifference, AclOrigin},
    review::{AclFlaw, KAFKA_SUBNETS, SUBNETS_LEVEL},
};
use crate::protocol::{ErrorCode, messages::create_acls_request::AclCreation};

/// The name of the only cluster resource.
pub(crate) const CLUSTER: &str = "kafka-cluster";
/// As a literal resource name or a host, matches all.
pub(crate) const WILDCARD: &str = "*";
/// As a principal, matches all.
const ANY_PRINCIPAL: &str = "User:*";

// Kafka's pattern types.
pub(crate) const LITERAL: i8 = 3;
pub(crate) const PREFIXED: i8 = 4;
// Kafka's permission types.
pub(crate) const DENY: i8 = 2;
pub(crate) const ALLOW: i8 = 3;
// Kafka's highest codes. ACLs for delegation tokens and two-phase commit are stored, although no API checks them.
const RESOURCE_TYPE_MAX: i8 = 7;
const OPERATION_MAX: i8 = TWO_PHASE_COMMIT;
const TWO_PHASE_COMMIT: i8 = 15;

/// An operation, with Kafka's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    ClusterAction = 9,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    IdempotentWrite = 12,
}

impl Operation {
    const CONCRETE: [Self; 10] = [
        Self::Read,
        Self::Write,
        Self::Create,
        Self::Delete,
        Self::Alter,
        Self::Describe,
        Self::ClusterAction,
        Self::DescribeConfigs,
        Self::AlterConfigs,
        Self::IdempotentWrite,
    ];

    const fn implied_by(self) -> &'static [Self] {
        match self {
            Self::Describe => &[Self::Read, Self::Write, Self::Delete, Self::Alter],
            Self::DescribeConfigs => &[Self::AlterConfigs],
            _ => &[],
        }
    }
}

/// A resource type, with Kafka's code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resource {
    Topic = 2,
    Group = 3,
    Cluster = 4,
    TransactionalId = 5,
}

impl Resource {
    pub(crate) const fn error(self) -> ErrorCode {
        match self {
            Self::Topic => ErrorCode::TopicAuthorizationFailed,
            Self::Group => ErrorCode::GroupAuthorizationFailed,
            Self::Cluster => ErrorCode::ClusterAuthorizationFailed,
            Self::TransactionalId => ErrorCode::TransactionalIdAuthorizationFailed,
        }
    }
}

/// One ACL, with Kafka's codes. [`Acls`] relies on the field order, and borrows the strings of its search keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Acl<'a> {
    pub(crate) resource_type: i8,
    pub(crate) pattern_type: i8,
    pub(crate) name: Cow<'a, str>,
    pub(crate) principal: Cow<'a, str>,
    pub(crate) host: Cow<'a, str>,
    pub(crate) operation: i8,
    pub(crate) permission_type: i8,
}

impl<'a> From<&'a AclCreation> for Acl<'a> {
    fn from(creation: &'a AclCreation) -> Self {
        Self {
            resource_type: creation.resource_type,
            pattern_type: creation.resource_pattern_type,
            name: creation.resource_name.as_str().into(),
            principal: creation.principal.as_str().into(),
            host: creation.host.as_str().into(),
            operation: creation.operation,
            permission_type: creation.permission_type,
        }
    }
}

impl Acl<'_> {
    pub(crate) fn validate(&self) -> Result<(), &'static str> {
        let checks = [
            (
                self.resource_type != Resource::Cluster as i8 || self.name == CLUSTER,
                "The cluster resource must be named kafka-cluster.",
            ),
            (!self.name.is_empty(), "The resource name is empty."),
            (
                (Resource::Topic as i8..=RESOURCE_TYPE_MAX).contains(&self.resource_type),
                "Invalid resource type.",
            ),
            (
                matches!(self.pattern_type, LITERAL | PREFIXED),
                "The pattern type must be LITERAL or PREFIXED.",
            ),
            (
                (Operation::All as i8..=OPERATION_MAX).contains(&self.operation),
                "Invalid operation.",
            ),
            (
                matches!(self.permission_type, DENY | ALLOW),
                "The permission type must be ALLOW or DENY.",
            ),
            (
                self.principal.contains(':'),
                "A principal has the form TYPE:NAME, such as User:alice.",
            ),
            (!self.host.is_empty(), "The host is empty."),
            (
                !self.host.contains('/') || self.has_subnet(),
                "Invalid CIDR notation: a subnet has the form 10.0.0.0/8 or 2001:db8::/32.",
            ),
        ];
        checks
            .into_iter()
            .try_for_each(|(holds, message)| holds.then_some(()).ok_or(message))
    }

    pub(crate) fn into_owned(self) -> Acl<'static> {
        Acl {
            resource_type: self.resource_type,
            pattern_type: self.pattern_type,
            name: self.name.into_owned().into(),
            principal: self.principal.into_owned().into(),
            host: self.host.into_owned().into(),
            operation: self.operation,
            permission_type: self.permission_type,
        }
    }

    pub(crate) fn names_one_topic_or_group(&self) -> bool {
        [Resource::Topic as i8, Resource::Group as i8].contains(&self.resource_type)
            && self.pattern_type == LITERAL
            && self.name != WILDCARD
    }

    /// Returns whether this ALLOW has every operation that another has.
    pub(crate) fn grants_all_of(&self, other: &Acl<'_>) -> bool {
        let mut operations = Operation::CONCRETE.into_iter();
        operations.all(|operation| self.covers(operation) || !other.covers(operation))
    }

    /// Only an ALLOW extends to implied operations.
    fn covers(&self, operation: Operation) -> bool {
        let is_named = |operation: &Operation| *operation as i8 == self.operation;
        [operation, Operation::All].iter().any(is_named)
            || (self.permission_type == ALLOW && operation.implied_by().iter().any(is_named))
    }
}

/// Cuts the users' texts short.
impl fmt::Display for Acl<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let permission = match self.permission_type {
            ALLOW => "an ALLOW",
            _ => "a DENY",
        };
        let mut operations = Operation::CONCRETE.into_iter().chain([Operation::All]);
        match operations.find(|it| *it as i8 == self.operation) {
            Some(operation) => write!(f, "{permission} of {operation:?}")?,
            None => write!(f, "{permission} of operation {}", self.operation)?,
        }
        let prefix = match self.pattern_type {
            PREFIXED => "the prefix ",
            _ => "",
        };
        let (principal, name, host) = (&self.principal, &self.name, &self.host);
        write!(
            f,
            " for {principal:.100} on {prefix}{name:.100} from {host:.100}"
        )
    }
}
