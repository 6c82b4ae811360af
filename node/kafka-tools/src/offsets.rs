//! `kafka-get-offsets`.

use std::{collections::BTreeSet, ops::Range};

use regex_lite::Regex;
use seedlog_commands::{
    output::{print, print_note},
    session::wire,
};
use seedlog_core::{
    client::OffsetSpec,
    ids::TopicPartition,
    protocol::messages::{ListOffsetsPartition, ListOffsetsRequestData, ListOffsetsTopic},
    time::Timestamp,
};

use super::{
    Flags, Tool, ToolError,
    admin::{Admin, ByPartition, by_topic, topic_pattern},
    failure,
    target::Target,
    usage,
};

pub(crate) const TOOL: Tool = Tool {
    name: "kafka-get-offsets",
    operands: "",
    flags: "bootstrap-server|broker-list= command-config= topic= partitions= topic-partitions= time= exclude-internal-topics",
    rejected: &[],
    run,
};

/// The names of the timestamps -1, -2 and so on.
const TIMES: [&str; 6] = [
    "latest",
    "earliest",
    "max-timestamp",
    "earliest-local",
    "latest-tiered",
    "earliest-pending-upload",
];

/// Selects some partitions of the topics that match.
struct Rule {
    topics: Regex,
    partitions: Range<i64>,
}

fn run(mut flags: Flags) -> Result<(), ToolError> {
    let rules = rules(&mut flags)?;
    let time = flags.value("time")?.unwrap_or_else(|| TIMES[0].to_owned());
    let named = (1..).zip(TIMES).find(|it| it.1 == time).map(|it| -it.0);
    let invalid = || {
        usage(format!(
            "--time must be in milliseconds, or one of {}",
            TIMES.join(", ")
        ))
    };
    let timestamp: i64 = named.or_else(|| time.parse().ok()).ok_or_else(invalid)?;
    let excludes_internal = flags.has("exclude-internal-topics");
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;

    let mut leaders = ByPartition::new();
    for (name, topic) in admin
        .topics()?
        .iter()
        .filter(|it| !(excludes_internal && it.1.is_internal))
    {
        let rules = Vec::from_iter(rules.iter().filter(|it| it.topics.is_match(name)));
        let partitions = topic.partitions.iter().filter(|it| {
            rules
                .iter()
                .any(|rule| rule.partitions.contains(&it.partition_index.into()))
        });
        leaders.extend(
            partitions.map(|it| (TopicPartition::new(name, it.partition_index), it.leader_id)),
        );
    }
    if leaders.is_empty() {
        return Err(failure(
            "Could not match any topic-partitions with the specified filters",
        ));
    }
    let partitions = BTreeSet::from_iter(leaders.keys().cloned());
    let offsets = match timestamp {
        -1 => admin.log_offsets(&partitions, OffsetSpec::Latest),
        -2 => admin.log_offsets(&partitions, OffsetSpec::Earliest),
        -3 => admin.log_offsets(&partitions, OffsetSpec::MaxTimestamp),
        ..0 => tier_offsets(&mut admin, &leaders, timestamp),
        _ => admin.log_offsets(
            &partitions,
            OffsetSpec::AtOrAfter(Timestamp::from_millis(timestamp)),
        ),
    }?;
    // Kafka sorts them as text.
    let mut partitions = Vec::from_iter(partitions);
    partitions.sort_by_key(ToString::to_string);
    for partition in partitions {
        match offsets.get(&partition) {
            None => print_note(format_args!(
                "Skip getting offsets for topic-partition {partition}: it is unavailable"
            )),
            Some(-1) => {}
            Some(offset) => print(format_args!(
                "{}:{}:{offset}",
                partition.topic, partition.partition
            ))?,
        }
    }
    Ok(())
}

fn rules(flags: &mut Flags) -> Result<Vec<Rule>, ToolError> {
    if let Some(list) = flags.value::<String>("topic-partitions")? {
        return list.split(',').map(rule).collect();
    }
    let topics = topic_pattern(flags.value::<String>("topic")?.as_deref().unwrap_or(".*"))?;
    let indexes = flags.list::<i32>("partitions")?.into_iter().map(i64::from);
    let mut ranges = Vec::from_iter(indexes.map(|it| it..it + 1));
    ranges.extend(ranges.is_empty().then_some(0..i64::MAX));
    Ok(ranges
        .into_iter()
        .map(|partitions| Rule {
            topics: topics.clone(),
            partitions,
        })
        .collect())
}

/// Reads `PATTERN:N` or `PATTERN:FROM-TO`, of which each part may be missing.
fn rule(text: &str) -> Result<Rule, ToolError> {
    let (pattern, range) = text.split_once(':').unwrap_or((text, ""));
    let bound = |number: &str, missing: i64| match number {
        "" => Ok(missing),
        _ => number
            .parse::<u32>()
            .map(i64::from)
            .map_err(|_| usage(format!("invalid value '{text}' for --topic-partitions"))),
    };
    let partitions = match range.split_once('-') {
        Some((from, to)) => bound(from, 0)?..bound(to, i64::MAX)?,
        None => bound(range, 0)?..bound(range, i64::MAX)?.saturating_add(1),
    };
    let topics = topic_pattern(if pattern.is_empty() { ".*" } else { pattern })?;
    Ok(Rule { topics, partitions })
}

/// Looks up the bounds of the local and the remote tier, which the client has no [`OffsetSpec`] for.
fn tier_offsets(
    admin: &mut Admin<'_>,
    leaders: &ByPartition<i32>,
    timestamp: i64,
) -> Result<ByPartition<i64>, ToolError> {
    let mut offsets = ByPartition::new();
    for leader in BTreeSet::from_iter(leaders.values().filter(|it| **it >= 0)) {
        let led = leaders.iter().filter(|it| it.1 == leader).map(|(it, _)| {
            (
                it,
                ListOffsetsPartition::default()
                    .with_partition_index(it.partition)
                    .with_timestamp(timestamp),
            )
        });
        let topics = by_topic(led).into_iter().map(|(name, partitions)| {
            ListOffsetsTopic::default()
                .with_name(wire(name))
                .with_partitions(partitions)
        });
        let request = ListOffsetsRequestData::default()
            .with_replica_id(-1)
            .with_topics(topics.collect())
            .with_timeout_ms(admin.request_timeout_ms());
        for topic in admin.request(Some(*leader), &request, |_| Ok(()))?.topics {
            let found = topic.partitions.iter().filter(|it| it.error_code == 0);
            offsets.extend(found.map(|it| {
                (
                    TopicPartition::new(topic.name.as_str(), it.partition_index),
                    it.offset,
                )
            }));
        }
    }
    Ok(offsets)
}
