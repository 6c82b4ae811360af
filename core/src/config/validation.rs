//! Validation across configs: conflicts, and restrictions on dynamic updates.

use std::path::Path;

use super::{
    OverrideMap, broker_keys,
    broker_keys::broker_key,
    connection_limits::ConnectionLimits,
    key::{UpdateMode, topic_key},
    kind::ConfigError,
    layers::Layers,
    synonyms::topic_synonyms,
    topic_keys,
};

/// Checks that broker configs are consistent; `number` returns the effective value, `None` for null.
///
/// # Errors
/// The first conflict, with the message that Kafka gives at startup and on updates.
pub(super) fn validate_broker_values(
    number: &dyn Fn(&str) -> Option<i64>,
) -> Result<(), ConfigError> {
    let first = |topic_name: &str| {
        topic_synonyms(topic_name)
            .iter()
            .find_map(|(name, conversion)| {
                conversion
                    .convert(&number(name)?.to_string())?
                    .parse::<i64>()
                    .ok()
            })
    };
    let require = |holds: bool, message: &str| {
        if holds {
            Ok(())
        } else {
            Err(ConfigError::new(format!("requirement failed: {message}")))
        }
    };
    let at_most = |small: &str, large: &str| match (number(small), number(large)) {
        (Some(small), Some(large)) => small <= large,
        _ => true,
    };
    require(
        first(topic_keys::SEGMENT_MS.name()).is_none_or(|ms| ms >= 1),
        "log.roll.ms must be greater than or equal to 1",
    )?;
    require(
        first(topic_keys::SEGMENT_JITTER_MS.name()).is_none_or(|ms| ms >= 0),
        "log.roll.jitter.ms must be greater than or equal to 0",
    )?;
    // Any negative retention means "no limit"; only zero is invalid.
    require(
        first(topic_keys::RETENTION_MS.name()) != Some(0),
        "log.retention.ms must be unlimited (-1) or, greater than or equal to 1",
    )?;
    let buffer = number(broker_keys::LOG_CLEANER_DEDUPE_BUFFER_SIZE.name()).unwrap_or(i64::MAX);
    let threads = number(broker_keys::LOG_CLEANER_THREADS.name())
        .unwrap_or(1)
        .max(1);
    require(
        buffer / threads > 1024 * 1024,
        "log.cleaner.dedupe.buffer.size must be at least 1MB per cleaner thread.",
    )?;
    require(
        at_most(
            broker_keys::REPLICA_FETCH_WAIT_MAX_MS.name(),
            broker_keys::REPLICA_SOCKET_TIMEOUT_MS.name(),
        ),
        "replica.socket.timeout.ms should always be at least replica.fetch.wait.max.ms \
         to prevent unnecessary socket timeouts",
    )?;
    require(
        at_most(
            broker_keys::REPLICA_FETCH_WAIT_MAX_MS.name(),
            broker_keys::REPLICA_LAG_TIME_MAX_MS.name(),
        ),
        "replica.fetch.wait.max.ms should always be less than or equal to replica.lag.time.max.ms \
         to prevent frequent changes in ISR",
    )?;
    let queued = number(broker_keys::QUEUED_MAX_REQUEST_BYTES.name()).unwrap_or(-1);
    require(
        queued <= 0
            || at_most(
                broker_keys::SOCKET_REQUEST_MAX_BYTES.name(),
                broker_keys::QUEUED_MAX_REQUEST_BYTES.name(),
            ),
        "queued.max.request.bytes must be larger or equal to socket.request.max.bytes",
    )
}

/// Validates the complete set of a topic's overrides.
///
/// # Errors
/// The first violation, with Kafka's message; the code is always `INVALID_CONFIG`.
pub(crate) fn validate_topic_overrides(
    layers: &Layers<'_>,
    overrides: &OverrideMap,
) -> Result<(), ConfigError> {
    if let Some(unknown) = overrides.keys().find(|name| topic_key(name).is_none()) {
        return Err(ConfigError::new(format!(
            "Unknown topic config name: {unknown}"
        )));
    }
    for key in topic_keys() {
        if let Some(text) = overrides.get(key.name()) {
            key.parse(text)?;
        }
    }

    let config = layers.log_config(overrides)?;
    if config.min_compaction_lag_ms > config.max_compaction_lag_ms {
        return Err(ConfigError::new(format!(
            "conflict topic config setting min.compaction.lag.ms ({}) > max.compaction.lag.ms ({})",
            config.min_compaction_lag_ms, config.max_compaction_lag_ms
        )));
    }
    if config.remote_storage_enable {
        super::tiering::validate(layers, &config)?;
    }
    Ok(())
}

/// Checks a value of `cordoned.log.dirs` against the one log directory.
///
/// # Errors
/// If it names anything else.
pub(crate) fn validate_cordoned(list: &str, log_dir: &str) -> Result<(), ConfigError> {
    // The driver may have made the log directory's path absolute.
    let is_own =
        |entry: &str| entry == "*" || Path::new(log_dir).ends_with(entry.trim_start_matches("./"));
    match list.trim() {
        entry if entry.is_empty() || is_own(entry) => Ok(()),
        entry => Err(ConfigError::value(
            broker_keys::CORDONED_LOG_DIRS.name(),
            entry,
            &format!("it must be * or this broker's log directory, {log_dir}"),
        )),
    }
}

