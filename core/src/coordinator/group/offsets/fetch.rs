//! OffsetFetch: returns the committed offsets of groups.

use std::borrow::Cow;

use super::Offsets;
use crate::{
    controller::image::MetadataImage,
    coordinator::group::{
        GroupShard,
        membership::Membership,
        records::CommittedOffset,
        responses::{ResponseBudget, text},
    },
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            OffsetFetchRequestData, OffsetFetchResponseData,
            offset_fetch_request::{
                OffsetFetchRequestGroup as RequestGroup, OffsetFetchRequestTopics as RequestTopic,
            },
            offset_fetch_response::{
                OffsetFetchResponseGroup as ResponseGroup,
                OffsetFetchResponsePartitions as ResponsePartition,
                OffsetFetchResponseTopics as ResponseTopic,
            },
        },
    },
};

pub(crate) fn fetch(
    shard: &GroupShard,
    image: &MetadataImage,
    version: i16,
    request: &OffsetFetchRequestData,
) -> OffsetFetchResponseData {
    let mut budget = ResponseBudget::new(shard.bytes);
    let none = Offsets::default();
    let require_stable = request.require_stable;
    respond(request, version, |request| {
        let group = shard.groups.get(request.group_id.as_str());
        if let Some(Membership::Consumer(group)) = group.map(|group| &group.membership) {
            group.accept_fetch(
                request.member_id.as_ref().map(KafkaString::as_str),
                request.member_epoch,
            )?;
        }
        let offsets = group.map_or(&none, |group| &group.offsets);
        let mut topics = if let Some(topics) = &request.topics {
            topics
                .iter()
                .map(|topic| one_topic(offsets, image, version, topic, &mut budget))
                .collect::<Result<_, _>>()?
        } else {
            budget.spend(offsets.bytes())?;
            all_topics(offsets, image)
        };
        if require_stable {
            topics
                .iter_mut()
                .for_each(|topic| hide_unstable(offsets, image, topic));
        }
        Ok(topics)
    })
}

fn hide_unstable(offsets: &Offsets, image: &MetadataImage, topic: &mut ResponseTopic) {
    let by_id = image.topic_by_id(topic.topic_id.into());
    let name = by_id.map_or(topic.name.as_str(), |known| known.name().as_str());
    for partition in &mut topic.partitions {
        if offsets.is_pending(name, partition.partition_index) {
            *partition = no_offset(partition.partition_index, ErrorCode::UnstableOffsetCommit);
        }
    }
}

fn no_offset(partition_index: i32, error: ErrorCode) -> ResponsePartition {
    ResponsePartition {
        partition_index,
        committed_offset: -1,
        committed_leader_epoch: -1,
        metadata: Some(KafkaString::default()),
        error_code: error.code(),
        ..Default::default()
    }
}

pub(crate) fn fetch_error(
    request: &OffsetFetchRequestData,
    version: i16,
    error: ErrorCode,
) -> OffsetFetchResponseData {
    respond(request, version, |_| Err(error))
}

fn respond(
    request: &OffsetFetchRequestData,
    version: i16,
    mut lookup: impl FnMut(&RequestGroup) -> Result<Vec<ResponseTopic>, ErrorCode>,
) -> OffsetFetchResponseData {
    let mut response = OffsetFetchResponseData::default();
    for group in requested_groups(request, version).iter() {
        let (error, topics) = match lookup(group) {
            Ok(topics) => (ErrorCode::None, topics),
            // v1 has no group error. Without one on each partition, clients would reset their offsets.
            Err(error) if version < 2 => {
                let topics = group.topics.iter().flatten();
                (
                    ErrorCode::None,
                    topics.map(|topic| without_offsets(topic, error)).collect(),
                )
            }
            Err(error) => (error, Vec::new()),
        };
        response.groups.push(ResponseGroup {
            group_id: group.group_id.clone(),
            error_code: error.code(),
            topics,
            ..Default::default()
        });
    }
    response
}

/// Returns the request in the batched form of v8.
fn requested_groups(request: &OffsetFetchRequestData, version: i16) -> Cow<'_, [RequestGroup]> {
    if version >= 8 {
        return Cow::Borrowed(&request.groups);
    }
    let topics = request.topics.iter().flatten().map(|topic| RequestTopic {
        name: topic.name.clone(),
        partition_indexes: topic.partition_indexes.clone(),
        ..Default::default()
    });
    Cow::Owned(vec![RequestGroup {
        group_id: request.group_id.clone(),
        topics: request.topics.is_some().then(|| topics.collect()),
        ..Default::default()
    }])
}

fn one_topic(
    offsets: &Offsets,
    image: &MetadataImage,
    version: i16,
    topic: &RequestTopic,
    budget: &mut ResponseBudget,
) -> Result<ResponseTopic, ErrorCode> {
    let name = if version < 10 {
        topic.name.as_str()
    } else if let Some(known) = image.topic_by_id(topic.topic_id.into()) {
        known.name().as_str()
    } else {
        return Ok(without_offsets(topic, ErrorCode::UnknownTopicId));
    };
    let mut response = without_offsets(topic, ErrorCode::None);
    for partition in &mut response.partitions {
        if let Some(offset) = offsets.get(name, partition.partition_index)
            && !offset.is_orphaned(image, name)
        {
            budget.spend(offset.metadata.len())?;
            *partition = committed(partition.partition_index, offset);
        }
    }
    Ok(response)
}

fn all_topics(offsets: &Offsets, image: &MetadataImage) -> Vec<ResponseTopic> {
    let topics = offsets.topics.iter().filter_map(|(name, partitions)| {
        let live = partitions
            .iter()
            .filter(|(_, offset)| !offset.is_orphaned(image, name));
        Some(ResponseTopic {
            name: text(name),
            topic_id: image.topic(name)?.id().into(),
            partitions: live
                .map(|(index, offset)| committed(*index, offset))
                .collect(),
            ..Default::default()
        })
    });
    topics
        .filter(|topic| !topic.partitions.is_empty())
        .collect()
}

fn committed(partition_index: i32, offset: &CommittedOffset) -> ResponsePartition {
    ResponsePartition {
        partition_index,
        committed_offset: offset.offset,
        committed_leader_epoch: offset.leader_epoch,
        metadata: Some(text(&offset.metadata)),
        ..Default::default()
    }
}

fn without_offsets(topic: &RequestTopic, error: ErrorCode) -> ResponseTopic {
    let partitions = topic
        .partition_indexes
        .iter()
        .map(|index| no_offset(*index, error));
    ResponseTopic {
        name: topic.name.clone(),
        topic_id: topic.topic_id,
        partitions: partitions.collect(),
        ..Default::default()
    }
}
