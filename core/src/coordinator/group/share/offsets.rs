//! DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.
//!
//! Each builds the response of a success, and starts the jobs whose outcomes complete it. They check the ACLs of topics
//! themselves, since a request need not name its topics.

use std::collections::{BTreeMap, BTreeSet};

use super::{Purpose, ShareGroup, StateJob};
use crate::{
    acl::{Operation, Resource},
    controller::image::MetadataImage,
    coordinator::{
        group::{
            Effects, GroupShard,
            membership::Membership,
            responses::{Rejection, ResponseBudget, text},
            settings::Settings,
            step::Step,
        },
        shard::Caller,
    },
    ids::{TopicIdPartition, Uuid},
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            AlterShareGroupOffsetsRequestData, AlterShareGroupOffsetsResponseData,
            DeleteShareGroupOffsetsRequestData, DeleteShareGroupOffsetsResponseData,
            DescribeShareGroupOffsetsRequestData, DescribeShareGroupOffsetsResponseData,
            alter_share_group_offsets_response::{
                AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
            },
            delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic,
            describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as RequestGroup,
            describe_share_group_offsets_response::{
                DescribeShareGroupOffsetsResponseGroup as ResponseGroup,
                DescribeShareGroupOffsetsResponsePartition as ResponsePartition,
                DescribeShareGroupOffsetsResponseTopic as ResponseTopic,
            },
        },
    },
    share::{RESET, StateOp, UNSET},
};

pub(super) const NO_LAG: i64 = -1;

pub(super) fn message_of(error: ErrorCode) -> Option<KafkaString> {
    (error != ErrorCode::None).then(|| KafkaString::from_static(error.name()))
}

/// Returns the id of a topic that the caller may use.
fn resolve(
    image: &MetadataImage,
    caller: &Caller<'_>,
    operation: Operation,
    name: &str,
) -> Result<Uuid, ErrorCode> {
    if caller
        .subject
        .is_some_and(|subject| !subject.may(image.acls(), operation, Resource::Topic, name))
    {
        return Err(ErrorCode::TopicAuthorizationFailed);
    }
    image
        .topic(name)
        .map(|topic| topic.id())
        .ok_or(ErrorCode::UnknownTopicOrPartition)
}

pub(in crate::coordinator::group) fn describe(
    shard: &GroupShard,
    image: &MetadataImage,
    caller: &Caller<'_>,
    request: &DescribeShareGroupOffsetsRequestData,
    effects: &mut Effects,
) -> Result<DescribeShareGroupOffsetsResponseData, ErrorCode> {
    Settings::require_share_groups(image)?;
    shard.pending.check_room()?;
    let mut budget = ResponseBudget::new(shard.bytes);
    let groups = request.groups.iter().enumerate().map(|(at, request)| {
        let mut response = ResponseGroup::default().with_group_id(request.group_id.clone());
        let group = match shard
            .groups
            .get(request.group_id.as_str())
            .map(|group| &group.membership)
        {
            Some(Membership::Share(group)) => Some(&**group),
            _ => None,
        };
        if let Err(rejection) = budget.spend(group.map_or(0, ShareGroup::bytes)) {
            return response
                .with_error_code(rejection.code.code())
                .with_error_message(Some(rejection.message));
        }
        response.topics = described_topics(image, caller, group, request);
        let named = response.topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|it| TopicIdPartition::new(Uuid::from(topic.topic_id), it.partition_index))
        });
        let stored: BTreeSet<_> = named
            .filter(|partition| group.is_some_and(|group| group.jobs.is_initialized(*partition)))
            .collect();
        if !stored.is_empty() {
            effects.tasks.push(StateJob {
                group: request.group_id.as_str().into(),
                ops: stored
                    .into_iter()
                    .map(|partition| (partition, StateOp::Summarize))
                    .collect(),
                purpose: Purpose::Summarize(at),
                token: Some(caller.token),
            });
        }
        response
    });
    Ok(DescribeShareGroupOffsetsResponseData::default().with_groups(groups.collect()))
}

