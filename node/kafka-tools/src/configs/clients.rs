//! The quotas of users, clients and addresses, and the SCRAM credentials of users.

use clap::ValueEnum as _;
use seedlog_commands::{
    java::{decimal, joined},
    output::print,
    session::{check, wire},
    user::{Mechanism, is_login_mechanism, upsertion},
};
use seedlog_core::protocol::{
    ErrorCode, KafkaString,
    messages::{
        AlterClientQuotasRequestData, AlterUserScramCredentialsRequestData,
        DescribeClientQuotasRequestData, DescribeUserScramCredentialsRequestData,
        alter_client_quotas_request::{EntityData, EntryData, OpData},
        alter_user_scram_credentials_request::ScramCredentialDeletion,
        describe_client_quotas_request::ComponentData,
        describe_client_quotas_response::EntryData as Quotas,
        describe_user_scram_credentials_request::UserName,
    },
};

use super::{Changes, Entity};
use crate::{ToolError, admin::Admin, failure, usage};

/// The type of each entity on the wire, and in the output.
const TYPES: [(&str, &str); 3] = [
    ("user", "user-principal"),
    ("client-id", "client-id"),
    ("ip", "ip"),
];

impl Entity {
    fn quota_type(&self) -> KafkaString {
        wire(if self.kind == "clients" {
            "client-id"
        } else {
            self.singular()
        })
    }

    fn quota_name(&self) -> Option<KafkaString> {
        self.name.as_deref().filter(|it| !it.is_empty()).map(wire)
    }
}

fn quotas(admin: &mut Admin<'_>, entities: &[Entity]) -> Result<Vec<Quotas>, ToolError> {
    let components = entities.iter().map(|entity| ComponentData {
        entity_type: entity.quota_type(),
        // The exact name, the default entity, or any.
        match_type: entity.name.as_ref().map_or(2, |it| it.is_empty().into()),
        r#match: entity.quota_name(),
        ..ComponentData::default()
    });
    let request = DescribeClientQuotasRequestData::default()
        .with_components(components.collect())
        .with_strict(true);
    let response = admin.request(None, &request, |it| {
        check(it.error_code, it.error_message.as_ref())
    })?;
    Ok(response.entries.unwrap_or_default())
}

pub(super) fn describe(admin: &mut Admin<'_>, entities: &[Entity]) -> Result<(), ToolError> {
    for entry in quotas(admin, entities)? {
        let parts = TYPES.iter().filter_map(|(kind, label)| {
            let part = entry
                .entity
                .iter()
                .find(|it| it.entity_type.as_str() == *kind)?;
            Some(
                match part.entity_name.as_ref().filter(|it| !it.is_empty()) {
                    Some(name) => format!("{label} '{name}'"),
                    None => format!("the default {label}"),
                },
            )
        });
        let values = entry
            .values
            .iter()
            .map(|it| format!("{}={}", it.key, decimal(it.value)));
        print(format_args!(
            "Quota configs for {} are {}",
            joined(parts, ", "),
            joined(values, ", ")
        ))?;
    }
    match entities {
        [user] if user.kind == "users" && user.name.as_deref() != Some("") => {
            describe_credentials(admin, user)
        }
        _ => Ok(()),
    }
}

fn describe_credentials(admin: &mut Admin<'_>, user: &Entity) -> Result<(), ToolError> {
    let users = user
        .quota_name()
        .map(|it| vec![UserName::default().with_name(it)]);
    let request = DescribeUserScramCredentialsRequestData::default().with_users(users);
    let response = admin.request(None, &request, |it| {
        check(it.error_code, it.error_message.as_ref())
    })?;
    for result in response
        .results
        .iter()
        .filter(|it| it.error_code != ErrorCode::ResourceNotFound.code())
    {
        check(result.error_code, result.error_message.as_ref())?;
        let credentials = result.credential_infos.iter().map(|it| {
            let bits = if it.mechanism == Mechanism::Sha256 as i8 {
                256
            } else {
                512
            };
            format!("SCRAM-SHA-{bits}=iterations={}", it.iterations)
        });
        print(format_args!(
            "SCRAM credential configs for user-principal '{}' are {}",
            result.user,
            joined(credentials, ", ")
        ))?;
    }
    Ok(())
}

