//! `kafka-consumer-groups`.
//!
//! Kafka's tool exits with status 0 after any error. This one does so only if a group does not exist.

mod delete;
mod describe;
mod offset_file;
mod reset;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use regex_lite::Regex;
use seedlog_commands::{bootstrap::unexpected, java, java::joined, output::print};
use seedlog_core::{
    client::{AdminCall, AdminResult, GroupDescription, GroupListing},
    ids::TopicPartition,
    protocol::ErrorCode,
};

pub(crate) use self::reset::duration_ms;
use super::{
    Flags, Tool, ToolError,
    admin::{Admin, ByPartition},
    target::Target,
    usage,
};
use crate::cause;

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-consumer-groups",
    operands: "",
    flags: "bootstrap-server= command-config= timeout= list describe delete reset-offsets delete-offsets validate-regex= group= \
            all-groups members offsets state? type? verbose topic= all-topics to-earliest to-latest to-current to-offset= \
            to-datetime= by-duration= shift-by= from-file= execute dry-run export",
    rejected: &[],
    run,
};

const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];
/// The least width of a column with names.
const NAME_WIDTH: usize = 15;

fn run(mut flags: Flags) -> Result<(), ToolError> {
    if let Some(pattern) = flags.value::<String>("validate-regex")? {
        flags.take(&["bootstrap-server", "command-config"]);
        flags.finish()?;
        let verdict = Regex::new(&pattern)
            .map_or_else(|error| format!("invalid: {error}"), |_| "valid".to_owned());
        return Ok(print(format_args!(
            "The regular expression `{pattern}` is {verdict}."
        ))?);
    }
    let action = flags.action(&[
        "list",
        "describe",
        "delete",
        "reset-offsets",
        "delete-offsets",
    ])?;
    if matches!(action, "list" | "describe" | "delete") {
        // These actions cover all topics anyway.
        flags.has("all-topics");
    }
    let outcome = match action {
        "list" => list(flags),
        "describe" => describe::run(flags),
        "delete" => delete::groups(flags),
        "reset-offsets" => reset::run(flags),
        _ => delete::offsets(flags),
    };
    if let Err(error @ ToolError::Command(_)) = &outcome {
        print_problem(&format!(
            "Executing consumer group command failed due to {}",
            cause(error, java::exception)
        ))?;
    }
    outcome.or_else(|error| {
        if is_missing(&error) {
            Ok(())
        } else {
            Err(error)
        }
    })
}

fn target(mut flags: Flags) -> Result<Target, ToolError> {
    let timeout_ms = flags.value("timeout")?;
    let mut target = Target::new(flags)?;
    target.bootstrap.timeout_ms = timeout_ms.or(target.bootstrap.timeout_ms);
    Ok(target)
}

fn is_missing(error: &ToolError) -> bool {
    error
        .rejection()
        .is_some_and(|it| it.code == ErrorCode::GroupIdNotFound)
}

fn print_problem(text: &str) -> io::Result<()> {
    print("")?;
    print(format_args!("Error: {text}"))
}

/// Prints cells that are padded to their widths, with a blank between them.
fn print_row(cells: &[impl AsRef<str>], widths: &[usize]) -> io::Result<()> {
    let padded = cells.iter().zip(widths).map(|(cell, width)| {
        let cell = cell.as_ref();
        cell.to_owned() + &" ".repeat(width.saturating_sub(cell.chars().count()))
    });
    print(joined(padded, " "))
}

/// Returns a dash for a value that is unknown.
fn cell(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |it| it.to_string())
}

fn width<T: AsRef<str>>(least: usize, cells: impl IntoIterator<Item = T>) -> usize {
    cells
        .into_iter()
        .map(|it| it.as_ref().chars().count())
        .fold(least, usize::max)
}

/// The groups of `--group`; none stands for `--all-groups`.
struct Groups(BTreeSet<String>);

impl Groups {
    fn new(flags: &mut Flags) -> Result<Self, ToolError> {
        let named = BTreeSet::from_iter(flags.values("group"));
        if flags.has("all-groups") != named.is_empty() {
            return Err(usage("give either --group or --all-groups"));
        }
        Ok(Self(named))
    }