/// Lists the requested partitions without their offsets.
fn described_topics(
    image: &MetadataImage,
    caller: &Caller<'_>,
    group: Option<&ShareGroup>,
    request: &RequestGroup,
) -> Vec<ResponseTopic> {
    let describe = |name: &str, indexes: &[i32]| {
        let id = resolve(image, caller, Operation::Describe, name);
        let error = id
            .err()
            .filter(|error| *error == ErrorCode::TopicAuthorizationFailed)
            .unwrap_or(ErrorCode::None);
        let partitions = indexes.iter().map(|index| ResponsePartition {
            partition_index: *index,
            start_offset: UNSET,
            lag: NO_LAG,
            error_code: error.code(),
            error_message: message_of(error),
            ..Default::default()
        });
        ResponseTopic {
            topic_name: text(name),
            topic_id: id.unwrap_or(Uuid::ZERO).into(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    };
    if let Some(topics) = &request.topics {
        return topics
            .iter()
            .map(|topic| describe(topic.topic_name.as_str(), &topic.partitions))
            .collect();
    }
    let stored = group.into_iter().flat_map(|group| {
        group.jobs.topic_ids().filter_map(|id| {
            let name = image.topic_by_id(id)?.name().as_str();
            let indexes: Vec<i32> = group
                .jobs
                .initialized(id)
                .map(|key| key.partition)
                .collect();
            let is_shown =
                !indexes.is_empty() && resolve(image, caller, Operation::Describe, name).is_ok();
            is_shown.then(|| describe(name, &indexes))
        })
    });
    stored.collect()
}

pub(in crate::coordinator::group) fn alter(
    membership: &mut Membership,
    step: &mut Step<'_>,
    caller: &Caller<'_>,
    request: &AlterShareGroupOffsetsRequestData,
) -> AlterShareGroupOffsetsResponseData {
    let mut starts = BTreeMap::new();
    let topics = request.topics.iter().map(|topic| {
        let id = resolve(
            step.image,
            caller,
            Operation::Read,
            topic.topic_name.as_str(),
        );
        let partitions = topic.partitions.iter().map(|it| {
            let error = match id {
                Err(error) => error,
                Ok(id)
                    if step
                        .image
                        .topic_by_id(id)
                        .and_then(|topic| topic.partition(it.partition_index))
                        .is_none() =>
                {
                    ErrorCode::UnknownTopicOrPartition
                }
                Ok(id) => {
                    starts.insert(
                        TopicIdPartition::new(id, it.partition_index),
                        if it.start_offset < 0 {
                            RESET
                        } else {
                            it.start_offset
                        },
                    );
                    ErrorCode::None
                }
            };
            AlterShareGroupOffsetsResponsePartition {
                partition_index: it.partition_index,
                error_code: error.code(),
                error_message: message_of(error),
                ..Default::default()
            }
        });
        AlterShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name.clone(),
            topic_id: id.unwrap_or(Uuid::ZERO).into(),
            partitions: partitions.collect(),
            ..Default::default()
        }
    });
    let responses = topics.collect();
    let response = AlterShareGroupOffsetsResponseData::default();
    let result = Settings::require_share_groups(step.image).and_then(|()| {
        membership.with_share_group(step, true, |group, step| {
            group.alter_offsets(step, starts, caller.token)
        })
    });
    match result {
        Ok(()) => response.with_responses(responses),
        Err(Rejection { code, message }) => response
            .with_error_code(code.code())
            .with_error_message(Some(message)),
    }
}

pub(in crate::coordinator::group) fn delete(
    membership: &mut Membership,
    step: &mut Step<'_>,
    caller: &Caller<'_>,
    request: &DeleteShareGroupOffsetsRequestData,
) -> DeleteShareGroupOffsetsResponseData {
    let delete = |group: &mut ShareGroup, step: &mut Step<'_>| {
        group.check_idle(step)?;
        let mut ids = BTreeSet::new();
        let topics = request.topics.iter().map(|topic| {
            let id = resolve(
                step.image,
                caller,
                Operation::Read,
                topic.topic_name.as_str(),
            );
            let id = id.and_then(|id| {
                group
                    .jobs
                    .has_topic(id)
                    .then_some(id)
                    .ok_or(ErrorCode::UnknownTopicOrPartition)
            });
            ids.extend(id);
            let error = id.err().unwrap_or(ErrorCode::None);
            DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                topic_id: id.unwrap_or(Uuid::ZERO).into(),
                error_code: error.code(),
                error_message: message_of(error),
                ..Default::default()
            }
        });
        let responses = topics.collect();
        group.delete_offsets(step, &ids, caller.token);
        Ok(responses)
    };
    let response = DeleteShareGroupOffsetsResponseData::default();
    match Settings::require_share_groups(step.image)
        .and_then(|()| membership.with_share_group(step, false, delete))
    {
        Ok(responses) => response.with_responses(responses),
        Err(Rejection { code, message }) => response
            .with_error_code(code.code())
            .with_error_message(Some(message)),
    }
}
