//! A topic's log config, parsed once for the hot path.

use std::sync::LazyLock;

use super::{
    OverrideMap,
    key::topic_key,
    kind::{ConfigError, ConfigValue},
    setting::{TopicSetting, Value},
    topic_keys,
};

/// The value of `cleanup.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Segments past retention are deleted.
    pub delete: bool,
    /// Closed segments are compacted by key.
    pub compact: bool,
}

/// The source of a record's timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer's clock.
    CreateTime,
    /// The leader's clock at append time.
    LogAppendTime,
}

/// The codec that batches are stored with, with the level where there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CompressionType {
    /// As the producer sent them.
    Producer,
    /// None.
    Uncompressed,
    /// gzip.
    Gzip,
    /// snappy.
    Snappy,
    /// lz4.
    Lz4,
    /// zstd.
    Zstd,
}

/// The config of one topic's logs, parsed and checked.
///
/// Times are milliseconds, sizes are bytes; `None` is "no limit".
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`, or `internal.segment.bytes` where a test sets it.
    pub segment_bytes: u32,
    /// `segment.ms`.
    pub segment_ms: i64,
    /// `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`.
    pub segment_index_bytes: u32,
    /// `index.interval.bytes`.
    pub index_interval_bytes: u32,
    /// `flush.messages`: 1 selects the flush policy `durable`, any other value `replicated`.
    pub flush_messages: i64,
    /// `flush.ms`.
    pub flush_ms: i64,
    /// `retention.ms`.
    pub retention_ms: Option<i64>,
    /// `retention.bytes`.
    pub retention_bytes: Option<i64>,
    /// `max.message.bytes`. The log sizes reads by it, and never rejects a stored batch.
    pub max_message_bytes: u32,
    /// `file.delete.delay.ms`.
    pub file_delete_delay_ms: u64,
    /// `delete.retention.ms`.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio` in millionths, so that no decision uses floating point.
    pub min_cleanable_dirty_ppm: u32,
    /// `cleanup.policy`.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`.
    pub compression_type: CompressionType,
    /// `compression.gzip.level`.
    pub compression_gzip_level: i32,
    /// `compression.lz4.level`.
    pub compression_lz4_level: i32,
    /// `compression.zstd.level`.
    pub compression_zstd_level: i32,
    /// `message.timestamp.type`.
    pub message_timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub message_timestamp_after_max_ms: i64,
    /// `min.insync.replicas`.
    pub min_insync_replicas: i32,
    /// `unclean.leader.election.enable`.
    pub unclean_leader_election_enable: bool,
    /// `preallocate`.
    pub preallocate: bool,
    /// `remote.storage.enable`.
    pub remote_storage_enable: bool,
    /// `remote.log.copy.disable`.
    pub remote_log_copy_disable: bool,
    /// `local.retention.ms`: -1 is no limit, and -2 is `retention.ms`.
    pub local_retention_ms: i64,
    /// `local.retention.bytes`: -1 is no limit, and -2 is `retention.bytes`.
    pub local_retention_bytes: i64,
    /// `errors.deadletterqueue.group.enable`.
    pub accepts_dead_letters: bool,
    /// Whether appends fail before the disk is full, which keeps space for the operations that free it. Only the metadata log
    /// turns this off.
    pub(crate) leaves_reserve: bool,
    pub(crate) internal_segment_bytes: bool,
}

static BUILT_IN: LazyLock<LogConfig> = LazyLock::new(|| {
    // The table has a default for every field.
    let mut config = LogConfig {
        segment_bytes: 0,
        segment_ms: 0,
        segment_jitter_ms: 0,
        segment_index_bytes: 0,
        index_interval_bytes: 0,
        flush_messages: 0,
        flush_ms: 0,
        retention_ms: None,
        retention_bytes: None,
        max_message_bytes: 0,
        file_delete_delay_ms: 0,
        delete_retention_ms: 0,
        min_compaction_lag_ms: 0,
        max_compaction_lag_ms: 0,
        min_cleanable_dirty_ppm: 0,
        cleanup_policy: CleanupPolicy {
            delete: false,
            compact: false,
        },
        compression_type: CompressionType::Producer,
        compression_gzip_level: 0,
        compression_lz4_level: 0,
        compression_zstd_level: 0,
        message_timestamp_type: TimestampType::CreateTime,
        message_timestamp_before_max_ms: 0,
        message_timestamp_after_max_ms: 0,
        min_insync_replicas: 0,
        unclean_leader_election_enable: false,
        preallocate: false,
        remote_storage_enable: false,
        remote_log_copy_disable: false,
        local_retention_ms: 0,
        local_retention_bytes: 0,
        accepts_dead_letters: false,
        leaves_reserve: true,
        internal_segment_bytes: false,
    };
    let defaults = topic_keys()
        .iter()
        .filter_map(|key| Some((key.name(), key.parse(key.default_text()?).ok()?)));
    config.apply(&Vec::from_iter(defaults));
    config
});

