//! `seedlog topic alter`.

use seedlog_core::{
    client::{AdminCall, AdminResult, ApiError, ConfigChange, ConfigResource},
    config::topic_key,
    ids::TopicName,
};

use super::{Names, report_error, setting, warn_without_effect};
use crate::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    output::print,
    session::Session,
};

/// Options of `seedlog topic alter`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("change").required(true).multiple(true))]
pub struct AlterArgs {
    #[command(flatten)]
    names: Names,
    /// The new total number of partitions; it can only grow, and keys then map to different partitions
    #[arg(short, long, value_name = "N", group = "change")]
    partitions: Option<i32>,
    /// Set a topic config; repeatable
    #[arg(long = "config", value_name = "NAME=VALUE", value_parser = setting, group = "change")]
    configs: Vec<(String, String)>,
    /// Return a topic config to the broker's default; repeatable
    #[arg(long = "delete-config", value_name = "NAME", value_parser = config_name, group = "change")]
    deleted: Vec<String>,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

/// Brokers accept the deletion of any name, which would hide a typo.
fn config_name(text: &str) -> Result<String, &'static str> {
    topic_key(text)
        .map(|key| key.name().to_owned())
        .ok_or("unknown topic config")
}

pub(super) async fn run(args: &AlterArgs) -> Result<bool, CommandError> {
    warn_without_effect(&args.configs);
    let mut session = Session::new(&args.bootstrap)?;
    let mut succeeded = true;
    for topic in args.names.required()? {
        match alter(&mut session, args, &topic).await? {
            None => print(format_args!("Altered topic {topic}."))?,
            Some(error) => succeeded &= report_error(&topic, &error),
        }
    }
    Ok(succeeded)
}

/// Returns the first rejection. Both changes are validated first, so that an invalid one does not leave the other applied.
async fn alter(
    session: &mut Session<'_>,
    args: &AlterArgs,
    topic: &TopicName,
) -> Result<Option<ApiError>, CommandError> {
    let set = args
        .configs
        .iter()
        .map(|(name, value)| (name.clone(), ConfigChange::Set(value.clone())));
    let deleted = args
        .deleted
        .iter()
        .map(|name| (name.clone(), ConfigChange::Delete));
    let changes: Vec<_> = set.chain(deleted).collect();
    for validate_only in [true, false] {
        let configs = (!changes.is_empty()).then(|| AdminCall::AlterConfigs {
            changes: [(ConfigResource::Topic(topic.clone()), changes.clone())].into(),
            validate_only,
        });
        let partitions = args.partitions.map(|total| AdminCall::CreatePartitions {
            totals: [(topic.clone(), total)].into(),
            validate_only,
        });
        for call in configs.into_iter().chain(partitions) {
            let result = match session.call(call).await? {
                AdminResult::Altered(results) => results.into_values().next(),
                AdminResult::Grown(results) => results.into_values().next(),
                _ => None,
            };
            if let Err(error) = result.ok_or_else(unexpected)? {
                return Ok(Some(error));
            }
        }
    }
    Ok(None)
}
