//! `seedlog group describe`.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use seedlog_core::{
    client::{GroupDescription, MemberDescription, OffsetSpec},
    ids::{Offset, TopicPartition},
};
use serde_json::Value;

use super::{
    Names,
    positions::Ages,
    queries::{Offsets, Queries},
    report,
    share::{self, ShareOffsets},
};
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

struct Group {
    description: GroupDescription,
    committed: Offsets,
    /// Those of a share group.
    shared: Option<ShareOffsets>,
}

/// What the leaders say about the partitions of all groups.
#[derive(Default)]
struct Logs {
    starts: Offsets,
    ends: Offsets,
    ages: Ages,
}

/// One partition of a group. `None` is unknown.
struct Position {
    committed: Option<Offset>,
    end: Option<Offset>,
    lag: Option<i64>,
    lag_seconds: Option<i64>,
    lost: Option<i64>,
}

pub(super) async fn run(args: &DescribeArgs) -> Result<bool, CommandError> {
    let mut queries = Queries::new(&args.bootstrap)?;
    let mut names = Vec::from_iter(args.names.groups());
    if names.is_empty() {
        names.extend(queries.groups().await?.into_keys());
    }
    let needs_offsets = args.json || !args.members;

    let (mut groups, mut succeeded) = (Vec::new(), true);
    for (name, group) in names
        .iter()
        .zip(fetch(&mut queries, &names, needs_offsets).await?)
    {
        match group {
            Ok(group) => groups.push((name, group)),
            Err(error) => succeeded &= report(name, error)?,
        }
    }
    let with_offsets = groups
        .iter()
        .map(|(_, it)| it)
        .filter(|it| needs_offsets && it.shared.is_none());
    // The offsets are worth showing even if a leader does not respond.
    let logs = Logs::fetch(&mut queries, with_offsets).await;
    let (has_logs, logs) = (logs.is_ok(), logs.unwrap_or_default());

    if args.json {
        json::print(Vec::from_iter(
            groups.iter().map(|(name, it)| it.document(name, &logs)),
        ))?;
    } else {
        for (index, (name, group)) in groups.iter().enumerate() {
            if index > 0 {
                print("")?;
            }
            group.print(name, &logs, args.members)?;
        }
    }
    match has_logs {
        true => Ok(succeeded),
        false => Err(CommandError::Message(
            "cannot fetch the log end offsets; see `seedlog cluster status`".into(),
        )),
    }
}

async fn fetch(
    queries: &mut Queries<'_>,
    names: &[String],
    needs_offsets: bool,
) -> Result<Vec<Result<Group, CommandError>>, CommandError> {
    let descriptions = queries.describe_all(names).await?;
    let is_wanted = |it: &Result<GroupDescription, _>| {
        needs_offsets
            && it
                .as_ref()
                .is_ok_and(|it| it.group_type != share::GROUP_TYPE)
    };
    let wanted = names
        .iter()
        .zip(&descriptions)
        .filter(|(_, it)| is_wanted(it));
    let wanted = Vec::from_iter(wanted.map(|(name, _)| name.clone()));
    let mut committed =
        BTreeMap::from_iter(wanted.iter().zip(queries.committed_of_all(&wanted).await?));

    let mut groups = Vec::new();
    for (name, description) in names.iter().zip(descriptions) {
        let group = async {
            let description = description?;
            let shared = match needs_offsets && description.group_type == share::GROUP_TYPE {
                true => Some(queries.share_offsets(name).await?),
                false => None,
            };
            let committed = committed.remove(name).transpose()?.unwrap_or_default();
            Ok(Group {
                description,
                committed,
                shared,
            })
        };
        groups.push(group.await);
    }
    Ok(groups)
}

impl Logs {
    async fn fetch(
        queries: &mut Queries<'_>,
        groups: impl Iterator<Item = &Group> + Clone,
    ) -> Result<Self, CommandError> {
        let partitions = groups
            .clone()
            .flat_map(Group::partitions)
            .cloned()
            .collect();
        let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await?;
        let mut logs = Self {
            starts: queries.log_starts(&ends).await?,
            ends,
            ages: Ages::new(),
        };

        let committed = groups.flat_map(|it| &it.committed);
        let unread =
            committed.filter_map(|(partition, offset)| logs.first_unread(partition, *offset));
        // A lookup by time may need the object store, and the other figures do not.
        logs.ages = queries.ages(unread.collect()).await.unwrap_or_default();
        Ok(logs)
    }

