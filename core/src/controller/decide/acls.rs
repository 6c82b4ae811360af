//! CreateAcls, DeleteAcls and DescribeAcls.

use std::collections::BTreeSet;

use super::{Decision, RECORDS_PER_REQUEST_MAX};
use crate::{
    acl::{Acl, AclFilter},
    controller::{Capability, image::MetadataImage, messages::wire_string},
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            CreateAclsRequestData, CreateAclsResponseData, DeleteAclsRequestData,
            DeleteAclsResponseData, DescribeAclsRequestData, DescribeAclsResponseData,
            create_acls_response::AclCreationResult,
            delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl},
            describe_acls_response::{AclDescription, DescribeAclsResource},
        },
    },
};

/// Repeated filters multiply the work and the response of a DeleteAcls request.
const COMPARISONS_MAX: usize = 2_000_000;
const MATCHED_BYTES_MAX: usize = 4 << 20;
const TOO_MANY_MATCHES: &str = "One request may compare 2,000,000 ACLs and match 10,000 or 4 MiB.";

/// The two requests have the same filter fields in different structs.
macro_rules! filter {
    ($wire:expr) => {
        AclFilter {
            resource_type: $wire.resource_type_filter,
            pattern_type: $wire.pattern_type_filter,
            name: $wire.resource_name_filter.as_ref().map(KafkaString::as_str),
            principal: $wire.principal_filter.as_ref().map(KafkaString::as_str),
            host: $wire.host_filter.as_ref().map(KafkaString::as_str),
            operation: $wire.operation,
            permission_type: $wire.permission_type,
        }
    };
}

pub(crate) fn create(
    image: &MetadataImage,
    request: &CreateAclsRequestData,
) -> Decision<CreateAclsResponseData> {
    if let Err(message) = image.require(Capability::AccessControl) {
        return Decision::reply_only(reject_create(
            request,
            ErrorCode::UnsupportedVersion,
            Some(&message),
        ));
    }
    let mut new = BTreeSet::new();
    let mut reply = CreateAclsResponseData::default();
    for creation in &request.creations {
        let acl = Acl::from(creation);
        let mut result = AclCreationResult::default();
        if let Err(message) = acl.validate() {
            result.error_code = ErrorCode::InvalidRequest.code();
            result.error_message = Some(KafkaString::from_static(message));
        } else if acl.has_subnet()
            && let Err(message) = image.require(Capability::SubnetAcls)
        {
            // A rollback of one broker would end the ACL's effect.
            result.error_code = ErrorCode::UnsupportedVersion.code();
            result.error_message = Some(wire_string(&message));
        } else if !image.acls().all().contains(&acl) || image.links.acl_owner(&acl).is_some() {
            // The record takes an ACL over from a link, which then no longer removes it.
            new.insert(acl);
        }
        reply.results.push(result);
    }
    Decision {
        records: new.iter().map(|acl| acl.record(true)).collect(),
        reply,
    }
}

pub(crate) fn reject_create(
    request: &CreateAclsRequestData,
    error: ErrorCode,
    message: Option<&str>,
) -> CreateAclsResponseData {
    let result = AclCreationResult::default()
        .with_error_code(error.code())
        .with_error_message(message.map(wire_string));
    CreateAclsResponseData::default().with_results(vec![result; request.creations.len()])
}

pub(crate) fn delete(
    image: &MetadataImage,
    request: &DeleteAclsRequestData,
) -> Decision<DeleteAclsResponseData> {
    let mut deleted = BTreeSet::new();
    let mut reply = DeleteAclsResponseData::default();
    let (mut comparisons, mut matches, mut bytes) = (0, 0, 0);
    for wire in &request.filters {
        let filter = filter!(wire);
        let mut result = DeleteAclsFilterResult::default();
        if let Err(message) = filter.validate() {
            result.error_code = ErrorCode::InvalidRequest.code();
            reply
                .filter_results
                .push(result.with_error_message(Some(KafkaString::from_static(message))));
            continue;
        }
        for acl in filter.candidates(image.acls()) {
            comparisons += 1;
            if filter.matches(acl) {
                matches += 1;
                bytes += acl.name.len() + acl.principal.len() + acl.host.len();
                deleted.insert(acl);
                result.matching_acls.push(DeleteAclsMatchingAcl {
                    resource_type: acl.resource_type,
                    resource_name: wire_string(&acl.name),
                    pattern_type: acl.pattern_type,
                    principal: wire_string(&acl.principal),
                    host: wire_string(&acl.host),
                    operation: acl.operation,
                    permission_type: acl.permission_type,
                    ..Default::default()
                });
            }
            if comparisons > COMPARISONS_MAX
                || matches > RECORDS_PER_REQUEST_MAX
                || bytes > MATCHED_BYTES_MAX
            {
                return Decision::reply_only(reject_delete(
                    request,
                    ErrorCode::InvalidRequest,
                    Some(TOO_MANY_MATCHES),
                ));
            }
        }
        reply.filter_results.push(result);
    }
    Decision {
        records: deleted.iter().map(|acl| acl.record(false)).collect(),
        reply,
    }
}

pub(crate) fn reject_delete(
    request: &DeleteAclsRequestData,
    error: ErrorCode,
    message: Option<&str>,
) -> DeleteAclsResponseData {
    let result = DeleteAclsFilterResult::default()
        .with_error_code(error.code())
        .with_error_message(message.map(wire_string));
    DeleteAclsResponseData::default().with_filter_results(vec![result; request.filters.len()])
}

pub(crate) fn describe(
    image: &MetadataImage,
    request: &DescribeAclsRequestData,
) -> DescribeAclsResponseData {
    let filter = filter!(request);
    if let Err(message) = filter.validate() {
        return reject_describe(ErrorCode::InvalidRequest, message);
    }
    let found: Vec<&Acl<'_>> = filter
        .candidates(image.acls())
        .filter(|acl| filter.matches(acl))
        .collect();
    let description = |acl: &&Acl<'_>| AclDescription {
        principal: wire_string(&acl.principal),
        host: wire_string(&acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    };
    let resources = found
        .chunk_by(|a, b| a.pattern() == b.pattern())
        .map(|acls| DescribeAclsResource {
            resource_type: acls[0].resource_type,
            resource_name: wire_string(&acls[0].name),
            pattern_type: acls[0].pattern_type,
            acls: acls.iter().map(description).collect(),
            ..Default::default()
        });
    DescribeAclsResponseData::default()
        .with_error_message(Some(KafkaString::default()))
        .with_resources(resources.collect())
}

pub(crate) fn reject_describe(error: ErrorCode, message: &str) -> DescribeAclsResponseData {
    DescribeAclsResponseData::default()
        .with_error_code(error.code())
        .with_error_message(Some(wire_string(message)))
}
