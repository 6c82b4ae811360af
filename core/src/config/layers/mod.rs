//! Resolves a config's effective value from the topic, dynamic, static and default layers.

use std::{collections::BTreeSet, sync::LazyLock};

use super::{
    OverrideMap, broker_keys,
    broker_keys::broker_key,
    key::{ConfigKey, topic_key},
    kind::{ConfigError, ConfigValue},
    log_config::LogConfig,
    setting::{BrokerSetting, Value},
    static_config::StaticConfig,
    synonyms::{broker_config_group, topic_synonyms},
    topic_keys,
};

/// The layer that a value comes from, as `DescribeConfigs` reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ConfigSource {
    /// Set for the topic.
    Topic,
    /// Set for this broker at run time.
    DynamicBroker,
    /// Set for all brokers at run time.
    DynamicDefaultBroker,
    /// Set in `server.properties` or on the command line.
    StaticBroker,
    /// Built in.
    Default,
}

impl ConfigSource {
    /// Returns Kafka's number of the layer.
    #[must_use]
    pub(crate) const fn code(self) -> i8 {
        match self {
            Self::Topic => 1,
            Self::DynamicBroker => 2,
            Self::DynamicDefaultBroker => 3,
            Self::StaticBroker => 4,
            Self::Default => 5,
        }
    }
}

/// A value and the layer it comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EffectiveValue {
    /// The value as text, `None` for null.
    pub(crate) text: Option<String>,
    /// The layer.
    pub(crate) source: ConfigSource,
}

/// One entry of a config's synonyms in a `DescribeConfigs` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SynonymValue {
    /// The name under which it is set.
    pub(crate) name: String,
    /// The value; `None` if it must not be shown.
    pub(crate) value: Option<String>,
    /// The layer.
    pub(crate) source: ConfigSource,
}

/// The default log config and the broker configs that affect it. Cached, because every topic needs it.
static LOG_DEFAULTS: LazyLock<(BTreeSet<&'static str>, LogConfig)> = LazyLock::new(|| {
    let synonyms = topic_keys()
        .iter()
        .flat_map(|key| key.synonyms())
        .flat_map(|(name, _)| {
            let others = broker_config_group_or_sides(name).iter().copied();
            others.chain([*name])
        })
        .filter(|name| *name != SET_AT_BOOTSTRAP.name());
    let (fixed, none) = (StaticConfig::default(), OverrideMap::new());
    let config = Layers::new(&fixed, &none, &none).read_log_defaults();
    (synonyms.collect(), config)
});

/// The only log config that every cluster sets at bootstrap; its broker config has the same name.
const SET_AT_BOOTSTRAP: &ConfigKey = topic_keys::MIN_INSYNC_REPLICAS.key();

/// The broker-level layers of one broker.
#[derive(Clone, Copy, Debug)]
pub struct Layers<'layers> {
    fixed: &'layers StaticConfig,
    cluster_default: &'layers OverrideMap,
    broker: &'layers OverrideMap,
    /// The defaults that this cluster has in place of those in the table.
    built_in: Option<&'layers OverrideMap>,
}

impl<'layers> Layers<'layers> {
    /// Combines the static config, the cluster-wide dynamic defaults and one broker's dynamic configs.
    #[must_use]
    pub const fn new(
        fixed: &'layers StaticConfig,
        cluster_default: &'layers OverrideMap,
        broker: &'layers OverrideMap,
    ) -> Self {
        Self {
            fixed,
            cluster_default,
            broker,
            built_in: None,
        }
    }

    pub(crate) const fn with_built_in(self, built_in: &'layers OverrideMap) -> Self {
        Self {
            built_in: Some(built_in),
            ..self
        }
    }

    /// Returns the layers with other dynamic configs of the broker.
    #[must_use]
    pub const fn with_broker(self, broker: &'layers OverrideMap) -> Self {
        Self { broker, ..self }
    }

    /// Returns the layers with other dynamic defaults of all brokers.
    #[must_use]
    pub const fn with_cluster_default(self, cluster_default: &'layers OverrideMap) -> Self {
        Self {
            cluster_default,
            ..self
        }
    }