/// The built-in defaults, as a topic has them on a broker without any setting.
impl Default for LogConfig {
    fn default() -> Self {
        BUILT_IN.clone()
    }
}

impl LogConfig {
    /// Returns this config with a topic's overrides.
    ///
    /// # Errors
    /// If a value is invalid. Unknown names are ignored, since a newer release may have written them.
    pub(crate) fn with_overrides(&self, overrides: &OverrideMap) -> Result<Self, ConfigError> {
        let mut values = Vec::new();
        for (name, text) in overrides {
            if let Some(key) = topic_key(name) {
                values.push((key.name(), key.parse(text)?));
            }
        }

        let mut config = self.clone();
        if !values.is_empty() {
            config.apply(&values);
        }
        Ok(config)
    }

    /// Returns whether records are fsynced before they are acknowledged: the flush policy `durable`.
    #[must_use]
    pub const fn is_durable(&self) -> bool {
        self.flush_messages == 1
    }

    /// Takes the values of topic configs, by name. Fields without one stay as they are.
    #[rustfmt::skip] // one field a line
    pub(super) fn apply(&mut self, values: &[(&str, ConfigValue)]) {
        let limit = |number: i64| (number >= 0).then_some(number);
        let small = |number: i64| i32::try_from(number).unwrap_or(i32::MAX);
        let size = |number: i64| u32::try_from(number.max(0)).unwrap_or(u32::MAX);

        // The size for tests wins, whichever layer sets the other.
        if let Some(bytes) = find(values, topic_keys::INTERNAL_SEGMENT_BYTES) {
            self.segment_bytes = size(bytes).max(1);
            self.internal_segment_bytes = true;
        } else if !self.internal_segment_bytes {
            set(&mut self.segment_bytes, find(values, topic_keys::SEGMENT_BYTES).map(size));
        }

        set(&mut self.segment_ms, find(values, topic_keys::SEGMENT_MS));
        set(&mut self.segment_jitter_ms, find(values, topic_keys::SEGMENT_JITTER_MS));
        set(&mut self.segment_index_bytes, find(values, topic_keys::SEGMENT_INDEX_BYTES).map(size));
        set(&mut self.index_interval_bytes, find(values, topic_keys::INDEX_INTERVAL_BYTES).map(size));
        set(&mut self.flush_messages, find(values, topic_keys::FLUSH_MESSAGES));
        set(&mut self.flush_ms, find(values, topic_keys::FLUSH_MS));
        set(&mut self.retention_ms, find(values, topic_keys::RETENTION_MS).map(limit));
        set(&mut self.retention_bytes, find(values, topic_keys::RETENTION_BYTES).map(limit));
        set(&mut self.max_message_bytes, find(values, topic_keys::MAX_MESSAGE_BYTES).map(size));
        set(&mut self.file_delete_delay_ms, find(values, topic_keys::FILE_DELETE_DELAY_MS).map(|ms| u64::try_from(ms).unwrap_or(0)));
        set(&mut self.delete_retention_ms, find(values, topic_keys::DELETE_RETENTION_MS));
        set(&mut self.min_compaction_lag_ms, find(values, topic_keys::MIN_COMPACTION_LAG_MS));
        set(&mut self.max_compaction_lag_ms, find(values, topic_keys::MAX_COMPACTION_LAG_MS));
        set(&mut self.min_cleanable_dirty_ppm, find(values, topic_keys::MIN_CLEANABLE_DIRTY_RATIO).map(|it| millionths(&it)));
        set(&mut self.cleanup_policy, find(values, topic_keys::CLEANUP_POLICY).map(|it| CleanupPolicy::of(&it)));
        set(&mut self.compression_type, find(values, topic_keys::COMPRESSION_TYPE).map(|it| CompressionType::of(&it)));
        set(&mut self.compression_gzip_level, find(values, topic_keys::COMPRESSION_GZIP_LEVEL).map(small));
        set(&mut self.compression_lz4_level, find(values, topic_keys::COMPRESSION_LZ4_LEVEL).map(small));
        set(&mut self.compression_zstd_level, find(values, topic_keys::COMPRESSION_ZSTD_LEVEL).map(small));
        set(&mut self.message_timestamp_type, find(values, topic_keys::MESSAGE_TIMESTAMP_TYPE).map(|it| TimestampType::of(&it)));
        set(&mut self.message_timestamp_before_max_ms, find(values, topic_keys::MESSAGE_TIMESTAMP_BEFORE_MAX_MS));
        set(&mut self.message_timestamp_after_max_ms, find(values, topic_keys::MESSAGE_TIMESTAMP_AFTER_MAX_MS));
        set(&mut self.min_insync_replicas, find(values, topic_keys::MIN_INSYNC_REPLICAS).map(small));
        set(&mut self.unclean_leader_election_enable, find(values, topic_keys::UNCLEAN_LEADER_ELECTION_ENABLE));
        set(&mut self.preallocate, find(values, topic_keys::PREALLOCATE));
        set(&mut self.remote_storage_enable, find(values, topic_keys::REMOTE_STORAGE_ENABLE));
        set(&mut self.remote_log_copy_disable, find(values, topic_keys::REMOTE_LOG_COPY_DISABLE));
        set(&mut self.local_retention_ms, find(values, topic_keys::LOCAL_RETENTION_MS));
        set(&mut self.local_retention_bytes, find(values, topic_keys::LOCAL_RETENTION_BYTES));
        set(&mut self.accepts_dead_letters, find(values, topic_keys::ERRORS_DEADLETTERQUEUE_GROUP_ENABLE));
    }
}