/// Configs of key stores: they can change only under a listener's prefix.
const SECURITY_CONFIGS: [&str; 10] = [
    broker_keys::SSL_KEY_PASSWORD.name(),
    broker_keys::SSL_KEYSTORE_CERTIFICATE_CHAIN.name(),
    broker_keys::SSL_KEYSTORE_KEY.name(),
    broker_keys::SSL_KEYSTORE_LOCATION.name(),
    broker_keys::SSL_KEYSTORE_PASSWORD.name(),
    broker_keys::SSL_KEYSTORE_TYPE.name(),
    broker_keys::SSL_TRUSTSTORE_CERTIFICATES.name(),
    broker_keys::SSL_TRUSTSTORE_LOCATION.name(),
    broker_keys::SSL_TRUSTSTORE_PASSWORD.name(),
    broker_keys::SSL_TRUSTSTORE_TYPE.name(),
];

/// Returns whether `name` is a listener's key store or trust store setting, which the driver applies at run time.
pub(crate) fn is_dynamic_store_setting(name: &str) -> bool {
    name != base_name(name) && SECURITY_CONFIGS.contains(&base_name(name))
}

/// Validates the complete set of `proposed` dynamic configs against the current `layers`. They are cluster-wide unless
/// `per_broker`.
///
/// # Errors
/// The first violation, with Kafka's message; the code is always `INVALID_REQUEST`.
pub(crate) fn validate_dynamic_broker_configs(
    layers: &Layers<'_>,
    proposed: &OverrideMap,
    per_broker: bool,
) -> Result<(), ConfigError> {
    let reject_any = |why: &str, rejected: &dyn Fn(&str) -> bool| {
        let names: Vec<&str> = proposed
            .keys()
            .map(String::as_str)
            .filter(|name| rejected(name))
            .collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(ConfigError::new(format!("{why}: [{}]", names.join(", "))))
    };
    let mode = |name: &str| broker_key(name).map(super::key::ConfigKey::update_mode);
    reject_any("Cannot update these configs dynamically", &|name| {
        mode(name) == Some(UpdateMode::ReadOnly)
    })?;
    reject_any(
        "These security configs can be dynamically updated only per-listener using the listener prefix",
        &|name| SECURITY_CONFIGS.contains(&name),
    )?;
    for (name, text) in proposed {
        if let Some(key) = broker_key(base_name(name)) {
            key.parse(text)?;
        }
    }
    if !per_broker {
        reject_any(
            "Cannot update these configs at default cluster level, broker id must be specified",
            &|name| {
                mode(name) == Some(UpdateMode::PerBroker)
                    || base_name(name) != name && !ConnectionLimits::is_scoped(name)
            },
        )?;
    }
    let after = if per_broker {
        layers.with_broker(proposed)
    } else {
        layers.with_cluster_default(proposed)
    };
    validate_broker_values(&|name| after.broker_number(name))?;
    ConnectionLimits::resolve(&after)?;
    validate_steps(layers, &after)
}

/// Strips the prefix of a listener's own setting: `listener.name.<listener>.<config>`.
fn base_name(name: &str) -> &str {
    name.strip_prefix("listener.name.")
        .and_then(|rest| rest.split_once('.'))
        .map_or(name, |(_, base)| base)
}

/// Numbers of threads may at most halve or double in one change.
fn validate_steps(before: &Layers<'_>, after: &Layers<'_>) -> Result<(), ConfigError> {
    // Kafka wraps the reason in an exception whose own text becomes the "configuration".
    let wrap = |why: String| {
        Err(ConfigError::new(format!(
            "Invalid value org.apache.kafka.common.config.ConfigException: {why} \
             for configuration Invalid dynamic configuration"
        )))
    };
    let change = |name: &str| {
        let (old, new) = (before.broker_number(name)?, after.broker_number(name)?);
        (old != new).then_some((old, new))
    };
    if let Some((old, new)) = change(broker_keys::LOG_CLEANER_THREADS.name()) {
        if new < 1 {
            return wrap("Log cleaner threads should be at least 1".to_owned());
        }
        if new < old / 2 {
            return wrap(format!(
                "Log cleaner threads cannot be reduced to less than half the current value {old}"
            ));
        }
        if new > old.saturating_mul(2) {
            return wrap(format!(
                "Log cleaner threads cannot be increased to more than double the current value {old}"
            ));
        }
    }
    let pools = [
        broker_keys::BACKGROUND_THREADS.name(),
        broker_keys::NUM_IO_THREADS.name(),
        broker_keys::NUM_RECOVERY_THREADS_PER_DATA_DIR.name(),
        broker_keys::NUM_REPLICA_FETCHERS.name(),
    ];
    for name in pools {
        let Some((old, new)) = change(name) else {
            continue;
        };
        let failed = format!("Dynamic thread count update validation failed for {name}={new}");
        if new < old / 2 {
            return wrap(format!(
                "{failed}, value should be at least half the current value {old}"
            ));
        }
        if new > old.saturating_mul(2) {
            return wrap(format!(
                "{failed}, value should not be greater than double the current value {old}"
            ));
        }
    }
    Ok(())
}
