//! `kafka-consumer-groups --reset-offsets`.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

use regex_lite::Regex;
use seedlog_commands::{
    bootstrap::unexpected,
    java::joined,
    output::{print, print_note},
    times,
};
use seedlog_core::{
    client::{AdminCall, AdminResult, ApiError, OffsetSpec},
    ids::TopicPartition,
    time::Timestamp,
};

use super::{
    Groups, NAME_WIDTH, committed, description, is_missing, named_partitions,
    offset_file::read_csv, print_problem, print_row, target, width,
};
use crate::{
    Flags, ToolError,
    admin::{Admin, ByPartition},
    failure, usage,
};

/// The new offsets of each group.
pub(super) type Plans = BTreeMap<String, ByPartition<i64>>;

/// Where the offsets go. Each is then moved into its log's range, except for the current one.
enum Position {
    Offset(i64),
    Current,
    Shifted(i64),
    Time(i64),
    Listed(Plans),
}

pub(super) fn run(mut flags: Flags) -> Result<(), ToolError> {
    let groups = Groups::new(&mut flags)?;
    let only = groups.0.first().filter(|_| groups.0.len() == 1);
    let position = Position::new(&mut flags, only)?;
    let (all_topics, topics) = (flags.has("all-topics"), flags.values("topic"));
    if !all_topics && topics.is_empty() && !matches!(position, Position::Listed(_)) {
        return Err(usage("give --topic or --all-topics"));
    }
    let (executes, exports) = (flags.has("execute"), flags.has("export"));
    if !executes && !flags.has("dry-run") {
        print_note("Dry run: add --execute to commit these offsets.");
    }
    let target = target(flags)?;
    let mut admin = Admin::new(&target)?;
    let named = named_partitions(&mut admin, &topics)?;
    let (mut plans, mut outcome) = (Plans::new(), Ok(()));
    for id in groups.ids(&mut admin)? {
        let mut offsets = ByPartition::new();
        if let Some(problem) = obstacle(&mut admin, &id, &position)? {
            print_problem(&problem)?;
            outcome = Err(ToolError::Reported(ExitCode::FAILURE));
        } else {
            let current = committed(&mut admin, &id)?;
            let partitions = match &position {
                Position::Listed(plans) => plans[&id].keys().cloned().collect(),
                _ if all_topics => current.keys().cloned().collect(),
                _ => named.clone(),
            };
            offsets = position.resolve(&admin, &id, &partitions, &current)?;
        }
        plans.insert(id, offsets);
    }
    // Only now, so that a mistake in one plan changes no group.
    for (id, offsets) in plans.iter().filter(|it| executes && !it.1.is_empty()) {
        commit(&mut admin, id, offsets)?;
    }
    match exports {
        true => print_csv(&plans, only.is_none()),
        false => print_table(&plans),
    }?;
    outcome
}

/// Returns why a group cannot be reset. The commit creates one that does not exist.
fn obstacle(
    admin: &mut Admin<'_>,
    id: &str,
    position: &Position,
) -> Result<Option<String>, ToolError> {
    let state = match description(admin, id) {
        Err(error) if is_missing(&error) => None,
        other => Some(other?.state).filter(|it| it != "Empty"),
    };
    Ok(match (state, position) {
        (Some(state), _) => Some(format!(
            "Assignments can only be reset if the group '{id}' is inactive, but the current state is {state}."
        )),
        (None, Position::Listed(plans)) if !plans.contains_key(id) => {
            Some(format!("No reset plan for group {id} found."))
        }
        (None, _) => None,
    })
}

fn commit(admin: &mut Admin<'_>, id: &str, offsets: &ByPartition<i64>) -> Result<(), ToolError> {
    let (group, offsets) = (id.to_owned(), offsets.clone());
    let AdminResult::Committed(results) =
        admin.group_call(AdminCall::CommitOffsets { group, offsets })?
    else {
        return Err(unexpected().into());
    };
    match results.into_iter().find(|it| it.1.is_error()) {
        Some((partition, code)) => Err(failure(format!(
            "group {id} was not reset on {partition}: {}",
            ApiError::from(code)
        ))),
        None => Ok(()),
    }
}

impl Position {
    fn new(flags: &mut Flags, only_group: Option<&String>) -> Result<Self, ToolError> {
        let given = [
            flags.has("to-earliest").then_some(Self::Offset(i64::MIN)),
            flags.has("to-latest").then_some(Self::Offset(i64::MAX)),
            flags.has("to-current").then_some(Self::Current),
            flags.value("to-offset")?.map(Self::Offset),
            flags.value("shift-by")?.map(Self::Shifted),
            flags
                .value("to-datetime")?
                .map(|it: String| datetime(&it))
                .transpose()?
                .map(Self::Time),
            flags
                .value("by-duration")?
                .map(|it: String| time_before(&it))
                .transpose()?
                .map(Self::Time),
            flags
                .file("from-file")?
                .map(|it| read_csv(&it, only_group))
                .transpose()?
                .map(Self::Listed),
        ];
        let mut given = given.into_iter().flatten();
        given.next().filter(|_| given.next().is_none()).ok_or_else(|| {
            usage("give exactly one of --to-earliest, --to-latest, --to-current, --to-offset, --shift-by, --to-datetime, --by-duration, --from-file")
        })
    }

