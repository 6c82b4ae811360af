//! `DescribeConfigs`, versions 1 to 4. Every broker serves it from its own image.

use std::collections::BTreeSet;

use super::{
    ApiError, ConfigTarget, DecisionContext, MESSAGES_PER_RESPONSE_MAX,
    topic_name::invalid_topic_name,
};
use crate::{
    config::{
        ConfigKey, ConfigSource, Layers, OverrideMap, SynonymValue, UpdateMode, broker_key,
        group_keys::{GROUP_KEYS, group_synonym, group_value},
        topic_keys, topic_synonyms,
    },
    controller::{
        image::MetadataImage,
        messages::{
            DescribeConfigsRequestData, DescribeConfigsResource, DescribeConfigsResourceResult,
            DescribeConfigsResponseData, DescribeConfigsResult, DescribeConfigsSynonym, ErrorCode,
            wire_string,
        },
    },
    ids::NodeId,
};

/// As in Kafka, a repeated resource is described again. The limit exists because each repeat can add 100 KB to the response.
const REPEATS_MAX: u32 = 100;

const TYPE_UNKNOWN: i8 = 0;

/// Kafka's number of the source `DYNAMIC_GROUP_CONFIG`.
const SOURCE_GROUP: i8 = 8;

/// Describes configs of topics, of groups and of this broker.
#[must_use]
pub(crate) fn describe_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    request: &DescribeConfigsRequestData,
) -> DescribeConfigsResponseData {
    let known = |resource: &DescribeConfigsResource| {
        ConfigTarget::from_code(resource.resource_type).is_some()
            || ConfigTarget::OTHER_CODES.contains(&resource.resource_type)
    };
    // Kafka fails the whole request if one resource type is unknown.
    let results = if request.resources.iter().all(known) {
        let description = Description {
            image,
            layers: context.layers(image),
            node_id: context.node_id,
            synonyms: request.include_synonyms,
            documentation: request.include_documentation,
        };
        let mut seen = BTreeSet::new();
        let mut repeats = 0;
        let resources = request.resources.iter().filter(|resource| {
            let name = resource.resource_name.as_str();
            let is_broker =
                ConfigTarget::from_code(resource.resource_type) == Some(ConfigTarget::Broker);
            let number = name.parse::<i32>().ok().filter(|_| is_broker);
            let name = number.map_or_else(|| name.to_owned(), |number| number.to_string());
            let is_new = seen.insert((resource.resource_type, name));
            repeats += u32::from(!is_new);
            is_new || repeats <= REPEATS_MAX
        });
        resources
            .map(|resource| description.resource(resource))
            .collect()
    } else {
        let error = ApiError::new(ErrorCode::InvalidRequest, INVALID_REQUEST);
        let bare = ApiError::bare(ErrorCode::InvalidRequest);
        let errors =
            std::iter::repeat_n(&error, MESSAGES_PER_RESPONSE_MAX).chain(std::iter::repeat(&bare));
        let resources = request.resources.iter().zip(errors);
        resources
            .map(|(resource, error)| failure(resource, error))
            .collect()
    };
    DescribeConfigsResponseData {
        results,
        ..DescribeConfigsResponseData::default()
    }
}

/// Kafka's default message for this error code.
const INVALID_REQUEST: &str = "This most likely occurs because of a request being malformed by the client library or the message was sent to an \
     incompatible broker. See the broker logs for more details.";

fn failure(resource: &DescribeConfigsResource, error: &ApiError) -> DescribeConfigsResult {
    DescribeConfigsResult {
        error_code: error.code.code(),
        error_message: error.wire_message(),
        resource_type: resource.resource_type,
        resource_name: resource.resource_name.clone(),
        configs: Vec::new(),
        ..DescribeConfigsResult::default()
    }
}

struct Description<'request> {
    image: &'request MetadataImage,
    layers: Layers<'request>,
    node_id: NodeId,
    synonyms: bool,
    documentation: bool,
}