pub(super) fn alter(
    admin: &mut Admin<'_>,
    entities: &[Entity],
    changes: &Changes,
) -> Result<(), ToolError> {
    if changes
        .added
        .keys()
        .chain(&changes.deleted)
        .any(|it| it.starts_with("SCRAM-"))
    {
        return match entities {
            [
                Entity {
                    kind: "users",
                    name: Some(name),
                },
            ] if !name.is_empty() => alter_credentials(admin, name, changes),
            _ => Err(usage("SCRAM credentials belong to one named user")),
        };
    }
    // The name of the entity or of the quota is probably mistyped.
    for name in &changes.deleted {
        if !quotas(admin, entities)?
            .iter()
            .flat_map(|it| &it.values)
            .any(|it| it.key.as_str() == name)
        {
            return Err(failure(format!(
                "Invalid config(s): {name}, which is not set"
            )));
        }
    }
    let mut operations = Vec::new();
    for (name, text) in &changes.added {
        let value = text
            .parse()
            .map_err(|_| usage(format!("the quota {name} must be a number")))?;
        operations.push(OpData::default().with_key(wire(name)).with_value(value));
    }
    operations.extend(
        changes
            .deleted
            .iter()
            .map(|it| OpData::default().with_key(wire(it)).with_remove(true)),
    );
    let parts = entities.iter().map(|it| {
        EntityData::default()
            .with_entity_type(it.quota_type())
            .with_entity_name(it.quota_name())
    });
    let entry = EntryData::default()
        .with_entity(parts.collect())
        .with_ops(operations);
    let request = AlterClientQuotasRequestData::default().with_entries(vec![entry]);
    let response = admin.request(None, &request, |response| {
        let mut entries = response.entries.iter();
        entries.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.map(drop)
}

fn alter_credentials(
    admin: &mut Admin<'_>,
    user: &str,
    changes: &Changes,
) -> Result<(), ToolError> {
    let invalid = || {
        usage(
            "expected only credentials, such as SCRAM-SHA-512=[iterations=8192,password=PASSWORD]",
        )
    };
    let mechanism = |name: &str| Mechanism::from_str(name, false).map_err(|_| invalid());
    // A request may change only one credential of a user.
    let mut requests = Vec::new();
    let request = AlterUserScramCredentialsRequestData::default;
    for (name, text) in &changes.added {
        let (iterations, password) = credential(text).ok_or_else(invalid)?;
        let credential = upsertion((user, password), mechanism(name)?, iterations)?;
        let code = credential.mechanism;
        requests.push((code, request().with_upsertions(vec![credential])));
    }
    for name in &changes.deleted {
        let code = mechanism(name)? as i8;
        let deletion = ScramCredentialDeletion::default()
            .with_name(wire(user))
            .with_mechanism(code);
        requests.push((code, request().with_deletions(vec![deletion])));
    }
    requests.sort_by_key(|(code, _)| is_login_mechanism(admin.bootstrap(), *code));
    for (_, request) in requests {
        admin.request(None, &request, |response| {
            let mut results = response.results.iter();
            results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
        })?;
    }
    Ok(())
}

/// Reads `iterations=N,password=PASSWORD`.
fn credential(text: &str) -> Option<(u16, &str)> {
    let (iterations, rest) = match text.strip_prefix("iterations=") {
        Some(rest) => rest.split_once(',')?,
        None => ("4096", text),
    };
    let password = rest.strip_prefix("password=").filter(|it| !it.is_empty())?;
    Some((iterations.parse().ok()?, password))
}
