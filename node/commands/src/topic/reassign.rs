//! `seedlog topic reassign` and `seedlog topic reassignments`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{AdminCall, AdminResult, BrokerStatus, PartitionMetadata, RequestError},
    ids::{NodeId, TopicName, TopicPartition},
    protocol::messages::{
        AlterPartitionReassignmentsRequestData, ListPartitionReassignmentsRequestData,
        alter_partition_reassignments_request::{ReassignablePartition, ReassignableTopic},
        list_partition_reassignments_response::OngoingTopicReassignment,
    },
};
use serde_json::Value;

use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    listing::{Listing, print_listing},
    output::{print, print_error},
    session::{Session, check, wire},
};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("target").required(true))]
pub struct ReassignArgs {
    /// The topic
    topic: String,
    /// A partition; repeatable [default: all]
    #[arg(short, long = "partition", value_name = "N")]
    partitions: Vec<i32>,
    /// Add replicas on the live brokers with the fewest, on new racks first; or remove replicas, those out of the ISR first
    #[arg(short, long, value_name = "N", group = "target", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// The new replicas, the preferred leader first
    #[arg(long, value_name = "ID,...", group = "target", value_delimiter = ',')]
    replicas: Vec<i32>,
    /// Return to the replicas from before the reassignment
    #[arg(long, group = "target")]
    cancel: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(super) async fn run(args: &ReassignArgs) -> Result<bool, CommandError> {
    let mut partitions = args
        .bootstrap
        .partitions(&TopicName::new(&args.topic), &args.partitions)
        .await?;
    let mut session = Session::new(&args.bootstrap)?;
    let ongoing = ongoing(&mut session).await?;
    let moving = ongoing
        .iter()
        .filter(|topic| topic.name.as_str() == args.topic)
        .flat_map(|topic| &topic.partitions);
    let moving: BTreeSet<i32> = moving.map(|it| it.partition_index).collect();
    let targets: BTreeMap<i32, Option<Vec<i32>>> = if let Some(factor) = args.replication_factor {
        // The replicas of a moving partition are the old and the new ones together.
        if let Some(partition) = partitions.iter().find(|it| moving.contains(&it.partition)) {
            return Err(CommandError::Message(
                format!("{partition} is being reassigned; wait, or use --cancel").into(),
            ));
        }
        plan(&args.bootstrap, &partitions, factor.into()).await?
    } else {
        partitions.retain(|it| !args.cancel || moving.contains(&it.partition));
        let target = (!args.cancel).then(|| args.replicas.clone());
        partitions
            .iter()
            .map(|it| (it.partition, target.clone()))
            .collect()
    };
    if targets.is_empty() {
        print("No partition needs a change.")?;
        return Ok(true);
    }
    let changes = targets.iter().map(|(index, replicas)| {
        ReassignablePartition::default()
            .with_partition_index(*index)
            .with_replicas(replicas.clone())
    });
    let topic = ReassignableTopic::default()
        .with_name(wire(&args.topic))
        .with_partitions(changes.collect());
    let request = AlterPartitionReassignmentsRequestData::default().with_topics(vec![topic]);
    let response = session
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    let mut succeeded = true;
    for result in response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions)
    {
        let name = format!("{}-{}", args.topic, result.partition_index);
        match (
            check(result.error_code, result.error_message.as_ref()),
            targets.get(&result.partition_index),
        ) {
            (Ok(()), Some(Some(replicas))) => {
                print(format_args!("Reassigning {name} to {replicas:?}."))?
            }
            (Ok(()), _) => print(format_args!("Cancelling the reassignment of {name}."))?,
            (Err(error), _) => {
                succeeded = false;
                print_error(format_args!("{name}: {error}"));
            }
        }
    }
    Ok(succeeded)
}

async fn plan(
    bootstrap: &Bootstrap,
    partitions: &[TopicPartition],
    factor: usize,
) -> Result<BTreeMap<i32, Option<Vec<i32>>>, CommandError> {
    let mut session = Session::new(bootstrap)?;
    let brokers = session.call(AdminCall::DescribeBrokers).await?;
    let cluster = session
        .call(AdminCall::DescribeTopics { topics: None })
        .await?;
    let (AdminResult::Brokers(Some(brokers)), AdminResult::Cluster(cluster)) = (brokers, cluster)
    else {
        return Err(unexpected());
    };
    let brokers = brokers.map_err(RequestError::from)?.brokers;
    let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
    for partition in cluster
        .topics
        .values()
        .flat_map(|topic| topic.partitions.values())
    {
        partition
            .replicas
            .iter()
            .for_each(|id| *counts.entry(*id).or_default() += 1);
    }
    let mut targets = BTreeMap::new();
    for name in partitions {
        let partition = cluster.partition(name).ok_or_else(unexpected)?;
        let replicas = resize(partition, factor, &brokers, &mut counts);
        let too_few = format!("{name}: too few live brokers for {factor} replicas");
        let replicas = replicas.ok_or_else(|| CommandError::Message(too_few.into()))?;
        if replicas != partition.replicas {
            targets.insert(
                name.partition,
                Some(replicas.iter().map(|id| id.0).collect()),
            );
        }
    }
    Ok(targets)
}

