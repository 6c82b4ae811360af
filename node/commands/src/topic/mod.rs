//! `seedlog topic`: create, list, describe, alter and delete topics.

mod alter;
mod offsets;
mod reassign;
mod sizes;

use std::{
    collections::{BTreeMap, BTreeSet},
    io::{self, Write},
    process::ExitCode,
};

use clap::Subcommand;
use seedlog_core::{
    client::{
        AdminCall, AdminResult, ApiError, Cluster, ConfigEntry, ConfigResource, NewTopic,
        PartitionMetadata, TopicMetadata,
    },
    config::topic_key,
    ids::{NodeId, TopicName},
    protocol::ErrorCode,
};

use self::{offsets::Extents, sizes::Sizes};
use super::{
    bootstrap::{Bootstrap, CommandError, block_on, exit_status, unexpected},
    json,
    listing::Listing,
    output::{cell, escaped, print, print_error},
    session::Session,
};

/// Commands about topics.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create topics
    ///
    /// Without --partitions and --replication-factor the broker's defaults apply (num.partitions,
    /// default.replication.factor).
    #[command(after_help = "Example:
  seedlog topic create orders --partitions 6 --config retention.ms=86400000")]
    Create(CreateArgs),
    /// List all topics, one per line
    List(ListArgs),
    /// Describe topics: partitions, leaders, replicas, ISR and configs
    Describe(DescribeArgs),
    /// Change the configs of topics, or add partitions
    #[command(after_help = "Example:
  seedlog topic alter orders --partitions 12 --config retention.ms=3600000 --delete-config segment.ms")]
    Alter(alter::AlterArgs),
    /// Delete topics and all their records
    Delete(DeleteArgs),
    /// Delete the oldest records of a topic
    Trim(offsets::TrimArgs),
    /// Change a topic's replication factor, or move partitions; the moves go on after the command has exited
    Reassign(reassign::ReassignArgs),
    /// List the reassignments in progress
    Reassignments(Listing),
}

/// The topics of a command.
#[derive(Debug, clap::Args)]
pub(crate) struct Names {
    /// The topics
    #[arg(value_name = "TOPIC")]
    names: Vec<String>,
    /// A topic, as in Kafka's tools; repeatable
    #[arg(short = 't', long = "topic", value_name = "TOPIC")]
    more: Vec<String>,
}

impl Names {
    fn topics(&self) -> Vec<TopicName> {
        let mut seen = BTreeSet::new();
        let names = self.names.iter().chain(&self.more);
        names
            .filter(|name| seen.insert(*name))
            .map(|name| TopicName::new(name))
            .collect()
    }

    fn required(&self) -> Result<Vec<TopicName>, CommandError> {
        let topics = self.topics();
        if topics.is_empty() {
            return Err(CommandError::Message(
                "no topic given; add its name to the command".into(),
            ));
        }
        Ok(topics)
    }
}

/// Options of `seedlog topic create`.
#[derive(Debug, clap::Args)]
pub struct CreateArgs {
    #[command(flatten)]
    names: Names,
    /// The number of partitions
    #[arg(short, long, value_name = "N")]
    partitions: Option<i32>,
    /// The number of replicas of each partition
    #[arg(short, long, value_name = "N")]
    replication_factor: Option<i16>,
    /// A topic config; repeatable
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = setting)]
    configs: Vec<(String, String)>,
    /// Succeed if a topic already exists
    #[arg(long)]
    if_not_exists: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog topic list`.
#[derive(Debug, clap::Args)]
pub struct ListArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Omit internal topics such as __consumer_offsets
    #[arg(long)]
    exclude_internal: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog topic describe`.
#[derive(Debug, clap::Args)]
pub struct DescribeArgs {
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Also show each partition's start offset, end offset and size in bytes
    #[arg(long)]
    offsets: bool,
    #[command(flatten)]
    names: Names,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Options of `seedlog topic delete`.
#[derive(Debug, clap::Args)]
pub struct DeleteArgs {
    #[command(flatten)]
    names: Names,
    /// Succeed if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Reads `NAME=VALUE`.
pub fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.trim().is_empty() => {
            Ok((name.trim().to_owned(), value.to_owned()))
        }
        _ => Err("expected NAME=VALUE, for example retention.ms=86400000".to_owned()),
    }
}

pub fn run(command: &TopicCommand) -> ExitCode {
    let ended = block_on(async {
        match command {
            TopicCommand::Create(args) => create(args).await,
            TopicCommand::List(args) => list(args).await,
            TopicCommand::Describe(args) => describe(args).await,
            TopicCommand::Alter(args) => alter::run(args).await,
            TopicCommand::Delete(args) => delete(args).await,
            TopicCommand::Trim(args) => offsets::trim(args).await,
            TopicCommand::Reassign(args) => reassign::run(args).await,
            TopicCommand::Reassignments(listing) => reassign::list(listing).await,
        }
    });
    match ended {
        Ok(false) => ExitCode::FAILURE,
        other => exit_status(other.map(drop)),
    }
}

