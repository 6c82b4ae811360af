//! `seedlog group reset-offsets`.

use std::collections::BTreeSet;

use seedlog_core::{
    client::{OffsetSpec, RequestError},
    ids::{TopicName, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};

use super::{
    Names, code,
    queries::{Offsets, Queries},
    report, share,
};
use crate::{
    bootstrap::{Bootstrap, CommandError},
    output::{cell, print_error, print_note, print_table},
};

/// Options of `seedlog group reset-offsets`.
#[derive(Debug, clap::Args)]
#[command(mut_group("Names", |names| names.required(true)))]
pub struct ResetArgs {
    #[command(flatten)]
    names: Names,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    target: Target,
    /// Create a group that does not exist as a share group
    #[arg(long)]
    share: bool,
    /// Commit the new offsets
    #[arg(long)]
    execute: bool,
    /// Only print the new offsets; this is the default
    #[arg(long, conflicts_with = "execute")]
    dry_run: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Scope {
    /// A topic, or some of its partitions; repeatable
    #[arg(short, long = "topic", value_name = "TOPIC[:N,N]", value_parser = topic_partitions)]
    topics: Vec<(TopicName, Vec<i32>)>,
    /// All partitions for which the group has a committed offset
    #[arg(long)]
    all_topics: bool,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct Target {
    /// Reset to the log start offset
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end of the log
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "OFFSET", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time (ISO 8601, or milliseconds since the Unix epoch); to the end if there is none
    #[arg(long, value_name = "TIME", value_parser = crate::times::parse_non_negative)]
    to_timestamp: Option<i64>,
    /// Add N to the committed offset; N may be negative
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    shift_by: Option<i64>,
}

fn topic_partitions(text: &str) -> Result<(TopicName, Vec<i32>), &'static str> {
    let Some((topic, partitions)) = text.split_once(':') else {
        return Ok((TopicName::new(text), Vec::new()));
    };
    let partitions: Result<Vec<i32>, _> = partitions.split(',').map(str::parse).collect();
    Ok((
        TopicName::new(topic),
        partitions.map_err(|_| "expected TOPIC or TOPIC:N,N, for example orders:0,1")?,
    ))
}

pub(super) async fn run(args: &ResetArgs) -> Result<bool, CommandError> {
    let mut named = BTreeSet::new();
    for (topic, indexes) in &args.scope.topics {
        named.extend(args.bootstrap.partitions(topic, indexes).await?);
    }
    let mut queries = Queries::new(&args.bootstrap)?;
    let mut succeeded = true;
    for group in args.names.groups() {
        succeeded &= reset(args, &mut queries, &group, named.clone())
            .await
            .or_else(|error| report(&group, error))?;
    }
    if succeeded && !args.execute && !args.dry_run {
        print_note("Dry run: add --execute to commit these offsets.");
    }
    Ok(succeeded)
}

async fn reset(
    args: &ResetArgs,
    queries: &mut Queries<'_>,
    group: &str,
    mut partitions: BTreeSet<TopicPartition>,
) -> Result<bool, CommandError> {
    let has_members = || RequestError::Rejected(ErrorCode::NonEmptyGroup.into()).into();
    let is_share = match queries.describe(group).await {
        Ok(description) if description.members.is_empty() => {
            args.share || description.group_type == share::GROUP_TYPE
        }
        Ok(_) => return Err(has_members()),
        // The commit creates the group, which sets where a new application starts.
        Err(error)
            if code(&error) == Some(ErrorCode::GroupIdNotFound) && !args.scope.all_topics =>
        {
            args.share
        }
        Err(error) => return Err(error),
    };
    let committed = if is_share {
        let offsets = queries.share_offsets(group).await?.into_iter();
        offsets
            .map(|(partition, offset)| (partition, offset.start_offset))
            .collect()
    } else {
        queries.committed(group).await?
    };
    if args.scope.all_topics {
        partitions.extend(committed.keys().cloned());
    }
    if partitions.is_empty() {
        return Err(CommandError::Message(
            "no committed offsets; use --topic instead of --all-topics".into(),
        ));
    }
    let mut offsets = args
        .target
        .resolve(queries, &partitions, &committed)
        .await?;
    if args.execute {
        for (partition, error) in queries.commit(group, offsets.clone(), is_share).await? {
            if error == ErrorCode::UnknownMemberId {
                return Err(has_members());
            }
            if error.is_error() {
                print_error(format_args!(
                    "group \"{group}\": cannot reset {partition}: {error}"
                ));
                offsets.remove(&partition);
            }
        }
    }
    let rows = offsets.iter().map(|(partition, offset)| {
        [
            group.to_owned(),
            partition.topic.to_string(),
            partition.partition.to_string(),
            cell(committed.get(partition)),
            offset.to_string(),
        ]
    });
    print_table(
        ["GROUP", "TOPIC", "PARTITION", "OLD-OFFSET", "NEW-OFFSET"],
        rows,
    )?;
    Ok(offsets.len() == partitions.len())
}

impl Target {
    /// Computes the new offset of every partition, or fails as a whole.
    async fn resolve(
        &self,
        queries: &mut Queries<'_>,
        partitions: &BTreeSet<TopicPartition>,
        committed: &Offsets,
    ) -> Result<Offsets, CommandError> {
        let starts = queries
            .log_offsets(partitions, OffsetSpec::Earliest)
            .await?;
        // Before the lookup by time, so that a record appended in between is not skipped.
        let ends = queries.log_offsets(partitions, OffsetSpec::Latest).await?;
        let by_time = match self.to_timestamp.map(Timestamp::from_millis) {
            Some(time) => Some(
                queries
                    .log_offsets(partitions, OffsetSpec::AtOrAfter(time))
                    .await?,
            ),
            None => None,
        };
        let mut offsets = Offsets::new();
        for partition in partitions {
            let get = |offsets: &Offsets, problem: &str| {
                offsets.get(partition).copied().ok_or_else(|| {
                    CommandError::Message(
                        format!("nothing was reset: {partition} {problem}").into(),
                    )
                })
            };
            let unavailable = "is unavailable; see `seedlog cluster status`";
            let (start, end) = (get(&starts, unavailable)?, get(&ends, unavailable)?);
            let wanted = if let Some(shift) = self.shift_by {
                get(
                    committed,
                    "has no committed offset to shift; use --to-offset",
                )?
                .saturating_add(shift)
            } else if let Some(by_time) = &by_time {
                Some(get(by_time, unavailable)?)
                    .filter(|offset| *offset >= 0)
                    .unwrap_or(end)
            } else {
                self.to_offset
                    .unwrap_or(if self.to_latest { end } else { start })
            };
            offsets.insert(partition.clone(), wanted.max(start).min(end));
        }
        Ok(offsets)
    }
}
