//! `seedlog quota`: set, delete and list client quotas.

use clap::Subcommand;
use seedlog_core::protocol::messages::{
    AlterClientQuotasRequestData, DescribeClientQuotasRequestData,
    alter_client_quotas_request::{EntityData, EntryData, OpData},
};
use serde_json::Value;

use super::{
    bootstrap::{Bootstrap, CommandError},
    extended_session::{ExtendedSession, check, wire},
    listing::{Listing, print_listing},
    output::print,
};

/// How Kafka's tools show the default entity.
const DEFAULT: &str = "<default>";

#[derive(Debug, Subcommand)]
pub(super) enum QuotaCommand {
    /// Limit a user, a client id or both, on each broker
    #[command(after_help = "Example:
  seedlog quota set --user alice producer_byte_rate=1048576 consumer_byte_rate=4194304")]
    Set {
        /// producer_byte_rate or consumer_byte_rate, in bytes per second
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = quota)]
        quotas: Vec<(String, f64)>,
        #[command(flatten)]
        entity: Entity,
    },
    /// Remove quotas
    Delete {
        /// producer_byte_rate or consumer_byte_rate
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        entity: Entity,
    },
    /// List all quotas
    List(Listing),
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("entity").required(true).multiple(true))]
pub(super) struct Entity {
    /// The user name
    #[arg(long, value_name = "NAME", group = "entity")]
    user: Option<String>,
    /// Each user without a quota of its own
    #[arg(long, group = "entity", conflicts_with = "user")]
    default_user: bool,
    /// The client id
    #[arg(long, value_name = "ID", group = "entity")]
    client_id: Option<String>,
    /// Each client id without a quota of its own
    #[arg(long, group = "entity", conflicts_with = "client_id")]
    default_client_id: bool,
    #[command(flatten)]
    bootstrap: Bootstrap,
}

fn quota(text: &str) -> Result<(String, f64), &'static str> {
    let parsed = text
        .split_once('=')
        .and_then(|(name, value)| Some((name.to_owned(), value.parse().ok()?)));
    parsed.ok_or("expected NAME=NUMBER, for example producer_byte_rate=1048576")
}

pub(super) async fn run(command: &QuotaCommand) -> Result<(), CommandError> {
    let change = |name: &str| OpData::default().with_key(wire(name));
    match command {
        QuotaCommand::Set { quotas, entity } => {
            let changes = quotas
                .iter()
                .map(|(name, value)| change(name).with_value(*value));
            alter(entity, changes.collect()).await
        }
        QuotaCommand::Delete { names, entity } => {
            alter(
                entity,
                names
                    .iter()
                    .map(|name| change(name).with_remove(true))
                    .collect(),
            )
            .await
        }
        QuotaCommand::List(listing) => list(listing).await,
    }
}

async fn alter(entity: &Entity, changes: Vec<OpData>) -> Result<(), CommandError> {
    let parts = [
        ("user", &entity.user, entity.default_user),
        ("client-id", &entity.client_id, entity.default_client_id),
    ];
    let parts = parts
        .into_iter()
        .filter(|(_, name, is_default)| name.is_some() || *is_default);
    let parts = parts.map(|(kind, name, _)| {
        EntityData::default()
            .with_entity_type(wire(kind))
            .with_entity_name(name.as_deref().map(wire))
    });
    let entry = EntryData::default()
        .with_entity(parts.collect())
        .with_ops(changes);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    ExtendedSession::new(&entity.bootstrap)?
        .request(None, &request, |response| {
            let mut entries = response.entries.iter();
            entries.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    Ok(print("Altered the quotas.")?)
}

async fn list(listing: &Listing) -> Result<(), CommandError> {
    let request = DescribeClientQuotasRequestData::default();
    let response = ExtendedSession::new(&listing.bootstrap)?
        .request(None, &request, |it| {
            check(it.error_code, it.error_message.as_ref())
        })
        .await?;
    let mut rows: Vec<[Value; 5]> = Vec::new();
    for entry in response.entries.iter().flatten() {
        let part = |kind: &str| {
            let found = entry
                .entity
                .iter()
                .find(|it| it.entity_type.as_str() == kind);
            Value::from(found.map(|it| {
                it.entity_name
                    .as_ref()
                    .map_or(DEFAULT, |name| name.as_str())
            }))
        };
        rows.extend(entry.values.iter().map(|quota| {
            let value = match quota.value.fract() {
                0.0 => Value::from(quota.value as i64),
                _ => Value::from(quota.value),
            };
            [
                part("user"),
                part("client-id"),
                part("ip"),
                quota.key.as_str().into(),
                value,
            ]
        }));
    }
    rows.sort_by_cached_key(|row| row.each_ref().map(Value::to_string));
    print_listing(listing, ["user", "client_id", "ip", "quota", "value"], rows)
}