    fn ids(&self, admin: &mut Admin<'_>) -> Result<Vec<String>, ToolError> {
        match self.0.is_empty() {
            true => Ok(consumer_groups(admin)?.into_keys().collect()),
            false => Ok(self.0.iter().cloned().collect()),
        }
    }
}

fn consumer_groups(admin: &mut Admin<'_>) -> Result<BTreeMap<String, GroupListing>, ToolError> {
    let mut groups = admin.groups()?;
    groups.retain(|_, it| matches!(it.protocol_type.as_str(), "" | "consumer"));
    Ok(groups)
}

fn description(admin: &mut Admin<'_>, group: &str) -> Result<GroupDescription, ToolError> {
    let group = group.to_owned();
    match admin.group_call(AdminCall::DescribeGroup { group })? {
        AdminResult::Group(description) => Ok(description),
        _ => Err(unexpected().into()),
    }
}

fn committed(admin: &mut Admin<'_>, group: &str) -> Result<ByPartition<i64>, ToolError> {
    let group = group.to_owned();
    match admin.group_call(AdminCall::FetchOffsets { group })? {
        AdminResult::CommittedOffsets(offsets) => Ok(offsets),
        _ => Err(unexpected().into()),
    }
}

/// Resolves values of `--topic`: `TOPIC` or `TOPIC:N,N`. A topic that does not exist becomes its partition -1.
fn named_partitions(
    admin: &mut Admin<'_>,
    topics: &[String],
) -> Result<BTreeSet<TopicPartition>, ToolError> {
    let (mut partitions, existing) = (BTreeSet::new(), admin.topics()?);
    for text in topics {
        let (name, indexes) = match (text.split_once(':'), existing.get(text)) {
            (Some((name, list)), _) => (name, list.split(',').map(|it| it.parse().ok()).collect()),
            (None, Some(topic)) => (
                text.as_str(),
                topic
                    .partitions
                    .iter()
                    .map(|it| Some(it.partition_index))
                    .collect(),
            ),
            (None, None) => (text.as_str(), Some(vec![-1])),
        };
        let indexes =
            indexes.ok_or_else(|| usage(format!("--topic {text} must have the form TOPIC:N,N")))?;
        partitions.extend(
            indexes
                .into_iter()
                .map(|index| TopicPartition::new(name, index)),
        );
    }
    Ok(partitions)
}

/// Takes `--state` or `--type`, and returns the values to list if the flag is given.
fn wanted(
    flags: &mut Flags,
    name: &str,
    known: &[&'static str],
) -> Result<Option<Vec<&'static str>>, ToolError> {
    let Some((_, text)) = flags.take(&[name]).pop() else {
        return Ok(None);
    };
    let Some(text) = text.filter(|it| !it.is_empty()) else {
        return Ok(Some(known.to_vec()));
    };
    let values = text.split(',').map(|it| {
        known
            .iter()
            .copied()
            .find(|value| value.eq_ignore_ascii_case(it.trim()))
    });
    let values: Option<Vec<_>> = values.collect();
    let invalid = || usage(format!("--{name} takes a list of {}", known.join(", ")));
    values.ok_or_else(invalid).map(Some)
}

fn list(mut flags: Flags) -> Result<(), ToolError> {
    flags.has("all-groups");
    let (types, states) = (
        wanted(&mut flags, "type", &TYPES)?,
        wanted(&mut flags, "state", &STATES)?,
    );
    let groups = consumer_groups(&mut Admin::new(&target(flags)?)?)?;
    if types.is_none() && states.is_none() {
        return Ok(groups.keys().try_for_each(print)?);
    }
    let rows = groups.iter().filter_map(|(id, group)| {
        let mut row = vec![id.as_str()];
        for (wanted, own) in [(&types, &group.group_type), (&states, &group.state)] {
            if let Some(wanted) = wanted {
                row.push(wanted.iter().find(|it| it.eq_ignore_ascii_case(own))?);
            }
        }
        Some(row)
    });
    let rows = Vec::from_iter(rows);
    let widths = [width(NAME_WIDTH, rows.iter().map(|it| it[0])) + 10, 20, 20];
    let header = [
        Some("GROUP"),
        types.as_ref().map(|_| "TYPE"),
        states.as_ref().map(|_| "STATE"),
    ];
    print_row(&Vec::from_iter(header.into_iter().flatten()), &widths)?;
    Ok(rows.iter().try_for_each(|row| print_row(row, &widths))?)
}
