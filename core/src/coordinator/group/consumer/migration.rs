//! Translates between classic and consumer groups.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{ConsumerGroup, roster::Member};
use crate::{
    controller::image::MetadataImage,
    coordinator::{
        group::{
            Id,
            classic::{ClassicGroup, select_protocol},
            records::{
                ClassicMember, ClassicSession, CurrentAssignment, GroupMetadata, Key,
                MemberMetadata, MemberState, Partitions, by_topic,
            },
            responses::{Rejection, text},
            step::Step,
        },
        shard::ShardRecord,
    },
    ids::TopicIdPartition,
    protocol::{ErrorCode, KafkaString, consumer},
};

/// The newest version of the assignment that SyncGroup carries.
const NEWEST_ASSIGNMENT_VERSION: i16 = 3;

impl ConsumerGroup {
    /// Returns the equivalent of a classic group with members, and the records that store it.
    pub(crate) fn upgrade(
        step: &mut Step<'_>,
        classic: &ClassicGroup,
    ) -> Result<(Self, Vec<ShardRecord>), Rejection> {
        let converted = if !step.settings.migration.upgrade {
            Err("group.consumer.migration.policy does not allow it")
        } else if !classic.has_consumers() {
            Err("its members are not consumers")
        } else if classic.len() > step.settings.consumer.max_size {
            Err("it exceeds group.consumer.max.size")
        } else {
            Self::from_classic(step.image, classic.metadata())
        };
        let group = converted.map_err(|reason| {
            let message = format!(
                "Cannot convert classic group {} to a consumer group: {reason}.",
                step.group
            );
            Rejection::new(ErrorCode::GroupIdNotFound, message)
        })?;
        let mut records = vec![
            step.record(Key::GroupEpoch, &group.group)?,
            step.record(Key::TargetEpoch, &group.target)?,
        ];
        for (id, member) in &group.roster.members {
            records.push(step.record(Key::MemberMetadata(id), &member.metadata)?);
            records.push(step.record(Key::TargetAssignment(id), &member.target)?);
            records.push(step.record(Key::CurrentAssignment(id), &member.current)?);
        }
        Ok((group, records))
    }

    fn from_classic(image: &MetadataImage, classic: &GroupMetadata) -> Result<Self, &'static str> {
        let epoch = classic.generation;
        let mut group = Self::default();
        let mut claims = Vec::new();
        for (id, member) in &classic.members {
            let (metadata, owned) = translate(image, member, classic.protocol.as_deref())
                .ok_or("a subscription is malformed")?;
            let target = decode_assignment(image, &member.assignment)?;
            let current = CurrentAssignment {
                epoch,
                previous_epoch: epoch,
                assigned: target.iter().map(|partition| (*partition, epoch)).collect(),
                ..CurrentAssignment::default()
            };
            group.roster.insert(
                id,
                Member {
                    metadata,
                    target,
                    current,
                    assignment_sent_on: None,
                },
            );
            claims.push((id, owned));
        }
        // Between the two rounds of a cooperative rebalance, a partition is in no assignment while
        // its last owner may still be consuming it.
        for (id, mut owned) in claims {
            owned.retain(|partition| group.roster.owned.get(partition) == 0);
            if !owned.is_empty() {
                group.roster.update(id, |member| {
                    member.current.state = MemberState::Unrevoked;
                    member.current.revoking =
                        owned.iter().map(|partition| (*partition, epoch)).collect();
                });
            }
        }
        group.group.epoch = epoch.max(1);
        group.target.epoch = epoch.max(1);
        group.group.metadata_hash = group.metadata_hash(image);
        Ok(group)
    }

    /// Returns the equivalent classic group and its record, if all members are classic and the
    /// policy allows it.
    pub(crate) fn downgrade(
        &mut self,
        step: &mut Step<'_>,
    ) -> Option<(GroupMetadata, ShardRecord)> {
        if !step.settings.migration.downgrade
            || self.roster.classic_members != self.len()
            || !(1..=step.settings.classic_max_size).contains(&self.len())
        {
            return None;
        }
        // Trying again after every departure would make a mass expiry quadratic.
        if self.oversized_at.is_some_and(|size| self.len() > size / 2) {
            return None;
        }
        self.oversized_at = Some(self.len());
        let metadata = self.to_classic(step)?;
        let record = step.record(Key::GroupMetadata, &metadata).ok()?;
        Some((metadata, record))
    }

    fn to_classic(&self, step: &Step<'_>) -> Option<GroupMetadata> {
        let mut members = BTreeMap::new();
        for (
            id,
            Member {
                metadata, current, ..
            },
        ) in &self.roster.members
        {
            let session = metadata.classic.as_ref()?;
            let member = ClassicMember {
                instance_id: metadata.instance_id.clone(),
                client_id: metadata.client_id.clone(),
                client_host: metadata.client_host.clone(),
                rebalance_timeout_ms: metadata.rebalance_timeout_ms,
                session_timeout_ms: session.timeout_ms,
                protocols: session.protocols.clone(),
                assignment: encode_assignment(step.image, session, current)?,
            };
            members.insert(id.clone(), member);
        }
        Some(GroupMetadata {
            protocol_type: consumer::PROTOCOL_TYPE.into(),
            // No member has seen a later epoch, so reconciled members can still commit.
            generation: self.target.epoch,
            protocol: Some(select_protocol(&members, &self.roster.classic_protocols)?),
            leader: members.keys().next().filter(|_| self.is_stable()).cloned(),
            state_timestamp: step.now.wall.as_millis(),
            members,
        })
    }
}

