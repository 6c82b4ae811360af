//! The configs of topics, brokers and groups.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_commands::{
    bootstrap::unexpected,
    java::{joined, or_null},
    output::{print, print_error},
    session::{check, wire},
};
use seedlog_core::{
    client::ApiError,
    config::{broker_key, topic_key},
    protocol::messages::{
        AlterConfigsResource, AlterableConfig, DescribeConfigsRequestData, DescribeConfigsResource,
        DescribeConfigsResourceResult, IncrementalAlterConfigsRequestData,
        ListConfigResourcesRequestData,
    },
};

use super::{Changes, Entity};
use crate::{ToolError, admin::Admin, failure};

// Kafka's codes of the resource types.
pub(crate) const TOPIC: i8 = 2;
pub(crate) const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// The sources of values, by their codes.
const SOURCES: [&str; 9] = [
    "UNKNOWN",
    "DYNAMIC_TOPIC_CONFIG",
    "DYNAMIC_BROKER_CONFIG",
    "DYNAMIC_DEFAULT_BROKER_CONFIG",
    "STATIC_BROKER_CONFIG",
    "DEFAULT_CONFIG",
    "DYNAMIC_BROKER_LOGGER_CONFIG",
    "DYNAMIC_CLIENT_METRICS_CONFIG",
    "DYNAMIC_GROUP_CONFIG",
];
pub(crate) const DEFAULT_SOURCE: i8 = 5;

/// Keeps a response well below the client's limit.
const RESOURCES_PER_REQUEST: usize = 100;

type Configs = Result<Vec<DescribeConfigsResourceResult>, ApiError>;

pub(super) fn resource_type(kind: &str) -> Option<i8> {
    match kind {
        "topics" => Some(TOPIC),
        "brokers" => Some(BROKER),
        "broker-loggers" => Some(BROKER_LOGGER),
        "client-metrics" => Some(CLIENT_METRICS),
        "groups" => Some(GROUP),
        _ => None,
    }
}

/// Returns the only node that serves a resource, if there is one.
fn owner(resource: i8, name: &str) -> Option<i32> {
    name.parse()
        .ok()
        .filter(|_| matches!(resource, BROKER | BROKER_LOGGER))
}

/// Returns the source of the values that were set on the resource itself.
fn own_source(resource: i8, name: &str) -> i8 {
    match resource {
        TOPIC => 1,
        BROKER if name.is_empty() => 3,
        BROKER => 2,
        BROKER_LOGGER => 6,
        CLIENT_METRICS => 7,
        _ => 8,
    }
}

fn source_name(code: i8) -> &'static str {
    let known = usize::try_from(code).ok().and_then(|it| SOURCES.get(it));
    known.unwrap_or(&SOURCES[0])
}

/// Returns the configs of each resource, sorted by name.
pub(crate) fn fetch(
    admin: &mut Admin<'_>,
    resource: i8,
    names: &[String],
) -> Result<BTreeMap<String, Configs>, ToolError> {
    let mut all = BTreeMap::new();
    let per_request = if matches!(resource, BROKER | BROKER_LOGGER) {
        1
    } else {
        RESOURCES_PER_REQUEST
    };
    for names in names.chunks(per_request) {
        let resources = names.iter().map(|name| {
            DescribeConfigsResource::default()
                .with_resource_type(resource)
                .with_resource_name(wire(name))
                .with_configuration_keys(None)
        });
        let request = DescribeConfigsRequestData::default()
            .with_resources(resources.collect())
            .with_include_synonyms(true);
        for mut result in admin
            .request(owner(resource, &names[0]), &request, |_| Ok(()))?
            .results
        {
            result
                .configs
                .sort_by(|one, other| one.name.as_str().cmp(other.name.as_str()));
            let configs =
                check(result.error_code, result.error_message.as_ref()).map(|()| result.configs);
            all.insert(result.resource_name.to_string(), configs);
        }
    }
    Ok(all)
}

