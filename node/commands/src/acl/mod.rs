//! `seedlog acl`: add, remove and list ACLs.

mod authorizer;
mod checks;
mod copy;

use std::collections::BTreeSet;

use clap::{Subcommand, ValueEnum};
use seedlog_core::{
    protocol::messages::{
        CreateAclsRequestData, DeleteAclsRequestData, DescribeAclsRequestData,
        create_acls_request::AclCreation, delete_acls_request::DeleteAclsFilter,
    },
    registry::ACL_PREFIX,
};

use self::authorizer::Authorizer;
pub(crate) use self::copy::{CopyMode, SourceAcls};
use super::{
    bootstrap::{Bootstrap, CommandError, unless_denied},
    listing::{Listing, print_listing},
    output::{print, print_error},
    session::{Session, check, wire},
};

// Kafka's codes, and their names from code 2 on.
const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const RESOURCES: &[&str] = &[
    "topic",
    "group",
    "cluster",
    "transactional-id",
    "delegation-token",
    "user",
];
const CLUSTER_NAME: &str = "kafka-cluster";
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const PATTERNS: &[&str] = &["match", "literal", "prefixed"];
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const PERMISSIONS: &[&str] = &["deny", "allow"];

#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// Allow or deny operations on resources
    #[command(after_help = "Examples:
  seedlog acl add alice --producer --consumer --topic shop. --group shop. --prefixed
  seedlog acl add bob --deny --operation delete --topic '*'")]
    Add {
        #[command(flatten)]
        change: ChangeArgs,
        /// Add the first ACL of the cluster even if it locks you out
        #[arg(long)]
        force: bool,
    },
    /// Remove the ACLs that `add` creates from the same options; fails if there are none
    Remove {
        #[command(flatten)]
        change: ChangeArgs,
        /// Remove every ACL of the principal
        #[arg(long, groups = ["resource", "rights"])]
        #[arg(conflicts_with_all = ["topics", "groups", "transactional_ids", "subjects", "cluster", "prefixed", "operations", "deny", "host", "producer", "consumer"])]
        all: bool,
    },
    /// List ACLs
    List(ListArgs),
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Operation {
    All = 2,
    Read,
    Write,
    Create,
    Delete,
    Alter,
    Describe,
    ClusterAction,
    DescribeConfigs,
    AlterConfigs,
    IdempotentWrite,
    CreateTokens,
    DescribeTokens,
    TwoPhaseCommit,
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("resource").required(true).multiple(true))]
#[command(group = clap::ArgGroup::new("rights").required(true).multiple(true))]
pub struct ChangeArgs {
    /// A user name, or a principal such as User:alice or User:*
    #[arg(value_parser = principal)]
    principal: String,
    /// A topic, or * for all; repeatable
    #[arg(short, long = "topic", value_name = "TOPIC", group = "resource")]
    topics: Vec<String>,
    /// A consumer group, or * for all; repeatable
    #[arg(short, long = "group", value_name = "GROUP", group = "resource")]
    groups: Vec<String>,
    /// A transactional id, or * for all; repeatable
    #[arg(long = "transactional-id", value_name = "ID", group = "resource")]
    transactional_ids: Vec<String>,
    /// A subject of the schema registry, or * for all; repeatable. Its ACLs are those of the topic /subjects/SUBJECT
    #[arg(long = "subject", value_name = "SUBJECT", group = "resource")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    subjects: Vec<String>,
    /// The cluster
    #[arg(long, group = "resource", requires = "operations")]
    cluster: bool,
    /// The names are prefixes
    #[arg(long)]
    prefixed: bool,
    /// An operation on every named resource; repeatable, or comma-separated
    #[arg(
        long = "operation",
        value_name = "OPERATION",
        value_delimiter = ',',
        ignore_case = true,
        group = "rights"
    )]
    operations: Vec<Operation>,
    /// Write, describe and create the topics; write and describe the transactional ids; read, write and describe the subjects
    #[arg(long, group = "rights", requires = "topics")]
    producer: bool,
    /// Read and describe the topics and subjects; read the groups
    #[arg(long, group = "rights", requires = "topics")]
    consumer: bool,
    /// Deny instead of allow
    #[arg(long)]
    deny: bool,
    /// The client's IP address, or a subnet such as 10.0.0.0/8
    #[arg(long, default_value = "*")]
    host: String,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Only the ACLs of this user or principal
    #[arg(value_parser = principal)]
    principal: Option<String>,
    /// Only the ACLs that apply to this topic, including prefixes and *
    #[arg(short, long, group = "resource")]
    topic: Option<String>,
    /// The same for a group
    #[arg(short, long, group = "resource")]
    group: Option<String>,
    /// The same for a transactional id
    #[arg(long, value_name = "ID", group = "resource")]
    transactional_id: Option<String>,
    /// The same for a subject of the schema registry
    #[arg(long, group = "resource")]
    subject: Option<String>,
    /// Only the ACLs of the cluster
    #[arg(long, group = "resource")]
    cluster: bool,
    #[command(flatten)]
    listing: Listing,
}

