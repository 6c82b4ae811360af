//! `IncrementalAlterConfigs`, versions 0 and 1.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    ApiError, ConfigTarget, Decision, DecisionContext, EXCESSIVELY_LARGE, RECORDS_PER_REQUEST_MAX,
    min_isr::{MIN_INSYNC_REPLICAS, clear_outdated_elr},
    mirrors,
    replication_defaults::keep_min_isr,
    security_configs::SecuredListeners,
    topic_name::invalid_topic_name,
    topic_rules::{RULE_PREFIX, check_new_configs},
};
use crate::{
    config::{
        ConfigKey, ConfigType, OverrideMap, broker_key,
        group_keys::{group_key, validate_group_overrides},
        topic_key, validate_dynamic_broker_configs, validate_topic_overrides,
    },
    controller::{
        Capability,
        image::MetadataImage,
        messages::{
            AlterConfigsResource, AlterConfigsResourceResponse, ErrorCode,
            IncrementalAlterConfigsRequestData, IncrementalAlterConfigsResponseData,
        },
        records::{ConfigV1, Record},
    },
    ids::NodeId,
};

/// The most UTF-16 units that a value may have.
pub(super) const VALUE_CHARS_MAX: usize = 32_767;

pub(super) const VALUE_TOO_LONG: &str = "The configuration value cannot be added because it exceeds the maximum value size of 32767 bytes.";

/// Alters configs; each resource succeeds or fails atomically and independently.
pub(crate) fn alter_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &IncrementalAlterConfigsRequestData,
) -> Decision<IncrementalAlterConfigsResponseData> {
    let mut records = Vec::new();
    let mut responses = Vec::with_capacity(request.resources.len());
    let mut seen = BTreeSet::new();
    let mut duplicated = BTreeSet::new();
    let is_too_much = request.resources.len() > RECORDS_PER_REQUEST_MAX;
    for resource in &request.resources {
        let key = (resource.resource_type, resource.resource_name.as_str());
        if !seen.insert(key) {
            duplicated.insert(key);
        }
    }
    for resource in &request.resources {
        let key = (resource.resource_type, resource.resource_name.as_str());
        let outcome = if is_too_much {
            Err(ApiError::new(ErrorCode::PolicyViolation, EXCESSIVELY_LARGE))
        } else if duplicated.contains(&key) {
            let message = "Each resource must appear at most once.";
            Err(ApiError::new(ErrorCode::InvalidRequest, message))
        } else {
            alter_resource(image, context, resource)
        };
        let error = outcome.map(|altered| records.extend(altered)).err();
        responses.push(AlterConfigsResourceResponse {
            error_code: error.as_ref().map_or(0, |error| error.code.code()),
            error_message: error.as_ref().and_then(ApiError::wire_message),
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
            ..AlterConfigsResourceResponse::default()
        });
    }
    // First, so that no leader commits under the new value while the ELR is still listed.
    let cleared = clear_outdated_elr(image, &records);
    records.splice(..0, cleared);
    records.extend(keep_min_isr(image, &records));
    let reply = IncrementalAlterConfigsResponseData {
        responses,
        ..IncrementalAlterConfigsResponseData::default()
    };
    Decision { records, reply }.unless(request.validate_only)
}

enum Operation<'request> {
    Set(&'request str),
    Delete,
    Append(&'request str),
    Subtract(&'request str),
}

fn alter_resource(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    resource: &AlterConfigsResource,
) -> Result<Vec<Record>, ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidRequest, message);
    check_shape(resource)?;
    let kind = ConfigTarget::from_code(resource.resource_type)
        .ok_or_else(|| invalid(format!("Unknown resource type {}", resource.resource_type)))?;
    let name = resource.resource_name.as_str();
    let broker = match kind {
        ConfigTarget::Broker if !name.is_empty() => Some(broker_id(name)?),
        ConfigTarget::Broker | ConfigTarget::Topic | ConfigTarget::Group => None,
    };
    let mut configs = kind.configs(image, name).clone();
    let mut records = Vec::new();
    for config in &resource.configs {
        let value = || config.value.as_ref().map_or("", |value| value.as_str());
        let operation = match config.config_operation {
            0 => Operation::Set(value()),
            1 => Operation::Delete,
            2 => Operation::Append(value()),
            3 => Operation::Subtract(value()),
            other => return Err(invalid(format!("Unknown operations type {other}"))),
        };
        let config = config.name.as_str();
        let before = configs.get(config).cloned();
        let after = apply(kind, config, before.as_deref(), &operation)?;
        match &after {
            Some(value) => configs.insert(config.to_owned(), value.clone()),
            None => configs.remove(config),
        };
        // A broker reads its settings again even where they look the same: a key store may have changed on disk.
        if before != after || kind == ConfigTarget::Broker {
            records.push(ConfigV1 {
                resource_type: kind.code(),
                resource_name: name.to_owned(),
                name: config.to_owned(),
                value: after,
            });
        }
    }
    match kind {
        ConfigTarget::Topic => check_topic(image, context, name, &configs, &records)?,
        ConfigTarget::Broker => check_broker(image, context, broker, &configs, &records)?,
        ConfigTarget::Group => check_group(image, context, name, &configs)?,
    }
    let mut records = Vec::from_iter(records.into_iter().map(|change| kind.record(change)));
    if kind == ConfigTarget::Topic {
        records.extend(super::remote_logs::end_empty_logs(image, name, &configs));
    }
    Ok(records)
}