async fn create(args: &CreateArgs) -> Result<bool, CommandError> {
    let configs: BTreeMap<_, _> = args
        .configs
        .iter()
        .map(|(name, value)| (name.clone(), Some(value.clone())))
        .collect();
    let names = args.names.required()?;
    warn_without_effect(&args.configs);
    let topics = names.into_iter().map(|name| NewTopic {
        name,
        partitions: args.partitions,
        replication_factor: args.replication_factor,
        assignments: BTreeMap::new(),
        configs: configs.clone(),
    });
    let call = AdminCall::CreateTopics {
        topics: topics.collect(),
        validate_only: false,
    };
    let outcome = args.bootstrap.call(call).await?;
    let AdminResult::Created(created) = outcome.response else {
        return Err(unexpected());
    };
    let mut all = true;
    for (name, result) in created {
        match result {
            Ok(_) => print(format_args!("Created topic {name}."))?,
            Err(error) if error.code == ErrorCode::TopicAlreadyExists => {
                if args.if_not_exists {
                    print(format_args!("Topic {name} exists already."))?;
                } else if outcome.repeats > 0 {
                    print(format_args!(
                        "Topic {name} exists now; it may be this command that created it."
                    ))?;
                } else {
                    all = false;
                    print_error(format_args!(
                        "topic {name} already exists; use --if-not-exists to ignore this"
                    ));
                }
            }
            Err(error) => all &= report_error(&name, &error),
        }
    }
    Ok(all)
}

pub fn warn_without_effect(configs: &[(String, String)]) {
    for (name, _) in configs {
        if topic_key(name).is_some_and(|key| !key.is_honoured()) {
            print_error(format_args!(
                "warning: {name} has no effect on a Seedlog broker"
            ));
        }
    }
}

async fn list(args: &ListArgs) -> Result<bool, CommandError> {
    let call = AdminCall::DescribeTopics { topics: None };
    let outcome = args.bootstrap.call(call).await?;
    let AdminResult::Cluster(cluster) = outcome.response else {
        return Err(unexpected());
    };
    let mut topics = cluster
        .topics
        .iter()
        .filter(|(_, topic)| !(args.exclude_internal && topic.is_internal));
    if args.json {
        json::print(
            topics
                .map(|(name, topic)| json::topic(name, topic))
                .collect::<Vec<_>>(),
        )?;
    } else {
        topics.try_for_each(|(name, _)| print(name))?;
    }
    Ok(true)
}

async fn describe(args: &DescribeArgs) -> Result<bool, CommandError> {
    let names = args.names.topics();
    let call = AdminCall::DescribeTopics {
        topics: (!names.is_empty()).then_some(names),
    };
    let mut session = Session::new(&args.bootstrap)?;
    let response = session.call(call).await?;
    let AdminResult::Cluster(cluster) = response else {
        return Err(unexpected());
    };
    let good = cluster.topics.iter().filter(|(_, t)| !t.error.is_error());
    let resources: Vec<_> = good
        .map(|(name, _)| ConfigResource::Topic(name.clone()))
        .collect();
    let configs = if resources.is_empty() {
        BTreeMap::new()
    } else {
        let call = AdminCall::DescribeConfigs { resources };
        match session.call(call).await? {
            AdminResult::Configs(configs) => configs,
            _ => return Err(unexpected()),
        }
    };
    let is_any_tiered = configs.values().flatten().flatten().any(enables_tiering);
    let sizes = match args.offsets || is_any_tiered {
        true => Sizes::fetch(&args.bootstrap, &cluster).await?,
        false => Sizes::default(),
    };
    let extents = match args.offsets {
        true => Some(Extents::fetch(&args.bootstrap, &cluster, &sizes).await?),
        false => None,
    };
    write_described(
        &mut io::stdout().lock(),
        &cluster,
        &configs,
        extents.as_ref(),
        &sizes,
        args,
    )
}

fn enables_tiering(entry: &ConfigEntry) -> bool {
    let value = entry.value.as_deref().unwrap_or_default();
    entry.name == "remote.storage.enable" && value.trim().eq_ignore_ascii_case("true")
}

