//! The definition of a config: name, type, default, validator and update mode.

use super::{
    check::Check,
    kind::{ConfigError, ConfigType, ConfigValue},
    setting::{BrokerSetting, Value},
    synonyms::Conversion,
    topic_keys::TOPIC_KEYS,
};

/// How a broker config can be changed while the broker runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpdateMode {
    /// Only in `server.properties`.
    ReadOnly,
    /// For one broker or as the default of all.
    ClusterWide,
    /// For one broker alone.
    PerBroker,
}

/// Which of two values keeps more data. That one applies while brokers differ in a setting.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeepRule {
    Larger,
    /// Any negative value is unlimited, and is written as this one.
    LargerOrUnlimited(i64),
    Smaller,
    False,
    /// The policies that both have.
    CommonPolicies,
    /// Neither: `LogAppendTime` discards the producer's timestamp, and `CreateTime` lets an old one expire the record.
    TimestampType,
}

/// The feature level below which a config cannot be set, because the nodes of earlier releases reject or ignore it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Gate {
    /// A plural noun for the error message.
    pub(crate) subject: &'static str,
    pub(crate) level: u16,
}

/// A broker config that is the default of a topic config.
pub(super) type Synonym = (&'static str, Conversion);

/// The definition of one config.
#[derive(Debug)]
pub struct ConfigKey {
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    check: Check,
    update: UpdateMode,
    documentation: &'static str,
    internal: bool,
    required: bool,
    honoured: bool,
    synonyms: Synonyms,
    is_mirrored: bool,
    keep_rule: Option<KeepRule>,
    gate: Option<Gate>,
}

/// Highest precedence first.
#[derive(Clone, Copy, Debug)]
enum Synonyms {
    One(Synonym),
    Many(&'static [Synonym]),
}

pub(super) const NO_EFFECT: &str =
    "A Kafka setting that is type-checked but has no effect in Seedlog.";

/// Defines a config that has an effect.
pub(super) const fn key(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    check: Check,
    update: UpdateMode,
    documentation: &'static str,
) -> ConfigKey {
    ConfigKey {
        name,
        kind,
        default,
        check,
        update,
        documentation,
        internal: false,
        required: false,
        honoured: true,
        synonyms: Synonyms::Many(&[]),
        is_mirrored: false,
        keep_rule: None,
        gate: None,
    }
}

/// Defines a config that is known, but has no effect.
pub(super) const fn known(
    name: &'static str,
    kind: ConfigType,
    default: Option<&'static str>,
    check: Check,
    update: UpdateMode,
) -> ConfigKey {
    ConfigKey {
        honoured: false,
        ..key(name, kind, default, check, update, NO_EFFECT)
    }
}

/// Defines a topic config that has the type, the default and the check of the broker config which is its default.
pub(super) const fn overriding<T: Value>(
    default: BrokerSetting<T>,
    name: &'static str,
    documentation: &'static str,
) -> ConfigKey {
    let default = default.key();
    ConfigKey {
        name,
        documentation,
        synonyms: Synonyms::One((default.name, Conversion::Same)),
        ..*default
    }
}

impl ConfigKey {
    /// Names the broker configs that are a topic config's defaults. The first one that is set wins.
    pub(super) const fn defaults_to(mut self, synonyms: &'static [Synonym]) -> Self {
        self.synonyms = Synonyms::Many(synonyms);
        self
    }

    /// Marks a topic config that a cluster link copies from its source.
    pub(super) const fn mirrored(mut self) -> Self {
        self.is_mirrored = true;
        self
    }

    /// Marks a config that decides what is kept or acknowledged.
    pub(super) const fn keeps(mut self, rule: KeepRule) -> Self {
        self.keep_rule = Some(rule);
        self
    }

    /// Marks a config that earlier releases reject or ignore.
    pub(super) const fn gated(mut self, gate: Gate) -> Self {
        self.gate = Some(gate);
        self
    }

    pub(super) const fn synonyms(&self) -> &[Synonym] {
        match &self.synonyms {
            Synonyms::One(synonym) => std::slice::from_ref(synonym),
            Synonyms::Many(synonyms) => synonyms,
        }
    }

    pub(crate) const fn is_mirrored(&self) -> bool {
        self.is_mirrored
    }

    pub(crate) const fn keep_rule(&self) -> Option<KeepRule> {
        self.keep_rule
    }

    pub(crate) const fn gate(&self) -> Option<Gate> {
        self.gate
    }

    /// Marks a config that is defined as Kafka defines it, but that nothing reads yet.
    pub(super) const fn without_effect(mut self) -> Self {
        self.honoured = false;
        self
    }

    /// Marks a config that DescribeConfigs lists only if it is set.
    pub(super) const fn internal(mut self) -> Self {
        self.internal = true;
        self
    }

    /// Marks a config without a default, which Kafka demands to be set.
    pub(super) const fn required(mut self) -> Self {
        self.required = true;
        self
    }

    /// Returns Kafka's name of the config.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        self.name
    }

    /// Returns the type of its values.
    #[must_use]
    pub const fn kind(&self) -> ConfigType {
        self.kind
    }

    /// Returns the default as text; `None` where the default is null or there is none.
    #[must_use]
    pub const fn default_text(&self) -> Option<&'static str> {
        self.default
    }

    /// Returns how the config can be changed at run time.
    #[must_use]
    pub const fn update_mode(&self) -> UpdateMode {
        self.update
    }

    /// Returns what the config does, in one line.
    #[must_use]
    pub const fn documentation(&self) -> &'static str {
        self.documentation
    }

    /// Returns whether DescribeConfigs lists the config only if it is set.
    #[must_use]
    pub const fn is_internal(&self) -> bool {
        self.internal
    }

    /// Returns whether the config has no default and Kafka demands it.
    #[must_use]
    pub const fn is_required(&self) -> bool {
        self.required
    }

    /// Returns whether the config has an effect here.
    #[must_use]
    pub const fn is_honoured(&self) -> bool {
        self.honoured
    }

    /// Returns whether a dynamic value has an effect. The other per-broker configs describe listeners, which are only set up at
    /// startup.
    pub(crate) fn is_applied_dynamically(&self) -> bool {
        self.honoured && self.update == UpdateMode::ClusterWide
            || self.name == super::broker_keys::CORDONED_LOG_DIRS.name()
    }

    /// Returns whether `class` is one of Kafka's OAUTHBEARER classes for this setting whose behaviour Seedlog has built in.
    #[must_use]
    pub(crate) fn is_built_in_class(&self, class: &str) -> bool {
        seedlog_wire::security::bearer::is_built_in_class(self.name, class)
    }

    /// Parses and validates `text`.
    ///
    /// # Errors
    /// If the text is not of the config's type, or fails validation.
    pub fn parse(&self, text: &str) -> Result<ConfigValue, ConfigError> {
        let value = self.kind.parse(self.name, text)?;
        if self.kind == ConfigType::Class {
            // No Java class can be loaded here: only the one that Kafka names itself is "found".
            let found =
                matches!(&value, ConfigValue::Text(class) if Some(class.as_str()) == self.default);
            if !found && !self.is_built_in_class(text.trim()) {
                return Err(ConfigError::value(
                    self.name,
                    text,
                    &format!("Class {text} could not be found."),
                ));
            }
        }
        self.check.apply(self.name, value)
    }
}

