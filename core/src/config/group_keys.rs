//! Configs of single consumer groups (KIP-848). Each overrides the broker config `group.<name>`, within the broker's bounds.

use super::{
    Check::AtLeast,
    ConfigError, ConfigKey,
    ConfigType::Int,
    Layers, OverrideMap,
    UpdateMode::ClusterWide,
    key::{find, key},
};

const HEARTBEAT_INTERVAL: &str = "consumer.heartbeat.interval.ms";
const SESSION_TIMEOUT: &str = "consumer.session.timeout.ms";

/// Sorted by name.
#[rustfmt::skip] // one row a line
pub(crate) const GROUP_KEYS: &[ConfigKey] = &[
    key("consumer.assignment.interval.ms", Int, None, AtLeast(0), ClusterWide, "The minimum time between two computations of the group's assignment."),
    key(HEARTBEAT_INTERVAL, Int, None, AtLeast(1), ClusterWide, "The interval at which members send heartbeats."),
    key(SESSION_TIMEOUT, Int, None, AtLeast(1), ClusterWide, "The time without a heartbeat after which a member is removed."),
];

/// Returns the definition of a group config.
pub(crate) fn group_key(name: &str) -> Option<&'static ConfigKey> {
    find(GROUP_KEYS, name)
}

/// Returns the name of the broker config that a group config overrides.
pub(crate) fn group_synonym(name: &str) -> String {
    format!("group.{name}")
}

/// Returns the value in force for a group with these overrides.
pub(crate) fn group_value(layers: &Layers<'_>, overrides: &OverrideMap, name: &str) -> Option<i64> {
    match overrides.get(name) {
        Some(text) => group_key(name)?.parse(text).ok()?.as_long(),
        None => layers.broker_number(&group_synonym(name)),
    }
}

/// Validates all overrides of one group.
pub(crate) fn validate_group_overrides(
    layers: &Layers<'_>,
    overrides: &OverrideMap,
) -> Result<(), ConfigError> {
    let reject = |message: String| Err(ConfigError::new(message));
    for (name, text) in overrides {
        let Some(key) = group_key(name) else {
            return reject(format!("Unknown group config name: {name}"));
        };
        let value = key.parse(text)?.as_long();
        let min = name.replacen("consumer.", "group.consumer.min.", 1);
        if value < layers.broker_number(&min) {
            return reject(format!("{name} must be greater than or equal to {min}"));
        }
        let max = name.replacen("consumer.", "group.consumer.max.", 1);
        if value > layers.broker_number(&max) {
            return reject(format!("{name} must be less than or equal to {max}"));
        }
    }
    let value = |name| group_value(layers, overrides, name);
    if value(SESSION_TIMEOUT) <= value(HEARTBEAT_INTERVAL) {
        return reject(format!(
            "{SESSION_TIMEOUT} must be greater than {HEARTBEAT_INTERVAL}"
        ));
    }
    Ok(())
}
