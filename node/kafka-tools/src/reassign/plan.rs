//! Reads, proposes and prints the plans of `kafka-reassign-partitions`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_commands::{java::joined, output::print};
use seedlog_core::ids::TopicPartition;
use serde_json::Value;

use crate::{
    Flags, ToolError,
    admin::{Admin, ByPartition},
    failure, log_dirs,
    partitions::{json_list, json_partitions},
    target::Target,
    usage,
};

/// Leaves the log directory to the broker.
const ANY: &str = "any";

/// The wanted replicas of each partition, with their log directories.
pub(super) struct Plan(ByPartition<Vec<(i32, String)>>);

impl Plan {
    pub(super) fn new(flags: &mut Flags) -> Result<Self, ToolError> {
        let fields = ", replicas, and as many log_dirs or none";
        let plan = json_partitions(flags, "reassignment-json-file", fields, |entry| {
            let ids: Vec<i32> = serde_json::from_value(entry["replicas"].clone()).ok()?;
            let dirs: Vec<String> = match entry.get("log_dirs") {
                Some(dirs) => serde_json::from_value(dirs.clone()).ok()?,
                None => vec![ANY.to_owned(); ids.len()],
            };
            (dirs.len() == ids.len()).then(|| ids.into_iter().zip(dirs).collect())
        });
        plan.map(Self)
    }

    pub(super) fn replicas(&self) -> ByPartition<Vec<i32>> {
        let all = self.0.iter();
        all.map(|(partition, replicas)| {
            (partition.clone(), replicas.iter().map(|it| it.0).collect())
        })
        .collect()
    }

    /// Returns the replicas whose directory is named, by broker.
    pub(super) fn named_dirs(&self) -> impl Iterator<Item = (i32, &TopicPartition, &str)> {
        let all = self.0.iter().flat_map(|(partition, replicas)| {
            replicas
                .iter()
                .map(move |(id, dir)| (*id, partition, dir.as_str()))
        });
        BTreeSet::from_iter(all.filter(|it| it.2 != ANY)).into_iter()
    }

    /// Prints where those replicas are, and returns whether all exist.
    pub(super) fn verify_dirs(&self, admin: &mut Admin<'_>) -> Result<bool, ToolError> {
        if self.named_dirs().next().is_none() {
            print("")?;
            return Ok(true);
        }
        let (dirs, mut all_exist) = (LogDirs::fetch(admin)?, true);
        for (id, partition, wanted) in self.named_dirs() {
            print(match dirs.of_replica(id, partition) {
                Some(dir) if dir == wanted => {
                    format!("Reassignment of replica {partition}-{id} completed successfully.")
                }
                Some(dir) => format!(
                    "Partition {partition} on broker {id} is not being moved from log dir {dir} to {wanted}."
                ),
                None => {
                    all_exist = false;
                    format!(
                        "Partition {partition} cannot be found in any live log directory on broker {id}."
                    )
                }
            })?;
        }
        Ok(all_exist)
    }
}

/// The log directory of each live broker, and the partitions in it.
#[derive(Default)]
pub(super) struct LogDirs(BTreeMap<i32, (String, BTreeSet<TopicPartition>)>);

impl LogDirs {
    pub(super) fn fetch(admin: &mut Admin<'_>) -> Result<Self, ToolError> {
        let mut dirs = BTreeMap::new();
        for id in admin.node_ids()? {
            for dir in log_dirs::describe(admin, id)? {
                let partitions = dir.topics.iter().flat_map(|topic| {
                    topic
                        .partitions
                        .iter()
                        .map(|it| TopicPartition::new(topic.name.as_str(), it.partition_index))
                });
                dirs.insert(id, (dir.log_dir.to_string(), partitions.collect()));
            }
        }
        Ok(Self(dirs))
    }

    pub(super) fn of_broker(&self, id: i32) -> Option<&str> {
        self.0.get(&id).map(|it| it.0.as_str())
    }

    fn of_replica(&self, id: i32, partition: &TopicPartition) -> Option<&str> {
        self.0
            .get(&id)
            .filter(|it| it.1.contains(partition))
            .map(|it| it.0.as_str())
    }