fn principal(text: &str) -> Result<String, &'static str> {
    match text {
        "" => Err("expected a user name"),
        // The name of a service account often has colons.
        _ if text.starts_with("User:") || text.starts_with("Group:") => Ok(text.to_owned()),

        _ => Ok(format!("User:{text}")),
    }
}

/// Returns the topic name that holds a subject's ACLs; for `*`, the prefix of all.
fn subject_resource(subject: &str) -> String {
    format!("{ACL_PREFIX}{}", if subject == "*" { "" } else { subject })
}

fn name(names: &[&str], code: i8) -> String {
    let found = usize::try_from(i16::from(code) - 2)
        .ok()
        .and_then(|at| names.get(at));
    found.map_or_else(|| code.to_string(), |name| (*name).to_owned())
}

fn operation_name(code: i8) -> String {
    let found = Operation::value_variants()
        .iter()
        .find(|it| **it as i8 == code);
    let found = found.and_then(ValueEnum::to_possible_value);
    found.map_or_else(|| code.to_string(), |value| value.get_name().to_owned())
}

fn describe(acl: &AclCreation) -> String {
    format!(
        "{} {} {} on {} {} {} from host {}",
        name(PERMISSIONS, acl.permission_type),
        acl.principal,
        operation_name(acl.operation),
        name(PATTERNS, acl.resource_pattern_type),
        name(RESOURCES, acl.resource_type),
        acl.resource_name,
        acl.host
    )
}

impl ChangeArgs {
    fn acls(&self) -> Result<Vec<AclCreation>, CommandError> {
        use Operation::{Create, Describe, Read, Write};
        type Implied = &'static [Operation];
        let cluster = Vec::from_iter(self.cluster.then(|| CLUSTER_NAME.to_owned()));
        let subjects = Vec::from_iter(self.subjects.iter().map(|it| subject_resource(it)));
        let resources: [(i8, &[String], Implied, Implied); 5] = [
            (
                TOPIC,
                &self.topics,
                &[Write, Describe, Create],
                &[Read, Describe],
            ),
            (GROUP, &self.groups, &[], &[Read]),
            (
                TRANSACTIONAL_ID,
                &self.transactional_ids,
                &[Write, Describe],
                &[],
            ),
            (
                TOPIC,
                &subjects,
                &[Read, Write, Describe],
                &[Read, Describe],
            ),
            (CLUSTER, &cluster, &[], &[]),
        ];
        let mut acls = Vec::new();
        for (resource, names, of_producer, of_consumer) in resources {
            let operations = self
                .operations
                .iter()
                .chain(of_producer.iter().filter(|_| self.producer))
                .chain(of_consumer.iter().filter(|_| self.consumer));
            let operations: BTreeSet<i8> = operations.map(|it| *it as i8).collect();
            if operations.is_empty() && !names.is_empty() {
                let text = format!("--{} needs an --operation", name(RESOURCES, resource));
                return Err(CommandError::Message(text.into()));
            }
            let is_prefix = self.prefixed && resource != CLUSTER;
            let acl = AclCreation::default()
                .with_principal(wire(&self.principal))
                .with_host(wire(&self.host))
                .with_permission_type(if self.deny { DENY } else { ALLOW })
                .with_resource_type(resource);
            for name in names {
                let is_every_subject = resource == TOPIC && name == ACL_PREFIX;
                let pattern = if is_every_subject || is_prefix && name != "*" {
                    PREFIXED
                } else {
                    LITERAL
                };
                let acl = acl
                    .clone()
                    .with_resource_name(wire(name))
                    .with_resource_pattern_type(pattern);
                acls.extend(operations.iter().map(|it| acl.clone().with_operation(*it)));
            }
        }
        Ok(acls)
    }
}

pub async fn run(command: &AclCommand) -> Result<(), CommandError> {
    match command {
        AclCommand::Add { change, force } => add(change, *force).await,
        AclCommand::Remove { change, all } => remove(change, *all).await,
        AclCommand::List(args) => list(args).await,
    }
}

/// Returns the stored ACLs, optionally only those of a principal or those that apply to a resource.
async fn find(
    session: &mut Session<'_>,
    principal: Option<&str>,
    resource: Option<(i8, &str)>,
) -> Result<Vec<AclCreation>, CommandError> {
    let request = DescribeAclsRequestData {
        resource_type_filter: resource.map_or(ANY, |it| it.0),
        resource_name_filter: resource.map(|it| wire(it.1)),
        pattern_type_filter: resource.map_or(ANY, |_| MATCH),
        principal_filter: principal.map(wire),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..DescribeAclsRequestData::default()
    };
    let response = session
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    let mut acls = Vec::new();
    for resource in response.resources {
        acls.extend(resource.acls.into_iter().map(|acl| AclCreation {
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            resource_pattern_type: resource.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..AclCreation::default()
        }));
    }
    Ok(acls)
}

