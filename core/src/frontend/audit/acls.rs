//! The words for changes of ACLs.

use std::fmt::{Display, from_fn};

use super::{
    changes::{Line, named},
    results::Key,
};
use crate::protocol::{
    KafkaString, ResponseBody,
    messages::{CreateAclsRequestData, DeleteAclsRequestData},
};

const PERMISSIONS: &[&str] = &["Unknown", "Any", "Deny", "Allow"];
const PATTERNS: &[&str] = &["Unknown", "Any", "Match", "Literal", "Prefixed"];
const ACL_RESOURCES: &[&str] = &[
    "Unknown",
    "Any",
    "Topic",
    "Group",
    "Cluster",
    "TransactionalId",
    "DelegationToken",
    "User",
];
const OPERATIONS: &[&str] = &[
    "Unknown",
    "Any",
    "All",
    "Read",
    "Write",
    "Create",
    "Delete",
    "Alter",
    "Describe",
    "ClusterAction",
    "DescribeConfigs",
    "AlterConfigs",
    "IdempotentWrite",
    "CreateTokens",
    "DescribeTokens",
    "TwoPhaseCommit",
];

pub(super) fn create(request: &CreateAclsRequestData, line: Line<'_>) {
    for (at, it) in request.creations.iter().enumerate() {
        let codes = [it.resource_pattern_type, it.permission_type, it.operation];
        let acl = acl(codes, Some(&it.principal), Some(&it.host));
        let kind = named(ACL_RESOURCES, it.resource_type);
        line(
            Key::Position(at),
            &format_args!("{kind}:{}", it.resource_name),
            &format_args!("add ACL {acl}"),
        );
    }
}

/// Names each ACL that a filter has removed, or else the filter.
pub(super) fn delete(
    request: &DeleteAclsRequestData,
    response: Option<&ResponseBody>,
    line: Line<'_>,
) {
    let results = match response {
        Some(ResponseBody::DeleteAcls(response)) => &response.filter_results[..],
        _ => &[],
    };
    for (at, filter) in request.filters.iter().enumerate() {
        let removed = results.get(at).map_or(&[][..], |it| &it.matching_acls);
        for it in removed {
            let codes = [it.pattern_type, it.permission_type, it.operation];
            let acl = acl(codes, Some(&it.principal), Some(&it.host));
            let kind = named(ACL_RESOURCES, it.resource_type);
            line(
                Key::Position(at),
                &format_args!("{kind}:{}", it.resource_name),
                &format_args!("remove ACL {acl}"),
            );
        }

        if removed.is_empty() {
            let codes = [
                filter.pattern_type_filter,
                filter.permission_type,
                filter.operation,
            ];
            let acl = acl(
                codes,
                filter.principal_filter.as_ref(),
                filter.host_filter.as_ref(),
            );
            let kind = named(ACL_RESOURCES, filter.resource_type_filter);
            let name = or_any(filter.resource_name_filter.as_ref());
            line(
                Key::Position(at),
                &format_args!("{kind}:{name}"),
                &format_args!("remove ACLs that match {acl}"),
            );
        }
    }
}

fn acl<'a>(
    [pattern, permission, operation]: [i8; 3],
    principal: Option<&'a KafkaString>,
    host: Option<&'a KafkaString>,
) -> impl Display {
    from_fn(move |f| {
        let (permission, operation) =
            (named(PERMISSIONS, permission), named(OPERATIONS, operation));
        let (principal, host, pattern) =
            (or_any(principal), or_any(host), named(PATTERNS, pattern));
        write!(
            f,
            "{permission} {operation} principal={principal} host={host} pattern={pattern}"
        )
    })
}

fn or_any(filter: Option<&KafkaString>) -> &str {
    filter.map_or("<any>", KafkaString::as_str)
}