/// Returns the metadata of a classic member and the partitions that it says it owns, or `None` if
/// its subscription is malformed.
pub(super) fn translate(
    image: &MetadataImage,
    member: &ClassicMember,
    protocol: Option<&str>,
) -> Option<(MemberMetadata, Partitions)> {
    let (_, subscription) =
        consumer::decode_subscription(&member.protocols.metadata(protocol)).ok()?;
    let id = |text: &KafkaString| Id::from(text.as_str());
    let metadata = MemberMetadata {
        instance_id: member.instance_id.clone(),
        rack_id: subscription
            .rack_id
            .as_ref()
            .filter(|rack| !rack.is_empty())
            .map(id),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        topics: subscription.topics.iter().map(id).collect(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        classic: Some(ClassicSession {
            timeout_ms: member.session_timeout_ms,
            protocols: member.protocols.clone(),
        }),
        ..MemberMetadata::default()
    };
    let owned = subscription.owned_partitions.iter();
    Some((
        metadata,
        existing(image, owned.map(|owned| (&owned.topic, &owned.partitions))),
    ))
}

fn decode_assignment(image: &MetadataImage, bytes: &Bytes) -> Result<Partitions, &'static str> {
    if bytes.is_empty() {
        return Ok(Partitions::new());
    }
    let (_, assignment) =
        consumer::decode_assignment(bytes).map_err(|_| "an assignment is malformed")?;
    if assignment.user_data.is_some_and(|data| !data.is_empty()) {
        return Err("its assignor sends user data, which would be lost");
    }
    let topics = assignment.assigned_partitions.iter();
    Ok(existing(
        image,
        topics.map(|assigned| (&assigned.topic, &assigned.partitions)),
    ))
}

/// Encodes the assigned partitions in the version of the member's subscription.
pub(super) fn encode_assignment(
    image: &MetadataImage,
    session: &ClassicSession,
    current: &CurrentAssignment,
) -> Option<Bytes> {
    let version = i16::from_be_bytes(*session.protocols.metadata(None).first_chunk()?);
    let topics = by_topic(current.assigned.keys())
        .into_iter()
        .filter_map(|(id, partitions)| {
            let topic = text(image.topic_by_id(id)?.name().as_str());
            Some(consumer::AssignedPartitions {
                topic,
                partitions,
                ..Default::default()
            })
        });
    let assignment = consumer::Assignment {
        assigned_partitions: topics.collect(),
        ..Default::default()
    };
    consumer::encode_assignment(version.min(NEWEST_ASSIGNMENT_VERSION), &assignment).ok()
}

/// Resolves topic names, and drops partitions that do not exist.
fn existing<'list>(
    image: &MetadataImage,
    topics: impl Iterator<Item = (&'list KafkaString, &'list Vec<i32>)>,
) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, indexes) in topics {
        if let Some(topic) = image.topic(name.as_str()) {
            let indexes = indexes
                .iter()
                .filter(|index| topic.partition(**index).is_some());
            partitions.extend(indexes.map(|index| TopicIdPartition::new(topic.id(), *index)));
        }
    }
    partitions
}