fn check_shape(resource: &AlterConfigsResource) -> Result<(), ApiError> {
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let mut names = BTreeSet::new();
    if !resource
        .configs
        .iter()
        .all(|config| names.insert(config.name.as_str()))
    {
        return invalid("Error due to duplicate config keys".to_owned());
    }
    let nulls: Vec<&str> = resource
        .configs
        .iter()
        .filter(|config| config.config_operation != 1 && config.value.is_none())
        .map(|config| config.name.as_str())
        .collect();
    if nulls.is_empty() {
        return Ok(());
    }
    invalid(format!(
        "Null value not supported for : {}",
        nulls.join(", ")
    ))
}

/// Parses a broker resource's name. The forwarding broker has already checked that it is its own id.
fn broker_id(name: &str) -> Result<NodeId, ApiError> {
    let message = match name.parse::<i32>() {
        Ok(id) if id >= 0 => return Ok(NodeId(id)),
        Ok(_) => "Invalid negative broker ID.",
        Err(_) => "Unable to parse broker name as a base 10 number.",
    };
    Err(ApiError::new(ErrorCode::InvalidRequest, message))
}

/// Returns the value after the operation.
fn apply(
    kind: ConfigTarget,
    name: &str,
    before: Option<&str>,
    operation: &Operation<'_>,
) -> Result<Option<String>, ApiError> {
    let (word, items) = match operation {
        Operation::Set(value) => return Ok(Some((*value).to_owned())),
        Operation::Delete => return Ok(None),
        Operation::Append(items) => ("append", items),
        Operation::Subtract(items) => ("subtract", items),
    };
    let key = match kind {
        ConfigTarget::Topic => topic_key(name),
        ConfigTarget::Broker => broker_key(name),
        ConfigTarget::Group => group_key(name),
    };
    check_list(kind, name, key, word)?;
    let current = before
        .or_else(|| key.and_then(ConfigKey::default_text))
        .unwrap_or("");
    let mut list: Vec<&str> = current.split(',').filter(|item| !item.is_empty()).collect();
    let items = split_as_java(items);
    if matches!(operation, Operation::Append(_)) {
        let mut known: BTreeSet<&str> = list.iter().copied().collect();
        list.extend(items.into_iter().filter(|item| known.insert(item)));
    } else {
        // Each listed item removes its first occurrence.
        let mut less: BTreeMap<&str, usize> = BTreeMap::new();
        for item in items {
            *less.entry(item).or_default() += 1;
        }
        list.retain(|item| match less.get_mut(item) {
            Some(left) if *left > 0 => {
                *left -= 1;
                false
            }
            _ => true,
        });
    }
    Ok(Some(list.join(",")))
}

fn check_list(
    kind: ConfigTarget,
    name: &str,
    key: Option<&ConfigKey>,
    word: &str,
) -> Result<(), ApiError> {
    let message = match (kind, key) {
        (_, Some(key)) if key.kind() == ConfigType::List => return Ok(()),
        (ConfigTarget::Topic | ConfigTarget::Group, _) => {
            format!(
                "Can't {} to key {name} because its type is not LIST.",
                word.to_uppercase()
            )
        }
        (ConfigTarget::Broker, None) => format!("Unknown config name: {name}"),
        (ConfigTarget::Broker, Some(_)) => {
            format!("Config value {word} is not allowed for config key: {name}")
        }
    };
    Err(ApiError::new(ErrorCode::InvalidConfig, message))
}

/// Splits at commas and drops empty items at the end, but never the first, as Java's `split` does.
fn split_as_java(text: &str) -> Vec<&str> {
    let mut items: Vec<&str> = text.split(',').collect();
    while items.len() > 1 && items.last().is_some_and(|item| item.is_empty()) {
        items.pop();
    }
    items
}

