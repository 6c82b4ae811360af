//! OffsetCommit: validates and stores a group's offsets.

use crate::{
    controller::image::TopicImage,
    coordinator::group::{
        Group,
        identity::Identity,
        membership::Membership,
        records::{CommittedOffset, Key, Mirrored},
        step::Step,
    },
    ids::{TopicIdPartition, Uuid},
    planted::Planted,
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            OffsetCommitRequestData, OffsetCommitResponseData,
            offset_commit_request::OffsetCommitRequestPartition,
            offset_commit_response::{OffsetCommitResponsePartition, OffsetCommitResponseTopic},
        },
        private::{
            Carrier,
            linking::{Sightings, SyncStamp},
        },
    },
};

/// A partition that exists and whose metadata is within the limit.
pub(super) type Entry<'request> = (&'request TopicImage, &'request OffsetCommitRequestPartition);

pub(in crate::coordinator::group) fn commit(
    group: &mut Group,
    step: &mut Step<'_>,
    version: i16,
    request: &OffsetCommitRequestData,
) -> OffsetCommitResponseData {
    if request.has_payload::<SyncStamp>() || request.has_payload::<Sightings>() {
        return match request.payload() {
            Some(stamp) => super::mirrored::commit(group, step, stamp, request),
            None => commit_error(request, ErrorCode::InvalidRequest),
        };
    }
    let mut response = commit_error(request, ErrorCode::UnknownTopicOrPartition);
    let mut entries: Vec<Entry<'_>> = Vec::new();
    // The error codes of existing partitions, which an error of the whole commit overrides.
    let mut codes: Vec<&mut i16> = Vec::new();
    for (topic, results) in request.topics.iter().zip(&mut response.topics) {
        let known = if version >= 10 {
            step.image.topic_by_id(topic.topic_id.into())
        } else {
            step.image.topic(topic.name.as_str())
        };
        for (partition, result) in topic.partitions.iter().zip(&mut results.partitions) {
            match known {
                Some(known) if known.partition(partition.partition_index).is_some() => {
                    // Kafka counts UTF-16 code units, despite the name of the setting.
                    if metadata(partition).encode_utf16().count()
                        > step.settings.max_offset_metadata
                    {
                        result.error_code = ErrorCode::OffsetMetadataTooLarge.code();
                    } else {
                        result.error_code = ErrorCode::None.code();
                        entries.push((known, partition));
                    }
                    codes.push(&mut result.error_code);
                }
                None if version >= 10 => result.error_code = ErrorCode::UnknownTopicId.code(),
                _ => {}
            }
        }
    }
    if !codes.is_empty()
        && let Err(error) = fence(&group.membership, step, version, request, &entries)
            .and_then(|()| store(group, step, request.retention_time_ms, &|_| None, &entries))
    {
        codes.into_iter().for_each(|code| *code = error.code());
    }
    response
}

pub(super) fn metadata(partition: &OffsetCommitRequestPartition) -> &str {
    partition
        .committed_metadata
        .as_ref()
        .map_or("", KafkaString::as_str)
}

fn fence(
    membership: &Membership,
    step: &mut Step<'_>,
    version: i16,
    request: &OffsetCommitRequestData,
    entries: &[Entry<'_>],
) -> Result<(), ErrorCode> {
    let identity = Identity::new(&request.member_id, &request.group_instance_id);
    let epoch = request.generation_id_or_member_epoch;
    let is_transactional = step.effects.producer.is_some();
    let is_anonymous =
        epoch < 0 && request.member_id.is_empty() && request.group_instance_id.is_none();
    match membership {
        Membership::Share(_) => Err(ErrorCode::GroupIdNotFound),
        // Producers before KIP-447 name no member.
        _ if is_transactional && is_anonymous => Ok(()),
        _ if step.planted.has(Planted::STALE_MEMBER_COMMITS) => Ok(()),
        Membership::Absent if epoch < 0 => Ok(()),
        Membership::Absent if version >= 9 => Err(ErrorCode::GroupIdNotFound),
        Membership::Absent => Err(ErrorCode::IllegalGeneration),
        Membership::Classic(group) => group.accept_commit(step, identity, epoch),
        Membership::Consumer(group) => {
            let partitions = entries.iter().map(|(topic, partition)| {
                TopicIdPartition::new(topic.id(), partition.partition_index)
            });
            group.accept_commit(identity.member, epoch, version, partitions)
        }
    }
}

/// Stores all of `entries` or none. `mirrored` gives a link's data for the offsets of a topic.
pub(super) fn store(
    group: &mut Group,
    step: &mut Step<'_>,
    retention_ms: i64,
    mirrored: &dyn Fn(Uuid) -> Option<Mirrored>,
    entries: &[Entry<'_>],
) -> Result<(), ErrorCode> {
    /// The most that a batch adds to a record's key and value.
    const FRAMING_BYTES: usize = 16;
    let too_large = |_| ErrorCode::InvalidCommitOffsetSize;
    let now = step.now.wall.as_millis();
    let (mut batch_bytes, mut growth) = (0, 0);
    let mut writes = Vec::new();
    for (topic, partition) in entries {
        let (name, index) = (topic.name().as_str(), partition.partition_index);
        let (expire_timestamp, topic_id) = match retention_ms {
            -1 => (-1, topic.id()),
            _ => (now.saturating_add(retention_ms), Uuid::ZERO),
        };
        let offset = CommittedOffset {
            offset: partition.committed_offset,
            leader_epoch: partition.committed_leader_epoch,
            metadata: metadata(partition).into(),
            commit_timestamp: now,
            expire_timestamp,
            topic_id,
            mirrored: mirrored(topic.id()).map(Box::new),
        };
        let record = step
            .record(Key::Offset(name, index), &offset)
            .map_err(too_large)?;
        batch_bytes +=
            FRAMING_BYTES + record.key.len() + record.value.as_deref().map_or(0, <[u8]>::len);
        step.check_record_size(batch_bytes).map_err(too_large)?;
        growth += match group.offsets.get(name, index) {
            Some(old) => offset.bytes().saturating_sub(old.bytes()),
            None => offset.bytes() + step.group.len(),
        };
        writes.push((name, index, offset, record));
    }
    step.check_room(growth).map_err(too_large)?;
    if matches!(group.membership, Membership::Absent) && !writes.is_empty() {
        group.membership = Membership::Classic(Box::default());
    }
    for (name, index, offset, record) in writes {
        match step.effects.producer {
            Some(producer) => {
                group
                    .offsets
                    .insert_pending(producer.producer_id, name, index, offset)
            }
            None => group.offsets.insert(name, index, offset),
        }
        step.append([record]);
    }
    Ok(())
}

pub(crate) fn commit_error(
    request: &OffsetCommitRequestData,
    error: ErrorCode,
) -> OffsetCommitResponseData {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic
            .partitions
            .iter()
            .map(|partition| OffsetCommitResponsePartition {
                partition_index: partition.partition_index,
                error_code: error.code(),
                ..Default::default()
            });
        OffsetCommitResponseTopic {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    OffsetCommitResponseData {
        topics: topics.collect(),
        ..Default::default()
    }
}
