//! `AlterPartitionReassignments` and `ListPartitionReassignments` (KIP-455, KIP-860).

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ApiError, Decision, DecisionContext, MESSAGES_PER_RESPONSE_MAX,
    election_config::ElectionConfigReader,
    partitions::check_assignment,
    replica_set::retarget,
    topic_rules::{TopicShape, check_rules},
};
use crate::{
    config::Layers,
    controller::{
        image::{MetadataImage, PartitionImage},
        messages::wire_string,
        records::Record,
    },
    ids::{NodeId, TopicIdPartition, Uuid},
    protocol::{
        ErrorCode,
        messages::{
            AlterPartitionReassignmentsRequestData, AlterPartitionReassignmentsResponseData,
            ListPartitionReassignmentsRequestData, ListPartitionReassignmentsResponseData,
            alter_partition_reassignments_request::ReassignablePartition,
            alter_partition_reassignments_response::{
                ReassignablePartitionResponse, ReassignableTopicResponse,
            },
            list_partition_reassignments_response::{
                OngoingPartitionReassignment, OngoingTopicReassignment,
            },
        },
    },
};

/// Starts, redirects or cancels reassignments; each partition succeeds or fails by itself.
pub(in crate::controller) fn alter_reassignments(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &AlterPartitionReassignmentsRequestData,
) -> Decision<AlterPartitionReassignmentsResponseData> {
    let mut targets = Targets {
        image,
        layers: context.layers(image),
        election_config: ElectionConfigReader::new(image, context),
        may_change_factor: request.allow_replication_factor_change,
        accepted: BTreeMap::new(),
    };
    let mut errors = 0;
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().map(|partition| {
            let error = targets.add(topic.name.as_str(), partition).err();
            errors += usize::from(error.is_some());
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(error.as_ref().map_or(0, |error| error.code.code()))
                .with_error_message(
                    error
                        .filter(|_| errors <= MESSAGES_PER_RESPONSE_MAX)
                        .and_then(|error| error.wire_message()),
                )
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    let reply = AlterPartitionReassignmentsResponseData::default()
        .with_allow_replication_factor_change(request.allow_replication_factor_change)
        .with_error_message(None)
        .with_responses(topics.collect());
    Decision {
        records: targets.into_records(),
        reply,
    }
}

/// The target replicas of one request. For a partition that it names twice, the last valid entry wins.
struct Targets<'image> {
    image: &'image MetadataImage,
    layers: Layers<'image>,
    election_config: ElectionConfigReader<'image>,
    may_change_factor: bool,
    accepted: BTreeMap<Uuid, BTreeMap<i32, (&'image PartitionImage, Vec<NodeId>)>>,
}

impl Targets<'_> {
    fn add(&mut self, name: &str, request: &ReassignablePartition) -> Result<(), ApiError> {
        let index = request.partition_index;
        let unknown = |message: String| ApiError::new(ErrorCode::UnknownTopicOrPartition, message);
        let topic = self
            .image
            .topic(name)
            .ok_or_else(|| unknown(format!("Unable to find a topic named {name:.255}.")))?;
        let partition = topic
            .partition(index)
            .ok_or_else(|| unknown(format!("Unable to find partition {name}:{index}.")))?;
        let target = if let Some(replicas) = &request.replicas {
            let target = check_assignment(self.image, replicas, None)?;
            let (from, to) = (partition.target_replicas().len(), target.len());
            if from != to && !self.may_change_factor {
                let message = format!("The replication factor is changed from {from} to {to}");
                return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
            }
            if to < from {
                let shape = |replication_factor: usize| TopicShape {
                    replication_factor,
                    ..TopicShape::of(self.image, topic)
                };
                check_rules(&self.layers, name, Some(shape(from)), shape(to))?;
            }
            target
        } else {
            if !partition.is_reassigning() {
                return Err(ApiError::new(
                    ErrorCode::NoReassignmentInProgress,
                    "No partition reassignment is in progress.",
                ));
            }
            let original = partition.original_replicas();
            if !original.iter().any(|id| partition.isr.contains(id))
                && !self.election_config.of(topic).unclean
            {
                let message = format!(
                    "Unable to revert partition assignment for {name}:{index} because it would require an unclean leader election."
                );
                return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
            }
            original
        };
        self.accepted
            .entry(topic.id())
            .or_default()
            .insert(index, (partition, target));
        Ok(())
    }

    fn into_records(self) -> Vec<Record> {
        let mut records = Vec::new();
        for (topic_id, partitions) in self.accepted {
            // Also after a cancellation, or the balancer would start its move again.
            records.extend(self.image.mark_manual(topic_id, partitions.keys().copied()));
            for (index, (partition, target)) in partitions {
                records.extend(
                    retarget(
                        self.image,
                        TopicIdPartition::new(topic_id, index),
                        partition,
                        &target,
                    )
                    .map(Record::from),
                );
            }
        }
        records
    }
}

/// Lists the reassignments in progress. Unknown partitions are left out, as by Kafka.
pub(in crate::controller) fn list_reassignments(
    image: &MetadataImage,
    request: &ListPartitionReassignmentsRequestData,
) -> ListPartitionReassignmentsResponseData {
    let mut named: BTreeSet<(&str, i32)> = BTreeSet::new();
    for topic in request.topics.iter().flatten() {
        named.extend(
            topic
                .partition_indexes
                .iter()
                .map(|index| (topic.name.as_str(), *index)),
        );
    }
    let ids = |brokers: &[NodeId]| brokers.iter().map(|id| id.0).collect();
    let mut topics: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for (
        TopicIdPartition {
            topic_id,
            partition: index,
        },
        partition,
    ) in image.reassignments()
    {
        let name = image
            .topic_by_id(topic_id)
            .expect("a partition has a topic")
            .name()
            .as_str();
        if request.topics.is_none() || named.contains(&(name, index)) {
            let ongoing = OngoingPartitionReassignment::default()
                .with_partition_index(index)
                .with_replicas(ids(&partition.replicas))
                .with_adding_replicas(ids(&partition.adding_replicas))
                .with_removing_replicas(ids(&partition.removing_replicas));
            topics.entry(name).or_default().push(ongoing);
        }
    }
    let topics = topics.into_iter().map(|(name, partitions)| {
        OngoingTopicReassignment::default()
            .with_name(wire_string(name))
            .with_partitions(partitions)
    });
    ListPartitionReassignmentsResponseData::default()
        .with_error_message(None)
        .with_topics(topics.collect())
}
