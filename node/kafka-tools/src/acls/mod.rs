//! `kafka-acls`.

mod model;

use std::io::{self, IsTerminal as _};

use seedlog_commands::{
    java,
    output::{print, print_error, print_fields},
    session::{check, wire},
};
use seedlog_core::{
    AclFlaw,
    protocol::messages::{
        CreateAclsRequestData, DeleteAclsRequestData, DescribeAclsRequestData,
        create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
    },
};

use self::model::{ANY, Acls, Entry, Resource};
use super::{Flags, Tool, ToolError, admin::Admin, target::Target, usage};
use crate::cause;

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-acls",
    operands: "",
    flags: "bootstrap-server= bootstrap-controller= command-config= add remove list topic= group= transactional-id= cluster \
            delegation-token= user-principal= resource-pattern-type= operation= producer consumer idempotent principal? \
            allow-principal= allow-host= deny-principal= deny-host= force",
    rejected: &[],
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let is_forced = flags.has("force");
    let outcome = match flags.action(&["add", "remove", "list"])? {
        "list" => list(flags),
        "add" => add(flags),
        _ => remove(flags, is_forced),
    };
    if let Err(error @ ToolError::Command(_)) = &outcome {
        print(format_args!(
            "Error while executing ACL command: {}",
            cause(error, java::exception)
        ))?;
    }
    outcome
}

/// Returns the ACLs of the resources that match a filter, or all.
fn find(admin: &mut Admin<'_>, filter: Option<&Resource>) -> Result<Acls, ToolError> {
    let request = DescribeAclsRequestData {
        resource_type_filter: filter.map_or(ANY, |it| it.kind),
        resource_name_filter: filter.map(|it| wire(&it.name)),
        pattern_type_filter: filter.map_or(ANY, |it| it.pattern),
        principal_filter: None,
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..DescribeAclsRequestData::default()
    };
    let response = admin.request(None, &request, |it| {
        check(it.error_code, it.error_message.as_ref())
    })?;
    let mut acls = Acls::new();
    for found in response.resources {
        let resource = Resource {
            kind: found.resource_type,
            name: found.resource_name.to_string(),
            pattern: found.pattern_type,
        };
        acls.entry(resource)
            .or_default()
            .extend(found.acls.iter().map(|it| Entry {
                principal: it.principal.to_string(),
                host: it.host.to_string(),
                operation: it.operation,
                permission: it.permission_type,
            }));
    }
    Ok(acls)
}

/// `indent` precedes the first entry's tab.
fn print_entries(indent: &str, entries: &[&Entry]) -> io::Result<()> {
    for (at, entry) in entries.iter().enumerate() {
        print_fields(&[if at == 0 { indent } else { "" }, &entry.to_string()])?;
    }
    Ok(())
}

fn list(mut flags: Flags) -> Result<(), ToolError> {
    let filters = model::resources(&mut flags, false)?;
    let principals = model::principals(&mut flags, "principal")?;
    // Kafka does not filter by it either.
    flags.has("operation");
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let mut acls = if filters.is_empty() {
        find(&mut admin, None)?
    } else {
        Acls::new()
    };
    for filter in &filters {
        acls.extend(find(&mut admin, Some(filter))?);
    }
    for principal in principals
        .iter()
        .map(Some)
        .chain(principals.is_empty().then_some(None))
    {
        if let Some(principal) = principal {
            print(format_args!("ACLs for principal `{principal}`"))?;
        }
        for (resource, entries) in &acls {
            let shown = Vec::from_iter(
                entries
                    .iter()
                    .filter(|it| principal.is_none_or(|name| *name == it.principal)),
            );
            if !shown.is_empty() {
                print(format_args!("Current ACLs for resource `{resource}`:"))?;
                print_entries("", &shown)?;
                print("")?;
            }
        }
    }
    Ok(())
}