    fn first_unread(
        &self,
        partition: &TopicPartition,
        committed: Offset,
    ) -> Option<(TopicPartition, Offset)> {
        let offset = committed.max(*self.starts.get(partition)?);
        (offset < *self.ends.get(partition)?).then(|| (partition.clone(), offset))
    }

    fn position(&self, partition: &TopicPartition, committed: Option<Offset>) -> Position {
        let (start, end) = (
            self.starts.get(partition).copied(),
            self.ends.get(partition).copied(),
        );
        let known = start.zip(committed);
        Position {
            committed,
            end,
            lag: end
                .zip(committed)
                .map(|(end, offset)| end.saturating_sub(offset)),
            lag_seconds: known.and_then(|(_, offset)| {
                let unread = self.first_unread(partition, offset);
                unread.map_or(Some(0), |it| self.ages.get(&it).copied())
            }),
            lost: known.map(|(start, offset)| start.saturating_sub(offset).max(0)),
        }
    }
}

impl Group {
    fn partitions(&self) -> BTreeSet<&TopicPartition> {
        let assigned = self
            .description
            .members
            .iter()
            .flat_map(|it| &it.partitions);
        self.committed.keys().chain(assigned).collect()
    }

    fn positions<'a>(
        &'a self,
        logs: &'a Logs,
    ) -> impl Iterator<Item = (&'a TopicPartition, Position)> {
        let partitions = self.partitions().into_iter();
        partitions.map(|it| (it, logs.position(it, self.committed.get(it).copied())))
    }

    fn document(&self, name: &str, logs: &Logs) -> Value {
        let description = &self.description;
        let positions = self.positions(logs).map(|(partition, it)| {
            serde_json::json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "committed_offset": it.committed,
                "log_end_offset": it.end,
                "lag": it.lag,
                "lag_seconds": it.lag_seconds,
                "lost": it.lost,
            })
        });
        serde_json::json!({
            "group": name,
            "type": description.group_type,
            "state": description.state,
            "assignor": description.assignor,
            "coordinator": description.coordinator.0,
            "members": description.members.iter().map(json::member).collect::<Value>(),
            "offsets": match &self.shared {
                Some(offsets) => share::document(offsets, &description.members),
                None => positions.collect(),
            },
        })
    }

    fn print(&self, name: &str, logs: &Logs, shows_members: bool) -> io::Result<()> {
        let GroupDescription {
            group_type,
            state,
            assignor,
            coordinator,
            members,
            ..
        } = &self.description;
        let assignor = if assignor.is_empty() { "-" } else { assignor };
        print(format_args!(
            "Group: {name}  Type: {group_type}  State: {state}  Assignor: {assignor}  Members: {}  Coordinator: {coordinator}",
            members.len()
        ))?;

        match &self.shared {
            _ if shows_members => print_members(members),
            Some(offsets) => share::print(offsets, members),
            None => self.print_offsets(logs),
        }
    }

    fn print_offsets(&self, logs: &Logs) -> io::Result<()> {
        let members = self.description.members.iter();
        let owners = BTreeMap::from_iter(
            members.flat_map(|member| member.partitions.iter().map(move |it| (it, member))),
        );
        let rows = self.positions(logs).map(|(partition, it)| {
            let owner = owners.get(partition);
            [
                partition.topic.to_string(),
                partition.partition.to_string(),
                cell(it.committed),
                cell(it.end),
                cell(it.lag),
                cell(owner.map(|member| &member.member_id)),
                cell(owner.map(|member| &member.host)),
                cell(owner.map(|member| &member.client_id)),
                cell(it.lag_seconds),
                cell(it.lost),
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
                "LAG-SECONDS",
                "LOST",
            ],
            rows,
        )
    }
}

fn print_members(members: &[MemberDescription]) -> io::Result<()> {
    let rows = members.iter().map(|member| {
        let partitions: Vec<String> = member.partitions.iter().map(ToString::to_string).collect();
        [
            member.member_id.clone(),
            cell(member.instance_id.as_ref()),
            member.host.clone(),
            member.client_id.clone(),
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
