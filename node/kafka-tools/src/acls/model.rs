//! The ACLs that the flags of `kafka-acls` stand for, and their names in its output.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use crate::{Flags, ToolError, usage};

// Kafka's names, by their codes.
const KINDS: [&str; 8] = [
    "UNKNOWN",
    "ANY",
    "TOPIC",
    "GROUP",
    "CLUSTER",
    "TRANSACTIONAL_ID",
    "DELEGATION_TOKEN",
    "USER",
];
const PATTERNS: [&str; 5] = ["UNKNOWN", "ANY", "MATCH", "LITERAL", "PREFIXED"];
const PERMISSIONS: [&str; 4] = ["UNKNOWN", "ANY", "DENY", "ALLOW"];
const OPERATIONS: [&str; 16] = [
    "UNKNOWN",
    "ANY",
    "ALL",
    "READ",
    "WRITE",
    "CREATE",
    "DELETE",
    "ALTER",
    "DESCRIBE",
    "CLUSTER_ACTION",
    "DESCRIBE_CONFIGS",
    "ALTER_CONFIGS",
    "IDEMPOTENT_WRITE",
    "CREATE_TOKENS",
    "DESCRIBE_TOKENS",
    "TWO_PHASE_COMMIT",
];
pub(super) const ANY: i8 = 1;
const TOPIC: i8 = 2;
const GROUP: i8 = 3;
const CLUSTER: i8 = 4;
const TRANSACTIONAL_ID: i8 = 5;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// The flag of each kind of resource from [`TOPIC`] on, and its operations besides `ALL`.
const FLAGS: [(&str, &str); 6] = [
    (
        "topic",
        "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
    ),
    (
        "group",
        "READ DELETE DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS",
    ),
    (
        "cluster",
        "CREATE ALTER DESCRIBE CLUSTER_ACTION IDEMPOTENT_WRITE DESCRIBE_CONFIGS ALTER_CONFIGS",
    ),
    ("transactional-id", "WRITE DESCRIBE TWO_PHASE_COMMIT"),
    ("delegation-token", "DESCRIBE"),
    ("user-principal", "CREATE_TOKENS DESCRIBE_TOKENS"),
];

pub(super) type Acls = BTreeMap<Resource, BTreeSet<Entry>>;

/// A resource pattern, or a filter for those.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Resource {
    pub(super) kind: i8,
    pub(super) name: String,
    pub(super) pattern: i8,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) principal: String,
    pub(super) host: String,
    pub(super) operation: i8,
    pub(super) permission: i8,
}

