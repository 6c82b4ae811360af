//! AlterClientQuotas and DescribeClientQuotas.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use super::Decision;
use crate::{
    controller::{
        Capability,
        image::{MetadataImage, QuotaKey},
        messages::wire_string,
        records::Record,
    },
    protocol::{
        ErrorCode, KafkaString,
        messages::{
            AlterClientQuotasRequestData, AlterClientQuotasResponseData,
            DescribeClientQuotasRequestData, DescribeClientQuotasResponseData,
            alter_client_quotas_request::{EntryData, OpData},
            alter_client_quotas_response as altered,
            describe_client_quotas_request::ComponentData,
            describe_client_quotas_response as described,
        },
    },
};

const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";
const IP_ALONE: &str = "The entity type ip cannot be combined with another.";
// The match types of a filter.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn alter(
    image: &MetadataImage,
    request: &AlterClientQuotasRequestData,
) -> Decision<AlterClientQuotasResponseData> {
    if let Err(message) = image.require(Capability::AccessControl) {
        return Decision::reply_only(reject_alter(
            request,
            ErrorCode::UnsupportedVersion,
            Some(&message),
        ));
    }
    let mut counts: BTreeMap<QuotaKey<'_>, usize> = BTreeMap::new();
    for entity in request.entries.iter().flat_map(entity) {
        *counts.entry(entity).or_default() += 1;
    }
    let mut decision = Decision::reply_only(reject_alter(request, ErrorCode::None, None));
    for (entry, result) in request.entries.iter().zip(&mut decision.reply.entries) {
        let records =
            entity(entry)
                .map_err(String::from)
                .and_then(|entity| match counts[&entity] {
                    1 => changes(image, entity, &entry.ops),
                    _ => Err("The entity appears more than once.".into()),
                });
        match records {
            Ok(records) => decision.records.extend(records),
            Err(message) => {
                result.error_code = ErrorCode::InvalidRequest.code();
                result.error_message = Some(wire_string(&message));
            }
        }
    }
    decision.unless(request.validate_only)
}

fn entity(entry: &EntryData) -> Result<QuotaKey<'_>, &'static str> {
    let mut key = QuotaKey::default();
    for part in &entry.entity {
        let name = part.entity_name.as_ref().map(KafkaString::as_str);
        let field = match part.entity_type.as_str() {
            _ if name == Some("") => return Err("An entity name is empty."),
            USER => &mut key.user,
            CLIENT_ID => &mut key.client_id,
            IP => &mut key.ip,
            _ => return Err("The entity types are user, client-id and ip."),
        };
        *field = Some(name.unwrap_or_default().into());
    }
    if key.ip.is_some() && (key.user.is_some() || key.client_id.is_some()) {
        return Err(IP_ALONE);
    }
    if let Some(name) = key.ip.as_mut().filter(|it| !it.is_empty()) {
        *name = address(name)
            .ok_or("An ip entity is one IP address, not a host name or a network.")?
            .into();
    }
    (!entry.entity.is_empty())
        .then_some(key)
        .ok_or("The entity is empty.")
}

/// Returns the one spelling of an address.
fn address(name: &str) -> Option<String> {
    Some(name.parse::<IpAddr>().ok()?.to_canonical().to_string())
}

fn changes<'a>(
    image: &'a MetadataImage,
    mut quota: QuotaKey<'a>,
    ops: &'a [OpData],
) -> Result<Vec<Record>, String> {
    let (mut seen, mut records) = (BTreeSet::new(), Vec::new());
    for op in ops {
        if !seen.insert(op.key.as_str()) {
            return Err("A quota key appears more than once.".into());
        }
        quota.key = op.key.as_str().into();
        let value = (!op.remove)
            .then(|| rate(image, &quota, op.value))
            .transpose()?;
        if image.quotas().get(&quota).copied() != value {
            records.push(quota.record(value));
        }
    }
    Ok(records)
}

fn rate(image: &MetadataImage, quota: &QuotaKey<'_>, value: f64) -> Result<u64, String> {
    let is_whole = |max: f64| (1.0..=max).contains(&value) && value.fract() <= 1e-6;
    let (is_valid, rule) = match (&quota.ip, &*quota.key) {
        (None, QuotaKey::PRODUCE | QuotaKey::FETCH) => (
            is_whole(i64::MAX as f64),
            "A byte rate must be a whole number from 1 to 2^63.",
        ),
        (None, QuotaKey::REQUESTS | QuotaKey::MUTATIONS) => {
            (value > 0.0, "A quota must be greater than 0.")
        }
        (Some(_), QuotaKey::CONNECTIONS) => (
            is_whole(i32::MAX.into()),
            "A connection rate must be a whole number from 1 to 2147483647.",
        ),
        (Some(_), _) => (
            false,
            "The only quota of an ip is connection_creation_rate.",
        ),
        (None, _) => (
            false,
            "The quotas of users and client ids are producer_byte_rate, consumer_byte_rate, request_percentage and controller_mutation_rate.",
        ),
    };
    if !is_valid {
        return Err(rule.into());
    }
    if !quota.is_byte_rate() {
        image.require(Capability::RateQuotas)?;
    }
    Ok(quota.stored(value))
}

