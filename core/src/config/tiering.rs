//! The configs of a topic with `remote.storage.enable=true` (KIP-405, KIP-950).

use super::{ConfigError, Layers, LogConfig, OverrideMap, broker_keys, topic_keys};

/// A local limit with this value equals the total limit.
const SAME_AS_TOTAL: i64 = -2;

/// A retention limit of both tiers together, and of the local one; `None` is unlimited.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TierLimit {
    pub(crate) total: Option<i64>,
    pub(crate) local: Option<i64>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TierConfig {
    pub(crate) is_copy_disabled: bool,
    pub(crate) ms: TierLimit,
    pub(crate) bytes: TierLimit,
}

impl TierConfig {
    pub(crate) fn of(config: &LogConfig) -> Option<Self> {
        if !config.remote_storage_enable {
            return None;
        }
        let is_copy_disabled = config.remote_log_copy_disable;
        let limit = |local: i64, total: Option<i64>| {
            let total = total.filter(|it| *it >= 0);
            // A broker's default may contradict the topic's configs.
            let local = Some(local).filter(|it| *it >= 0 && !is_copy_disabled);
            TierLimit {
                total,
                local: local.into_iter().chain(total).min(),
            }
        };
        Some(Self {
            is_copy_disabled,
            ms: limit(config.local_retention_ms, config.retention_ms),
            bytes: limit(config.local_retention_bytes, config.retention_bytes),
        })
    }
}

pub(crate) fn is_set(configs: &OverrideMap, name: &str) -> bool {
    configs
        .get(name)
        .is_some_and(|text| super::kind::trim(text).eq_ignore_ascii_case("true"))
}

pub(crate) fn has_store(layers: &Layers<'_>) -> bool {
    layers
        .fixed()
        .get(broker_keys::REMOTE_LOG_STORAGE_SYSTEM_ENABLE)
        == Some(true)
}

pub(super) fn validate(layers: &Layers<'_>, config: &LogConfig) -> Result<(), ConfigError> {
    if !has_store(layers) {
        return Err(ConfigError::new(
            "Tiered Storage functionality is disabled in the broker. Topic cannot be configured with remote log storage.",
        ));
    }
    if config.cleanup_policy.compact {
        return Err(ConfigError::new(
            "Remote log storage only supports topics with cleanup.policy=delete or cleanup.policy being an empty list.",
        ));
    }

    for (name, local_setting, total, local) in [
        (
            topic_keys::RETENTION_BYTES,
            topic_keys::LOCAL_RETENTION_BYTES,
            config.retention_bytes,
            config.local_retention_bytes,
        ),
        (
            topic_keys::RETENTION_MS,
            topic_keys::LOCAL_RETENTION_MS,
            config.retention_ms,
            config.local_retention_ms,
        ),
    ] {
        let total = total.unwrap_or(-1);
        let why = match local {
            SAME_AS_TOTAL => continue,
            -1 if total >= 0 => format!("Value must not be -1 as {name} value is set as {total}."),
            _ if (0..local).contains(&total) => {
                format!("Value must not be more than {name} property value: {total}")
            }
            _ if local != total && config.remote_log_copy_disable => {
                format!("remote.log.copy.disable=true needs the value of {name}, or -2.")
            }
            _ => continue,
        };
        return Err(ConfigError::value(local_setting.name(), local, &why));
    }
    Ok(())
}
