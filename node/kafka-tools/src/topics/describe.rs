//! `kafka-topics --describe`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_commands::{
    java::{joined, or_null},
    output::print_fields,
    session::{check, wire},
};
use seedlog_core::{
    ids::{TopicPartition, Uuid},
    protocol::{
        ErrorCode,
        messages::{
            DescribeConfigsResourceResult, DescribeTopicPartitionsRequestData,
            describe_topic_partitions_request::{Cursor, TopicRequest},
            describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition,
            list_partition_reassignments_response::OngoingPartitionReassignment,
        },
    },
};

use super::Selection;
use crate::{
    Flags, ToolError,
    admin::{Admin, ByPartition},
    configs::{
        resources,
        resources::{DEFAULT_SOURCE, TOPIC},
    },
    failure,
    target::Target,
    usage,
};

const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];
/// Kafka's default.
const PARTITIONS_PER_RESPONSE: i32 = 2_000;

/// What is printed, and what it takes to know of the cluster.
struct Report {
    /// Those of [`REPORTS`] that were given. A partition is shown if it is in any.
    filters: Vec<&'static str>,
    only_overrides: bool,
    /// Kafka's tool does not know the eligible leader replicas of a topic that it finds by id.
    shows_elr: bool,
    live_brokers: BTreeSet<i32>,
    reassignments: ByPartition<OngoingPartitionReassignment>,
}

pub(super) fn run(mut flags: Flags) -> Result<(), ToolError> {
    let id = flags.value::<String>("topic-id")?.map(|text| {
        Uuid::from_base64(&text)
            .ok_or_else(|| usage(format!("invalid value '{text}' for --topic-id")))
    });
    let id = id.transpose()?.filter(|it| *it != Uuid::ZERO);
    let may_lack_id = id.is_some() && flags.has("if-exists");
    let pattern = flags.value("topic")?.filter(|_| id.is_none());
    let selection = Selection::new(&mut flags, pattern);
    let filters = Vec::from_iter(flags.take(&REPORTS).into_iter().map(|it| it.0));
    let only_overrides = filters.is_empty() && flags.has("topics-with-overrides");
    let limit = flags.value("partition-size-limit-per-response")?;
    let target = Target::new(flags)?;
    let mut admin = Admin::new(&target)?;

    let mut topics = selection.topics(&mut admin)?;
    topics.retain(|_, topic| id.is_none_or(|id| id == topic.topic_id.into()));
    if let Some(id) = id.filter(|_| topics.is_empty() && !may_lack_id) {
        return Err(failure(format!(
            "TopicId '{id}' does not exist as expected"
        )));
    }
    let names = Vec::from_iter(topics.keys().cloned());
    let partitions = partitions(
        &mut admin,
        &names,
        limit.unwrap_or(PARTITIONS_PER_RESPONSE).max(1),
    )?;
    let mut configs = resources::fetch(&mut admin, TOPIC, &names)?;
    let report = Report {
        filters,
        only_overrides,
        shows_elr: id.is_none(),
        live_brokers: admin.node_ids()?,
        reassignments: match admin.reassignments() {
            Err(error)
                if error
                    .rejection()
                    .is_some_and(|it| it.code == ErrorCode::ClusterAuthorizationFailed) =>
            {
                ByPartition::new()
            }
            other => other?,
        },
    };
    for (name, partitions) in &partitions {
        // It was deleted meanwhile.
        let configs = match configs.remove(name) {
            Some(Err(error)) if error.code == ErrorCode::UnknownTopicOrPartition => continue,
            other => other.unwrap_or(Ok(Vec::new()))?,
        };
        let id = topics.get(name).map_or(Uuid::ZERO, |it| it.topic_id.into());
        report.print_topic(name, id, partitions, &configs)?;
    }
    Ok(())
}

fn partitions(
    admin: &mut Admin<'_>,
    names: &[String],
    limit: i32,
) -> Result<BTreeMap<String, Vec<DescribeTopicPartitionsResponsePartition>>, ToolError> {
    let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
    // An empty list would ask for all topics.
    for names in names.chunks(PARTITIONS_PER_RESPONSE.unsigned_abs() as usize) {
        let topics = names
            .iter()
            .map(|it| TopicRequest::default().with_name(wire(it)));
        let mut request = DescribeTopicPartitionsRequestData::default()
            .with_topics(topics.collect())
            .with_response_partition_limit(limit);
        loop {
            let response = admin.request(None, &request, |_| Ok(()))?;
            for topic in response.topics {
                if topic.error_code != ErrorCode::UnknownTopicOrPartition.code() {
                    check(topic.error_code, None)?;
                    all.entry(or_null(topic.name))
                        .or_default()
                        .extend(topic.partitions);
                }
            }
            let Some(next) = response.next_cursor else {
                break;
            };
            let cursor = Cursor::default()
                .with_topic_name(next.topic_name)
                .with_partition_index(next.partition_index);
            request.cursor = Some(Box::new(cursor));
        }
    }
    Ok(all)
}