/// Returns the names of all resources of a type. The empty one is that of the brokers' defaults.
fn existing(admin: &mut Admin<'_>, resource: i8) -> Result<Vec<String>, ToolError> {
    match resource {
        TOPIC => return Ok(admin.topics()?.into_keys().collect()),
        BROKER | BROKER_LOGGER => {
            let ids = admin.node_ids()?.into_iter().map(|it| it.to_string());
            return Ok(ids.chain([String::new()]).collect());
        }
        _ => {}
    }
    let mut names = BTreeSet::new();
    if resource == GROUP {
        names.extend(admin.groups()?.into_keys());
    }
    let request = ListConfigResourcesRequestData::default().with_resource_types(vec![resource]);
    match admin.request(None, &request, |it| check(it.error_code, None)) {
        Ok(listed) => names.extend(
            listed
                .config_resources
                .iter()
                .map(|it| it.resource_name.to_string()),
        ),
        // The list needs a permission that groups do not.
        Err(error) if resource == GROUP && error.rejection().is_some() => {}
        Err(error) => return Err(error),
    }
    Ok(names.into_iter().collect())
}

pub(super) fn describe(
    admin: &mut Admin<'_>,
    resource: i8,
    entity: &Entity,
    all: bool,
) -> Result<(), ToolError> {
    let kind = entity.singular();
    let names = match &entity.name {
        None => existing(admin, resource)?,
        Some(name) if all || existing(admin, resource)?.contains(name) => vec![name.clone()],
        Some(name) => {
            return Ok(print(format_args!(
                "The {kind} '{name}' doesn't exist and doesn't have dynamic config."
            ))?);
        }
    };
    let mut fetched = fetch(admin, resource, &names)?;
    for name in &names {
        let scope = if all { "All" } else { "Dynamic" };
        match name.as_str() {
            "" => print(format_args!(
                "Default configs for {} in the cluster are:",
                entity.kind
            )),
            _ => print(format_args!("{scope} configs for {kind} {name} are:")),
        }?;
        let configs = fetched.remove(name).ok_or_else(unexpected)??;
        for config in configs
            .iter()
            .filter(|it| all || it.config_source == own_source(resource, name))
        {
            let synonyms = config.synonyms.iter().map(|it| {
                format!(
                    "{}:{}={}",
                    source_name(it.source),
                    it.name,
                    or_null(it.value.as_ref())
                )
            });
            print(format_args!(
                "  {}={} sensitive={} synonyms={{{}}}",
                config.name,
                or_null(config.value.as_ref()),
                config.is_sensitive,
                joined(synonyms, ", ")
            ))?;
        }
    }
    Ok(())
}

/// Applies all changes or none.
pub(crate) fn alter(
    admin: &mut Admin<'_>,
    resource: i8,
    name: &str,
    changes: &Changes,
) -> Result<(), ToolError> {
    const DELETE: i8 = 1;
    let node = owner(resource, name);
    if let Some(id) = node
        && !admin.node_ids()?.contains(&id)
    {
        return Err(failure(format!(
            "node {id} is not running, and only it can change its configs"
        )));
    }
    for config in changes.added.keys() {
        let key = match resource {
            TOPIC => topic_key(config),
            BROKER => broker_key(config),
            _ => None,
        };
        if key.is_some_and(|it| !it.is_honoured()) {
            print_error(format_args!(
                "warning: {config} has no effect on a Seedlog broker"
            ));
        } else if key.is_none() && resource == BROKER && !config.starts_with("listener.name.") {
            print_error(format_args!(
                "warning: {config} is not a known broker config"
            ));
        }
    }
    let config = |name: &str| AlterableConfig::default().with_name(wire(name));
    let deleted = changes
        .deleted
        .iter()
        .map(|it| config(it).with_config_operation(DELETE));
    let added = changes
        .added
        .iter()
        .map(|(name, value)| config(name).with_value(Some(wire(value))));
    let resource = AlterConfigsResource::default()
        .with_resource_type(resource)
        .with_resource_name(wire(name))
        .with_configs(deleted.chain(added).collect());
    let request = IncrementalAlterConfigsRequestData::default().with_resources(vec![resource]);
    let response = admin.request(node, &request, |response| {
        let mut results = response.responses.iter();
        results.try_for_each(|it| check(it.error_code, it.error_message.as_ref()))
    });
    response.map(drop)
}