/// Keeps the order of the remaining replicas, and so the preferred leader.
fn resize(
    partition: &PartitionMetadata,
    factor: usize,
    brokers: &[BrokerStatus],
    counts: &mut BTreeMap<NodeId, usize>,
) -> Option<Vec<NodeId>> {
    let rack = |id: NodeId| {
        brokers
            .iter()
            .find(|it| it.id == id)
            .and_then(|it| it.rack.as_deref())
    };
    let on_rack = |replicas: &[NodeId], id: NodeId| {
        replicas.iter().filter(|it| rack(**it) == rack(id)).count()
    };
    let mut replicas = partition.replicas.clone();
    while replicas.len() > factor {
        let surplus = *replicas.iter().max_by_key(|&&id| {
            let is_needed = Some(id) == partition.leader || id == replicas[0];
            (
                !partition.isr.contains(&id),
                Some(id) != partition.leader,
                !is_needed,
                on_rack(&replicas, id),
                counts.get(&id),
            )
        })?;
        replicas.retain(|id| *id != surplus);
        counts.entry(surplus).and_modify(|count| *count -= 1);
    }
    while replicas.len() < factor {
        let free = brokers
            .iter()
            .filter(|it| !it.is_fenced && !replicas.contains(&it.id));
        let id = free.map(|it| it.id).min_by_key(|&id| {
            (
                on_rack(&replicas, id),
                counts.get(&id).copied().unwrap_or(0),
            )
        })?;
        replicas.push(id);
        *counts.entry(id).or_default() += 1;
    }
    Some(replicas)
}

async fn ongoing(session: &mut Session<'_>) -> Result<Vec<OngoingTopicReassignment>, CommandError> {
    let request = ListPartitionReassignmentsRequestData::default().with_topics(None);
    let response = session.request(None, &request, |it| {
        check(it.error_code, it.error_message.as_ref())
    });
    Ok(response.await?.topics)
}

pub(super) async fn list(listing: &Listing) -> Result<bool, CommandError> {
    let topics = ongoing(&mut Session::new(&listing.bootstrap)?).await?;
    let rows = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| -> [Value; 5] {
            let [all, adding, removing] =
                [&it.replicas, &it.adding_replicas, &it.removing_replicas]
                    .map(|ids| ids.clone().into());
            [
                topic.name.as_str().into(),
                it.partition_index.into(),
                all,
                adding,
                removing,
            ]
        })
    });
    print_listing(
        listing,
        ["topic", "partition", "replicas", "adding", "removing"],
        rows,
    )
    .map(|()| true)
}

#[cfg(test)]
mod tests {
    use seedlog_core::{client::Address, ids::Epoch};

    use super::*;

    #[test]
    fn resizing_keeps_the_leader_the_isr_and_the_racks() {
        let brokers =
            [(1, "a"), (2, "a"), (3, "b"), (4, "b"), (5, "c")].map(|(id, rack)| BrokerStatus {
                id: NodeId(id),
                address: Address::new("host", 1),
                rack: Some(rack.to_owned()),
                is_fenced: id == 5,
            });
        let resized = |replicas: &[i32], isr: &[i32], factor| {
            let partition = PartitionMetadata {
                leader: Some(NodeId(isr[0])),
                leader_epoch: Epoch(0),
                replicas: replicas.iter().copied().map(NodeId).collect(),
                isr: isr.iter().copied().map(NodeId).collect(),
                offline: Vec::new(),
            };
            let replicas = resize(&partition, factor, &brokers, &mut [(NodeId(3), 9)].into())?;
            Some(replicas.iter().map(|id| id.0).collect::<Vec<_>>())
        };
        assert_eq!(resized(&[1], &[1], 2), Some(vec![1, 4]));
        assert_eq!(resized(&[1], &[1], 5), None);
        assert_eq!(resized(&[1, 2, 3], &[1, 2, 3], 2), Some(vec![1, 3]));
        assert_eq!(resized(&[1, 2, 3], &[1, 2], 2), Some(vec![1, 2]));
        assert_eq!(resized(&[1, 2, 3], &[3, 1, 2], 1), Some(vec![3]));
    }
}
