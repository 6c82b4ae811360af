//! `AlterPartition`, versions 2 and 3: a leader changes its partition's ISR (KIP-497, 841, 903).

use std::collections::BTreeSet;

use super::{
    ApiError, Decision, DecisionContext,
    brokers::check_broker_epoch,
    election::Proposal,
    election_config::{ElectionConfig, ElectionConfigReader, may_lead},
    partitions::moved_directories,
};
use crate::{
    controller::{
        image::{MetadataImage, PartitionImage, TopicImage},
        messages::{
            AlterPartitionRequestData, AlterPartitionResponseData, ErrorCode,
            alter_partition_request as wire_request, alter_partition_response as wire_response,
            from_wire_uuid,
        },
        records::PartitionChangeV1,
    },
    ids::{Epoch, NodeId, TopicIdPartition},
    planted::Planted,
};

/// The first version that names the epoch of each member.
const MEMBER_EPOCHS_SINCE: i16 = 3;

/// Handles ISR changes that a leader proposes; each partition succeeds or fails independently. `successor` names the replica that waits
/// for a partition's leader to resign.
///
/// # Errors
/// If the sender is not registered with that broker epoch.
pub(in crate::controller) fn alter_partition(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    successor: &dyn Fn(TopicIdPartition) -> Option<NodeId>,
    request: &AlterPartitionRequestData,
    version: i16,
) -> Result<Decision<AlterPartitionResponseData>, ApiError> {
    let leader = NodeId(request.broker_id);
    let _ = check_broker_epoch(image, leader, request.broker_epoch)?;
    let mut records = Vec::new();
    let mut altered = BTreeSet::new();
    let mut election_config = ElectionConfigReader::new(image, context);
    let mut topics = Vec::with_capacity(request.topics.len());
    for of_topic in &request.topics {
        let topic = image.topic_by_id(from_wire_uuid(of_topic.topic_id));
        let mut partitions = Vec::with_capacity(of_topic.partitions.len());
        for requested in &of_topic.partitions {
            let alteration = topic.ok_or(ErrorCode::UnknownTopicId).and_then(|topic| {
                Alteration::check(image, context, topic, leader, requested, version)
            });
            let outcome = alteration.and_then(|alteration| {
                // A second change to the same partition in one request has a stale partition epoch.
                if !altered.insert((alteration.topic.id(), requested.partition_index)) {
                    return Err(ErrorCode::InvalidUpdateVersion);
                }
                let change = alteration
                    .elect_successor(successor)
                    .or_else(|| alteration.decide(election_config.of(alteration.topic)));
                let now = change.as_ref().map_or_else(
                    || alteration.partition.clone(),
                    |change| alteration.partition.merged(change),
                );
                records.extend(change.map(Into::into));
                Ok(now)
            });
            if outcome == Err(ErrorCode::IneligibleReplica)
                && let Some(topic) = topic
                && altered.insert((topic.id(), requested.partition_index))
            {
                // The leader will roll back its proposal. Bump the partition epoch, so that a delayed duplicate cannot succeed
                // once the member is eligible again.
                let rejected = PartitionChangeV1::none(topic.id(), requested.partition_index);
                records.push(rejected.into());
            }
            partitions.push(partition_result(requested.partition_index, outcome));
        }
        topics.push(wire_response::TopicData {
            topic_id: of_topic.topic_id,
            partitions,
            ..wire_response::TopicData::default()
        });
    }
    let reply = AlterPartitionResponseData {
        topics,
        ..AlterPartitionResponseData::default()
    };
    Ok(Decision { records, reply })
}

fn partition_result(
    partition_index: i32,
    outcome: Result<PartitionImage, ErrorCode>,
) -> wire_response::PartitionData {
    match outcome {
        Ok(partition) => wire_response::PartitionData {
            partition_index,
            leader_id: partition.leader.0,
            leader_epoch: partition.leader_epoch.0,
            isr: partition.isr.iter().map(|id| id.0).collect(),
            leader_recovery_state: i8::from(partition.leader_recovering),
            partition_epoch: partition.partition_epoch,
            ..wire_response::PartitionData::default()
        },
        Err(code) => wire_response::PartitionData {
            partition_index,
            error_code: code.code(),
            ..wire_response::PartitionData::default()
        },
    }
}

/// A member of the proposed ISR, with its broker epoch; -1 if the leader does not know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Member {
    id: NodeId,
    epoch: i64,
}

/// One partition's change that has passed all checks.
struct Alteration<'image> {
    image: &'image MetadataImage,
    context: &'image DecisionContext<'image>,
    topic: &'image TopicImage,
    partition: &'image PartitionImage,
    partition_id: i32,
    isr: Vec<NodeId>,
    leader_recovering: bool,
    /// Whether the leader has named every member's broker epoch, which one whose log is offline cannot.
    knows_members: bool,
}

