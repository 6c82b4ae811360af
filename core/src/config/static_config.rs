//! Validates a node's static config and collects warnings for the operator.

use std::fmt;

use super::{
    OverrideMap, broker_keys,
    broker_keys::broker_key,
    connection_limits::ConnectionLimits,
    key::topic_key,
    kind::{ConfigError, trim},
    layers::Layers,
    security::{SecurityName, redacted},
    setting::{BrokerSetting, Value},
    synonyms::{broker_config_group, topic_synonyms},
    topic_keys::{DURABLE_FLUSH_MESSAGES, KAFKA_FLUSH_MESSAGES},
    validation::{validate_broker_values, validate_cordoned},
};

const AUTHORIZER_KEYS: [&str; 2] = [
    broker_keys::ALLOW_EVERYONE_IF_NO_ACL_FOUND.name(),
    broker_keys::SUPER_USERS.name(),
];

/// A config warning that is logged at startup and does not prevent it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Finding {
    /// The setting is not one of Kafka's.
    Unknown {
        /// Its name.
        name: String,
        /// The name that may have been meant.
        meant: Option<&'static str>,
    },
    /// A topic config was given as a broker config.
    TopicConfig {
        /// Its name.
        name: String,
        /// The broker config that sets the default of all topics.
        broker_name: Option<&'static str>,
    },
    /// The setting is Kafka's, but has no effect here.
    NoEffect {
        /// Its name.
        name: String,
    },
    /// A synonym overrides the setting.
    Hidden {
        /// Its name.
        name: String,
        /// The synonym that takes precedence.
        by: &'static str,
    },
    /// Records are acknowledged from the replicas' page caches, before an fsync.
    FlushPolicyReplicated {
        /// The value of `log.flush.interval.messages`.
        value: String,
    },
    /// Topics created without a replication factor can never satisfy `acks=all`.
    MinInsyncReplicasAboveReplicationFactor {
        /// The value of `min.insync.replicas`.
        min_insync_replicas: i64,
        /// The value of `default.replication.factor`.
        replication_factor: i64,
    },
    /// Topics are to be compacted by default, but the cleaner is disabled.
    NothingCompacts,
    /// One lost heartbeat is enough to be fenced.
    HeartbeatTooSlow {
        /// The value of `broker.heartbeat.interval.ms`.
        interval_ms: i64,
        /// The value of `broker.session.timeout.ms`.
        timeout_ms: i64,
    },
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown {
                name,
                meant: Some(meant),
            } => {
                write!(
                    f,
                    "unknown setting {name} is ignored; did you mean {meant}?"
                )
            }
            Self::Unknown { name, meant: None } => {
                write!(f, "unknown setting {name} is ignored")
            }
            Self::TopicConfig {
                name,
                broker_name: Some(broker_name),
            } => write!(
                f,
                "{name} is a topic config and has no effect here; the default of all topics is set by {broker_name}"
            ),
            Self::TopicConfig {
                name,
                broker_name: None,
            } => {
                write!(f, "{name} is a topic config and has no effect here")
            }
            Self::NoEffect { name } if AUTHORIZER_KEYS.contains(&name.as_str()) => {
                write!(f, "{name} has no effect without authorizer.class.name")
            }
            Self::NoEffect { name } => {
                write!(
                    f,
                    "{name} has no effect in this release"
                )
            }
            Self::Hidden { name, by } => write!(f, "{name} has no effect because {by} is set too"),
            Self::FlushPolicyReplicated { value } => write!(
                f,
                "log.flush.interval.messages={value} selects the flush policy replicated: records are acknowledged without an \
                 fsync and can be lost if all in-sync replicas lose power; set it to {DURABLE_FLUSH_MESSAGES} to fsync first"
            ),
            Self::MinInsyncReplicasAboveReplicationFactor {
                min_insync_replicas,
                replication_factor,
            } => write!(
                f,
                "min.insync.replicas={min_insync_replicas} is above default.replication.factor={replication_factor}: topics \
                 with these defaults have an effective min ISR of {replication_factor}"
            ),
            Self::NothingCompacts => f.write_str(
                "log.cleanup.policy includes compact, but log.cleaner.enable is false: only the delete policy removes \
                 records",
            ),
            Self::HeartbeatTooSlow {
                interval_ms,
                timeout_ms,
            } => write!(
                f,
                "broker.heartbeat.interval.ms={interval_ms} is more than half of \
                 broker.session.timeout.ms={timeout_ms}: one late heartbeat fences this broker"
            ),
        }
    }
}