    /// Returns the static config.
    #[must_use]
    pub const fn fixed(&self) -> &'layers StaticConfig {
        self.fixed
    }

    /// Returns the dynamic defaults of all brokers.
    #[must_use]
    pub const fn cluster_default(&self) -> &'layers OverrideMap {
        self.cluster_default
    }

    pub(crate) const fn per_broker(&self) -> &'layers OverrideMap {
        self.broker
    }

    pub(super) fn set_any(&self, names: &BTreeSet<&'static str>) -> bool {
        [
            self.fixed.values(),
            self.cluster_default,
            self.broker,
            self.fixed.agreed(),
        ]
        .into_iter()
        .chain(self.built_in)
        .flat_map(OverrideMap::keys)
        .any(|name| names.contains(name.as_str()))
    }

    /// Returns the effective value of broker config `name`, formatted as Kafka does.
    #[must_use]
    pub(crate) fn broker_value(&self, name: &str) -> EffectiveValue {
        let (text, source) = self.raw_broker_value(name);
        let plain = match broker_key(name) {
            Some(key) => text
                .and_then(|text| key.parse(text).ok())
                .map(|value| value.to_string()),
            None => text.map(str::to_owned),
        };
        EffectiveValue {
            text: plain,
            source,
        }
    }

    /// Returns the value that applies: the one that the brokers have agreed on, or this broker's.
    fn applied_text(&self, name: &str) -> Option<String> {
        let agreed = self.fixed.agreed().get(name).cloned();
        agreed.or_else(|| self.broker_value(name).text)
    }

    /// Returns the value of broker config `name` that applies, if it is an integer.
    #[must_use]
    pub(crate) fn broker_number(&self, name: &str) -> Option<i64> {
        broker_key(name)?
            .parse(self.raw_applied_text(name)?)
            .ok()?
            .as_long()
    }

    /// Returns the value that applies; `None` if it is null, or if another release has stored an invalid one.
    #[must_use]
    pub fn get<T: Value>(&self, setting: BrokerSetting<T>) -> Option<T> {
        setting.parse(self.raw_applied_text(setting.name())?)
    }

    fn raw_applied_text(&self, name: &str) -> Option<&'layers str> {
        let agreed = self.fixed.agreed().get(name).map(String::as_str);
        agreed.or_else(|| self.raw_broker_value(name).0)
    }

    /// Returns the names that `DescribeConfigs` lists for this broker: defined configs, and unknown ones that are set.
    #[must_use]
    pub(crate) fn broker_names(&self) -> Vec<String> {
        let set = [self.fixed.values(), self.cluster_default, self.broker];
        let shown = |key: &&ConfigKey| {
            // The three quota configs are listed only if they are set.
            !key.is_internal() && !DYNAMIC_ONLY.contains(&key.name())
        };
        let mut names: Vec<String> = broker_keys()
            .filter(shown)
            .map(|key| key.name().to_owned())
            .collect();
        for name in set.into_iter().flat_map(OverrideMap::keys) {
            let defined = broker_key(name).is_some_and(|key| shown(&key));
            // `seedlog start` sets this one by itself, and Kafka has none.
            let is_implied = name == broker_keys::SEEDLOG_FORMAT_REQUIRED.name();
            if !defined && !is_implied && !names.contains(name) {
                names.push(name.clone());
            }
        }
        names
    }

    /// Returns the synonyms of broker config `name`, highest precedence first, with the same omissions as Kafka.
    #[must_use]
    pub(crate) fn broker_synonyms(&self, name: &str, hide: bool) -> Vec<SynonymValue> {
        let group = broker_config_group(name);
        let own = [name];
        let names: &[&str] = if group.is_empty() { &own } else { group };
        let mut found = Vec::new();
        let mut add = |name: &str, value: Option<&str>, source| {
            if let Some(value) = value {
                let value = (!hide).then(|| value.to_owned());
                found.push(SynonymValue {
                    name: name.to_owned(),
                    value,
                    source,
                });
            }
        };
        for name in names {
            add(
                name,
                self.broker.get(*name).map(String::as_str),
                ConfigSource::DynamicBroker,
            );
        }
        for name in names {
            let value = self.cluster_default.get(*name).map(String::as_str);
            add(name, value, ConfigSource::DynamicDefaultBroker);
        }
        for name in names {
            add(name, self.fixed.text(name), ConfigSource::StaticBroker);
        }
        for name in names {
            let default = (self.default_text(name)).filter(|_| !DYNAMIC_ONLY.contains(name));
            add(name, default, ConfigSource::Default);
        }
        // Kafka drops everything before the first entry with the requested name, even effective values.
        let first = found
            .iter()
            .position(|entry| entry.name == name)
            .unwrap_or(found.len());
        found.split_off(first)
    }

    /// Returns the value that topic config `name` has where the topic itself sets none, as the controller sees it:
    /// the text as it was set, hours and minutes converted.
    #[must_use]
    pub(crate) fn topic_default(&self, name: &str) -> EffectiveValue {
        let synonyms = topic_synonyms(name);
        let set = [
            (ConfigSource::StaticBroker, self.fixed.agreed()),
            (ConfigSource::DynamicBroker, self.broker),
            (ConfigSource::DynamicDefaultBroker, self.cluster_default),
            (ConfigSource::StaticBroker, self.fixed.values()),
        ];
        for (source, values) in set {
            for (broker_name, conversion) in synonyms {
                if let Some(text) = values.get(*broker_name) {
                    return EffectiveValue {
                        text: conversion.convert(text),
                        source,
                    };
                }
            }
        }
        let text = topic_key(name)
            .and_then(ConfigKey::default_text)
            .map(str::to_owned);
        EffectiveValue {
            text,
            source: ConfigSource::Default,
        }
    }

    /// Returns the value that a topic config has where the topic itself sets none, in Kafka's plain form.
    #[must_use]
    pub(crate) fn topic_default_plain(&self, key: &ConfigKey) -> Option<String> {
        let text = key.synonyms().iter().find_map(|(broker_name, conversion)| {
            conversion.convert(&self.applied_text(broker_name)?)
        });
        // Any negative retention of the broker means "no limit".
        if key.name() == topic_keys::RETENTION_MS.name()
            && text.as_ref().is_some_and(|it| it.starts_with('-'))
        {
            return Some("-1".to_owned());
        }
        text.or_else(|| key.default_text().map(str::to_owned))
    }

    /// Returns the log config of a topic without overrides.
    #[must_use]
    pub(crate) fn log_defaults(&self) -> LogConfig {
        let (names, config) = &*LOG_DEFAULTS;
        if self.set_any(names) {
            return self.read_log_defaults();
        }
        let mut config = config.clone();
        config.apply(self.log_default(SET_AT_BOOTSTRAP).as_slice());
        config
    }

    fn read_log_defaults(&self) -> LogConfig {
        let values = topic_keys().iter().filter_map(|key| self.log_default(key));
        let mut config = LogConfig::default();
        config.apply(&Vec::from_iter(values));
        config
    }

    /// Broker values were validated when they were set; if a later release rejects one, the default applies.
    fn log_default(&self, key: &ConfigKey) -> Option<(&'static str, ConfigValue)> {
        let text = self.topic_default_plain(key)?;
        Some((key.name(), key.kind().parse(key.name(), &text).ok()?))
    }

    /// Returns the log config of a topic with `overrides`.
    ///
    /// # Errors
    /// If an override is invalid; unknown names are ignored.
    pub(crate) fn log_config(&self, overrides: &OverrideMap) -> Result<LogConfig, ConfigError> {
        self.log_defaults().with_overrides(overrides)
    }

    fn raw_broker_value(&self, name: &str) -> (Option<&'layers str>, ConfigSource) {
        let layers = [
            (ConfigSource::DynamicBroker, self.broker),
            (ConfigSource::DynamicDefaultBroker, self.cluster_default),
            (ConfigSource::StaticBroker, self.fixed.values()),
        ];
        for (source, values) in layers {
            if let Some(text) = values.get(name) {
                return (Some(text), source);
            }
            // A higher layer hides a config's synonyms in lower layers; within one layer each keeps its value.
            let dynamic = source != ConfigSource::StaticBroker;
            let hides = |other: &str| {
                values.contains_key(other) && broker_config_group(other).contains(&name)
            };
            if dynamic
                && broker_config_group_or_sides(name)
                    .iter()
                    .any(|other| hides(other))
            {
                break;
            }
        }
        (self.default_text(name), ConfigSource::Default)
    }

    fn default_text(&self, name: &str) -> Option<&'layers str> {
        let own = self.built_in.and_then(|defaults| defaults.get(name));
        own.map(String::as_str)
            .or_else(|| broker_key(name)?.default_text())
    }
}

/// Returns the configs that hide `name` when set; `log.flush.interval.ms` also hides its own fallback.
fn broker_config_group_or_sides(name: &str) -> &'static [&'static str] {
    if name == broker_keys::LOG_FLUSH_SCHEDULER_INTERVAL_MS.name() {
        return broker_config_group(broker_keys::LOG_FLUSH_INTERVAL_MS.name());
    }
    broker_config_group(name)
}

/// Configs that are not settings of `server.properties` and have no default to show.
const DYNAMIC_ONLY: [&str; 3] = [
    broker_keys::FOLLOWER_REPLICATION_THROTTLED_RATE.name(),
    broker_keys::LEADER_REPLICATION_THROTTLED_RATE.name(),
    broker_keys::REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name(),
];

#[cfg(test)]
mod tests;
