//! `seedlog group`: list, describe, reset and delete consumer groups and share groups.

mod describe;
mod positions;
mod queries;
mod reset;
mod share;

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

use clap::{Subcommand, builder::NonEmptyStringValueParser};
use seedlog_core::{
    client::{AdminCall, OffsetSpec, RequestError},
    protocol::ErrorCode,
};

pub(crate) use self::positions::{GroupLag, Lags};
pub use self::queries::Queries;
use super::{
    bootstrap::{Bootstrap, CommandError, block_on},
    json,
    output::{cell, print, print_error, print_table},
    session::Session,
};

/// Commands about groups.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    /// List all groups, one per line
    List(ListArgs),
    /// Show each group's state, and the committed offset, lag and owner of each partition
    ///
    /// Lag is the partition's high watermark minus the committed offset. LAG-SECONDS is the age of the oldest unread record, and LOST
    /// counts the offsets that were deleted before the group read them. A share group has start offsets, and its lag counts the records
    /// that are not complete. An unknown value is shown as `-`.
    Describe(describe::DescribeArgs),
    /// Change the committed offsets of a group that has no members
    ///
    /// Prints the new offsets, and commits them only with --execute. An offset outside the log is clamped to the log's start or end.
    #[command(after_help = "Examples:
  seedlog group reset-offsets billing --all-topics --to-earliest --execute
  seedlog group reset-offsets billing -t orders:0,1 --shift-by -10")]
    ResetOffsets(reset::ResetArgs),
    /// Delete groups that have no members, with their committed offsets
    Delete(DeleteArgs),
}

/// The groups of a command.
#[derive(Debug, clap::Args)]
struct Names {
    /// The groups
    #[arg(value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    names: Vec<String>,
    /// A group, as in Kafka's tools; repeatable
    #[arg(short = 'g', long = "group", value_name = "GROUP", value_parser = NonEmptyStringValueParser::new())]
    more: Vec<String>,
}

impl Names {
    fn groups(&self) -> BTreeSet<String> {
        self.names.iter().chain(&self.more).cloned().collect()
    }
}

/// Options of `seedlog group list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Print JSON, with the fields of --long
    #[arg(long)]
    json: bool,
    /// Also show each group's type, protocol, state and total lag
    #[arg(short, long)]
    long: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog group delete`.
#[derive(Debug, clap::Args)]
#[command(mut_group("Names", |names| names.required(true)))]
pub struct DeleteArgs {
    #[command(flatten)]
    names: Names,
    /// Succeed if a group does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub fn run(command: &GroupCommand) -> ExitCode {
    let succeeded = block_on(async {
        match command {
            GroupCommand::List(args) => list(args).await,
            GroupCommand::Describe(args) => describe::run(args).await,
            GroupCommand::ResetOffsets(args) => reset::run(args).await,
            GroupCommand::Delete(args) => delete(args).await,
        }
    });
    match succeeded.map_err(print_error) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) | Err(()) => ExitCode::FAILURE,
    }
}

async fn list(args: &ListArgs) -> Result<bool, CommandError> {
    let mut queries = Queries::new(&args.bootstrap)?;
    let groups = queries.groups().await?;
    if !args.long && !args.json {
        groups.keys().try_for_each(print)?;
        return Ok(true);
    }
    let names = Vec::from_iter(groups.keys().cloned());
    let committed = queries.committed_of_all(&names).await?;
    let committed: Vec<_> = committed.into_iter().collect::<Result<_, _>>()?;
    let mut share_lags = BTreeMap::new();
    for (group, listing) in &groups {
        if listing.group_type == share::GROUP_TYPE {
            // The lag is unknown while share groups are disabled or their coordinators are down.
            let offsets = queries.share_offsets(group).await.unwrap_or_default();
            let lags = offsets.values().map(|offset| offset.lag.map(i128::from));
            share_lags.insert(
                group.clone(),
                lags.sum::<Option<i128>>().filter(|_| !offsets.is_empty()),
            );
        }
    }
    let partitions = committed
        .iter()
        .flat_map(|offsets| offsets.keys().cloned())
        .collect();
    let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await?;
    let rows = groups
        .into_iter()
        .zip(committed)
        .map(|((group, listing), offsets)| {
            let lags = offsets.iter().map(|(partition, offset)| {
                Some(i128::from(*ends.get(partition)?) - i128::from(*offset))
            });
            let lag = lags.sum::<Option<i128>>().filter(|_| !offsets.is_empty());
            let lag = share_lags.get(&group).copied().unwrap_or(lag);
            (group, listing, lag)
        });
    if args.json {
        let documents = rows.map(|(group, listing, lag)| {
            serde_json::json!({
                "group": group,
                "type": listing.group_type,
                "protocol": listing.protocol_type,
                "state": listing.state,
                "lag": lag.and_then(|lag| i64::try_from(lag).ok()),
            })
        });
        json::print(documents.collect::<Vec<_>>())?;
        return Ok(true);
    }
    let rows = rows.map(|(group, listing, lag)| {
        [
            group,
            listing.group_type,
            listing.protocol_type,
            listing.state,
            cell(lag),
        ]
    });
    print_table(["GROUP", "TYPE", "PROTOCOL", "STATE", "LAG"], rows)?;
    Ok(true)
}

async fn delete(args: &DeleteArgs) -> Result<bool, CommandError> {
    let mut session = Session::new(&args.bootstrap)?;
    let mut succeeded = true;
    for group in args.names.groups() {
        match session
            .call(AdminCall::DeleteGroup {
                group: group.clone(),
            })
            .await
        {
            Ok(_) => print(format_args!("Deleted group {group}."))?,
            Err(error) if args.if_exists && code(&error) == Some(ErrorCode::GroupIdNotFound) => {
                print(format_args!("Group {group} does not exist."))?
            }
            Err(error) => succeeded &= report(&group, error)?,
        }
    }
    Ok(succeeded)
}

const fn code(error: &CommandError) -> Option<ErrorCode> {
    match error {
        CommandError::Request(RequestError::Rejected(error)) => Some(error.code),
        _ => None,
    }
}

/// Reports a group's failure and returns `false`, so that the command continues with the next. An unreachable cluster ends it.
fn report(group: &str, error: CommandError) -> Result<bool, CommandError> {
    match code(&error) {
        Some(ErrorCode::GroupIdNotFound) => print_error(format_args!(
            "group \"{group}\" does not exist; see `seedlog group list`"
        )),
        Some(ErrorCode::NonEmptyGroup) => print_error(format_args!(
            "group \"{group}\" has active members; stop them first (a killed member remains until its session times out)"
        )),
        _ if matches!(
            error,
            CommandError::Unreachable { .. } | CommandError::Io(_)
        ) =>
        {
            return Err(error);
        }
        _ => print_error(format_args!("group \"{group}\": {error}")),
    }
    Ok(false)
}