fn find<T: Value>(values: &[(&str, ConfigValue)], setting: TopicSetting<T>) -> Option<T> {
    let (_, value) = values.iter().find(|(name, _)| *name == setting.name())?;
    T::of(value)
}

fn set<T>(field: &mut T, value: Option<T>) {
    if let Some(value) = value {
        *field = value;
    }
}

impl CleanupPolicy {
    fn of(list: &str) -> Self {
        let has = |word: &str| list.split(',').any(|item| item == word);
        Self {
            delete: has("delete"),
            compact: has("compact"),
        }
    }
}

impl TimestampType {
    fn of(word: &str) -> Self {
        match word {
            "LogAppendTime" => Self::LogAppendTime,
            _ => Self::CreateTime,
        }
    }
}

impl CompressionType {
    fn of(word: &str) -> Self {
        match word {
            "uncompressed" => Self::Uncompressed,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => Self::Producer,
        }
    }
}

/// Parses a fraction between 0 and 1 as millionths, digit by digit, rounding down.
pub(crate) fn millionths(text: &str) -> u32 {
    const ONE: u32 = 1_000_000;
    if text.contains('E') {
        // Java's notation below a thousandth: d.dddE-n.
        let (digits, exponent) = text.split_once('E').unwrap_or((text, "0"));
        let shift: u32 = exponent.trim_start_matches('-').parse().unwrap_or(u32::MAX);
        return millionths(digits)
            .checked_div(10_u32.saturating_pow(shift))
            .unwrap_or(0);
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let whole = whole.parse::<u32>().unwrap_or(0).min(9).saturating_mul(ONE);
    let mut unit = ONE / 10;
    let mut sum = whole;
    for digit in fraction
        .chars()
        .filter_map(|character| character.to_digit(10))
    {
        sum = sum.saturating_add(digit.saturating_mul(unit));
        unit /= 10;
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_has_kafkas_values() {
        let config = LogConfig::default();
        assert_eq!(config.segment_bytes, 1 << 30);
        assert_eq!(config.max_message_bytes, (1 << 20) + 12);
        assert_eq!(config.retention_ms, Some(7 * 24 * 3_600_000));
        assert_eq!(config.retention_bytes, None);
        assert_eq!(config.min_cleanable_dirty_ppm, 500_000);
        assert!(config.cleanup_policy.delete && !config.cleanup_policy.compact);
    }

    #[test]
    fn every_field_has_a_topic_config() {
        // Values that differ from every default, so that an override without effect is noticed.
        let value = |name: &str| match name {
            "cleanup.policy" => "compact",
            "compression.type" => "zstd",
            "message.timestamp.type" => "LogAppendTime",
            "min.cleanable.dirty.ratio" => "0.25",
            "preallocate" | "remote.storage.enable" | "unclean.leader.election.enable" => "true",
            "remote.log.copy.disable" | "errors.deadletterqueue.group.enable" => "true",
            "compression.gzip.level" | "compression.lz4.level" | "compression.zstd.level" => "7",
            _ => "1234567",
        };
        let has_field = |key: &&crate::config::ConfigKey| {
            let overrides =
                OverrideMap::from([(key.name().to_owned(), value(key.name()).to_owned())]);
            let config = LogConfig::default().with_overrides(&overrides);
            config.is_ok_and(|config| config != LogConfig::default())
        };
        // The 31 public fields, one of which has two configs.
        assert_eq!(topic_keys().iter().filter(has_field).count(), 32);
    }

    #[test]
    fn internal_segment_size_wins_whatever_the_order() {
        let overrides = OverrideMap::from([
            ("internal.segment.bytes".to_owned(), "100".to_owned()),
            ("segment.bytes".to_owned(), "2000000".to_owned()),
        ]);
        assert_eq!(
            LogConfig::default()
                .with_overrides(&overrides)
                .unwrap()
                .segment_bytes,
            100
        );
    }

    #[test]
    fn fractions_become_millionths() {
        for (text, ppm) in [
            ("0.5", 500_000),
            ("1.0", 1_000_000),
            ("0.0", 0),
            ("1.0E-4", 100),
            ("0.3333333333", 333_333),
        ] {
            assert_eq!(millionths(text), ppm);
        }
    }
}
