//! AlterClientQuotas and DescribeClientQuotas.

use std::collections::{BTreeMap, BTreeSet};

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
// The match types of a filter.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

pub(crate) fn alter(
    image: &MetadataImage,
    request: &AlterClientQuotasRequestData,
) -> Decision<AlterClientQuotasResponseData> {
    if let Err(message) = image.require(Capability::AccessControl) {
        return Decision::answer(reject_alter(
            request,
            ErrorCode::UnsupportedVersion,
            Some(&message),
        ));
    }
    let mut counts: BTreeMap<QuotaKey<'_>, usize> = BTreeMap::new();
    for entity in request.entries.iter().flat_map(entity) {
        *counts.entry(entity).or_default() += 1;
    }
    let mut decision = Decision::answer(reject_alter(request, ErrorCode::None, None));
    for (entry, result) in request.entries.iter().zip(&mut decision.reply.entries) {
        let records = entity(entry).and_then(|entity| match counts[&entity] {
            1 => changes(image, entity, &entry.ops),
            _ => Err("The entity appears more than once."),
        });
        match records {
            Ok(records) => decision.records.extend(records),
            Err(message) => {
                result.error_code = ErrorCode::InvalidRequest.code();
                result.error_message = Some(KafkaString::from_static(message));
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
            _ => return Err("Only the entity types user and client-id are supported."),
        };
        *field = Some(name.unwrap_or_default().into());
    }
    (!entry.entity.is_empty())
        .then_some(key)
        .ok_or("The entity is empty.")
}

fn changes<'a>(
    image: &'a MetadataImage,
    mut quota: QuotaKey<'a>,
    ops: &'a [OpData],
) -> Result<Vec<Record>, &'static str> {
    let (mut seen, mut records) = (BTreeSet::new(), Vec::new());
    for op in ops {
        if !seen.insert(op.key.as_str()) {
            return Err("A quota key appears more than once.");
        }
        quota.key = op.key.as_str().into();
        let value = (!op.remove).then(|| rate(op)).transpose()?;
        if image.quotas().get(&quota).copied() != value {
            records.push(quota.record(value));
        }
    }
    Ok(records)
}

fn rate(op: &OpData) -> Result<u64, &'static str> {
    if ![QuotaKey::PRODUCE, QuotaKey::FETCH].contains(&op.key.as_str()) {
        return Err("Only producer_byte_rate and consumer_byte_rate are supported.");
    }
    let is_valid = (1.0..=i64::MAX as f64).contains(&op.value) && op.value.fract() <= 1e-6;
    is_valid
        .then_some(op.value as u64)
        .ok_or("A byte rate must be a whole number from 1 to 2^63.")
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
                    .with_value(**rate as f64)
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
    ];
    parts
        .into_iter()
        .filter(|(_, name)| name.is_some())
        .map(|(kind, name)| (kind, name.filter(|name| !name.is_empty())))
}

fn matches(request: &DescribeClientQuotasRequestData, quota: &QuotaKey<'_>) -> bool {
    let has = |component: &ComponentData| {
        parts(quota).any(|(kind, name)| {
            kind == component.entity_type.as_str()
                && (component.match_type == ANY
                    || name == component.r#match.as_ref().map(KafkaString::as_str))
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
        return invalid("The entity type ip cannot be combined with another.");
    }
    Ok(())
}
