//! `seedlog group describe`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use seedlog_core::{
    client::{GroupDescription, MemberDescription, OffsetSpec},
    ids::TopicPartition,
};
use serde_json::Value;

use super::{Names, queries::Queries, report, share};
use crate::{
    bootstrap::{Bootstrap, CommandError},
    json,
    output::{cell, print, print_table},
};

/// Options of `seedlog group describe`.
#[derive(Debug, clap::Args)]
#[command(mut_arg("names", |names| names.help("The groups [default: all]")))]
pub struct DescribeArgs {
    #[command(flatten)]
    names: Names,
    /// Show members and their assignments instead of offsets
    #[arg(long)]
    members: bool,
    /// Print JSON, with both offsets and members
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(super) async fn run(args: &DescribeArgs) -> Result<bool, CommandError> {
    let mut queries = Queries::new(&args.bootstrap)?;
    let mut groups = args.names.groups();
    if groups.is_empty() {
        groups.extend(queries.groups().await?.into_keys());
    }
    let mut succeeded = true;
    if args.json {
        let mut documents = Vec::new();
        for group in &groups {
            match document(&mut queries, group).await {
                Ok(document) => documents.push(document),
                Err(error) => succeeded &= report(group, error)?,
            }
        }
        json::print(documents)?;
        return Ok(succeeded);
    }
    for (index, group) in groups.iter().enumerate() {
        if index > 0 {
            print("")?;
        }
        if let Err(error) = describe(&mut queries, group, args.members).await {
            succeeded &= report(group, error)?;
        }
    }
    Ok(succeeded)
}

async fn document(queries: &mut Queries<'_>, group: &str) -> Result<Value, CommandError> {
    let description = queries.describe(group).await?;
    let offsets = if description.group_type == share::GROUP_TYPE {
        share::document(&queries.share_offsets(group).await?, &description.members)
    } else {
        offsets_document(queries, group, &description.members).await?
    };
    Ok(serde_json::json!({
        "group": group,
        "type": description.group_type,
        "state": description.state,
        "assignor": description.assignor,
        "coordinator": description.coordinator.0,
        "members": description.members.iter().map(json::member).collect::<Value>(),
        "offsets": offsets,
    }))
}

async fn offsets_document(
    queries: &mut Queries<'_>,
    group: &str,
    members: &[MemberDescription],
) -> Result<Value, CommandError> {
    let committed = queries.committed(group).await?;
    let assigned = members.iter().flat_map(|member| &member.partitions);
    let partitions: BTreeSet<TopicPartition> = committed.keys().chain(assigned).cloned().collect();
    let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await?;
    let offsets = partitions.iter().map(|partition| {
        let (offset, end) = (committed.get(partition), ends.get(partition));
        serde_json::json!({
            "topic": partition.topic.as_str(),
            "partition": partition.partition,
            "committed_offset": offset,
            "log_end_offset": end,
            "lag": end.zip(offset).map(|(end, offset)| end.saturating_sub(*offset)),
        })
    });
    Ok(offsets.collect())
}

async fn describe(
    queries: &mut Queries<'_>,
    group: &str,
    shows_members: bool,
) -> Result<(), CommandError> {
    let GroupDescription {
        group_type,
        state,
        assignor,
        coordinator,
        members,
        ..
    } = queries.describe(group).await?;
    let assignor = if assignor.is_empty() { "-" } else { &assignor };
    print(format_args!(
        "Group: {group}  Type: {group_type}  State: {state}  Assignor: {assignor}  Members: {}  Coordinator: {coordinator}",
        members.len()
    ))?;
    if shows_members {
        return Ok(print_members(members)?);
    }
    if group_type == share::GROUP_TYPE {
        return Ok(share::print(
            &queries.share_offsets(group).await?,
            &members,
        )?);
    }
    print_offsets(queries, group, &members).await
}

async fn print_offsets(
    queries: &mut Queries<'_>,
    group: &str,
    members: &[MemberDescription],
) -> Result<(), CommandError> {
    let committed = queries.committed(group).await?;
    let owners: BTreeMap<&TopicPartition, &MemberDescription> = members
        .iter()
        .flat_map(|member| {
            member
                .partitions
                .iter()
                .map(move |partition| (partition, member))
        })
        .collect();
    let partitions: BTreeSet<TopicPartition> = committed
        .keys()
        .chain(owners.keys().copied())
        .cloned()
        .collect();
    // The offsets are worth showing even if a leader does not respond.
    let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await;
    let rows = partitions.iter().map(|partition| {
        let (offset, owner) = (committed.get(partition), owners.get(partition));
        let end = ends.as_ref().ok().and_then(|ends| ends.get(partition));
        [
            partition.topic.to_string(),
            partition.partition.to_string(),
            cell(offset),
            cell(end),
            cell(
                end.zip(offset)
                    .map(|(end, offset)| end.saturating_sub(*offset)),
            ),
            cell(owner.map(|member| &member.member_id)),
            cell(owner.map(|member| &member.host)),
            cell(owner.map(|member| &member.client_id)),
        ]
    });
    print_table(
        [
            "TOPIC",
            "PARTITION",
            "CURRENT-OFFSET",
            "LOG-END-OFFSET",
            "LAG",
            "CONSUMER-ID",
            "HOST",
            "CLIENT-ID",
        ],
        rows,
    )?;
    ends.map(drop).map_err(|_| {
        CommandError::Message(
            "cannot fetch the log end offsets; see `seedlog cluster status`".into(),
        )
    })
}

fn print_members(members: Vec<MemberDescription>) -> io::Result<()> {
    let rows = members.into_iter().map(|member| {
        let partitions: Vec<String> = member.partitions.iter().map(ToString::to_string).collect();
        [
            member.member_id,
            cell(member.instance_id),
            member.host,
            member.client_id,
            partitions.join(","),
        ]
    });
    print_table(
        [
            "CONSUMER-ID",
            "GROUP-INSTANCE-ID",
            "HOST",
            "CLIENT-ID",
            "ASSIGNMENT",
        ],
        rows,
    )
}