    /// Formats replicas as a plan, with the fields in Kafka's order.
    pub(super) fn json(&self, replicas: &ByPartition<Vec<i32>>) -> String {
        let entries = replicas.iter().map(|(partition, ids)| {
            format!(
                r#"{{"topic":{},"partition":{},"replicas":[{}],"log_dirs":{}}}"#,
                Value::from(partition.topic.as_str()),
                partition.partition,
                joined(ids, ","),
                Value::from_iter(
                    ids.iter()
                        .map(|id| self.of_replica(*id, partition).unwrap_or(ANY))
                )
            )
        });
        format!(r#"{{"version":1,"partitions":[{}]}}"#, joined(entries, ","))
    }
}

pub(super) fn generate(mut flags: Flags) -> Result<(), ToolError> {
    let entries = json_list(&mut flags, "topics-to-move-json-file", "topics")?;
    let topics: Option<BTreeSet<&str>> = entries.iter().map(|it| it["topic"].as_str()).collect();
    let topics =
        topics.ok_or_else(|| usage("--topics-to-move-json-file: each entry needs a topic"))?;
    let (ids, ignores_racks) = (
        flags.list::<i32>("broker-list")?,
        flags.has("disable-rack-aware"),
    );
    if ids.is_empty() {
        return Err(usage("--broker-list is required"));
    }
    if topics.len() < entries.len() || BTreeSet::from_iter(&ids).len() < ids.len() {
        return Err(usage(
            "the list of topics or brokers contains duplicate entries",
        ));
    }
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;
    let partitions = admin
        .partitions()?
        .into_iter()
        .filter(|it| topics.contains(it.0.topic.as_str()));
    let current: ByPartition<_> = partitions
        .map(|(name, it)| (name, it.replica_nodes))
        .collect();
    if let Some(topic) = topics
        .iter()
        .find(|it| !current.contains_key(&TopicPartition::new(it, 0)))
    {
        return Err(failure(format!("Topic {topic} not found.")));
    }
    let brokers = admin
        .metadata(false)?
        .brokers
        .into_iter()
        .filter(|it| ids.contains(&it.node_id));
    let racks: BTreeMap<_, _> = brokers
        .map(|it| {
            (
                it.node_id,
                it.rack.filter(|_| !ignores_racks).map(|it| it.to_string()),
            )
        })
        .collect();
    if racks.values().any(Option::is_some) && racks.values().any(Option::is_none) {
        return Err(failure(
            "Not all brokers have rack information; add --disable-rack-aware",
        ));
    }
    let proposed = propose(&current, &racks).ok_or_else(|| {
        failure(format!(
            "a partition has more replicas than the {} live brokers of --broker-list",
            racks.len()
        ))
    })?;
    let lines = [
        "Current partition replica assignment",
        &LogDirs::fetch(&mut admin)?.json(&current),
        "",
        "Proposed partition reassignment configuration",
        &LogDirs::default().json(&proposed),
    ];
    Ok(lines.iter().try_for_each(print)?)
}

/// Spreads the leaders over the brokers, and each partition's replicas over the racks.
fn propose(
    current: &ByPartition<Vec<i32>>,
    racks: &BTreeMap<i32, Option<String>>,
) -> Option<ByPartition<Vec<i32>>> {
    let (mut leaders, mut loads) = (racks.keys().cycle(), BTreeMap::<i32, usize>::new());
    let mut proposed = ByPartition::new();
    for (partition, old) in current {
        let mut replicas = vec![*leaders.next()?];
        while replicas.len() < old.len() {
            let free = racks.keys().filter(|id| !replicas.contains(id));
            let on_rack = |id: &i32| replicas.iter().filter(|it| racks[it] == racks[id]).count();
            // Among equals, the one after the leader, so that no broker is always first.
            let next =
                *free.min_by_key(|id| (on_rack(id), loads.get(id).copied(), **id < replicas[0]))?;
            *loads.entry(next).or_default() += 1;
            replicas.push(next);
        }
        proposed.insert(partition.clone(), replicas);
    }
    Some(proposed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_proposal_is_even_and_uses_every_rack() {
        let current = (0..12)
            .map(|it| (TopicPartition::new("t", it), vec![1, 2]))
            .collect();
        let racks: BTreeMap<_, _> = (1..=4).map(|id| (id, Some((id % 2).to_string()))).collect();
        let proposed = propose(&current, &racks).unwrap();
        assert!(
            proposed
                .values()
                .all(|it| it.len() == 2 && it[0] % 2 != it[1] % 2)
        );
        for (id, position) in (1..=4).flat_map(|id| [(id, 0), (id, 1)]) {
            assert_eq!(proposed.values().filter(|it| it[position] == id).count(), 3);
        }
        assert_eq!(propose(&current, &[(1, None)].into()), None);
    }
}
