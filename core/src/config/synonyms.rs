//! Config synonyms: the broker defaults of topic configs, and alternative names of broker configs.

use super::{ConfigKey, broker_keys, topic_key};

/// How a broker config's value becomes the value of its topic config.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conversion {
    /// It is the same value.
    Same,
    /// Minutes become milliseconds.
    MinutesToMillis,
    /// Hours become milliseconds.
    HoursToMillis,
}

impl Conversion {
    /// Converts `text`; `None` if it is not the number it should be.
    #[must_use]
    pub fn convert(self, text: &str) -> Option<String> {
        let factor: i64 = match self {
            Self::Same => return Some(text.to_owned()),
            Self::MinutesToMillis => 60_000,
            Self::HoursToMillis => 3_600_000,
        };
        let number: i64 = i64::from(super::kind::trim(text).parse::<i32>().ok()?);
        Some(number.saturating_mul(factor).to_string())
    }
}

/// Returns the broker configs that are defaults of topic config `name`; the first one that is set wins.
#[must_use]
pub fn topic_synonyms(name: &str) -> &'static [(&'static str, Conversion)] {
    topic_key(name).map_or(&[], ConfigKey::synonyms)
}

/// Returns the synonyms of broker config `name`, highest precedence first; empty if it has none.
///
/// A value set in a higher layer hides all its synonyms in lower layers.
#[must_use]
pub fn broker_config_group(name: &str) -> &'static [&'static str] {
    const GROUPS: [&[&str]; 3] = [
        &[
            broker_keys::LOG_ROLL_MS.name(),
            broker_keys::LOG_ROLL_HOURS.name(),
        ],
        &[
            broker_keys::LOG_ROLL_JITTER_MS.name(),
            broker_keys::LOG_ROLL_JITTER_HOURS.name(),
        ],
        &[
            broker_keys::LOG_RETENTION_MS.name(),
            broker_keys::LOG_RETENTION_MINUTES.name(),
            broker_keys::LOG_RETENTION_HOURS.name(),
        ],
    ];
    const FLUSH: &[&str] = &[
        broker_keys::LOG_FLUSH_INTERVAL_MS.name(),
        broker_keys::LOG_FLUSH_SCHEDULER_INTERVAL_MS.name(),
    ];

    // One-sided on purpose: the scheduler interval is a setting of its own that serves as default.
    if name == FLUSH[0] {
        return FLUSH;
    }
    let group = GROUPS.into_iter().find(|group| group.contains(&name));
    group.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::{
        Conversion::{HoursToMillis, MinutesToMillis},
        *,
    };
    use crate::config::{broker_key, topic_keys};

    #[test]
    fn every_synonym_is_a_broker_config_and_every_first_one_can_change_at_run_time() {
        for key in topic_keys() {
            for (at, (name, _)) in topic_synonyms(key.name()).iter().enumerate() {
                let broker = broker_key(name).unwrap();
                let dynamic = broker.update_mode() == crate::config::UpdateMode::ClusterWide;
                assert_eq!(dynamic, at == 0, "{name}");
            }
        }
    }

    #[test]
    fn hours_become_milliseconds_without_overflow() {
        assert_eq!(HoursToMillis.convert(" 168 ").as_deref(), Some("604800000"));
        assert_eq!(MinutesToMillis.convert("-1").as_deref(), Some("-60000"));
        assert_eq!(
            HoursToMillis.convert("2147483647").as_deref(),
            Some("7730941129200000")
        );
        assert_eq!(HoursToMillis.convert("x"), None);
    }
}
