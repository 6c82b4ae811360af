//! Configs of single groups (KIP-848, KIP-932). A number overrides the broker config `group.<name>`, within the broker's bounds.

use super::{
    Check::{Any, AtLeast, OneOf},
    ConfigError, ConfigKey,
    ConfigType::{Boolean, Int, String as Text},
    Layers, OverrideMap,
    UpdateMode::ClusterWide,
    key::{find, key},
    setting::{OfGroup, Setting, settings},
};

pub(crate) const DEAD_LETTER_COPY: &str = "errors.deadletterqueue.copy.record.enable";
pub(crate) const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
pub(crate) const OFFSET_RESET: &str = "share.auto.offset.reset";
pub(crate) const ISOLATION_LEVEL: &str = "share.isolation.level";
pub(crate) const RENEW_ENABLE: &str = "share.renew.acknowledge.enable";

settings! {
    /// Sorted by name.
    pub(crate) GROUP_KEYS: OfGroup;

    pub CONSUMER_ASSIGNMENT_INTERVAL_MS: i64 = key("consumer.assignment.interval.ms", Int, None, AtLeast(0), ClusterWide, "The minimum time between two computations of the group's assignment."),
    pub CONSUMER_HEARTBEAT_INTERVAL_MS: i64 = key("consumer.heartbeat.interval.ms", Int, None, AtLeast(1), ClusterWide, "The interval at which members send heartbeats."),
    pub CONSUMER_SESSION_TIMEOUT_MS: i64 = key("consumer.session.timeout.ms", Int, None, AtLeast(1), ClusterWide, "The time without a heartbeat after which a member is removed."),
    key(DEAD_LETTER_COPY, Boolean, Some("false"), Any, ClusterWide, "Whether a dead letter has the key and value of its record."),
    key(DEAD_LETTER_TOPIC, Text, Some(""), Any, ClusterWide, "The topic for the records that the share group rejects or fails to process; empty for none."),
    pub SHARE_ASSIGNMENT_INTERVAL_MS: i64 = key("share.assignment.interval.ms", Int, None, AtLeast(0), ClusterWide, "The minimum time between two computations of the share group's assignment."),
    key(OFFSET_RESET, Text, Some("latest"), Any, ClusterWide, "Where the share group starts on a new partition: latest, earliest or by_duration:PnDTnHnMn.nS."),
    pub SHARE_DELIVERY_COUNT_LIMIT: i64 = key("share.delivery.count.limit", Int, None, AtLeast(2), ClusterWide, "How often a record is delivered before it is archived."),
    pub SHARE_HEARTBEAT_INTERVAL_MS: i64 = key("share.heartbeat.interval.ms", Int, None, AtLeast(1), ClusterWide, "The interval at which members of the share group send heartbeats."),
    key(ISOLATION_LEVEL, Text, Some("read_uncommitted"), OneOf(&["read_committed", "read_uncommitted"]), ClusterWide, "Whether the share group skips aborted records and waits for open transactions."),
    pub SHARE_PARTITION_MAX_RECORD_LOCKS: i64 = key("share.partition.max.record.locks", Int, None, AtLeast(100), ClusterWide, "The most records in flight per partition."),
    pub SHARE_RECORD_LOCK_DURATION_MS: i64 = key("share.record.lock.duration.ms", Int, None, AtLeast(1000), ClusterWide, "How long a member holds a record before it is delivered again."),
    key(RENEW_ENABLE, Boolean, Some("true"), Any, ClusterWide, "Whether members may renew their locks."),
    pub SHARE_SESSION_TIMEOUT_MS: i64 = key("share.session.timeout.ms", Int, None, AtLeast(1), ClusterWide, "The time without a heartbeat after which a member of the share group is removed."),
}

/// Returns every group config, sorted by name.
#[must_use]
pub const fn group_keys() -> &'static [ConfigKey] {
    GROUP_KEYS
}

pub(crate) fn group_key(name: &str) -> Option<&'static ConfigKey> {
    find(GROUP_KEYS, name)
}

/// Returns the name of the broker config that a group config overrides.
pub(crate) fn group_synonym(name: &str) -> String {
    format!("group.{name}")
}

/// Returns the name of the broker config with the `min` or `max` of a group config.
fn bound_name(name: &str, bound: &str) -> String {
    group_synonym(&name.replacen('.', &format!(".{bound}."), 1))
}

/// Returns the value in force for a group with these overrides.
pub(crate) fn group_value(
    layers: &Layers<'_>,
    overrides: &OverrideMap,
    key: &ConfigKey,
) -> Option<String> {
    let text = overrides
        .get(key.name())
        .map(String::as_str)
        .or_else(|| key.default_text());
    match text {
        Some(text) => Some(key.parse(text).ok()?.to_string()),
        None => Some(
            layers
                .broker_number(&group_synonym(key.name()))?
                .to_string(),
        ),
    }
}

