//! The admin APIs of share groups.

use seedlog_core::protocol::messages::{
    self as m,
    alter_share_group_offsets_request::{
        AlterShareGroupOffsetsRequestPartition as AlterPartition,
        AlterShareGroupOffsetsRequestTopic as AlterTopic,
    },
    delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as DeleteTopic,
    describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup as OffsetsOfGroup,
};

use crate::{
    group::offsets_partition,
    share::{GROUP, SharePlan},
    workload::{
        Target,
        audit::{
            brokers::Brokers,
            script::{Step, check, only, require, succeeded},
            text,
        },
    },
};

const NO_OFFSET: i64 = -1;

/// The error code, the start offset and the lag of a partition.
type Position = (i16, i64, i64);

pub(super) async fn positions(
    brokers: &mut Brokers,
    plan: &SharePlan,
    group: &str,
) -> Step<Vec<Option<Position>>> {
    let groups = vec![message!(OffsetsOfGroup {
        group_id: text(group),
        topics: None
    })];
    let request = message!(m::DescribeShareGroupOffsetsRequestData { groups });
    let response = brokers
        .call(&plan.offsets, 1, &request, |response| {
            response.groups[0].error_code
        })
        .await?;
    let group = only(response.groups)?;
    succeeded(group.error_code)?;
    let position = |target: &Target| {
        let topics = group
            .topics
            .iter()
            .filter(|topic| topic.topic_name.as_str() == target.topic);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let found = partitions.find(|found| found.partition_index == target.partition)?;
        Some((found.error_code, found.start_offset, found.lag))
    };
    Ok(plan.data.iter().map(position).collect())
}

pub(super) async fn require_no_lag(brokers: &mut Brokers, plan: &SharePlan) -> Step {
    let positions = positions(brokers, plan, GROUP).await?;
    let is_done = positions
        .iter()
        .all(|position| matches!(position, Some((0, _, 0))));
    require(
        is_done,
        &format!("the errors, start offsets and lags are {positions:?}"),
    )?;
    let request = message!(m::ShareGroupDescribeRequestData {
        group_ids: vec![text(GROUP)]
    });
    let response = brokers
        .call(&plan.offsets, 1, &request, |response| {
            response.groups[0].error_code
        })
        .await?;
    let members = only(response.groups)?.members.len();
    require(members == 1, &format!("the group has {members} members"))
}

/// Creates a group by setting its start offset, and deletes the offset and the group. A deposed coordinator may give a stale
/// result, so only a healthy cluster must get through.
pub(super) async fn create_and_delete_group(brokers: &mut Brokers, plan: &SharePlan) -> Step {
    let mut names =
        std::iter::repeat_with(|| format!("temporary-{}", brokers.stream.below(u64::MAX)));
    let group = &names
        .find(|name| offsets_partition(name) == offsets_partition(GROUP))
        .expect("the names never end");
    // Only the brokers' own late requests may reach a later group of this name, so it is given up if one of ours can.
    brokers.has_lost_request = false;
    let mut offsets = vec![NO_OFFSET];
    loop {
        set_start_offset(brokers, plan, group, &mut offsets).await?;
        let is_last = brokers.has_lost_request || brokers.stream.one_in(4);
        if is_last || brokers.stream.one_in(2) {
            delete(brokers, plan, group).await?;
        }
        if is_last || brokers.has_lost_request {
            break;
        }
    }
    brokers.count("share-admin");
    Ok(())
}

/// `offsets` are those that the group has had.
async fn set_start_offset(
    brokers: &mut Brokers,
    plan: &SharePlan,
    group: &str,
    offsets: &mut Vec<i64>,
) -> Step {
    let (target, start_offset) = (&plan.data[0], brokers.stream.below(1_000).cast_signed());
    offsets.push(start_offset);
    let partitions = vec![message!(AlterPartition {
        partition_index: target.partition,
        start_offset
    })];
    let topics = vec![message!(AlterTopic {
        topic_name: text(&target.topic),
        partitions
    })];
    let request = message!(m::AlterShareGroupOffsetsRequestData {
        group_id: text(group),
        topics
    });
    succeeded(
        brokers
            .code(&plan.offsets, 0, &request, |response| response.error_code)
            .await?,
    )?;

    let found = positions(brokers, plan, group).await?[0].filter(|(code, ..)| *code == 0);
    let seen = found.map_or(NO_OFFSET, |(_, start, _)| start);
    check(
        offsets.contains(&seen),
        "a group has no start offset but one that was set",
        (seen, start_offset),
    )?;
    require(seen == start_offset, "the start offset is not visible")
}

async fn delete(brokers: &mut Brokers, plan: &SharePlan, group: &str) -> Step {
    let target = &plan.data[0];
    if brokers.stream.one_in(2) {
        let topics = vec![message!(DeleteTopic {
            topic_name: text(&target.topic)
        })];
        let request = message!(m::DeleteShareGroupOffsetsRequestData {
            group_id: text(group),
            topics
        });
        succeeded(
            brokers
                .code(&plan.offsets, 0, &request, |response| response.error_code)
                .await?,
        )?;
        require(
            positions(brokers, plan, group).await?[0].is_none(),
            "the start offset is still visible",
        )?;
    }
    let request = message!(m::DeleteGroupsRequestData {
        groups_names: vec![text(group)]
    });
    succeeded(
        brokers
            .code(&plan.offsets, 2, &request, |response| {
                response.results[0].error_code
            })
            .await?,
    )
}