fn add(mut flags: Flags) -> Result<(), ToolError> {
    let acls = model::acls(&mut flags)?;
    acls.keys().try_for_each(Resource::check_addable)?;
    if acls.values().any(|it| it.is_empty()) {
        return Err(usage("--add needs --allow-principal or --deny-principal"));
    }
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let mut creations = Vec::new();
    for (resource, entries) in &acls {
        let existing = find(&mut admin, Some(resource))?
            .remove(resource)
            .unwrap_or_default();
        let (old, new): (Vec<_>, Vec<_>) = entries.iter().partition(|it| existing.contains(it));
        for entry in old {
            print(format_args!(
                "Acl (pattern={resource}, entry={entry}) already exists."
            ))?;
        }
        if !new.is_empty() {
            print(format_args!("Adding ACLs for resource `{resource}`: "))?;
            print_entries(" ", &new)?;
            print("")?;
        }
        // Also the old ones, since that broker's view may be stale.
        creations.extend(entries.iter().map(|it| AclCreation {
            resource_type: resource.kind,
            resource_name: wire(&resource.name),
            resource_pattern_type: resource.pattern,
            principal: wire(&it.principal),
            host: wire(&it.host),
            operation: it.operation,
            permission_type: it.permission,
            ..AclCreation::default()
        }));
    }
    warn_of_ineffective_denies(&creations);
    // One request, since the first ACLs may take the right to add more.
    let request = CreateAclsRequestData::default().with_creations(creations);
    let response = admin.request(None, &request, |response| {
        let mut results = response.results.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.map(drop)
}

/// Kafka's tool adds these without a word.
fn warn_of_ineffective_denies(acls: &[AclCreation]) {
    const DENY: i8 = 2;
    for acl in acls.iter().filter(|acl| acl.permission_type == DENY) {
        match AclFlaw::of(acl) {
            None | Some(AclFlaw::Invalid(_) | AclFlaw::AddressForm) => {}
            Some(flaw) => print_error(format_args!(
                "warning: the DENY for {} on {} can never match: {flaw}",
                acl.principal, acl.resource_name
            )),
        }
    }
}

fn remove(mut flags: Flags, is_forced: bool) -> Result<(), ToolError> {
    let acls = model::acls(&mut flags)?;
    let target = Target::new(flags)?;
    if !is_forced && !io::stdin().is_terminal() {
        return Err(usage(
            "without a terminal to confirm it, --remove needs --force",
        ));
    }
    let mut filters = Vec::new();
    for (resource, entries) in &acls {
        if !is_forced && !confirm(resource, &Vec::from_iter(entries))? {
            continue;
        }
        // Without principals, all ACLs of the resource go.
        let entries = entries
            .iter()
            .map(Some)
            .chain(entries.is_empty().then_some(None));
        filters.extend(entries.map(|entry| DeleteAclsFilter {
            resource_type_filter: resource.kind,
            resource_name_filter: Some(wire(&resource.name)),
            pattern_type_filter: resource.pattern,
            principal_filter: entry.map(|it| wire(&it.principal)),
            host_filter: entry.map(|it| wire(&it.host)),
            operation: entry.map_or(ANY, |it| it.operation),
            permission_type: entry.map_or(ANY, |it| it.permission),
            ..DeleteAclsFilter::default()
        }));
    }
    let request = DeleteAclsRequestData::default().with_filters(filters);
    let response = Admin::new(&target)?.request(None, &request, |response| {
        response.filter_results.iter().try_for_each(|result| {
            check(result.error_code, result.error_message.as_ref())?;
            let mut acls = result.matching_acls.iter();
            acls.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
    });
    response.map(drop)
}

fn confirm(resource: &Resource, entries: &[&Entry]) -> io::Result<bool> {
    if entries.is_empty() {
        print(format_args!(
            "Are you sure you want to delete all ACLs for resource filter `{resource}`? (y/n)"
        ))?;
    } else {
        print("Are you sure you want to remove ACLs: ")?;
        print_entries(" ", entries)?;
        print(format_args!(" from resource filter `{resource}`? (y/n)"))?;
    }
    let answer = io::stdin().lines().next().transpose()?;
    Ok(answer.is_some_and(|it| it.trim().eq_ignore_ascii_case("y")))
}
