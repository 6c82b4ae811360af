//! ListGroups, DescribeGroups, ConsumerGroupDescribe, ShareGroupDescribe and DeleteGroups.

use std::collections::BTreeSet;

use super::{
    Effects, GroupShard,
    classic::ClassicGroup,
    membership::Membership,
    responses::{Rejection, ResponseBudget, code_of, text},
    settings::Settings,
};
use crate::{
    controller::image::MetadataImage,
    coordinator::shard::{ReplyToken, ShardContext},
    protocol::{
        ErrorCode, KafkaString,
        consumer::PROTOCOL_TYPE,
        messages::{
            ConsumerGroupDescribeRequestData, ConsumerGroupDescribeResponseData,
            DeleteGroupsRequestData, DeleteGroupsResponseData, DescribeGroupsRequestData,
            DescribeGroupsResponseData, ListGroupsRequestData, ListGroupsResponseData,
            ShareGroupDescribeRequestData, ShareGroupDescribeResponseData,
            consumer_group_describe_response::DescribedGroup as DescribedConsumerGroup,
            delete_groups_response::DeletableGroupResult,
            describe_groups_response::{DescribedGroup, DescribedGroupMember},
            list_groups_response::ListedGroup,
            share_group_describe_response::DescribedGroup as DescribedShareGroup,
        },
        private::{Carrier, linking::GroupsOfLink},
    },
};

/// READ, DELETE, DESCRIBE, DESCRIBE_CONFIGS and ALTER_CONFIGS: without ACLs, all are allowed.
const GROUP_OPERATIONS: i32 = 1 << 3 | 1 << 6 | 1 << 8 | 1 << 10 | 1 << 11;

/// A cluster link attaches its id, and gets only the groups whose offsets it has stored.
pub(super) fn list(
    shard: &GroupShard,
    image: &MetadataImage,
    request: &ListGroupsRequestData,
) -> ListGroupsResponseData {
    let of_link: Option<GroupsOfLink> = request.payload();
    let mut response = ListGroupsResponseData::default().with_optional_payload(of_link.as_ref());
    let link = of_link.map(|GroupsOfLink(id)| id);
    if shard.groups.is_empty() {
        return response;
    }
    let (state_matches, type_matches) = (
        filter(&request.states_filter),
        filter(&request.types_filter),
    );
    for (id, group) in shard.groups.iter() {
        if link.is_some_and(|link| !group.offsets.follow(image, link)) {
            continue;
        }
        let (group_type, state, protocol_type) = match &group.membership {
            Membership::Classic(group) => (
                "classic",
                group.state_name(),
                &*group.metadata().protocol_type,
            ),
            Membership::Consumer(group) => ("consumer", group.state_name(), PROTOCOL_TYPE),
            Membership::Share(group) => ("share", group.state_name(), "share"),
            Membership::Absent => unreachable!("absent groups are not kept"),
        };
        if state_matches(state) && type_matches(group_type) {
            response.groups.push(ListedGroup {
                group_id: text(id),
                protocol_type: text(protocol_type),
                group_state: KafkaString::from_static(state),
                group_type: KafkaString::from_static(group_type),
                ..Default::default()
            });
        }
    }
    response
}

/// Matches any of `names` without regard to case, or everything if there are none.
fn filter(names: &[KafkaString]) -> impl Fn(&str) -> bool {
    let names: BTreeSet<String> = names
        .iter()
        .map(|name| name.as_str().trim().to_ascii_lowercase())
        .collect();
    move |name| names.is_empty() || names.contains(&name.to_ascii_lowercase())
}

fn find<'shard>(
    shard: &'shard GroupShard,
    id: &str,
    budget: &mut ResponseBudget,
) -> Result<&'shard Membership, Rejection> {
    let group = shard
        .groups
        .get(id)
        .ok_or_else(|| Rejection::not_found(id))?;
    budget.spend(group.bytes(id))?;
    Ok(&group.membership)
}

pub(super) fn describe_classic(
    shard: &GroupShard,
    version: i16,
    request: &DescribeGroupsRequestData,
) -> DescribeGroupsResponseData {
    let mut budget = ResponseBudget::new(shard.bytes);
    let groups = request.groups.iter().map(|id| {
        let found = find(shard, id.as_str(), &mut budget).and_then(|group| match group {
            Membership::Classic(group) => Ok(classic_description(group)),
            _ => Err(Rejection::wrong_type(id.as_str(), "classic")),
        });
        let mut described = found.unwrap_or_else(|rejection| {
            // Before v6, only the state says that there is no such group.
            let silent = version < 6 && rejection.code == ErrorCode::GroupIdNotFound;
            DescribedGroup {
                error_code: if silent { 0 } else { rejection.code.code() },
                error_message: (version >= 6).then_some(rejection.message),
                group_state: KafkaString::from_static("Dead"),
                ..Default::default()
            }
        });
        described.group_id = id.clone();
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        described
    });
    DescribeGroupsResponseData {
        groups: groups.collect(),
        ..Default::default()
    }
}

