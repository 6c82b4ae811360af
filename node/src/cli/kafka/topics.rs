//! `kafka-topics`.

use regex_lite::Regex;

use super::{Flags, Tool, ToolError, failure, target::Target, usage};
use crate::cli::output::print;

pub(super) const TOOL: Tool = Tool {
    name: "kafka-topics",
    operands: "",
    flags: "bootstrap-server= command-config= list create describe alter delete topic= partitions= replication-factor= config= \
            if-exists if-not-exists exclude-internal",
    run,
};

/// Stands in for the start of a JVM, during which the other brokers of a new cluster register.
const BROKERS_WAIT_MS: u64 = 10_000;

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let action = flags.action(&["list", "create", "describe", "alter", "delete"])?;
    let pattern = match action {
        "create" => return create(flags),
        "list" | "describe" => flags.value("topic")?,
        _ => Some(flags.required("topic")?),
    };
    let mut words = Vec::new();
    if action == "alter" {
        words.push(format!("--partitions={}", flags.required("partitions")?));
    }
    let (if_exists, exclude_internal) = (flags.has("if-exists"), flags.has("exclude-internal"));
    let target = Target::new(flags)?;
    let topics = matching(
        &target,
        pattern.as_deref().unwrap_or(".*"),
        exclude_internal,
    )?;
    if action == "list" {
        return Ok(topics.iter().try_for_each(print)?);
    }
    if topics.is_empty() {
        let missing = pattern.filter(|_| !if_exists);
        return missing.map_or(Ok(()), |it| {
            Err(failure(format!("Topic '{it}' does not exist")))
        });
    }
    words.extend(topics.iter().map(|topic| format!("--topic={topic}")));
    target.run(&format!("topic {action}"), &words)
}

fn create(mut flags: Flags) -> Result<(), ToolError> {
    let mut words = flags.forward(&["partitions", "config", "if-not-exists"]);
    words.push(format!("--topic={}", flags.required("topic")?));
    let replicas: Option<usize> = flags.value("replication-factor")?;
    words.extend(replicas.map(|count| format!("--replication-factor={count}")));
    let target = Target::new(flags)?;
    target.await_brokers(replicas.unwrap_or(1), BROKERS_WAIT_MS)?;
    target.run("topic create", &words)
}

/// Returns the topics whose whole name matches. As in Kafka, a comma separates alternatives.
pub(super) fn matching(
    target: &Target,
    pattern: &str,
    exclude_internal: bool,
) -> Result<Vec<String>, ToolError> {
    let pattern = pattern.trim().replace(',', "|").replace(' ', "");
    let pattern = pattern.trim_matches(['"', '\'']);
    // Checked alone first, so that a stray parenthesis cannot escape the anchors.
    let regex = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
    let regex = regex.map_err(|error| usage(format!("{pattern} is an invalid regex: {error}")))?;
    let topics = target.metadata(true)?.topics.into_iter();
    let topics = topics.filter(|topic| !(exclude_internal && topic.is_internal));
    let names = topics.filter_map(|topic| Some(topic.name?.to_string()));
    let mut names = Vec::from_iter(names.filter(|name| regex.is_match(name)));
    names.sort();
    Ok(names)
}