impl<'image> Alteration<'image> {
    fn check(
        image: &'image MetadataImage,
        context: &'image DecisionContext<'_>,
        topic: &'image TopicImage,
        leader: NodeId,
        requested: &wire_request::PartitionData,
        version: i16,
    ) -> Result<Self, ErrorCode> {
        let partition_id = requested.partition_index;
        let partition = topic
            .partition(partition_id)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        check_epochs(context, partition, leader, requested)?;
        let members: Vec<Member> = if version < MEMBER_EPOCHS_SINCE {
            let unknown = |id: &i32| Member {
                id: NodeId(*id),
                epoch: -1,
            };
            requested.new_isr.iter().map(unknown).collect()
        } else {
            let named = |state: &wire_request::BrokerState| Member {
                id: NodeId(state.broker_id),
                epoch: state.broker_epoch,
            };
            requested.new_isr_with_epochs.iter().map(named).collect()
        };
        let leader_recovering = match requested.leader_recovery_state {
            0 => false,
            1 => true,
            _ => return Err(ErrorCode::InvalidRequest),
        };
        check_members(partition, &members, leader_recovering)?;
        let is_eligible = |member: &Member| {
            image.broker(member.id).is_some_and(|broker| {
                (broker.is_active() || context.planted.has(Planted::FENCED_BROKER_ELIGIBLE))
                    && (member.epoch == -1 || member.epoch == broker.epoch)
            })
        };
        if !members.iter().all(is_eligible) {
            return Err(ErrorCode::IneligibleReplica);
        }
        Ok(Self {
            image,
            context,
            topic,
            partition,
            partition_id,
            isr: members.iter().map(|member| member.id).collect(),
            leader_recovering,
            knows_members: members.iter().all(|member| member.epoch != -1),
        })
    }

    /// Completes a planned leader change. The leader that resigns for it is healthy, so it stays in the ISR.
    fn elect_successor(
        &self,
        successor: &dyn Fn(TopicIdPartition) -> Option<NodeId>,
    ) -> Option<PartitionChangeV1> {
        if self.isr.contains(&self.partition.leader) || !self.knows_members {
            return None;
        }
        let key = TopicIdPartition::new(self.topic.id(), self.partition_id);
        Some(PartitionChangeV1 {
            leader: Some(successor(key).filter(|id| self.isr.contains(id))?),
            ..PartitionChangeV1::none(key.topic_id, key.partition)
        })
    }

    fn decide(&self, election_config: ElectionConfig) -> Option<PartitionChangeV1> {
        let (topic_id, partition) = (self.topic.id(), self.partition);
        let may_lead = |id| may_lead(self.image, self.context, partition, id);
        let proposal = Proposal {
            isr: self.isr.clone(),
            leader_recovering: self.leader_recovering,
            is_from_leader: true,
            ..Proposal::new(
                (self.image, self.context),
                partition,
                election_config,
                &may_lead,
            )
        };
        let moved = moved_directories(self.image, partition, &self.isr);
        let change = proposal.decide(topic_id, self.partition_id);
        if moved.is_none() {
            return change;
        }
        let change = change.unwrap_or_else(|| PartitionChangeV1::none(topic_id, self.partition_id));
        Some(PartitionChangeV1 {
            directories: moved,
            ..change
        })
    }
}

fn check_epochs(
    context: &DecisionContext<'_>,
    partition: &PartitionImage,
    leader: NodeId,
    requested: &wire_request::PartitionData,
) -> Result<(), ErrorCode> {
    let leader_epoch = Epoch(requested.leader_epoch);
    if context.planted.has(Planted::ZOMBIE_CONTROLLER_FENCES)
        && leader_epoch != partition.leader_epoch
    {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    // A higher epoch means that a newer controller exists.
    if leader_epoch > partition.leader_epoch
        || requested.partition_epoch > partition.partition_epoch
    {
        return Err(ErrorCode::NotController);
    }
    if leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if leader != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if requested.partition_epoch < partition.partition_epoch
        && !context.planted.has(Planted::STALE_ALTER_PARTITION)
    {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    Ok(())
}

/// Checks that the proposed ISR is well formed, apart from its members' eligibility.
fn check_members(
    partition: &PartitionImage,
    members: &[Member],
    leader_recovering: bool,
) -> Result<(), ErrorCode> {
    let distinct: BTreeSet<NodeId> = members.iter().map(|member| member.id).collect();
    // Unlike in Kafka, a leader may hand over to the other ISR members.
    let hands_over = !distinct.is_empty() && distinct.iter().all(|id| partition.isr.contains(id));
    let makes_sense = distinct.len() == members.len()
        && distinct.iter().all(|id| partition.replicas.contains(id))
        && (distinct.contains(&partition.leader) || hands_over)
        // The ISR cannot expand until the leader has recovered from an unclean election.
        && !(leader_recovering && members.len() > 1)
        && (!leader_recovering || partition.leader_recovering);
    makes_sense.then_some(()).ok_or(ErrorCode::InvalidRequest)
}