pub(crate) fn reject_alter(
    request: &AlterClientQuotasRequestData,
    error: ErrorCode,
    message: Option<&str>,
) -> AlterClientQuotasResponseData {
    let message = message.map(wire_string);
    let entries = request.entries.iter().map(|entry| {
        let parts = entry.entity.iter().map(|part| {
            altered::EntityData::default()
                .with_entity_type(part.entity_type.clone())
                .with_entity_name(part.entity_name.clone())
        });
        altered::EntryData::default()
            .with_error_code(error.code())
            .with_error_message(message.clone())
            .with_entity(parts.collect())
    });
    AlterClientQuotasResponseData::default().with_entries(entries.collect())
}

pub(crate) fn describe(
    image: &MetadataImage,
    request: &DescribeClientQuotasRequestData,
) -> DescribeClientQuotasResponseData {
    if let Err((error, message)) = validate_filter(&request.components) {
        return reject_describe(error, message);
    }
    let found: Vec<_> = image
        .quotas()
        .iter()
        .filter(|(quota, _)| matches(request, quota))
        .collect();
    let entries = found
        .chunk_by(|a, b| parts(a.0).eq(parts(b.0)))
        .map(|quotas| {
            let entity = parts(quotas[0].0).map(|(kind, name)| {
                described::EntityData::default()
                    .with_entity_type(wire_string(kind))
                    .with_entity_name(name.map(wire_string))
            });
            let values = quotas.iter().map(|(quota, rate)| {
                described::ValueData::default()
                    .with_key(wire_string(&quota.key))
                    .with_value(quota.rate(**rate))
            });
            described::EntryData::default()
                .with_entity(entity.collect())
                .with_values(values.collect())
        });
    DescribeClientQuotasResponseData::default()
        .with_error_message(Some(KafkaString::default()))
        .with_entries(Some(entries.collect()))
}

pub(crate) fn reject_describe(error: ErrorCode, message: &str) -> DescribeClientQuotasResponseData {
    DescribeClientQuotasResponseData::default()
        .with_error_code(error.code())
        .with_error_message(Some(wire_string(message)))
        .with_entries(None)
}

/// Lists the entity types of a quota with their names; `None` is the default entity.
fn parts<'a>(quota: &'a QuotaKey<'a>) -> impl Iterator<Item = (&'static str, Option<&'a str>)> {
    let parts = [
        (CLIENT_ID, quota.client_id.as_deref()),
        (USER, quota.user.as_deref()),
        (IP, quota.ip.as_deref()),
    ];
    parts
        .into_iter()
        .filter(|(_, name)| name.is_some())
        .map(|(kind, name)| (kind, name.filter(|name| !name.is_empty())))
}

fn matches(request: &DescribeClientQuotasRequestData, quota: &QuotaKey<'_>) -> bool {
    let has = |component: &ComponentData| {
        let wanted = component.r#match.as_ref().map(KafkaString::as_str);
        parts(quota).any(|(kind, name)| {
            kind == component.entity_type.as_str()
                && (component.match_type == ANY
                    || name == wanted
                    || kind == IP && wanted.and_then(address).is_some_and(|it| name == Some(&it)))
        })
    };
    request.components.iter().all(has)
        && (!request.strict || parts(quota).count() == request.components.len())
}

fn validate_filter(components: &[ComponentData]) -> Result<(), (ErrorCode, &'static str)> {
    let invalid = |message| Err((ErrorCode::InvalidRequest, message));
    let mut seen = BTreeSet::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() || !seen.insert(kind) {
            return invalid("An entity type is empty or appears more than once.");
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            return Err((ErrorCode::UnsupportedVersion, "Unknown entity type."));
        }
        if !matches!(
            (component.match_type, &component.r#match),
            (EXACT, Some(_)) | (DEFAULT | ANY, None)
        ) {
            return invalid("Match type 0 needs a name; types 1 and 2 take none.");
        }
    }
    if seen.contains(IP) && seen.len() > 1 {
        return invalid(IP_ALONE);
    }
    Ok(())
}