pub(crate) fn validate_group_overrides(
    layers: &Layers<'_>,
    overrides: &OverrideMap,
) -> Result<(), ConfigError> {
    let reject = |message: String| Err(ConfigError::new(message));
    for (name, text) in overrides {
        let Some(key) = group_key(name) else {
            return reject(format!("Unknown group config name: {name}"));
        };
        if name == OFFSET_RESET && OffsetReset::parse(text.trim()).is_none() {
            let why = "Value must be earliest, latest or by_duration:PnDTnHnMn.nS";
            return Err(ConfigError::value(name, text, why));
        }
        if name == DEAD_LETTER_TOPIC && text.trim().starts_with("__") {
            return reject(format!("{name}: DLQ topic name must not start with '__'"));
        }
        let Some(value) = key.parse(text)?.as_long() else {
            continue;
        };
        let GroupSetting { min, max, .. } = GroupSetting::named(layers, name);
        if !(i64::from(min)..=i64::from(max)).contains(&value) {
            return reject(format!(
                "{name} must be in the range {min} to {max} inclusive."
            ));
        }
    }
    for kind in ["consumer", "share"] {
        let [session, heartbeat] =
            ["session.timeout.ms", "heartbeat.interval.ms"].map(|name| format!("{kind}.{name}"));
        let value = |name: &str| GroupSetting::named(layers, name).resolve(overrides);
        if value(&session) <= value(&heartbeat) {
            return reject(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}

/// A number that a group config can override within the broker's bounds.
#[derive(Debug)]
pub(crate) struct GroupSetting {
    name: String,
    default: i32,
    min: i32,
    max: i32,
}

impl GroupSetting {
    pub(crate) fn new(layers: &Layers<'_>, setting: Setting<OfGroup, i64>) -> Self {
        Self::named(layers, setting.name())
    }

    fn named(layers: &Layers<'_>, name: &str) -> Self {
        let int =
            |name: &str| i32::try_from(layers.broker_number(name).unwrap_or(0)).unwrap_or(i32::MAX);
        Self {
            name: name.to_owned(),
            default: int(&group_synonym(name)),
            min: int(&bound_name(name, "min")),
            max: int(&bound_name(name, "max")),
        }
    }

    pub(crate) fn resolve(&self, overrides: &OverrideMap) -> i32 {
        let set = overrides
            .get(&self.name)
            .and_then(|text| text.trim().parse::<i32>().ok());
        set.map_or(self.default, |value| value.min(self.max).max(self.min))
    }
}

/// A value of `share.auto.offset.reset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Earliest,
    Latest,
    /// The first record that is at most this many milliseconds old.
    ByDuration(i64),
}

impl OffsetReset {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        match text {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => duration_ms(&text.strip_prefix("by_duration:")?.to_ascii_uppercase())
                .map(Self::ByDuration),
        }
    }
}

/// Parses the form of ISO 8601 that Java's `Duration` accepts: `PnDTnHnMn.nS`.
fn duration_ms(text: &str) -> Option<i64> {
    let text = text.strip_prefix('+').unwrap_or(text).strip_prefix('P')?;
    if text.is_empty() || text.ends_with('T') {
        return None;
    }
    let (mut days, mut time) = text.split_once('T').unwrap_or((text, ""));
    let take = |text: &mut &str, unit: char, unit_ms: i64| -> Option<i64> {
        let Some((number, rest)) = text.split_once(unit) else {
            return Some(0);
        };
        *text = rest;
        let (whole, fraction) = number
            .split_once(['.', ','])
            .filter(|_| unit == 'S')
            .unwrap_or((number, ""));
        let millis: u32 = format!("{fraction:0<9}")
            .parse()
            .ok()
            .filter(|_| fraction.len() <= 9)?;
        whole
            .parse::<i64>()
            .ok()?
            .checked_mul(unit_ms)?
            .checked_add(i64::from(millis / 1_000_000))
    };
    let mut total = take(&mut days, 'D', 86_400_000)?;
    for (unit, unit_ms) in [('H', 3_600_000), ('M', 60_000), ('S', 1_000)] {
        total = total.checked_add(take(&mut time, unit, unit_ms)?)?;
    }
    (days.is_empty() && time.is_empty() && total >= 0).then_some(total)
}

#[cfg(test)]
mod tests {
    use super::OffsetReset;

    #[test]
    fn durations_are_those_that_java_accepts() {
        let parse = |text: &str| OffsetReset::parse(&format!("by_duration:{text}"));
        for (text, ms) in [
            ("PT0S", 0),
            ("pt1.5s", 1_500),
            ("P2DT3H4M", 183_840_000),
            ("PT1H-30M", 1_800_000),
        ] {
            assert_eq!(parse(text), Some(OffsetReset::ByDuration(ms)), "{text}");
        }
        for text in [
            "",
            "P",
            "PT",
            "P1H",
            "PT1D",
            "PT1M1H",
            "-PT1S",
            "PT-1S",
            "PT1.5M",
            "P1W",
            "P999999999999999D",
        ] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
