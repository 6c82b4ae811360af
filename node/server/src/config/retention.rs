//! Rejects an unknown setting that is meant to keep data. Ignoring it would delete records, or keep too few copies of them.

use seedlog_core::config::{
    ConfigKey, OverrideMap, broker_config_group, broker_key, broker_keys, topic_synonyms,
};

use super::{
    Problems,
    misspelt::{bare_letters, is_near, readings},
};

const RETENTION_MS: &str = broker_keys::LOG_RETENTION_MS.name();
const POLICY: &str = broker_keys::LOG_CLEANUP_POLICY.name();
const DELETION: &str = broker_keys::DELETE_TOPIC_ENABLE.name();

/// Each spelling, without `log.`; the setting that it stands for; and the size of its unit, in that of the value which applies.
const SPELLINGS: [(&str, &str, i64); 19] = [
    ("retention.ms", RETENTION_MS, 1),
    ("retention.secs", RETENTION_MS, 1_000),
    ("retention.seconds", RETENTION_MS, 1_000),
    ("retention.minutes", "log.retention.minutes", 60_000),
    ("retention.hours", "log.retention.hours", 3_600_000),
    ("retention.days", "log.retention.hours", 86_400_000),
    ("retention.weeks", "log.retention.hours", 604_800_000),
    ("retention.bytes", "log.retention.bytes", 1),
    ("cleanup.policy", POLICY, 1),
    ("delete.retention.ms", "log.cleaner.delete.retention.ms", 1),
    (
        "cleaner.delete.retention.ms",
        "log.cleaner.delete.retention.ms",
        1,
    ),
    (
        "min.compaction.lag.ms",
        "log.cleaner.min.compaction.lag.ms",
        1,
    ),
    (
        "cleaner.min.compaction.lag.ms",
        "log.cleaner.min.compaction.lag.ms",
        1,
    ),
    ("offsets.retention.minutes", "offsets.retention.minutes", 1),
    ("offsets.retention.hours", "offsets.retention.minutes", 60),
    ("offsets.retention.days", "offsets.retention.minutes", 1_440),
    ("min.insync.replicas", "min.insync.replicas", 1),
    (
        "default.replication.factor",
        "default.replication.factor",
        1,
    ),
    (DELETION, DELETION, 1),
];

/// The setting that an unknown name stands for.
struct Meant {
    name: &'static str,
    /// Unknown after a typo, which may lie in the unit.
    unit: Option<i64>,
}

pub(super) fn check(settings: &OverrideMap, problems: &mut Problems) {
    for (name, value) in settings.iter().filter(|it| broker_key(it.0).is_none()) {
        for (read, value) in readings(name, value) {
            if let Some(meant) = Meant::by(read)
                && !meant.is_set(settings)
                && meant.may_keep_more(value.trim(), settings)
            {
                problems.add(format!(
                    "{}: unknown setting, and ignoring it could lose data; set {} instead, or remove it",
                    read.trim().escape_default(),
                    meant.name
                ));
            }
        }
    }
}

/// Returns whether a line is some spelling of a setting that keeps data.
pub(super) fn resembles_setting(name: &str, value: &str) -> bool {
    readings(name, value).any(|(name, _)| Meant::by(name).is_some())
}

impl Meant {
    fn by(name: &str) -> Option<Self> {
        let name = bare_letters(name);
        (0..=2).find_map(|slips| {
            let (_, meant, unit) = SPELLINGS.into_iter().find(|(spelling, ..)| {
                let short = bare_letters(spelling);
                is_near(&name, &short, slips) || is_near(&name, &format!("log{short}"), slips)
            })?;
            Some(Self {
                name: meant,
                unit: (slips == 0).then_some(unit),
            })
        })
    }

    /// Returns whether the setting is given under its own name, or under a synonym that takes precedence.
    fn is_set(&self, settings: &OverrideMap) -> bool {
        let group = broker_config_group(self.name).iter();
        let mut names = group.take_while(|it| **it != self.name).chain([&self.name]);
        names.any(|it| settings.contains_key(*it))
    }

    fn may_keep_more(&self, value: &str, settings: &OverrideMap) -> bool {
        let applied = self.applied(settings).unwrap_or_default();
        // A negative limit is none.
        let limit = |text: &str, unit: i64| match text.trim().parse::<i64>().ok()? {
            ..0 => Some(i64::MAX),
            number => Some(number.saturating_mul(unit)),
        };
        match (self.name, self.unit) {
            (POLICY, _) => !value.contains("delete"),
            (DELETION, _) => !value.eq_ignore_ascii_case("true"),
            _ if value.is_empty() || limit(&applied, 1) == Some(i64::MAX) => false,
            (_, Some(unit)) => limit(value, unit).is_none_or(|it| Some(it) > limit(&applied, 1)),
            (name, None) => default_of(name) != Some(value),
        }
    }

    /// Returns the value that applies while the setting is unset. The retention time is in milliseconds.
    fn applied(&self, settings: &OverrideMap) -> Option<String> {
        if !broker_config_group(RETENTION_MS).contains(&self.name) {
            return default_of(self.name).map(str::to_owned);
        }
        let mut synonyms = topic_synonyms("retention.ms").iter();
        synonyms.find_map(|(name, conversion)| {
            let given = settings.get(*name).map(String::as_str);
            conversion.convert(given.or_else(|| default_of(name))?)
        })
    }
}

fn default_of(name: &str) -> Option<&'static str> {
    broker_key(name).and_then(ConfigKey::default_text)
}
