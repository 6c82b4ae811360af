//! The wire messages of the requests about share groups.

use std::collections::BTreeMap;

use crate::client::admin::{AdminResult, GroupDescription, MemberDescription, ShareOffset};
use crate::{
    client::{
        ApiError, group_requests,
        request::{check, wire},
    },
    ids::{NodeId, Offset, TopicPartition},
    protocol::{
        ErrorCode,
        messages::{
            AlterShareGroupOffsetsRequestData, AlterShareGroupOffsetsResponseData,
            DescribeShareGroupOffsetsRequestData, DescribeShareGroupOffsetsResponseData,
            ShareGroupDescribeResponseData,
            alter_share_group_offsets_request::{
                AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
            },
            describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup,
        },
    },
};

pub(super) fn group(
    coordinator: NodeId,
    response: &ShareGroupDescribeResponseData,
) -> Result<AdminResult, ApiError> {
    let group = response
        .groups
        .first()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(group.error_code, group.error_message.as_ref())?;
    let members = group.members.iter().map(|member| {
        let topics = member.assignment.topic_partitions.iter();
        MemberDescription {
            member_id: member.member_id.to_string(),
            instance_id: None,
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: topics
                .flat_map(|topic| group_requests::partitions(&topic.topic_name, &topic.partitions))
                .collect(),
        }
    });
    Ok(AdminResult::Group(GroupDescription {
        group_type: "share".to_owned(),
        state: group.group_state.to_string(),
        assignor: group.assignor_name.to_string(),
        coordinator,
        members: members.collect(),
    }))
}

pub(super) fn offsets_request(group: &str) -> DescribeShareGroupOffsetsRequestData {
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(wire(group))
        .with_topics(None);
    DescribeShareGroupOffsetsRequestData::default().with_groups(vec![group])
}

pub(super) fn offsets(
    response: &DescribeShareGroupOffsetsResponseData,
) -> Result<AdminResult, ApiError> {
    let group = response
        .groups
        .first()
        .ok_or(ErrorCode::UnknownServerError)?;
    check(group.error_code, group.error_message.as_ref())?;
    let mut offsets = BTreeMap::new();
    for topic in &group.topics {
        for it in &topic.partitions {
            check(it.error_code, it.error_message.as_ref())?;
            if it.start_offset >= 0 {
                let partition = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
                offsets.insert(
                    partition,
                    ShareOffset {
                        start_offset: it.start_offset,
                        lag: Some(it.lag).filter(|lag| *lag >= 0),
                    },
                );
            }
        }
    }
    Ok(AdminResult::ShareOffsets(offsets))
}

pub(super) fn alter_request(
    group: &str,
    offsets: &BTreeMap<TopicPartition, Offset>,
) -> AlterShareGroupOffsetsRequestData {
    let offsets: Vec<_> = offsets.iter().collect();
    let topics = offsets.chunk_by(|a, b| a.0.topic == b.0.topic).map(|run| {
        let partitions = run.iter().map(|(name, offset)| {
            AlterShareGroupOffsetsRequestPartition::default()
                .with_partition_index(name.partition)
                .with_start_offset(**offset)
        });
        AlterShareGroupOffsetsRequestTopic::default()
            .with_topic_name(wire(run[0].0.topic.as_str()))
            .with_partitions(partitions.collect())
    });
    AlterShareGroupOffsetsRequestData::default()
        .with_group_id(wire(group))
        .with_topics(topics.collect())
}

pub(super) fn altered(
    response: &AlterShareGroupOffsetsResponseData,
) -> Result<AdminResult, ApiError> {
    check(response.error_code, response.error_message.as_ref())?;
    let results = response.responses.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            let partition = TopicPartition::new(topic.topic_name.as_str(), it.partition_index);
            (
                partition,
                ErrorCode::from_code(it.error_code).unwrap_or(ErrorCode::UnknownServerError),
            )
        })
    });
    Ok(AdminResult::Committed(results.collect()))
}