async fn add(args: &ChangeArgs, is_forced: bool) -> Result<(), CommandError> {
    let failure = |message: String| CommandError::Message(message.into());
    let acls = checks::effective(args, args.acls()?).map_err(failure)?;
    let is_subnet = args.host.contains('/');
    if is_subnet || args.deny {
        let authorizer = Authorizer::describe(&args.bootstrap).await?;
        if is_subnet {
            authorizer.require_subnets().map_err(failure)?;
        }
        if args.deny && authorizer.is_super_user(&args.principal) {
            print_error("warning: the principal is in super.users, so no DENY applies to it");
        }
    }

    let request = CreateAclsRequestData::default().with_creations(acls);
    let mut session = Session::new(&args.bootstrap)?;
    let existing = unless_denied(find(&mut session, Some(&args.principal), None).await)?;
    if args.cluster
        && !is_forced
        && existing.is_some()
        && find(&mut session, None, Some((CLUSTER, CLUSTER_NAME)))
            .await?
            .is_empty()
    {
        checks::keeps_access(args).await?;
    }
    session
        .request(None, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    for acl in &request.creations {
        let outcome = if existing.iter().any(|it| it.contains(acl)) {
            "Already exists"
        } else {
            "Added"
        };
        print(format_args!("{outcome}: {}.", describe(acl)))?;
    }
    Ok(())
}

async fn remove(args: &ChangeArgs, all: bool) -> Result<(), CommandError> {
    let every = all.then(|| DeleteAclsFilter {
        resource_type_filter: ANY,
        resource_name_filter: None,
        pattern_type_filter: ANY,
        principal_filter: Some(wire(&args.principal)),
        host_filter: None,
        operation: ANY,
        permission_type: ANY,
        ..DeleteAclsFilter::default()
    });
    let filters = args.acls()?.into_iter().map(|acl| DeleteAclsFilter {
        resource_type_filter: acl.resource_type,
        resource_name_filter: Some(acl.resource_name),
        pattern_type_filter: acl.resource_pattern_type,
        principal_filter: Some(acl.principal),
        host_filter: Some(acl.host),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..DeleteAclsFilter::default()
    });
    let request = DeleteAclsRequestData::default().with_filters(filters.chain(every).collect());
    let response = Session::new(&args.bootstrap)?
        .request(None, &request, |response| {
            response.filter_results.iter().try_for_each(|result| {
                check(result.error_code, result.error_message.as_ref())?;
                let mut acls = result.matching_acls.iter();
                acls.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
            })
        })
        .await?;
    let removed = response
        .filter_results
        .into_iter()
        .flat_map(|it| it.matching_acls);
    let mut removed = removed
        .map(|acl| AclCreation {
            resource_type: acl.resource_type,
            resource_name: acl.resource_name,
            resource_pattern_type: acl.pattern_type,
            principal: acl.principal,
            host: acl.host,
            operation: acl.operation,
            permission_type: acl.permission_type,
            ..AclCreation::default()
        })
        .peekable();
    if removed.peek().is_none() {
        return Err(CommandError::Message(
            "no ACL matches exactly; see `seedlog acl list`".into(),
        ));
    }
    Ok(removed.try_for_each(|acl| print(format_args!("Removed: {}.", describe(&acl))))?)
}

async fn list(args: &ListArgs) -> Result<(), CommandError> {
    let subject = args.subject.as_deref().map(subject_resource);
    let resources = [
        (TOPIC, subject.as_deref()),
        (TOPIC, args.topic.as_deref()),
        (GROUP, args.group.as_deref()),
        (TRANSACTIONAL_ID, args.transactional_id.as_deref()),
        (CLUSTER, args.cluster.then_some(CLUSTER_NAME)),
    ];
    let resource = resources
        .into_iter()
        .find_map(|(kind, name)| Some((kind, name?)));
    let mut session = Session::new(&args.listing.bootstrap)?;
    let acls = find(&mut session, args.principal.as_deref(), resource).await?;
    let rows = BTreeSet::from_iter(acls.iter().map(|acl| {
        [
            acl.principal.to_string(),
            name(RESOURCES, acl.resource_type),
            acl.resource_name.to_string(),
            name(PATTERNS, acl.resource_pattern_type),
            operation_name(acl.operation),
            name(PERMISSIONS, acl.permission_type),
            acl.host.to_string(),
        ]
    }));
    let columns = [
        "principal",
        "resource",
        "name",
        "pattern",
        "operation",
        "permission",
        "host",
    ];
    print_listing(
        &args.listing,
        columns,
        rows.into_iter().map(|row| row.map(Into::into)),
    )
}