/// The settings of `server.properties` and of the command line, checked.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StaticConfig {
    values: OverrideMap,
    findings: Vec<Finding>,
    agreed: OverrideMap,
}

impl fmt::Debug for StaticConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StaticConfig")
            .field("values", &redacted(&self.values))
            .field("findings", &self.findings)
            .finish()
    }
}

impl StaticConfig {
    /// Validates settings. The last value of a repeated name wins, as in Kafka.
    ///
    /// # Errors
    /// All invalid values and all conflicts.
    pub fn new<I: IntoIterator<Item = (String, String)>>(
        settings: I,
    ) -> Result<Self, Vec<ConfigError>> {
        // Kafka trims values of every type.
        let mut values: OverrideMap = settings
            .into_iter()
            .map(|(name, value)| (name, trim(&value).to_owned()))
            .collect();
        name_node_by_both_names(&mut values);
        let mut errors = Vec::new();
        for (name, value) in &values {
            if let Some(Err(error)) = broker_key(name).map(|key| key.parse(value)) {
                errors.push(error);
            }
        }
        if errors.is_empty() {
            errors.extend(contradictions(&values));
        }
        if !errors.is_empty() {
            return Err(errors);
        }
        let findings = findings(&values);
        let (config, none) = (
            Self {
                findings,
                ..Self::unchecked(values)
            },
            OverrideMap::new(),
        );
        ConnectionLimits::resolve(&Layers::new(&config, &none, &none))
            .map_err(|error| vec![error])?;
        Ok(config)
    }

    /// Takes settings that another node has validated.
    pub(crate) fn unchecked(values: OverrideMap) -> Self {
        Self {
            values,
            ..Self::default()
        }
    }

    /// Returns the values that apply in place of all broker-level layers, because the brokers differ.
    pub(crate) const fn agreed(&self) -> &OverrideMap {
        &self.agreed
    }

    pub(crate) fn set_agreed(&mut self, agreed: OverrideMap) {
        self.agreed = agreed;
    }

    /// Returns the text of `name`, if it was set.
    #[must_use]
    pub fn text(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Like [`Self::text`], for a handle.
    #[must_use]
    pub fn text_of<T: Value>(&self, setting: BrokerSetting<T>) -> Option<&str> {
        self.text(setting.name())
    }

    /// Returns the value that applies without dynamic configs; `None` if it is null.
    #[must_use]
    pub fn get<T: Value>(&self, setting: BrokerSetting<T>) -> Option<T> {
        let none = OverrideMap::new();
        Layers::new(self, &none, &none).get(setting)
    }

    /// Returns all settings by name.
    #[must_use]
    pub const fn values(&self) -> &OverrideMap {
        &self.values
    }

    /// Returns the warnings about the settings.
    #[must_use]
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }
}

/// `broker.id` is the older name of `node.id`: whichever is set gives the other its value.
fn name_node_by_both_names(values: &mut OverrideMap) {
    match (
        values.get(broker_keys::BROKER_ID.name()).cloned(),
        values.get(broker_keys::NODE_ID.name()).cloned(),
    ) {
        (Some(id), None) => values.insert(broker_keys::NODE_ID.name().to_owned(), id),
        (None, Some(id)) => values.insert(broker_keys::BROKER_ID.name().to_owned(), id),
        _ => None,
    };
}

/// Returns whether the cluster may have a higher default replication factor than the table, which a file does not show.
fn may_choose_factor(values: &OverrideMap) -> bool {
    let quorum = [
        broker_keys::CONTROLLER_QUORUM_VOTERS.name(),
        broker_keys::CONTROLLER_QUORUM_BOOTSTRAP_SERVERS.name(),
    ];
    !values.contains_key(broker_keys::DEFAULT_REPLICATION_FACTOR.name())
        && quorum.iter().any(|name| values.contains_key(*name))
}

