//! Catches ACLs that a broker would store although they cannot do what their author means.

use seedlog_core::AclFlaw;

use super::{
    AclCreation, ChangeArgs, Operation, RESOURCES, authorizer::Authorizer, name, operation_name,
};
use crate::{bootstrap::CommandError, output::print_error, session::wire};

const NO_PATTERNS: &str =
    "* is a wildcard only on its own; for a prefix, omit it and add --prefixed";

/// Fails for ACLs that can never match, and warns of those that probably do not. Returns those to add.
pub(super) fn effective(
    args: &ChangeArgs,
    mut acls: Vec<AclCreation>,
) -> Result<Vec<AclCreation>, String> {
    // The principal's type would hide the other flaws.
    let flaw = |acl: &AclCreation| AclFlaw::of(&acl.clone().with_principal(wire("User:*")));
    let is_applicable = |acl: &AclCreation| flaw(acl) != Some(AclFlaw::Operation);
    match acls.iter().find_map(flaw) {
        Some(AclFlaw::Host) => {
            return Err(
                "--host must be an IP address, a subnet or *; a name would never match".to_owned(),
            );
        }
        Some(flaw @ AclFlaw::Invalid(_)) => return Err(flaw.to_string()),
        _ => {}
    }
    if !args.principal.starts_with("User:") {
        let problem = format!(
            "{} can never match: {}",
            args.principal,
            AclFlaw::PrincipalType
        );
        if args.deny {
            return Err(problem);
        }
        print_error(format_args!("warning: {problem}"));
    }
    if args
        .principal
        .to_ascii_lowercase()
        .starts_with("user:user:")
    {
        return Err("the principal type is case-sensitive: write User:NAME".to_owned());
    }
    let is_legal = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
    if let Some(topic) = args
        .topics
        .iter()
        .find(|it| *it != "*" && !it.chars().all(is_legal))
    {
        return Err(format!("no topic can be named {topic}. {NO_PATTERNS}"));
    }
    for acl in acls.iter().filter(|it| !is_applicable(it)) {
        let problem = format!(
            "the operation {} does not apply to a {}",
            operation_name(acl.operation),
            name(RESOURCES, acl.resource_type)
        );
        if !acls.iter().any(is_applicable) {
            return Err(problem);
        }
        print_error(format_args!("warning: {problem}"));
    }
    // The cluster's status would report these.
    acls.retain(|it| !args.deny || is_applicable(it));

    warn_of_likely_mistakes(args);
    Ok(acls)
}

fn warn_of_likely_mistakes(args: &ChangeArgs) {
    for id in args
        .groups
        .iter()
        .chain(&args.transactional_ids)
        .chain(&args.subjects)
        .filter(|it| *it != "*" && it.contains('*'))
    {
        print_error(format_args!(
            "warning: {id} is taken literally. {NO_PATTERNS}"
        ));
    }
    if args.principal.contains('*') && args.principal != "User:*" {
        print_error("warning: the principal is taken literally; only User:* is a wildcard");
    }
    if args.consumer && !args.deny && args.groups.is_empty() {
        print_error(
            "warning: without --group, this consumer can neither join a group nor commit offsets",
        );
    }
}

/// Under `allow.everyone.if.no.acl.found`, the first ACL of the cluster closes it to all but super users.
pub(super) async fn keeps_access(args: &ChangeArgs) -> Result<(), CommandError> {
    let author = args.bootstrap.principal();
    let grants_alter = !args.deny
        && args
            .operations
            .iter()
            .any(|it| matches!(it, Operation::All | Operation::Alter));
    if grants_alter && (args.principal == "User:*" || author.as_ref() == Some(&args.principal)) {
        return Ok(());
    }

    let authorizer = Authorizer::describe(&args.bootstrap).await?;
    let is_super = author
        .as_ref()
        .is_some_and(|it| authorizer.is_super_user(it));
    let risk = format!(
        "after the first ACL of the cluster, {} can manage ACLs only as a super user, or with `--cluster --operation all`",
        author.as_deref().unwrap_or("the token's subject")
    );
    if authorizer.hides_settings() {
        print_error(format_args!("warning: {risk}"));
    } else if authorizer.may_be_open_without_acl() == Some(true) && !is_super {
        return Err(CommandError::Message(
            format!("{risk}; add that ACL first, or pass --force").into(),
        ));
    }
    Ok(())
}