impl Description<'_> {
    fn resource(&self, resource: &DescribeConfigsResource) -> DescribeConfigsResult {
        let name = resource.resource_name.as_str();
        let described = match ConfigTarget::from_code(resource.resource_type) {
            Some(ConfigTarget::Topic) => self.topic(resource, name),
            Some(ConfigTarget::Broker) if name.is_empty() => Ok(self.all_brokers(resource)),
            Some(ConfigTarget::Broker) => self.broker(resource, name),
            Some(ConfigTarget::Group) => self.group(resource, name),
            None => {
                let message = format!("Unsupported resource type: {}", resource.resource_type);
                Err(ApiError::new(ErrorCode::InvalidRequest, message))
            }
        };
        match described {
            // Kafka leaves the message at its default, which is empty and not null.
            Ok(configs) => DescribeConfigsResult {
                error_message: Some(wire_string("")),
                resource_type: resource.resource_type,
                resource_name: resource.resource_name.clone(),
                configs,
                ..DescribeConfigsResult::default()
            },
            Err(error) => failure(resource, &error),
        }
    }

    fn topic(
        &self,
        resource: &DescribeConfigsResource,
        name: &str,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        if let Some(message) = invalid_topic_name(name) {
            return Err(ApiError::new(ErrorCode::InvalidTopicException, message));
        }
        if self.image.topic(name).is_none() {
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, ""));
        }
        let overrides = self.image.topic_configs(name);
        let wanted = Wanted::of(resource);
        let shown = topic_keys().iter().filter(|key| {
            wanted.has(key.name()) && (!key.is_internal() || overrides.contains_key(key.name()))
        });
        Ok(shown.map(|key| self.topic_entry(key, overrides)).collect())
    }

    fn topic_entry(
        &self,
        key: &ConfigKey,
        overrides: &OverrideMap,
    ) -> DescribeConfigsResourceResult {
        let name = key.name();
        let set = overrides.get(name);
        let plain = |text: &String| match key.parse(text) {
            Ok(value) => value.to_string(),
            Err(_) => text.clone(),
        };
        let value = set.map_or_else(
            || self.layers.topic_default_plain(key),
            |text| Some(plain(text)),
        );
        let mut synonyms = Vec::new();
        if set.is_some() {
            let value = value.clone();
            synonyms.push(SynonymValue {
                name: name.to_owned(),
                value,
                source: ConfigSource::Topic,
            });
        }
        if let Some((broker_name, _)) = topic_synonyms(name).first() {
            synonyms.extend(
                self.layers
                    .broker_synonyms(broker_name, key.kind().is_sensitive()),
            );
        }
        self.entry(name, value, Some(key), &synonyms, false)
    }

    fn group(
        &self,
        resource: &DescribeConfigsResource,
        group_id: &str,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        if group_id.is_empty() {
            return Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "Group name must not be empty",
            ));
        }
        let overrides = self.image.group_configs(group_id);
        let wanted = Wanted::of(resource);
        let shown = GROUP_KEYS.iter().filter(|key| wanted.has(key.name()));
        Ok(shown.map(|key| self.group_entry(key, overrides)).collect())
    }

    fn group_entry(
        &self,
        key: &ConfigKey,
        overrides: &OverrideMap,
    ) -> DescribeConfigsResourceResult {
        let name = key.name();
        let value = group_value(&self.layers, overrides, key);
        let mut synonyms = self.layers.broker_synonyms(&group_synonym(name), false);
        synonyms.extend(key.default_text().map(|text| SynonymValue {
            name: name.to_owned(),
            value: Some(text.to_owned()),
            source: ConfigSource::Default,
        }));
        let mut entry = self.entry(name, value, Some(key), &synonyms, false);
        if overrides.contains_key(name) {
            entry.config_source = SOURCE_GROUP;
            if self.synonyms {
                let own = DescribeConfigsSynonym::default()
                    .with_name(entry.name.clone())
                    .with_value(entry.value.clone())
                    .with_source(SOURCE_GROUP);
                entry.synonyms.insert(0, own);
            }
        }
        entry
    }

    fn broker(
        &self,
        resource: &DescribeConfigsResource,
        name: &str,
    ) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
        let own = self.node_id;
        match name.parse::<i32>() {
            Ok(id) if NodeId(id) == own => {}
            Ok(_) => {
                let message = format!(
                    "Unexpected broker id, expected {own} or empty string, but received {name}"
                );
                return Err(ApiError::new(ErrorCode::InvalidRequest, message));
            }
            Err(_) => {
                let message = format!("Broker id must be an integer, but it is: {name}");
                return Err(ApiError::new(ErrorCode::InvalidRequest, message));
            }
        }
        let wanted = Wanted::of(resource);
        let names = self
            .layers
            .broker_names()
            .into_iter()
            .filter(|name| wanted.has(name));
        Ok(names
            .map(|name| {
                let key = broker_definition(&name);
                let synonyms = self.layers.broker_synonyms(&name, hidden(key));
                let value = self.layers.broker_value(&name).text;
                self.entry(&name, value, key, &synonyms, read_only(&name))
            })
            .collect())
    }

    fn all_brokers(
        &self,
        resource: &DescribeConfigsResource,
    ) -> Vec<DescribeConfigsResourceResult> {
        let set = self.layers.cluster_default();
        let wanted = Wanted::of(resource);
        let names = set.iter().filter(|(name, _)| wanted.has(name));
        names
            .map(|(name, value)| {
                let key = broker_definition(name);
                let mut synonyms = self.layers.broker_synonyms(name, hidden(key));
                synonyms.retain(|entry| entry.source == ConfigSource::DynamicDefaultBroker);
                self.entry(name, Some(value.clone()), key, &synonyms, read_only(name))
            })
            .collect()
    }

    fn entry(
        &self,
        name: &str,
        value: Option<String>,
        key: Option<&ConfigKey>,
        synonyms: &[SynonymValue],
        read_only: bool,
    ) -> DescribeConfigsResourceResult {
        let source = synonyms
            .first()
            .map_or(ConfigSource::Default, |entry| entry.source);
        let listed = if self.synonyms { synonyms } else { &[] };
        let is_sensitive = hidden(key);
        let documentation = key
            .filter(|_| self.documentation)
            .map(ConfigKey::documentation);
        DescribeConfigsResourceResult {
            name: wire_string(name),
            value: value.filter(|_| !is_sensitive).as_deref().map(wire_string),
            read_only,
            config_source: source.code(),
            is_sensitive,
            synonyms: listed.iter().map(synonym).collect(),
            config_type: key.map_or(TYPE_UNKNOWN, |key| key.kind().code()),
            documentation: documentation.map(wire_string),
            ..DescribeConfigsResourceResult::default()
        }
    }
}