pub(super) fn check_sizes(records: &[ConfigV1]) -> Result<(), ApiError> {
    let long = |record: &ConfigV1| {
        record
            .value
            .as_ref()
            .is_some_and(|value| value.encode_utf16().count() > VALUE_CHARS_MAX)
    };
    if records.iter().any(long) {
        return Err(ApiError::new(ErrorCode::InvalidConfig, VALUE_TOO_LONG));
    }
    Ok(())
}

fn check_topic(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    name: &str,
    configs: &OverrideMap,
    records: &[ConfigV1],
) -> Result<(), ApiError> {
    check_sizes(records)?;
    if name.is_empty() {
        let message = "Default topic resources are not allowed.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    if let Some(message) = invalid_topic_name(name) {
        return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
    }
    validate_topic_overrides(&context.layers(image), configs)
        .map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.message()))?;
    let Some(topic) = image.topic(name) else {
        let message = format!("The topic '{name}' does not exist.");
        return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
    };
    if records
        .iter()
        .any(|it| mirrors::is_mirrored(it.name.as_str()))
    {
        mirrors::require_writable(image, name)?;
    }
    check_topic_features(image, name, configs)?;
    check_new_configs(image, context, topic, configs)
}

/// Checks that the cluster has the features that a topic's configs need.
pub(super) fn check_topic_features(
    image: &MetadataImage,
    name: &str,
    configs: &OverrideMap,
) -> Result<(), ApiError> {
    for gate in configs.keys().filter_map(|name| topic_key(name)?.gate()) {
        image
            .pass_gate(gate)
            .map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))?;
    }
    super::remote_logs::check_configs(image, name, configs)
}

fn check_group(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    name: &str,
    configs: &OverrideMap,
) -> Result<(), ApiError> {
    // Not UNSUPPORTED_VERSION, whose message kafka-configs replaces with its own.
    let has = |prefix: &str| configs.keys().any(|key| key.starts_with(prefix));
    image
        .require(if has("errors.deadletterqueue.") {
            Capability::DeadLetters
        } else if has("share.") {
            Capability::ShareGroups
        } else {
            Capability::Groups
        })
        .map_err(|message| ApiError::new(ErrorCode::InvalidConfig, message))?;
    if name.is_empty() {
        let message = "Default group resources are not allowed.";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    validate_group_overrides(&context.layers(image), configs)
        .map_err(|error| ApiError::new(ErrorCode::InvalidConfig, error.message()))
}

fn check_broker(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    broker: Option<NodeId>,
    configs: &OverrideMap,
    records: &[ConfigV1],
) -> Result<(), ApiError> {
    let layers = image.layers(context.fixed, broker.unwrap_or(context.node_id));
    validate_dynamic_broker_configs(&layers, configs, broker.is_some())
        .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, error.message()))?;
    let secured = SecuredListeners::of(image, context.fixed, broker);
    let stored = broker.map_or_else(|| layers.cluster_default(), |_| layers.per_broker());
    for record in records {
        secured.check(record, stored.get(&record.name))?;
        check_applies(image, broker, record)?;
    }
    // With eligible leader replicas the min ISR must be one number that every node knows.
    let min_isr = records
        .iter()
        .find(|record| record.name == MIN_INSYNC_REPLICAS);
    if let Some(record) = min_isr {
        if broker.is_some() {
            let message =
                "Broker-level min.insync.replicas cannot be altered while ELR is enabled.";
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
        if record.value.is_none() {
            let message =
                "Cluster-level min.insync.replicas cannot be removed while ELR is enabled.";
            return Err(ApiError::new(ErrorCode::InvalidConfig, message));
        }
    }
    check_sizes(records)?;
    if let Some(id) = broker.filter(|id| image.broker(*id).is_none()) {
        let message = format!("No node with id {id} found.");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    Ok(())
}

/// Rejects a broker config that only some controllers would apply.
fn check_applies(
    image: &MetadataImage,
    broker: Option<NodeId>,
    record: &ConfigV1,
) -> Result<(), ApiError> {
    let invalid = |message: String| ApiError::new(ErrorCode::InvalidConfig, message);
    let Some(key) = broker_key(&record.name).filter(|_| record.value.is_some()) else {
        return Ok(());
    };
    if broker.is_some() && key.name().starts_with(RULE_PREFIX) {
        let message = format!("{} can be set only for the whole cluster.", key.name());
        return Err(invalid(message));
    }
    (key.gate()).map_or(Ok(()), |gate| image.pass_gate(gate).map_err(invalid))
}