fn classic_description(group: &ClassicGroup) -> DescribedGroup {
    let metadata = group.metadata();
    let protocol = metadata.protocol.as_deref().filter(|_| group.is_stable());
    let members = metadata.members.iter().map(|(id, member)| {
        let mut described = DescribedGroupMember {
            member_id: text(id),
            group_instance_id: member.instance_id.as_deref().map(text),
            client_id: text(&member.client_id),
            client_host: text(&member.client_host),
            member_assignment: member.assignment.clone(),
            ..Default::default()
        };
        if group.is_stable() {
            described.member_metadata = member.protocols.metadata(protocol);
        }
        described
    });
    DescribedGroup {
        group_state: KafkaString::from_static(group.state_name()),
        protocol_type: text(&metadata.protocol_type),
        protocol_data: text(protocol.unwrap_or_default()),
        members: members.collect(),
        ..Default::default()
    }
}

pub(super) fn describe_consumer(
    shard: &GroupShard,
    image: &MetadataImage,
    request: &ConsumerGroupDescribeRequestData,
) -> Result<ConsumerGroupDescribeResponseData, ErrorCode> {
    shard.settings.require_consumer_protocol(image)?;
    let mut budget = ResponseBudget::new(shard.bytes);
    let groups = request.group_ids.iter().map(|id| {
        if id.is_empty() {
            return DescribedConsumerGroup {
                error_code: ErrorCode::InvalidGroupId.code(),
                ..Default::default()
            };
        }
        let found = find(shard, id.as_str(), &mut budget).and_then(|group| match group {
            Membership::Consumer(group) => Ok(group.describe(image, &shard.settings)),
            _ => Err(Rejection::wrong_type(id.as_str(), "consumer")),
        });
        let mut described = found.unwrap_or_else(|rejection| DescribedConsumerGroup {
            error_code: rejection.code.code(),
            error_message: Some(rejection.message),
            ..Default::default()
        });
        described.group_id = id.clone();
        if request.include_authorized_operations && described.error_code == 0 {
            described.authorized_operations = GROUP_OPERATIONS;
        }
        described
    });
    Ok(ConsumerGroupDescribeResponseData {
        groups: groups.collect(),
        ..Default::default()
    })
}

pub(super) fn describe_share(
    shard: &GroupShard,
    image: &MetadataImage,
    request: &ShareGroupDescribeRequestData,
) -> Result<ShareGroupDescribeResponseData, ErrorCode> {
    Settings::require_share_groups(image)?;
    let mut budget = ResponseBudget::new(shard.bytes);
    let groups = request.group_ids.iter().map(|id| {
        let found = find(shard, id.as_str(), &mut budget).and_then(|group| match group {
            Membership::Share(group) => Ok(group.describe(image)),
            _ => Err(Rejection::wrong_type(id.as_str(), "share")),
        });
        let failed = DescribedShareGroup::default();
        let described = match found {
            _ if id.is_empty() => failed.with_error_code(ErrorCode::InvalidGroupId.code()),
            Err(rejection) => failed
                .with_error_code(rejection.code.code())
                .with_error_message(Some(rejection.message)),
            Ok(described) if request.include_authorized_operations => {
                described.with_authorized_operations(GROUP_OPERATIONS)
            }
            Ok(described) => described,
        };
        described.with_group_id(id.clone())
    });
    Ok(ShareGroupDescribeResponseData::default().with_groups(groups.collect()))
}

pub(super) fn delete(
    shard: &mut GroupShard,
    context: &ShardContext<'_>,
    effects: &mut Effects,
    token: ReplyToken,
    request: &DeleteGroupsRequestData,
) -> DeleteGroupsResponseData {
    let room = shard.pending.check_room();
    let mut seen = BTreeSet::new();
    let distinct = request
        .groups_names
        .iter()
        .filter(|id| seen.insert(id.as_str()));
    let results = distinct.map(|id| {
        let result = shard.update(context, effects, id.as_str(), |group, step| {
            if let Membership::Share(share) = &mut group.membership {
                room?;
                Settings::require_share_groups(step.image)?;
                if share.delete_state(step, token)? {
                    // The group is deleted after its state.
                    return Ok(());
                }
            }
            match &group.membership {
                Membership::Absent => Err(ErrorCode::GroupIdNotFound),
                membership if !membership.is_empty() => Err(ErrorCode::NonEmptyGroup),
                _ => {
                    group.delete(step);
                    Ok(())
                }
            }
        });
        DeletableGroupResult {
            group_id: id.clone(),
            error_code: code_of(&result),
            ..Default::default()
        }
    });
    DeleteGroupsResponseData {
        results: results.collect(),
        ..Default::default()
    }
}