impl Report {
    fn print_topic(
        &self,
        name: &str,
        id: Uuid,
        partitions: &[DescribeTopicPartitionsResponsePartition],
        configs: &[DescribeConfigsResourceResult],
    ) -> Result<(), ToolError> {
        let overrides = configs
            .iter()
            .filter(|it| it.config_source != DEFAULT_SOURCE);
        let overrides = joined(
            overrides.map(|it| format!("{}={}", it.name, or_null(it.value.as_ref()))),
            ",",
        );
        if self.filters.is_empty() && !(self.only_overrides && overrides.is_empty()) {
            let replicas = partitions
                .first()
                .map_or(0, |it| self.replication_factor(name, it));
            print_fields(&[
                format!("Topic: {name}"),
                format!("TopicId: {id}"),
                format!("PartitionCount: {}", partitions.len()),
                format!("ReplicationFactor: {replicas}"),
                format!("Configs: {overrides}"),
            ])?;
        }
        let min_isr = configs
            .iter()
            .find(|it| it.name.as_str() == "min.insync.replicas");
        let min_isr = min_isr
            .and_then(|it| it.value.as_ref()?.as_str().parse().ok())
            .unwrap_or(1);
        for partition in partitions.iter().filter(|_| !self.only_overrides) {
            let (has_leader, in_sync) =
                (self.leader(partition).is_some(), partition.isr_nodes.len());
            let states = [
                in_sync < self.replication_factor(name, partition),
                !has_leader,
                !has_leader || in_sync < min_isr,
                in_sync == min_isr,
            ];
            let mut reports = REPORTS.iter().zip(states);
            if self.filters.is_empty()
                || reports.any(|(report, holds)| holds && self.filters.contains(report))
            {
                self.print_partition(name, partition)?;
            }
        }
        Ok(())
    }

    fn print_partition(
        &self,
        name: &str,
        partition: &DescribeTopicPartitionsResponsePartition,
    ) -> Result<(), ToolError> {
        let ids = |label: &str, ids: &[i32]| format!("{label}: {}", joined(ids, ","));
        let mut fields = vec![
            String::new(),
            format!("Topic: {name}"),
            format!("Partition: {}", partition.partition_index),
            self.leader(partition)
                .map_or_else(|| "Leader: none".to_owned(), |it| format!("Leader: {it}")),
            ids("Replicas", &partition.replica_nodes),
            ids("Isr", &partition.isr_nodes),
        ];
        if let Some(moving) = self.reassignment(name, partition) {
            fields.push(ids("Adding Replicas", &moving.adding_replicas));
            fields.push(ids("Removing Replicas", &moving.removing_replicas));
        }
        for (label, replicas) in [
            ("Elr", &partition.eligible_leader_replicas),
            ("LastKnownElr", &partition.last_known_elr),
        ] {
            fields.push(match self.shows_elr {
                true => ids(label, replicas.as_deref().unwrap_or_default()),
                false => format!("{label}: N/A"),
            });
        }
        Ok(print_fields(&fields)?)
    }

    fn leader(&self, partition: &DescribeTopicPartitionsResponsePartition) -> Option<i32> {
        self.live_brokers.get(&partition.leader_id).copied()
    }

    fn reassignment(
        &self,
        name: &str,
        partition: &DescribeTopicPartitionsResponsePartition,
    ) -> Option<&OngoingPartitionReassignment> {
        self.reassignments
            .get(&TopicPartition::new(name, partition.partition_index))
    }

    /// Replicas that are being added do not count yet.
    fn replication_factor(
        &self,
        name: &str,
        partition: &DescribeTopicPartitionsResponsePartition,
    ) -> usize {
        self.reassignment(name, partition)
            .map_or(partition.replica_nodes.len(), |it| {
                it.replicas.len().saturating_sub(it.adding_replicas.len())
            })
    }
}