fn number(values: &OverrideMap, name: &str) -> Option<i64> {
    let key = broker_key(name)?;
    let text = values
        .get(name)
        .map(String::as_str)
        .or_else(|| key.default_text())?;
    key.parse(text).ok()?.as_long()
}

fn has_authorizer(values: &OverrideMap) -> bool {
    values
        .get(broker_keys::AUTHORIZER_CLASS_NAME.name())
        .is_some_and(|class| !class.is_empty())
}

fn contradictions(values: &OverrideMap) -> Vec<ConfigError> {
    let mut errors = Vec::new();
    if number(values, broker_keys::NODE_ID.name()) != number(values, broker_keys::BROKER_ID.name())
        && values.contains_key(broker_keys::NODE_ID.name())
    {
        errors.push(ConfigError::new(
            "You must set `node.id` to the same value as `broker.id`.",
        ));
    }
    let mut super_users = values
        .get(broker_keys::SUPER_USERS.name())
        .filter(|_| has_authorizer(values))
        .into_iter()
        .flat_map(|users| users.split(';'));
    if let Some(user) = super_users.find(|user| !user.trim().is_empty() && !user.contains(':')) {
        errors.push(ConfigError::value(
            broker_keys::SUPER_USERS.name(),
            user,
            "a principal has the form User:alice",
        ));
    }
    if let Err(error) = validate_broker_values(&|name| number(values, name)) {
        errors.push(error);
    }
    let log_dir = [broker_keys::LOG_DIRS, broker_keys::LOG_DIR]
        .into_iter()
        .find_map(|it| values.get(it.name()));
    if let Some((list, log_dir)) = values
        .get(broker_keys::CORDONED_LOG_DIRS.name())
        .zip(log_dir)
    {
        errors.extend(validate_cordoned(list, log_dir).err());
    }
    errors
}

fn findings(values: &OverrideMap) -> Vec<Finding> {
    let mut findings: Vec<Finding> = values
        .keys()
        .filter_map(|name| finding_about(values, name))
        .collect();
    let flush = number(values, broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name());
    let durable = DURABLE_FLUSH_MESSAGES.parse().ok();
    if flush != durable {
        let value = flush.unwrap_or(KAFKA_FLUSH_MESSAGES).to_string();
        findings.push(Finding::FlushPolicyReplicated { value });
    }
    if let (Some(min), Some(factor)) = (
        number(values, broker_keys::MIN_INSYNC_REPLICAS.name()),
        number(values, broker_keys::DEFAULT_REPLICATION_FACTOR.name()),
    ) && min > factor
        && !may_choose_factor(values)
    {
        findings.push(Finding::MinInsyncReplicasAboveReplicationFactor {
            min_insync_replicas: min,
            replication_factor: factor,
        });
    }
    let policy = values.get(broker_keys::LOG_CLEANUP_POLICY.name());
    if policy.is_some_and(|policy| policy.contains("compact"))
        && values
            .get(broker_keys::LOG_CLEANER_ENABLE.name())
            .is_some_and(|enable| enable.eq_ignore_ascii_case("false"))
    {
        findings.push(Finding::NothingCompacts);
    }
    if let (Some(interval_ms), Some(timeout_ms)) = (
        number(values, broker_keys::BROKER_HEARTBEAT_INTERVAL_MS.name()),
        number(values, broker_keys::BROKER_SESSION_TIMEOUT_MS.name()),
    ) && interval_ms.saturating_mul(2) > timeout_ms
    {
        findings.push(Finding::HeartbeatTooSlow {
            interval_ms,
            timeout_ms,
        });
    }
    findings
}

