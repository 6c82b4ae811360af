//! `kafka-acls`. `seedlog acl` is more lenient, so what Kafka would not grant is rejected here.

use super::{Flags, Tool, ToolError, target::Target, usage};

pub(super) const TOOL: Tool = Tool {
    name: "kafka-acls",
    operands: "",
    flags: "bootstrap-server= command-config= add list topic= group= transactional-id= cluster resource-pattern-type= operation= \
            producer consumer allow-principal= allow-host= deny-principal= deny-host= force",
    run,
};

/// The flag of each resource type, and its operations besides `all` and `describe`.
const OPERATIONS: [(&str, &str); 4] = [
    (
        "--topic",
        "read write create delete alter describe-configs alter-configs",
    ),
    ("--group", "read delete describe-configs alter-configs"),
    ("--transactional-id", "write two-phase-commit"),
    (
        "--cluster",
        "create alter cluster-action idempotent-write describe-configs alter-configs",
    ),
];

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let mut shared = flags.forward(&["transactional-id", "cluster"]);
    // Kafka trims only these.
    for kind in ["topic", "group"] {
        let names = flags.values(kind);
        shared.extend(names.iter().map(|it| format!("--{kind}={}", it.trim())));
    }
    if flags.action(&["add", "list"])? == "list" {
        return Target::new(flags)?.run("acl list", &shared);
    }
    let pattern: Option<String> = flags.value("resource-pattern-type")?;
    match pattern.map(|it| it.to_ascii_lowercase()).as_deref() {
        None | Some("literal") => {}
        // In Kafka this matches almost nothing, and in `seedlog acl` everything.
        Some("prefixed") if shared.iter().any(|it| it.ends_with("=*")) => {
            return Err(usage(
                "* is a wildcard only with --resource-pattern-type literal",
            ));
        }
        // Kafka skips the cluster.
        Some("prefixed") if has(&shared, "--cluster") => {
            return Err(usage("--cluster needs --resource-pattern-type literal"));
        }
        Some("prefixed") => shared.push("--prefixed".to_owned()),
        Some(_) => return Err(usage("--resource-pattern-type must be literal or prefixed")),
    }
    let rights = rights(&mut flags, &shared)?;
    shared.extend(rights.into_iter().chain(flags.forward(&["force"])));
    let mut commands = Vec::new();
    // Denials go first, in case a later command fails.
    for (side, command) in [("deny", "acl add --deny"), ("allow", "acl add")] {
        let principals = flags.values(&format!("{side}-principal"));
        if principals.is_empty() {
            continue;
        }
        for host in or(flags.values(&format!("{side}-host")), "*") {
            for principal in &principals {
                let own = [
                    format!("--host={}", host.trim()),
                    "--".to_owned(),
                    typed(principal.trim())?.to_owned(),
                ];
                commands.push((command, [&shared[..], &own].concat()));
            }
        }
    }
    if commands.is_empty() {
        return Err(usage("--add needs --allow-principal or --deny-principal"));
    }
    let target = Target::new(flags)?;
    commands
        .iter()
        .try_for_each(|(command, words)| target.run(command, words))
}

fn or(values: Vec<String>, default: &str) -> Vec<String> {
    if values.is_empty() {
        vec![default.to_owned()]
    } else {
        values
    }
}

fn has(words: &[String], flag: &str) -> bool {
    words.iter().any(|it| it.starts_with(flag))
}

/// `seedlog acl` would read any other principal as a user's name.
fn typed(principal: &str) -> Result<&str, ToolError> {
    match principal.split_once(':') {
        Some(("User" | "Group", _)) => Ok(principal),
        _ => Err(usage(format!(
            "the principal '{principal}' must have the form User:NAME"
        ))),
    }
}

fn rights(flags: &mut Flags, resources: &[String]) -> Result<Vec<String>, ToolError> {
    let roles = flags.forward(&["producer", "consumer"]);
    if roles.is_empty() {
        let names = or(flags.values("operation"), "all");
        return names
            .iter()
            .map(|it| operation(it.trim(), resources))
            .collect();
    }
    if flags.has("deny-principal") {
        return Err(usage(
            "--deny-principal takes --operation, not --producer or --consumer",
        ));
    }
    if has(&roles, "--consumer") && !has(resources, "--group") {
        return Err(usage("--consumer needs --group"));
    }
    Ok(roles)
}

/// Kafka writes `DescribeConfigs` for `describe-configs`. The operation must apply to every resource.
fn operation(name: &str, resources: &[String]) -> Result<String, ToolError> {
    let mut word = Err(usage(
        "--add needs --topic, --group, --transactional-id or --cluster",
    ));
    for (flag, own) in OPERATIONS.iter().filter(|it| has(resources, it.0)) {
        let mut known = own.split(' ').chain(["all", "describe"]);
        let found = known.find(|it| it.replace('-', "").eq_ignore_ascii_case(name));
        let found = found.ok_or_else(|| usage(format!("{flag} has no operation '{name}'")))?;
        word = Ok(format!("--operation={found}"));
    }
    word
}
