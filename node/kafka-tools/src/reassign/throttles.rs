//! Sets and clears the replication throttles of a reassignment.

use std::collections::BTreeSet;

use seedlog_commands::{java::joined, output::print};
use seedlog_core::protocol::messages::list_partition_reassignments_response::OngoingPartitionReassignment;

use super::plural;
use crate::{
    ToolError,
    admin::{Admin, ByPartition, by_topic},
    configs::{
        Changes, resources,
        resources::{BROKER, TOPIC},
    },
};

const RATES: [&str; 2] = [
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
];
const REPLICAS: [&str; 2] = [
    "leader.replication.throttled.replicas",
    "follower.replication.throttled.replicas",
];

/// The brokers that have a partition, and those that copy it.
struct Move {
    sources: Vec<i32>,
    destinations: Vec<i32>,
}

fn without(all: &[i32], some: &[i32]) -> Vec<i32> {
    all.iter()
        .filter(|it| !some.contains(it))
        .copied()
        .collect()
}

/// Throttles the moves from `current` to `targets`, and those that are under way, since each setting lists them all.
pub(super) fn set(
    admin: &mut Admin<'_>,
    rate: i64,
    ongoing: &ByPartition<OngoingPartitionReassignment>,
    current: &ByPartition<Vec<i32>>,
    targets: &ByPartition<Vec<i32>>,
) -> Result<(), ToolError> {
    let mut moves = ByPartition::new();
    for (partition, it) in ongoing {
        let (sources, destinations) = (
            without(&it.replicas, &it.adding_replicas),
            it.adding_replicas.clone(),
        );
        moves.insert(
            partition.clone(),
            Move {
                sources,
                destinations,
            },
        );
    }
    for (partition, wanted) in targets {
        let sources = moves
            .remove(partition)
            .map_or_else(|| current[partition].clone(), |it| it.sources);
        let destinations = without(wanted, &sources);
        moves.insert(
            partition.clone(),
            Move {
                sources,
                destinations,
            },
        );
    }
    let setting = |names: [&str; 2], values: [String; 2]| Changes {
        added: names.map(str::to_owned).into_iter().zip(values).collect(),
        deleted: Vec::new(),
    };
    for (topic, moves) in by_topic(moves.iter().map(|(name, it)| (name, (name.partition, it)))) {
        let listed = |side: fn(&Move) -> &[i32]| {
            let replicas = moves
                .iter()
                .flat_map(|(index, it)| side(it).iter().map(move |id| format!("{index}:{id}")));
            joined(BTreeSet::from_iter(replicas), ",")
        };
        let values = [listed(|it| &it.sources), listed(|it| &it.destinations)];
        resources::alter(admin, TOPIC, topic, &setting(REPLICAS, values))?;
    }
    // A dead source sends nothing, and is often the reason for the move.
    for id in admin.node_ids()? {
        if moves
            .values()
            .any(|it| it.sources.contains(&id) || it.destinations.contains(&id))
        {
            resources::alter(
                admin,
                BROKER,
                &id.to_string(),
                &setting(RATES, RATES.map(|_| rate.to_string())),
            )?;
        }
    }
    Ok(print(format_args!(
        "The inter-broker throttle limit was set to {rate} B/s"
    ))?)
}

/// `prefix` starts the first line. A broker that is down fails the command, after all else is cleared.
pub(super) fn clear(
    admin: &mut Admin<'_>,
    targets: &ByPartition<Vec<i32>>,
    prefix: &str,
) -> Result<(), ToolError> {
    let deletion = |names: [&str; 2]| Changes {
        added: [].into(),
        deleted: names.map(str::to_owned).into(),
    };
    let mut brokers = admin.node_ids()?;
    brokers.extend(targets.values().flatten());
    print(format_args!(
        "{prefix}Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers, ",")
    ))?;
    // A broker that is down must not keep the others throttled.
    let mut outcomes = Vec::new();
    for id in brokers {
        let id = id.to_string();
        outcomes.push(resources::alter(admin, BROKER, &id, &deletion(RATES)));
    }
    let topics = BTreeSet::from_iter(targets.keys().map(|it| it.topic.as_str()));
    print(format_args!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics, ",")
    ))?;
    for topic in topics {
        outcomes.push(resources::alter(admin, TOPIC, topic, &deletion(REPLICAS)));
    }
    outcomes.into_iter().collect()
}
