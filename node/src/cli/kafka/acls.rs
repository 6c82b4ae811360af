//! `kafka-acls`.

use super::{Flags, Tool, ToolError, target::Target, usage};

pub(super) const TOOL: Tool = Tool {
    name: "kafka-acls",
    operands: "",
    flags: "bootstrap-server= command-config= add list topic= group= transactional-id= cluster resource-pattern-type= operation= \
            producer consumer allow-principal= allow-host= deny-principal= deny-host= force",
    run,
};

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let mut shared = flags.forward(&["topic", "group", "transactional-id", "cluster"]);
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
        Some("prefixed") => shared.push("--prefixed".to_owned()),
        Some(_) => return Err(usage("--resource-pattern-type must be literal or prefixed")),
    }
    let mut rights = flags.forward(&["producer", "consumer"]);
    if rights.is_empty() {
        rights.extend(
            or(flags.values("operation"), "all")
                .iter()
                .map(|it| operation(it)),
        );
    }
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
                    principal.trim().to_owned(),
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

/// Kafka writes `DescribeConfigs` for `describe-configs`.
fn operation(name: &str) -> String {
    let name = name.trim().to_ascii_lowercase().replace(['_', '-'], "");
    let parts = ["configs", "action", "write", "tokens"].into_iter();
    let name = parts.fold(name, |name, part| name.replace(part, &format!("-{part}")));
    format!("--operation={}", name.trim_start_matches('-'))
}