fn synonym(entry: &SynonymValue) -> DescribeConfigsSynonym {
    DescribeConfigsSynonym {
        name: wire_string(&entry.name),
        value: entry.value.as_deref().map(wire_string),
        source: entry.source.code(),
        ..DescribeConfigsSynonym::default()
    }
}

/// The requested config names; an empty or null list means all.
struct Wanted<'request>(BTreeSet<&'request str>);

impl<'request> Wanted<'request> {
    fn of(resource: &'request DescribeConfigsResource) -> Self {
        let keys = resource.configuration_keys.iter().flatten();
        Self(keys.map(|key| key.as_str()).collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.contains(name)
    }
}

/// Returns the definition of a broker config; a listener's own setting has that of the setting it overrides.
fn broker_definition(name: &str) -> Option<&'static ConfigKey> {
    broker_key(name).or_else(|| {
        let (_, base) = name.strip_prefix("listener.name.")?.split_once('.')?;
        broker_key(base)
    })
}

/// An unknown config may be a secret.
fn hidden(key: Option<&ConfigKey>) -> bool {
    key.is_none_or(|key| key.kind().is_sensitive())
}

fn read_only(name: &str) -> bool {
    broker_key(name).is_none_or(|key| key.update_mode() == UpdateMode::ReadOnly)
}