fn finding_about(values: &OverrideMap, name: &str) -> Option<Finding> {
    let owned = || name.to_owned();
    if let Some(key) = broker_key(name) {
        let stronger = broker_config_group(name)
            .iter()
            .take_while(|other| **other != name);
        if let Some(by) = stronger.copied().find(|other| values.contains_key(*other)) {
            return Some(Finding::Hidden { name: owned(), by });
        }
        if name == broker_keys::LOG_DIR.name() && values.contains_key(broker_keys::LOG_DIRS.name())
        {
            return Some(Finding::Hidden {
                name: owned(),
                by: broker_keys::LOG_DIRS.name(),
            });
        }
        let lacks_authorizer = AUTHORIZER_KEYS.contains(&name) && !has_authorizer(values);
        return (!key.is_honoured() || lacks_authorizer)
            .then(|| Finding::NoEffect { name: owned() });
    }
    if topic_key(name).is_some() {
        let broker_name = topic_synonyms(name)
            .first()
            .map(|(broker_name, _)| *broker_name);
        return Some(Finding::TopicConfig {
            name: owned(),
            broker_name,
        });
    }
    if name.starts_with("listener.name.") {
        return (!SecurityName::is_honoured(name) && !ConnectionLimits::is_scoped(name))
            .then(|| Finding::NoEffect { name: owned() });
    }
    Some(Finding::Unknown {
        name: owned(),
        meant: nearest_name(name),
    })
}

/// Returns the closest known name, if the difference looks like a typo.
fn nearest_name(name: &str) -> Option<&'static str> {
    // The distance costs the product of both lengths; no name of Kafka's is anywhere near this long.
    if name.len() > 100 {
        return None;
    }
    let best = broker_keys()
        .map(|key| (strsim::levenshtein(name, key.name()), key.name()))
        .min()?;
    (best.0 <= 2).then_some(best.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(settings: &[(&str, &str)]) -> Result<StaticConfig, Vec<ConfigError>> {
        StaticConfig::new(
            settings
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned())),
        )
    }

    fn messages(settings: &[(&str, &str)]) -> Vec<String> {
        config(settings)
            .unwrap()
            .findings()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn node_id_and_broker_id_are_one_setting() {
        assert_eq!(
            config(&[("node.id", "3")]).unwrap().text("broker.id"),
            Some("3")
        );
        assert_eq!(
            config(&[("broker.id", "3")]).unwrap().text("node.id"),
            Some("3")
        );
        let errors = config(&[("node.id", "3"), ("broker.id", "4")]).unwrap_err();
        assert_eq!(
            errors[0].message(),
            "You must set `node.id` to the same value as `broker.id`."
        );
    }

    #[test]
    fn invalid_values_are_all_reported() {
        let errors = config(&[
            ("log.segment.bytes", "5"),
            ("num.partitions", "x"),
            ("node.id", "1"),
        ])
        .unwrap_err();
        assert_eq!(errors.len(), 2);
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        let errors = config(&[("log.retention.ms", "0")]).unwrap_err();
        assert_eq!(
            errors[0].message(),
            "requirement failed: log.retention.ms must be unlimited (-1) or, greater than or equal to 1"
        );
    }

    #[test]
    fn doubtful_settings_are_explained() {
        assert_eq!(
            messages(&[("log.retention.ms", "5"), ("log.retention.hours", "1")]),
            ["log.retention.hours has no effect because log.retention.ms is set too"]
        );
        assert_eq!(
            messages(&[("retention.ms", "5")]),
            ["retention.ms is a topic config and has no effect here; \
             the default of all topics is set by log.retention.ms"]
        );
        assert_eq!(
            messages(&[("num.partitons", "5")]),
            ["unknown setting num.partitons is ignored; did you mean num.partitions?"]
        );
        assert_eq!(
            messages(&[("metric.reporters", "")]),
            ["metric.reporters has no effect in this release"]
        );
        let replicated = messages(&[("log.flush.interval.messages", "9223372036854775807")]);
        assert!(replicated[0].contains("selects the flush policy replicated"));
        assert_eq!(messages(&[("min.insync.replicas", "2")]).len(), 1);
        assert_eq!(
            messages(&[("broker.heartbeat.interval.ms", "8000")]).len(),
            1
        );
    }
}
