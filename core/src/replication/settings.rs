//! A topic's settings, parsed once, in the form that the hot path needs.

use std::sync::Arc;

use super::FlushPolicy;
use crate::{
    batch::{self, Compression, ProduceRules},
    config::{self, CompressionType, LogConfig, MemoryBudget},
    log,
};

/// The topic configs that a partition uses.
#[derive(Clone, Debug)]
pub struct TopicSettings {
    /// The topic's config. The other fields are derived from it.
    pub log: Arc<LogConfig>,
    /// The limits for validating produced batches.
    pub produce_rules: ProduceRules,
    /// The flush policy.
    pub flush_policy: FlushPolicy,
    /// `min.insync.replicas`.
    pub min_insync_replicas: usize,
}

impl TopicSettings {
    /// Derives the settings on a broker with this budget.
    #[must_use]
    pub fn new(config: &LogConfig, memory: MemoryBudget) -> Self {
        let flush_policy = if config.is_durable() {
            FlushPolicy::Durable
        } else {
            FlushPolicy::Replicated
        };
        Self {
            log: Arc::new(config.clone()),
            produce_rules: produce_rules(config, memory),
            flush_policy,
            min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        }
    }
}

fn produce_rules(config: &LogConfig, memory: MemoryBudget) -> ProduceRules {
    let size = |bytes: u32| usize::try_from(bytes).unwrap_or(usize::MAX);
    let defaults = ProduceRules::default();
    // A batch is decompressed whole, so a few kilobytes could otherwise exhaust a small container.
    let unpacked_bytes = defaults.unpacked_bytes_max.min(memory.decompressed_batch());
    ProduceRules {
        max_message_bytes: size(config.max_message_bytes),
        segment_bytes: size(config.segment_bytes),
        timestamp_type: match config.message_timestamp_type {
            config::TimestampType::CreateTime => batch::TimestampType::CreateTime,
            config::TimestampType::LogAppendTime => batch::TimestampType::LogAppendTime,
        },
        timestamp_before_max_ms: config.message_timestamp_before_max_ms,
        timestamp_after_max_ms: config.message_timestamp_after_max_ms,
        compacted: config.cleanup_policy.compact,
        compression: compression(config),
        unpacked_bytes_max: size(config.max_message_bytes)
            .saturating_mul(4)
            .clamp(unpacked_bytes, log::RECORDS_BYTES_MAX),
        ..defaults
    }
}

fn compression(config: &LogConfig) -> Option<Compression> {
    Some(match config.compression_type {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Compression::None,
        CompressionType::Gzip => Compression::Gzip {
            level: config.compression_gzip_level,
        },
        CompressionType::Snappy => Compression::Snappy,
        CompressionType::Lz4 => Compression::Lz4 {
            level: config.compression_lz4_level,
        },
        CompressionType::Zstd => Compression::Zstd {
            level: config.compression_zstd_level,
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_flush_after_every_message_is_durable() {
        for (flush_messages, policy) in [(1, FlushPolicy::Durable), (2, FlushPolicy::Replicated)] {
            let config = LogConfig {
                flush_messages,
                ..LogConfig::default()
            };
            let settings = TopicSettings::new(&config, MemoryBudget::DEFAULT);
            assert_eq!(settings.flush_policy, policy);
            assert!(
                settings.produce_rules.unpacked_bytes_max
                    < MemoryBudget::DEFAULT.decompressed_batch()
            );
        }
    }
}
