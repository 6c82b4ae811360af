//! `seedlog config`: dynamic broker configs.

use std::path::PathBuf;

use clap::Subcommand;
use seedlog_core::{
    client::{AdminCall, AdminResult, ConfigChange, ConfigResource, RequestError},
    config::{ConfigKey, broker_key, broker_keys, topic_key},
    ids::NodeId,
};
use seedlog_net::{
    settings_file::{Entry, check_value, entries, malformed},
    text_file::read_properties,
};

use super::{
    bootstrap::{Bootstrap, CommandError, unexpected},
    group_config,
    listing::{Listing, print_listing},
    logger_config,
    output::{print, print_error},
    topic::setting,
};

#[derive(Debug, Subcommand)]
pub enum ConfigCommand {
    /// Set configs for all brokers, for one, or for a group, without a restart
    #[command(after_help = "Examples:
  seedlog config set min.insync.replicas=2
  seedlog config set --broker 1 --file keystore.properties
  seedlog config set --loggers seedlog::request=debug
  seedlog config set --group workers share.auto.offset.reset=earliest")]
    Set {
        /// A broker or group config
        #[arg(value_name = "NAME=VALUE", required_unless_present = "file", value_parser = setting)]
        configs: Vec<(String, String)>,
        /// A properties file with further configs, such as passwords
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Remove dynamic values
    Delete {
        /// A broker or group config
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// List the dynamic configs of all brokers, or the configs that are set on one
    List {
        #[command(flatten)]
        scope: Scope,
        /// Include the configs that have their default value
        #[arg(long, requires = "Scope")]
        all: bool,
        #[command(flatten)]
        listing: Listing,
    },
}

#[derive(Debug, clap::Args)]
pub struct Scope {
    /// Only this broker
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    broker: Option<i32>,
    /// A consumer group or share group, which need not exist yet
    #[arg(short, long, conflicts_with = "broker")]
    group: Option<String>,
    /// The log levels of the running brokers, by logger; they last until a broker stops
    #[arg(long, conflicts_with = "group")]
    loggers: bool,
}

impl Scope {
    fn resource(&self) -> ConfigResource {
        self.broker.map_or(ConfigResource::BrokerDefaults, |id| {
            ConfigResource::Broker(NodeId(id))
        })
    }
}

pub async fn run(command: &ConfigCommand) -> Result<(), CommandError> {
    match command {
        ConfigCommand::Set {
            configs,
            file,
            scope,
            bootstrap,
        } => {
            let mut configs = configs.clone();
            if let Some(path) = file {
                let text = read_properties(path).map_err(|error| error.to_string());
                let settings = text.and_then(|it| parse_configs(&it)).map_err(|error| {
                    CommandError::Message(format!("cannot read {}: {error}", path.display()).into())
                })?;
                configs.extend(settings);
            }
            let changes = configs
                .into_iter()
                .map(|(name, value)| (name, ConfigChange::Set(value)));
            alter(bootstrap, scope, changes.collect()).await
        }
        ConfigCommand::Delete {
            names,
            scope,
            bootstrap,
        } => {
            let changes = names
                .iter()
                .map(|name| (name.clone(), ConfigChange::Delete));
            alter(bootstrap, scope, changes.collect()).await
        }
        ConfigCommand::List {
            scope,
            all,
            listing,
        } => list(listing, scope, *all).await,
    }
}

/// Parses a file of dynamic configs. Rejects a stray line, since a broker would store and log its text as a config's name.
pub fn parse_configs(text: &str) -> Result<Vec<(String, String)>, String> {
    let is_known = |name: &str| broker_key(name).or_else(|| topic_key(name)).is_some();
    let config = |entry| match entry {
        Entry::Stray(stray) if !is_known(&stray.name) => Err(malformed(&stray)),
        Entry::Setting(it) | Entry::Stray(it) => {
            check_value(&it.name, &it.value, broker_keys().map(ConfigKey::name))?;
            Ok((it.name, it.value))
        }
    };
    entries(text)?.into_iter().map(config).collect()
}

async fn alter(
    bootstrap: &Bootstrap,
    scope: &Scope,
    changes: Vec<(String, ConfigChange)>,
) -> Result<(), CommandError> {
    if let Some(group) = &scope.group {
        return group_config::alter(bootstrap, group, changes).await;
    }
    if scope.loggers {
        return logger_config::alter(bootstrap, scope.broker, changes).await;
    }
    // Brokers accept any name, which would hide a typo.
    for (name, _) in changes
        .iter()
        .filter(|(name, _)| !name.starts_with("listener.name."))
    {
        match broker_key(name) {
            None => print_error(format_args!("warning: {name} is not a known broker config")),
            Some(key) if key.is_honoured() => {}
            Some(_) => print_error(format_args!(
                "warning: {name} has no effect on a Seedlog broker"
            )),
        }
    }
    let call = AdminCall::AlterConfigs {
        changes: [(scope.resource(), changes)].into(),
        validate_only: false,
    };
    let AdminResult::Altered(results) = bootstrap.call(call).await?.response else {
        return Err(unexpected());
    };
    let result = results.into_values().next().ok_or_else(unexpected)?;
    result.map_err(RequestError::from)?;
    Ok(match scope.broker {
        Some(id) => print(format_args!("Altered the configs of broker {id}.")),
        None => print("Altered the configs of all brokers."),
    }?)
}

async fn list(listing: &Listing, scope: &Scope, all: bool) -> Result<(), CommandError> {
    if let Some(group) = &scope.group {
        return group_config::list(listing, group, all).await;
    }
    if scope.loggers {
        return logger_config::list(listing, scope.broker).await;
    }
    let resources = vec![scope.resource()];
    let response = listing
        .bootstrap
        .call(AdminCall::DescribeConfigs { resources })
        .await?;
    let AdminResult::Configs(results) = response.response else {
        return Err(unexpected());
    };
    let result = results.into_values().next().ok_or_else(unexpected)?;
    let mut entries = result.map_err(RequestError::from)?;
    entries.sort_by(|one, other| one.name.cmp(&other.name));
    let rows = entries.into_iter().filter_map(|entry| {
        let source = match entry.source {
            2 => "broker",
            3 => "cluster",
            4 => "static",
            _ => all.then_some("default")?,
        };
        Some([entry.name.into(), source.into(), entry.value.into()])
    });
    print_listing(listing, ["name", "source", "value"], rows)
}
