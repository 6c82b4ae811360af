//! Every topic config of Kafka 4.4, and those of Seedlog. The book's page "Adding a setting" explains a row.

use crate::config::{
    broker_keys,
    check::Check::{Any, AtLeast, ThrottledReplicas},
    key::{
        Gate,
        KeepRule::{CommonPolicies, False, Larger, LargerOrUnlimited, Smaller, TimestampType},
        NO_EFFECT,
        UpdateMode::ClusterWide,
        key, overriding,
    },
    kind::ConfigType::{Boolean, Int, List, Long},
    setting::{Text, settings},
    synonyms::Conversion::{HoursToMillis, MinutesToMillis, Same},
};

/// The default of `flush.messages` and `log.flush.interval.messages`: the flush policy `durable`.
///
/// This is Seedlog's one deliberate difference from Kafka's defaults. Kafka leaves flushing to the operating system (the largest
/// long); by default Seedlog fsyncs a record before acknowledging it.
pub const DURABLE_FLUSH_MESSAGES: &str = "1";

/// Kafka's default of `flush.messages`. Any value above 1 selects the flush policy `replicated`.
pub(crate) const KAFKA_FLUSH_MESSAGES: i64 = i64::MAX;

const KAFKA_4_4: Gate = Gate {
    subject: "the topic configs of Kafka 4.4",
    level: 6,
};

const PROTECTION: Gate = Gate {
    subject: "changes of a topic's protection",
    level: 9,
};