fn name(names: &[&'static str], code: i8) -> &'static str {
    let known = usize::try_from(code).ok().and_then(|it| names.get(it));
    known.unwrap_or(&names[0])
}

/// Finds a name in any case, with or without its underscores.
fn code(names: &[&str], text: &str) -> Option<i8> {
    let bare = |text: &str| text.trim().replace('_', "").to_ascii_uppercase();
    (0..)
        .zip(names)
        .skip(1)
        .find(|it| bare(it.1) == bare(text))
        .map(|it| it.0)
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (kind, pattern) = (name(&KINDS, self.kind), name(&PATTERNS, self.pattern));
        write!(
            f,
            "ResourcePattern(resourceType={kind}, name={}, patternType={pattern})",
            self.name
        )
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (operation, permission) = (
            name(&OPERATIONS, self.operation),
            name(&PERMISSIONS, self.permission),
        );
        write!(
            f,
            "(principal={}, host={}, operation={operation}, permissionType={permission})",
            self.principal, self.host
        )
    }
}

impl Resource {
    pub(super) fn check_addable(&self) -> Result<(), ToolError> {
        match self.pattern {
            // It would match almost nothing, which makes a denial useless.
            PREFIXED if self.name == "*" => Err(usage(
                "* is a wildcard only with --resource-pattern-type literal",
            )),
            LITERAL | PREFIXED => Ok(()),
            _ => Err(usage(
                "--add needs --resource-pattern-type literal or prefixed",
            )),
        }
    }
}

/// Takes the resources. `is_change` rejects a cluster that Kafka would skip silently.
pub(super) fn resources(flags: &mut Flags, is_change: bool) -> Result<Vec<Resource>, ToolError> {
    let pattern = flags
        .value::<String>("resource-pattern-type")?
        .map_or(Some(LITERAL), |it| code(&PATTERNS, &it));
    let pattern = pattern
        .ok_or_else(|| usage("--resource-pattern-type must be literal, prefixed, match or any"))?;
    let mut resources = Vec::new();
    for (kind, (flag, _)) in (TOPIC..).zip(FLAGS) {
        for (_, name) in flags.take(&[flag]) {
            let name = match name {
                Some(name) if kind == TRANSACTIONAL_ID => name,
                Some(name) => name.trim().to_owned(),
                None if pattern == LITERAL => cluster().name,
                None if is_change => {
                    return Err(usage("--cluster needs --resource-pattern-type literal"));
                }
                None => continue,
            };
            resources.push(Resource {
                kind,
                name,
                pattern,
            });
        }
    }
    Ok(resources)
}

fn cluster() -> Resource {
    Resource {
        kind: CLUSTER,
        name: "kafka-cluster".to_owned(),
        pattern: LITERAL,
    }
}

pub(super) fn principals(flags: &mut Flags, flag: &str) -> Result<BTreeSet<String>, ToolError> {
    let typed = |text: String| match text.contains(':') {
        true => Ok(text.trim().to_owned()),
        false => Err(usage(format!(
            "the principal '{text}' must have the form User:NAME"
        ))),
    };
    flags.values(flag).into_iter().map(typed).collect()
}

/// Takes the ACLs of `--add` or `--remove`. Without principals, each resource has no entries.
pub(super) fn acls(flags: &mut Flags) -> Result<Acls, ToolError> {
    let resources = resources(flags, true)?;
    if resources.is_empty() {
        return Err(usage(
            "name a resource with --topic, --group, --transactional-id or --cluster",
        ));
    }
    let mut subjects = Vec::new();
    for (side, permission) in [("deny", DENY), ("allow", ALLOW)] {
        let principals = principals(flags, &format!("{side}-principal"))?;
        let mut hosts = flags.values(&format!("{side}-host"));
        hosts.extend(hosts.is_empty().then(|| "*".to_owned()));
        for principal in principals {
            subjects.extend(hosts.iter().map(|host| Entry {
                principal: principal.clone(),
                host: host.trim().to_owned(),
                operation: ANY,
                permission,
            }));
        }
    }
    let (is_producer, is_consumer) = (flags.has("producer"), flags.has("consumer"));
    let rights = if !is_producer && !is_consumer {
        named_rights(flags, resources)?
    } else if subjects.iter().any(|it| it.permission == DENY) {
        return Err(usage(
            "--deny-principal takes --operation, not --producer or --consumer",
        ));
    } else {
        role_rights(flags, resources, [is_producer, is_consumer])?
    };
    let mut acls = Acls::new();
    for (resource, operation) in rights {
        let entries = subjects.iter().map(|it| Entry {
            operation,
            ..it.clone()
        });
        acls.entry(resource).or_default().extend(entries);
    }
    Ok(acls)
}

/// Each operation must apply to every resource.
fn named_rights(
    flags: &mut Flags,
    resources: Vec<Resource>,
) -> Result<Vec<(Resource, i8)>, ToolError> {
    let mut given = flags.values("operation");
    given.extend(given.is_empty().then(|| "All".to_owned()));
    let mut rights = Vec::new();
    for resource in resources {
        let (flag, own) = FLAGS[usize::from((resource.kind - TOPIC).unsigned_abs())];
        for text in &given {
            let applies = |code: &i8| {
                own.split(' ')
                    .chain(["ALL"])
                    .any(|it| it == name(&OPERATIONS, *code))
            };
            let operation = code(&OPERATIONS, text).filter(applies);
            rights.push((
                resource.clone(),
                operation.ok_or_else(|| usage(format!("--{flag} has no operation '{text}'")))?,
            ));
        }
    }
    Ok(rights)
}

fn role_rights(
    flags: &mut Flags,
    resources: Vec<Resource>,
    [is_producer, is_consumer]: [bool; 2],
) -> Result<Vec<(Resource, i8)>, ToolError> {
    let has = |kind: i8| resources.iter().any(|it| it.kind == kind);
    if !has(TOPIC) {
        return Err(usage("--producer and --consumer need --topic"));
    }
    if is_consumer && !has(GROUP) {
        return Err(usage("--consumer needs --group"));
    }
    if !is_producer && (has(CLUSTER) || has(TRANSACTIONAL_ID)) {
        return Err(usage("--consumer takes only --topic and --group"));
    }
    let mut rights = Vec::new();
    let mut grant = |resource: &Resource, operations: &str| {
        rights.extend(
            operations
                .split(' ')
                .filter_map(|it| Some((resource.clone(), code(&OPERATIONS, it)?))),
        );
    };
    for resource in &resources {
        let (of_producer, of_consumer) = match resource.kind {
            TOPIC => ("WRITE DESCRIBE CREATE", "READ DESCRIBE"),
            TRANSACTIONAL_ID => ("WRITE DESCRIBE", ""),
            GROUP => ("", "READ"),
            _ => ("", ""),
        };
        grant(resource, if is_producer { of_producer } else { "" });
        grant(resource, if is_consumer { of_consumer } else { "" });
    }
    if is_producer && flags.has("idempotent") {
        grant(&cluster(), "IDEMPOTENT_WRITE");
    }
    Ok(rights)
}
