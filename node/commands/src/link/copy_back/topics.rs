//! Chooses the topics that go back, gives the source those that it lacks, and names the rest.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{AdminCall, AdminResult, ApiError, Cluster, NewTopic},
    ids::TopicName,
    protocol::private::linking::LinkStatus,
};
use seedlog_server::Clock;

use super::{CopyBackArgs, Plan};
use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    link::{
        failure, partitions,
        partitions::{Sides, TopicConfigs, partition_count},
    },
    output::print,
};

/// These describe this cluster's disks and brokers, and not the topic.
const LOCAL_PREFIXES: [&str; 6] = [
    "seedlog.",
    "remote.",
    "local.",
    "internal.",
    "leader.",
    "follower.",
];
const INTERNAL_TOPICS: [&str; 3] = [
    "__consumer_offsets",
    "__transaction_state",
    "__share_group_state",
];

pub(super) async fn prepare(
    args: &CopyBackArgs,
    sides: Sides<'_>,
    link: &LinkStatus,
) -> Result<Plan, CommandError> {
    let (named, excluded) = (&args.selection.topics, partitions::excluded(link));
    let mirrors = BTreeSet::from_iter(link.partitions.iter().map(|mirror| mirror.topic.as_str()));
    let [all, _] = partitions::describe(sides, link, &BTreeSet::new()).await?;
    let (mut topics, mut left_behind) = (BTreeSet::new(), Vec::new());
    for topic in all
        .topics
        .keys()
        .filter(|topic| !INTERNAL_TOPICS.contains(&topic.as_str()))
    {
        let name = topic.as_str();
        let reason = match mirrors.contains(name) {
            _ if named.iter().any(|named| named == name) => None,
            _ if !named.is_empty() => Some("--topic does not name it"),
            true if excluded.contains(name) => Some("the link excludes it"),
            false if !args.all_topics => Some("the link did not bring it; --all-topics copies it"),
            _ => None,
        };
        match reason {
            None => _ = topics.insert(topic.clone()),
            Some(reason) => {
                left_behind.push(format!("Warning: topic {name} stays behind: {reason}."))
            }
        }
    }
    if let Some(name) = named
        .iter()
        .find(|name| !topics.contains(&TopicName::new(name)))
    {
        return Err(failure(format_args!(
            "this cluster has no topic \"{name}\""
        )));
    }
    let [cluster, theirs] = partitions::describe(sides, link, &topics).await?;
    let configs = TopicConfigs::of(sides.here, &topics).await?;
    if !args.accept_lost_tombstones {
        check_tombstones(link, &topics, &configs)?;
    }
    create_missing(sides.source, &topics, [&cluster, &theirs], &configs).await?;
    let source_configs = TopicConfigs::of(sides.source, &topics).await?;
    for topic in &topics {
        for (name, value) in configs.own(topic) {
            if let Some(other) = source_configs
                .get(topic, name)
                .filter(|other| *other != value)
            {
                left_behind.push(format!(
                    "Warning: topic {topic} has {name}={value} here, and keeps {other} at the source."
                ));
            }
        }
    }
    let created = topics
        .iter()
        .filter(|topic| partition_count(&theirs, topic) == 0);
    Ok(Plan {
        cluster,
        created: created.cloned().collect(),
        topics,
        configs,
        source_configs,
        left_behind,
    })
}

fn check_tombstones(
    link: &LinkStatus,
    topics: &BTreeSet<TopicName>,
    configs: &TopicConfigs,
) -> Result<(), CommandError> {
    let now_ms = Clock::start().now().wall.as_millis();
    for mirror in link
        .partitions
        .iter()
        .filter(|mirror| mirror.partition == 0)
    {
        let topic = TopicName::new(&mirror.topic);
        let Some(cutover) = mirror.cutover.filter(|_| topics.contains(&topic)) else {
            continue;
        };
        let retention_ms = configs.get(&topic, "delete.retention.ms").ok_or_else(|| {
            failure(format_args!(
                "cannot read the configs of {topic}, which needs DescribeConfigs"
            ))
        })?;
        let has_expired = retention_ms
            .parse()
            .is_ok_and(|ms: i64| ms < now_ms - cutover.time_ms);
        if configs.is_compacted(&topic) && has_expired {
            return Err(failure(format_args!(
                "the cutover of {topic} is older than its delete.retention.ms, so keys that were deleted here may stay alive at the source; to copy it anyway, add --accept-lost-tombstones"
            )));
        }
    }
    Ok(())
}

/// Creates the topics and partitions that were added here. A new topic gets the source's replication factor.
async fn create_missing(
    source: &Bootstrap,
    topics: &BTreeSet<TopicName>,
    [ours, theirs]: [&Cluster; 2],
    configs: &TopicConfigs,
) -> Result<(), CommandError> {
    for topic in topics {
        let (here, there) = (partition_count(ours, topic), partition_count(theirs, topic));
        let (total, validate_only) = (i32::try_from(here).map_err(failure)?, false);
        let call = if there == 0 {
            let is_portable =
                |name: &str| !LOCAL_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
            let own = configs.own(topic).filter(|(name, _)| is_portable(name));
            let mut own = BTreeMap::from_iter(
                own.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))),
            );
            // The source's defaults must neither reject nor delete what is here.
            for name in [
                "cleanup.policy",
                "max.message.bytes",
                "retention.bytes",
                "retention.ms",
            ] {
                own.extend(
                    configs
                        .get(topic, name)
                        .map(|value| (name.to_owned(), Some(value.to_owned()))),
                );
            }
            let topics = vec![NewTopic {
                name: topic.clone(),
                partitions: Some(total),
                replication_factor: None,
                assignments: BTreeMap::new(),
                configs: own,
            }];
            AdminCall::CreateTopics {
                topics,
                validate_only,
            }
        } else if there < here {
            let totals = BTreeMap::from([(topic.clone(), total)]);
            AdminCall::CreatePartitions {
                totals,
                validate_only,
            }
        } else {
            continue;
        };
        let error: Option<ApiError> = match source.call(call).await?.response {
            AdminResult::Created(results) => results.into_values().find_map(Result::err),
            AdminResult::Grown(results) => results.into_values().find_map(Result::err),
            _ => return Err(unexpected()),
        };
        if let Some(error) = error {
            return Err(failure(format_args!(
                "the source needs topic {topic} with {here} partition(s), but rejects that: {error}; create them there, and run the command again"
            )));
        }
        print(format_args!(
            "Created {} partition(s) of {topic} at the source.",
            here - there
        ))?;
    }
    Ok(())
}
