//! The offsets and sizes of `seedlog topic describe --offsets`, and `seedlog topic trim`.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::{
    client::{AdminCall, AdminResult, Cluster, OffsetSpec},
    ids::{Offset, TopicName, TopicPartition},
    protocol::ErrorCode,
    time::Timestamp,
};

use super::sizes::Sizes;
use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    group::Queries,
    output::{print, print_error},
    times,
};

/// As an offset of DeleteRecords.
const HIGH_WATERMARK: Offset = -1;

/// The start offset, end offset and size of each partition, as far as its leader reports them.
pub(super) struct Extents([BTreeMap<TopicPartition, i64>; 3]);

impl Extents {
    pub(super) async fn fetch(
        bootstrap: &Bootstrap,
        cluster: &Cluster,
        sizes: &Sizes,
    ) -> Result<Self, CommandError> {
        let partitions = cluster.topics.iter().flat_map(|(name, topic)| {
            topic.partitions.keys().map(|&partition| TopicPartition {
                topic: name.clone(),
                partition,
            })
        });
        let partitions: BTreeSet<TopicPartition> = partitions.collect();
        let mut queries = Queries::new(bootstrap)?;
        let starts = queries
            .log_offsets(&partitions, OffsetSpec::Earliest)
            .await?;
        let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await?;
        Ok(Self([starts, ends, sizes.local()]))
    }

    pub(super) fn of(&self, topic: &TopicName, partition: i32) -> [Option<i64>; 3] {
        let name = TopicPartition {
            topic: topic.clone(),
            partition,
        };
        self.0.each_ref().map(|values| values.get(&name).copied())
    }
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("target").required(true))]
pub struct TrimArgs {
    /// The topic
    topic: String,
    /// A partition; repeatable [default: all]
    #[arg(short, long = "partition", value_name = "N")]
    partitions: Vec<i32>,
    /// Delete the records below this offset
    #[arg(long, value_name = "OFFSET", group = "target", requires = "partitions", value_parser = clap::value_parser!(i64).range(0..))]
    before_offset: Option<Offset>,
    /// Delete the records before the first one at or after this time: ISO 8601, or milliseconds since the Unix epoch
    #[arg(long, value_name = "TIME", group = "target", value_parser = times::parse_non_negative)]
    before_time: Option<i64>,
    /// Delete all records
    #[arg(long, group = "target")]
    all: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

pub(super) async fn trim(args: &TrimArgs) -> Result<bool, CommandError> {
    let partitions = args
        .bootstrap
        .partitions(&TopicName::new(&args.topic), &args.partitions)
        .await?;
    let partitions: BTreeSet<TopicPartition> = partitions.into_iter().collect();
    let mut before = BTreeMap::new();
    if let Some(millis) = args.before_time {
        if millis > seedlog_server::Clock::start().now().wall.as_millis() {
            let text = format!(
                "{} is in the future; to delete every record, use --all",
                times::format(millis)
            );
            return Err(CommandError::Message(text.into()));
        }
        let mut queries = Queries::new(&args.bootstrap)?;
        // The ends come first, so that a record appended in between is kept.
        let ends = queries.log_offsets(&partitions, OffsetSpec::Latest).await?;
        let spec = OffsetSpec::AtOrAfter(Timestamp::from_millis(millis));
        for (partition, found) in queries.log_offsets(&partitions, spec).await? {
            let offset = Some(found)
                .filter(|offset| *offset >= 0)
                .or_else(|| ends.get(&partition).copied());
            before.extend(offset.map(|offset| (partition, offset)));
        }
    } else {
        let offset = args.before_offset.unwrap_or(HIGH_WATERMARK);
        before.extend(
            partitions
                .iter()
                .map(|partition| (partition.clone(), offset)),
        );
    }
    let AdminResult::RecordsDeleted(results) = args
        .bootstrap
        .call(AdminCall::DeleteRecords { before })
        .await?
        .response
    else {
        return Err(unexpected());
    };
    for partition in &partitions {
        match results.get(partition) {
            Some(Ok(start)) => print(format_args!("{partition} starts at offset {start}."))?,
            // The response has no room for a message.
            Some(Err(error @ ErrorCode::PolicyViolation)) => print_error(format_args!(
                "{partition}: {error}; the topic has seedlog.protected=true, is a mirror, or its cleanup.policy lacks delete"
            )),
            Some(Err(error)) => print_error(format_args!("{partition}: {error}")),
            None => print_error(format_args!(
                "{partition}: cannot look up the offset of that time"
            )),
        }
    }
    Ok(partitions
        .iter()
        .all(|it| results.get(it).is_some_and(Result::is_ok)))
}
