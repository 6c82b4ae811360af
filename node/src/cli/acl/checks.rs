//! Catches ACLs that a broker would store although they cannot do what their author means.

use seedlog_core::client::{AdminCall, AdminResult, ConfigResource};

use super::{
    AclCreation, CLUSTER, ChangeArgs, GROUP, Operation, RESOURCES, TOPIC, name, operation_name,
};
use crate::cli::{
    bootstrap::{CommandError, unexpected},
    output::print_error,
};

/// Returns whether any request needs the ACL's operation on its resource type.
fn is_applicable(acl: &AclCreation) -> bool {
    use Operation::{
        All, Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
        IdempotentWrite, Read, TwoPhaseCommit, Write,
    };
    let own: &[Operation] = match acl.resource_type {
        TOPIC => &[
            Read,
            Write,
            Create,
            Delete,
            Alter,
            DescribeConfigs,
            AlterConfigs,
        ],
        GROUP => &[Read, Delete, DescribeConfigs, AlterConfigs],
        CLUSTER => &[
            Create,
            Delete,
            Alter,
            ClusterAction,
            IdempotentWrite,
            DescribeConfigs,
            AlterConfigs,
        ],
        _ => &[Write, TwoPhaseCommit],
    };
    own.iter()
        .chain(&[All, Describe])
        .any(|it| *it as i8 == acl.operation)
}

/// Fails for ACLs that can never match, and warns of those that probably do not.
pub(super) fn effective(args: &ChangeArgs, acls: &[AclCreation]) -> Result<(), String> {
    const NO_PATTERNS: &str =
        "* is a wildcard only on its own; for a prefix, omit it and add --prefixed";
    if args.host != "*" && args.host.parse::<std::net::IpAddr>().is_err() {
        return Err("--host must be an IP address or *; a name would never match".to_owned());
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
    Ok(())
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
    let mut session = args.bootstrap.session()?;
    let topics = Some(Vec::new());
    let AdminResult::Cluster(cluster) = session
        .call(AdminCall::DescribeTopics { topics })
        .await?
        .response
    else {
        return Err(unexpected());
    };
    let resources = cluster
        .brokers
        .keys()
        .take(1)
        .copied()
        .map(ConfigResource::Broker)
        .collect();
    let AdminResult::Configs(results) = session
        .call(AdminCall::DescribeConfigs { resources })
        .await?
        .response
    else {
        return Err(unexpected());
    };
    let configs: Vec<_> = results.into_values().flatten().flatten().collect();
    let value = |name: &str| {
        configs
            .iter()
            .find(|it| it.name == name)
            .map(|it| it.value.as_deref())
    };
    let is_super = value("super.users").flatten().is_some_and(|users| {
        users
            .split(';')
            .any(|it| Some(it.trim()) == author.as_deref())
    });
    let risk = format!(
        "after the first ACL of the cluster, {} can manage ACLs only as a super user, or with `--cluster --operation all`",
        author.as_deref().unwrap_or("the token's subject")
    );
    match value("allow.everyone.if.no.acl.found") {
        Some(Some("true")) if !is_super => {
            return Err(CommandError::Message(
                format!("{risk}; add that ACL first, or pass --force").into(),
            ));
        }
        // Kafka hides both values.
        Some(None) => print_error(format_args!("warning: {risk}")),
        _ => {}
    }
    Ok(())
}