fn write_described(
    out: &mut impl Write,
    cluster: &Cluster,
    configs: &BTreeMap<ConfigResource, Result<Vec<ConfigEntry>, ApiError>>,
    extents: Option<&Extents>,
    sizes: &Sizes,
    args: &DescribeArgs,
) -> Result<bool, CommandError> {
    let mut documents = Vec::new();
    let mut all = true;
    for (name, topic) in &cluster.topics {
        if topic.error.is_error() {
            all = false;
            let error = CommandError::Topic {
                topic: name.clone(),
                error: topic.error,
            };
            match topic.error {
                ErrorCode::UnknownTopicOrPartition => {
                    let topic = name.clone();
                    print_error(CommandError::NoTopic { topic });
                }
                _ => print_error(args.bootstrap.explain_denial(error, "Describe")),
            }
            continue;
        }
        let configs = configs.get(&ConfigResource::Topic(name.clone()));
        if args.json {
            let configs = configs.and_then(|result| result.as_ref().ok());
            let mut document = json::described_topic(name, topic, configs);
            for (at, index) in topic.partitions.keys().enumerate() {
                let values = extents.into_iter().flat_map(|it| it.of(name, *index));
                for (field, value) in ["start_offset", "end_offset", "size"]
                    .into_iter()
                    .zip(values)
                {
                    document["partitions"][at][field] = value.into();
                }
                for (_, field, value) in sizes.tiers(name, *index) {
                    document["partitions"][at][field] = value.into();
                }
            }
            documents.push(document);
            continue;
        }
        let own = match configs {
            Some(Ok(entries)) => own_settings(entries),
            Some(Err(error)) => format!("({error})"),
            None => String::new(),
        };
        write_topic(out, name, topic, &escaped(own), extents, sizes)?;
    }
    if args.json {
        json::print(documents)?;
    }
    Ok(all)
}

/// Uses the format of Kafka's tool, so that scripts can parse it.
fn write_topic(
    out: &mut impl Write,
    topic_name: &TopicName,
    topic: &TopicMetadata,
    own: &str,
    extents: Option<&Extents>,
    sizes: &Sizes,
) -> io::Result<()> {
    let name = &escaped(topic_name);
    let first = topic.partitions.values().next();
    let replicas = first.map_or(0, |partition| partition.replicas.len());
    let count = topic.partitions.len();
    writeln!(
        out,
        "Topic: {name}\tTopicId: {}\tPartitionCount: {count}\tReplicationFactor: {replicas}\tConfigs: {own}",
        topic.id
    )?;
    for (number, partition) in &topic.partitions {
        write_partition(out, name, *number, partition)?;
        if let Some([start, end, size]) = extents.map(|it| it.of(topic_name, *number).map(cell)) {
            write!(
                out,
                "\tStartOffset: {start}\tEndOffset: {end}\tSize: {size}"
            )?;
        }
        for (label, _, value) in sizes.tiers(topic_name, *number) {
            write!(out, "\t{label}: {value}")?;
        }
        writeln!(out)?;
    }
    Ok(())
}

fn write_partition(
    out: &mut impl Write,
    name: &str,
    number: i32,
    partition: &PartitionMetadata,
) -> io::Result<()> {
    let leader = partition
        .leader
        .map_or_else(|| "none".to_owned(), |id| id.to_string());
    write!(
        out,
        "\tTopic: {name}\tPartition: {number}\tLeader: {leader}\tReplicas: {}\tIsr: {}",
        ids(&partition.replicas),
        ids(&partition.isr)
    )
}

fn ids(ids: &[NodeId]) -> String {
    let ids: Vec<_> = ids.iter().map(ToString::to_string).collect();
    ids.join(",")
}

fn own_settings(entries: &[ConfigEntry]) -> String {
    let own = entries
        .iter()
        .filter(|entry| entry.source == ConfigEntry::TOPIC);
    let own = own.map(|entry| format!("{}={}", entry.name, entry.value.as_deref().unwrap_or("")));
    own.collect::<Vec<_>>().join(",")
}

async fn delete(args: &DeleteArgs) -> Result<bool, CommandError> {
    let topics = args.names.required()?;
    let outcome = args
        .bootstrap
        .call(AdminCall::DeleteTopics { topics })
        .await?;
    let AdminResult::Deleted(deleted) = outcome.response else {
        return Err(unexpected());
    };
    let mut all = true;
    for (name, result) in deleted {
        match result {
            Ok(()) => print(format_args!("Deleted topic {name}."))?,
            Err(error) if error.code == ErrorCode::UnknownTopicOrPartition => {
                if args.if_exists {
                    print(format_args!("Topic {name} does not exist."))?;
                } else if outcome.repeats > 0 {
                    print(format_args!(
                        "Topic {name} is gone; it may be this command that deleted it."
                    ))?;
                } else {
                    all = false;
                    print_error(format_args!(
                        "topic {name} does not exist; use --if-exists to ignore this"
                    ));
                }
            }
            Err(error) => all &= report_error(&name, &error),
        }
    }
    Ok(all)
}

/// Prints a broker's error and returns `false`.
fn report_error(name: &TopicName, error: &ApiError) -> bool {
    if error.code == ErrorCode::RequestTimedOut {
        print_error(format_args!(
            "topic {name}: the controller did not respond in time, and the change may still happen ({error})"
        ));
    } else {
        print_error(format_args!("topic {name}: {error}"));
    }
    false
}