settings! {
    /// Sorted by name.
    pub(super) TOPIC_KEYS: OfTopic;

    pub CLEANUP_POLICY: Text = overriding(broker_keys::LOG_CLEANUP_POLICY, "cleanup.policy", "What happens to old segments: delete by age and size, compact by key, both, or an empty list to keep everything.").mirrored().keeps(CommonPolicies),
    pub COMPRESSION_GZIP_LEVEL: i64 = overriding(broker_keys::COMPRESSION_GZIP_LEVEL, "compression.gzip.level", "The gzip level used when the broker itself compresses with gzip.").mirrored(),
    pub COMPRESSION_LZ4_LEVEL: i64 = overriding(broker_keys::COMPRESSION_LZ4_LEVEL, "compression.lz4.level", "The lz4 level used when the broker itself compresses with lz4."),
    pub COMPRESSION_TYPE: Text = overriding(broker_keys::COMPRESSION_TYPE, "compression.type", "The codec batches are stored with; producer keeps each batch as it was sent.").mirrored(),
    pub COMPRESSION_ZSTD_LEVEL: i64 = overriding(broker_keys::COMPRESSION_ZSTD_LEVEL, "compression.zstd.level", "The zstd level used when the broker itself compresses with zstd.").mirrored(),
    pub DELETE_RETENTION_MS: i64 = overriding(broker_keys::LOG_CLEANER_DELETE_RETENTION_MS, "delete.retention.ms", "How long tombstones of a compacted topic stay readable.").mirrored().keeps(Larger),
    pub ERRORS_DEADLETTERQUEUE_GROUP_ENABLE: bool = key("errors.deadletterqueue.group.enable", Boolean, Some("false"), Any, ClusterWide, "Whether share groups may use the topic for their dead letters.").gated(KAFKA_4_4),
    pub FILE_DELETE_DELAY_MS: i64 = overriding(broker_keys::LOG_SEGMENT_DELETE_DELAY_MS, "file.delete.delay.ms", "How long a removed segment waits before its files are unlinked."),
    pub FLUSH_MESSAGES: i64 = overriding(broker_keys::LOG_FLUSH_INTERVAL_MESSAGES, "flush.messages", "Flush policy: 1 fsyncs records before acknowledging them; a larger value fsyncs whenever that many are unflushed.").keeps(Smaller),
    pub FLUSH_MS: i64 = key("flush.ms", Long, Some("9223372036854775807"), AtLeast(0), ClusterWide, "The longest time a message may stay unflushed.").defaults_to(&[(broker_keys::LOG_FLUSH_INTERVAL_MS.name(), Same), (broker_keys::LOG_FLUSH_SCHEDULER_INTERVAL_MS.name(), Same)]).keeps(Smaller),
    pub FOLLOWER_REPLICATION_THROTTLED_REPLICAS: Text = key("follower.replication.throttled.replicas", List, Some(""), ThrottledReplicas, ClusterWide, "Replicas whose fetching is throttled, as partition:broker pairs, or * for all."),
    pub INDEX_INTERVAL_BYTES: i64 = overriding(broker_keys::LOG_INDEX_INTERVAL_BYTES, "index.interval.bytes", "Bytes of log between two entries of the offset index."),
    pub INTERNAL_SEGMENT_BYTES: i64 = key("internal.segment.bytes", Int, None, Any, ClusterWide, "Segment size without the lower bound of segment.bytes; for tests only.").internal(),
    pub LEADER_REPLICATION_THROTTLED_REPLICAS: Text = key("leader.replication.throttled.replicas", List, Some(""), ThrottledReplicas, ClusterWide, "Replicas whose serving to followers is throttled, as partition:broker pairs, or * for all."),
    pub LOCAL_RETENTION_BYTES: i64 = overriding(broker_keys::LOG_LOCAL_RETENTION_BYTES, "local.retention.bytes", "Bytes kept on local disk under tiered storage; -2 follows retention.bytes.").keeps(LargerOrUnlimited(-2)),
    pub LOCAL_RETENTION_MS: i64 = overriding(broker_keys::LOG_LOCAL_RETENTION_MS, "local.retention.ms", "Age kept on local disk under tiered storage; -2 follows retention.ms.").keeps(LargerOrUnlimited(-2)),
    pub MAX_COMPACTION_LAG_MS: i64 = overriding(broker_keys::LOG_CLEANER_MAX_COMPACTION_LAG_MS, "max.compaction.lag.ms", "The longest time a record may stay uncompacted.").mirrored().keeps(Larger),
    overriding(broker_keys::MAX_DECOMPRESSED_MESSAGE_BYTES, "max.decompressed.message.bytes", NO_EFFECT).gated(KAFKA_4_4),
    pub MAX_MESSAGE_BYTES: i64 = overriding(broker_keys::MESSAGE_MAX_BYTES, "max.message.bytes", "The largest record batch accepted, after compression.").mirrored(),
    pub MESSAGE_TIMESTAMP_AFTER_MAX_MS: i64 = overriding(broker_keys::LOG_MESSAGE_TIMESTAMP_AFTER_MAX_MS, "message.timestamp.after.max.ms", "How far in the future a record's CreateTime may be before it is rejected.").mirrored(),
    pub MESSAGE_TIMESTAMP_BEFORE_MAX_MS: i64 = overriding(broker_keys::LOG_MESSAGE_TIMESTAMP_BEFORE_MAX_MS, "message.timestamp.before.max.ms", "How far in the past a record's CreateTime may be before it is rejected.").mirrored(),
    pub MESSAGE_TIMESTAMP_TYPE: Text = overriding(broker_keys::LOG_MESSAGE_TIMESTAMP_TYPE, "message.timestamp.type", "Whether record timestamps are the producer's (CreateTime) or the broker's (LogAppendTime).").mirrored().keeps(TimestampType),
    pub MIN_CLEANABLE_DIRTY_RATIO: Text = overriding(broker_keys::LOG_CLEANER_MIN_CLEANABLE_RATIO, "min.cleanable.dirty.ratio", "The share of uncompacted bytes at which a log becomes worth compacting.").mirrored(),
    pub MIN_COMPACTION_LAG_MS: i64 = overriding(broker_keys::LOG_CLEANER_MIN_COMPACTION_LAG_MS, "min.compaction.lag.ms", "The shortest time a record stays uncompacted.").mirrored().keeps(Larger),
    pub MIN_INSYNC_REPLICAS: i64 = overriding(broker_keys::MIN_INSYNC_REPLICAS, "min.insync.replicas", "How many in-sync replicas must hold a record for acks=all."),
    pub PREALLOCATE: bool = overriding(broker_keys::LOG_PREALLOCATE, "preallocate", "Whether a new segment file is allocated at full size."),
    overriding(broker_keys::LOG_REMOTE_COPY_LAG_BYTES, "remote.copy.lag.bytes", NO_EFFECT).gated(KAFKA_4_4),
    overriding(broker_keys::LOG_REMOTE_COPY_LAG_MS, "remote.copy.lag.ms", NO_EFFECT).gated(KAFKA_4_4),
    pub REMOTE_LOG_COPY_DISABLE: bool = key("remote.log.copy.disable", Boolean, Some("false"), Any, ClusterWide, "Whether copying to tiered storage is off, so that remote data is read-only."),
    pub REMOTE_LOG_DELETE_ON_DISABLE: bool = key("remote.log.delete.on.disable", Boolean, Some("false"), Any, ClusterWide, "Whether remote data is deleted when tiered storage is turned off for the topic."),
    pub REMOTE_STORAGE_ENABLE: bool = key("remote.storage.enable", Boolean, Some("false"), Any, ClusterWide, "Whether the topic uses tiered storage."),
    pub RETENTION_BYTES: i64 = overriding(broker_keys::LOG_RETENTION_BYTES, "retention.bytes", "The size per partition above which old segments are deleted; -1 for no limit.").mirrored().keeps(LargerOrUnlimited(-1)),
    pub RETENTION_MS: i64 = key("retention.ms", Long, Some("604800000"), AtLeast(-1), ClusterWide, "The age above which old segments are deleted; -1 for no limit.").defaults_to(&[(broker_keys::LOG_RETENTION_MS.name(), Same), (broker_keys::LOG_RETENTION_MINUTES.name(), MinutesToMillis), (broker_keys::LOG_RETENTION_HOURS.name(), HoursToMillis)]).mirrored().keeps(LargerOrUnlimited(-1)),
    pub SEEDLOG_PROTECTED: bool = key("seedlog.protected", Boolean, None, Any, ClusterWide, "Whether it is forbidden to delete the topic, delete its records or shorten its retention. Unset means true for internal topics and false for others.").internal().gated(PROTECTION),
    pub SEEDLOG_REMOTE_SKIP_OFFSETS: Text = key("seedlog.remote.skip.offsets", List, None, Any, ClusterWide, "Lost remote offsets that consumers skip while they are unreadable, as a list of PARTITION:FIRST-LAST.").internal(),
    pub SEGMENT_BYTES: i64 = overriding(broker_keys::LOG_SEGMENT_BYTES, "segment.bytes", "Size at which a segment rolls.").mirrored(),
    pub SEGMENT_INDEX_BYTES: i64 = overriding(broker_keys::LOG_INDEX_SIZE_MAX_BYTES, "segment.index.bytes", "The largest size of an index file."),
    pub SEGMENT_JITTER_MS: i64 = key("segment.jitter.ms", Long, Some("0"), AtLeast(0), ClusterWide, "Maximum random amount subtracted from segment.ms.").defaults_to(&[(broker_keys::LOG_ROLL_JITTER_MS.name(), Same), (broker_keys::LOG_ROLL_JITTER_HOURS.name(), HoursToMillis)]).mirrored(),
    pub SEGMENT_MS: i64 = key("segment.ms", Long, Some("604800000"), AtLeast(1), ClusterWide, "Age at which a segment rolls.").defaults_to(&[(broker_keys::LOG_ROLL_MS.name(), Same), (broker_keys::LOG_ROLL_HOURS.name(), HoursToMillis)]).mirrored(),
    pub UNCLEAN_LEADER_ELECTION_ENABLE: bool = overriding(broker_keys::UNCLEAN_LEADER_ELECTION_ENABLE, "unclean.leader.election.enable", "Whether a replica outside the ISR may lead, which can lose committed records.").keeps(False),
}

#[cfg(test)]
mod tests {
    use super::TOPIC_KEYS;

    #[test]
    fn the_table_has_all_configs_of_kafka() {
        let of_kafka = TOPIC_KEYS
            .iter()
            .filter(|key| !key.name().starts_with("seedlog."));
        assert_eq!(of_kafka.count(), 38);
    }
}