    fn resolve(
        &self,
        admin: &Admin<'_>,
        group: &str,
        partitions: &BTreeSet<TopicPartition>,
        current: &ByPartition<i64>,
    ) -> Result<ByPartition<i64>, ToolError> {
        let starts = admin.log_offsets(partitions, OffsetSpec::Earliest)?;
        // Before the lookup by time, so that a record appended in between is not skipped.
        let ends = admin.log_offsets(partitions, OffsetSpec::Latest)?;
        let by_time = match self {
            Self::Time(millis) => admin.log_offsets(
                partitions,
                OffsetSpec::AtOrAfter(Timestamp::from_millis(*millis)),
            )?,
            _ => ByPartition::new(),
        };
        let mut offsets = ByPartition::new();
        for partition in partitions {
            let get = |offsets: &ByPartition<i64>, problem: &str| {
                offsets
                    .get(partition)
                    .copied()
                    .ok_or_else(|| failure(format!("nothing was reset: {partition} {problem}")))
            };
            let unavailable = if partition.topic.to_string().contains(' ') {
                "does not exist; in a file, a blank after a comma is part of the topic's name"
            } else {
                "does not exist or has no leader"
            };
            let (start, end) = (get(&starts, unavailable)?, get(&ends, unavailable)?);
            let in_range = |offset: i64| offset.max(start).min(end);
            let offset = match self {
                Self::Offset(offset) => in_range(*offset),
                Self::Current => current.get(partition).copied().unwrap_or(end),
                Self::Shifted(by) => {
                    in_range(get(current, "has no committed offset to shift")?.saturating_add(*by))
                }
                Self::Listed(plans) => in_range(plans[group][partition]),
                Self::Time(_) => match get(&by_time, unavailable)? {
                    ..0 => {
                        print("")?;
                        print(format_args!(
                            "Warn: Partition {} from topic {} is empty. Falling back to latest known offset.",
                            partition.partition, partition.topic
                        ))?;
                        end
                    }
                    found => found,
                },
            };
            offsets.insert(partition.clone(), offset);
        }
        Ok(offsets)
    }
}

/// Also reads the zones `+01` and `+0100`.
fn datetime(text: &str) -> Result<i64, ToolError> {
    let (head, minutes) = text
        .split_at_checked(text.len().saturating_sub(2))
        .unwrap_or((text, ""));
    let forms = [
        text.to_owned(),
        format!("{text}:00"),
        format!("{head}:{minutes}"),
    ];
    let millis = forms
        .iter()
        .filter(|it| it.contains('T'))
        .find_map(|it| times::parse(it).ok());
    millis.ok_or_else(|| usage("--to-datetime must have the form YYYY-MM-DDThh:mm:ss.sss"))
}

fn time_before(duration: &str) -> Result<i64, ToolError> {
    let millis = duration_ms(duration)
        .ok_or_else(|| usage("--by-duration must have the form PnDTnHnMnS"))?;
    Ok(times::now_ms().saturating_sub(millis))
}

pub(crate) fn duration_ms(text: &str) -> Option<i64> {
    let form =
        Regex::new(r"(?i)^P(?:(\d+)D)?(?:T(?:(\d+)H)?(?:(\d+)M)?(?:(\d+(?:\.\d*)?)S)?)?$").ok()?;
    let parts = form.captures(text)?;
    let parts = parts
        .iter()
        .skip(1)
        .zip([86_400_000.0, 3_600_000.0, 60_000.0, 1_000.0]);
    let millis =
        parts.filter_map(|(part, unit_ms)| Some(part?.as_str().parse::<f64>().ok()? * unit_ms));
    millis
        .reduce(|sum, part| sum + part)
        .map(|it| it.round() as i64)
}

fn rows(plans: &Plans) -> impl Iterator<Item = [String; 4]> {
    plans.iter().flat_map(|(id, offsets)| {
        offsets.iter().map(|(it, offset)| {
            [
                id.clone(),
                it.topic.to_string(),
                it.partition.to_string(),
                offset.to_string(),
            ]
        })
    })
}

fn print_csv(plans: &Plans, with_group: bool) -> Result<(), ToolError> {
    // The rule of Kafka's CSV library.
    let quoted = |field: String| match field.len() > 24 || field.contains(|it| it < '-') {
        true => format!("\"{}\"", field.replace('"', "\"\"")),
        false => field,
    };
    for row in rows(plans) {
        print(joined(
            row.into_iter().skip(usize::from(!with_group)).map(quoted),
            ",",
        ))?;
    }
    Ok(print("")?)
}

fn print_table(plans: &Plans) -> Result<(), ToolError> {
    let topics = plans
        .values()
        .flat_map(|it| it.keys())
        .map(|it| it.topic.as_str());
    let widths = [
        width(NAME_WIDTH, plans.keys()),
        width(NAME_WIDTH, topics),
        10,
        0,
    ];
    print("")?;
    if !plans.is_empty() {
        print_row(&["GROUP", "TOPIC", "PARTITION", "NEW-OFFSET"], &widths)?;
    }
    Ok(rows(plans).try_for_each(|row| print_row(&row, &widths))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_and_durations_are_read_in_javas_forms() {
        for zone in [
            "01:00:00.000+01",
            "01:00:00.000+0100",
            "01:00:00.000+01:00",
            "00:00:00.000",
        ] {
            assert_eq!(
                datetime(&format!("1970-01-02T{zone}")).ok(),
                Some(86_400_000),
                "{zone}"
            );
        }
        assert!(datetime("86400000").is_err());
        assert_eq!(
            ["P1DT1H1M1.5S", "pt5m", "P", "P1M", "5m"].map(duration_ms),
            [Some(90_061_500), Some(300_000), None, None, None]
        );
    }
}
