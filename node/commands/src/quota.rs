//! `seedlog quota`: set, delete and list client quotas.

use clap::Subcommand;
use seedlog_core::protocol::{
    KafkaString,
    messages::{
        AlterClientQuotasRequestData, DescribeClientQuotasRequestData,
        DescribeClientQuotasResponseData,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        describe_client_quotas_request::ComponentData,
    },
};
use serde_json::Value;

use super::{
    bootstrap::{Bootstrap, CommandError, unless_denied},
    listing::{Listing, print_listing},
    output::print,
    session::{Session, check, wire},
};

/// How Kafka's tools show the default entity.
const DEFAULT: &str = "<default>";

#[derive(Debug, Subcommand)]
pub enum QuotaCommand {
    /// Limit a user, a client id, both, or an IP address, on each broker
    #[command(after_help = "Example:
  seedlog quota set --user alice producer_byte_rate=1048576 consumer_byte_rate=4194304")]
    Set {
        /// producer_byte_rate, consumer_byte_rate, request_percentage or controller_mutation_rate; for an address,
        /// connection_creation_rate. Rates are per second
        #[arg(value_name = "NAME=VALUE", required = true, value_parser = quota)]
        quotas: Vec<(String, f64)>,
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// Remove quotas
    Delete {
        /// A name that `quota list` shows
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        bootstrap: Bootstrap,
    },
    /// List all quotas, or those of a user, client id or address
    #[command(mut_group("entity", |group| group.required(false)))]
    List {
        #[command(flatten)]
        entity: Entity,
        #[command(flatten)]
        listing: Listing,
    },
}

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("entity").required(true).multiple(true))]
pub struct Entity {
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
    /// The client's IP address
    #[arg(long, value_name = "ADDRESS", group = "entity")]
    ip: Option<String>,
    /// Each address without a quota of its own
    #[arg(long, group = "entity", conflicts_with = "ip")]
    default_ip: bool,
}

impl Entity {
    /// Returns each named entity type with its name; `None` is the default entity.
    fn parts(&self) -> impl Iterator<Item = (KafkaString, Option<KafkaString>)> {
        let parts = [
            ("user", &self.user, self.default_user),
            ("client-id", &self.client_id, self.default_client_id),
            ("ip", &self.ip, self.default_ip),
        ];
        let named = parts
            .into_iter()
            .filter(|(_, name, is_default)| name.is_some() || *is_default);
        named.map(|(kind, name, _)| (wire(kind), name.as_deref().map(wire)))
    }

    /// With `is_strict`, omits the entities that have further parts.
    async fn describe(
        &self,
        bootstrap: &Bootstrap,
        is_strict: bool,
    ) -> Result<DescribeClientQuotasResponseData, CommandError> {
        let components = self.parts().map(|(entity_type, name)| ComponentData {
            entity_type,
            match_type: name.is_none().into(),
            r#match: name,
            ..Default::default()
        });
        let request = DescribeClientQuotasRequestData::default()
            .with_components(components.collect())
            .with_strict(is_strict);
        Session::new(bootstrap)?
            .request(None, &request, |it| {
                check(it.error_code, it.error_message.as_ref())
            })
            .await
    }
}

fn quota(text: &str) -> Result<(String, f64), &'static str> {
    let parsed = text
        .split_once('=')
        .and_then(|(name, value)| Some((name.to_owned(), value.parse().ok()?)));
    parsed.ok_or("expected NAME=NUMBER, for example producer_byte_rate=1048576")
}

pub async fn run(command: &QuotaCommand) -> Result<(), CommandError> {
    let change = |name: &str| OpData::default().with_key(wire(name));
    match command {
        QuotaCommand::Set {
            quotas,
            entity,
            bootstrap,
        } => {
            let changes = quotas
                .iter()
                .map(|(name, value)| change(name).with_value(*value));
            alter(bootstrap, entity, changes.collect()).await?;
        }
        QuotaCommand::Delete {
            names,
            entity,
            bootstrap,
        } => {
            let before = unless_denied(entity.describe(bootstrap, true).await)?;
            // Sent in any case, since that broker's view may be stale.
            let changes = names.iter().map(|name| change(name).with_remove(true));
            alter(bootstrap, entity, changes.collect()).await?;
            let mut quotas = before
                .iter()
                .flat_map(|it| it.entries.iter().flatten())
                .flat_map(|it| &it.values);
            if before.is_some() && !quotas.any(|it| names.contains(&it.key.to_string())) {
                return Ok(print("No such quota was set.")?);
            }
        }
        QuotaCommand::List { entity, listing } => return list(listing, entity).await,
    }
    Ok(print("Altered the quotas.")?)
}

async fn alter(
    bootstrap: &Bootstrap,
    entity: &Entity,
    changes: Vec<OpData>,
) -> Result<(), CommandError> {
    let parts = entity.parts().map(|(kind, name)| {
        EntityData::default()
            .with_entity_type(kind)
            .with_entity_name(name)
    });
    let entry = EntryData::default()
        .with_entity(parts.collect())
        .with_ops(changes);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    Session::new(bootstrap)?
        .request(None, &request, |response| {
            let mut entries = response.entries.iter();
            entries.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })
        .await?;
    Ok(())
}

async fn list(listing: &Listing, entity: &Entity) -> Result<(), CommandError> {
    let response = entity.describe(&listing.bootstrap, false).await?;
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
    rows.sort_by_key(|row| row.each_ref().map(Value::to_string));
    print_listing(listing, ["user", "client_id", "ip", "quota", "value"], rows)
}