/// Finds `name` in a table sorted by name.
pub(super) fn find<'table>(table: &'table [ConfigKey], name: &str) -> Option<&'table ConfigKey> {
    let at = table.binary_search_by(|key| key.name.cmp(name)).ok()?;
    table.get(at)
}

/// Returns the topic config `name`, if Kafka 4.4 has it.
#[must_use]
pub fn topic_key(name: &str) -> Option<&'static ConfigKey> {
    find(TOPIC_KEYS, name)
}

/// Returns every topic config, sorted by name.
#[must_use]
pub fn topic_keys() -> &'static [ConfigKey] {
    TOPIC_KEYS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rejection(name: &str, text: &str) -> String {
        topic_key(name)
            .unwrap()
            .parse(text)
            .unwrap_err()
            .to_string()
    }

    #[test]
    fn topic_table_is_sorted_and_its_defaults_are_valid() {
        assert!(
            TOPIC_KEYS
                .windows(2)
                .all(|pair| pair[0].name < pair[1].name)
        );
        for key in TOPIC_KEYS {
            if let Some(default) = key.default {
                assert!(key.parse(default).is_ok(), "{}", key.name);
            }
        }
    }

    /// The messages were captured from a Kafka 4.3.1 broker.
    #[test]
    fn error_messages_match_kafka() {
        for (name, text, message) in [
            (
                "segment.bytes",
                "100",
                "Invalid value 100 for configuration segment.bytes: Value must be at least 1048576",
            ),
            (
                "segment.bytes",
                "abc",
                "Invalid value abc for configuration segment.bytes: Not a number of type INT",
            ),
            (
                "cleanup.policy",
                "foo",
                "Invalid value foo for configuration cleanup.policy: String must be one of: compact, delete",
            ),
            (
                "cleanup.policy",
                "delete,",
                "Configuration 'cleanup.policy' values must not be empty.",
            ),
            (
                "compression.gzip.level",
                "0",
                "Invalid value 0 for configuration compression.gzip.level: \
                 Value must be between 1 and 9 or equal to -1",
            ),
            (
                "compression.type",
                "brotli",
                "Invalid value brotli for configuration compression.type: \
                 String must be one of: uncompressed, zstd, lz4, snappy, gzip, producer",
            ),
            (
                "preallocate",
                "yes",
                "Invalid value yes for configuration preallocate: Expected value to be either true or false",
            ),
            (
                "min.cleanable.dirty.ratio",
                "1.5",
                "Invalid value 1.5 for configuration min.cleanable.dirty.ratio: Value must be no more than 1",
            ),
            (
                "retention.ms",
                "-2",
                "Invalid value -2 for configuration retention.ms: Value must be at least -1",
            ),
            (
                "leader.replication.throttled.replicas",
                "x,y",
                "Invalid value [x, y] for configuration leader.replication.throttled.replicas: \
                 leader.replication.throttled.replicas must be the literal '*' or a list of replicas in the following \
                 format: [partitionId]:[brokerId],[partitionId]:[brokerId],...",
            ),
        ] {
            assert_eq!(rejection(name, text), message);
        }
    }

    #[test]
    fn duplicates_in_a_validated_list_are_dropped() {
        let value = topic_key("cleanup.policy")
            .unwrap()
            .parse("delete,delete")
            .unwrap();
        assert_eq!(value.to_string(), "delete");
        assert_eq!(
            topic_key("cleanup.policy")
                .unwrap()
                .parse("")
                .unwrap()
                .to_string(),
            ""
        );
    }
}
