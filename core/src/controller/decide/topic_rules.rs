//! The operator's rules for topics, and the protection of a topic against deletion.

use super::{ApiError, DecisionContext, is_internal_topic};
use crate::{
    config::{Layers, LogConfig, OverrideMap, broker_keys, setting::BrokerSetting, topic_keys},
    controller::{
        image::{MetadataImage, TopicImage},
        messages::ErrorCode,
    },
    registry,
};

/// The start of every rule's name.
pub(super) const RULE_PREFIX: &str = "seedlog.topic.rule.";
pub(super) const PROTECTED: &str = topic_keys::SEEDLOG_PROTECTED.name();

const UNLIMITED: i64 = i64::MAX;

/// A topic as it is, or as a request would leave it.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicShape<'a> {
    pub(super) partitions: usize,
    pub(super) replication_factor: usize,
    pub(super) configs: &'a OverrideMap,
}

impl<'a> TopicShape<'a> {
    pub(super) fn of(image: &'a MetadataImage, topic: &TopicImage) -> Self {
        let first = topic.partitions().first();
        Self {
            partitions: topic.partitions().len(),
            replication_factor: first.map_or(0, |it| it.target_replicas().len()),
            configs: image.topic_configs(topic.name().as_str()),
        }
    }
}

struct Rule {
    setting: BrokerSetting<i64>,
    subject: &'static str,
    is_maximum: bool,
    value: fn(TopicShape<'_>, &LogConfig) -> i64,
}

const RULES: [Rule; 4] = [
    Rule {
        setting: broker_keys::SEEDLOG_TOPIC_RULE_MIN_REPLICATION_FACTOR,
        subject: "replication factor",
        is_maximum: false,
        value: |topic, _| topic.replication_factor as i64,
    },
    Rule {
        setting: broker_keys::SEEDLOG_TOPIC_RULE_MIN_INSYNC_REPLICAS,
        subject: "min.insync.replicas, capped at its replication factor,",
        is_maximum: false,
        value: |topic, log| i64::from(log.min_insync_replicas).min(topic.replication_factor as i64),
    },
    Rule {
        setting: broker_keys::SEEDLOG_TOPIC_RULE_MAX_PARTITIONS,
        subject: "number of partitions",
        is_maximum: true,
        value: |topic, _| topic.partitions as i64,
    },
    Rule {
        setting: broker_keys::SEEDLOG_TOPIC_RULE_MAX_RETENTION_MS,
        subject: "retention.ms",
        is_maximum: true,
        // Kafka Streams and Connect need topics that keep the last value of each key for good.
        value: |_, log| match (log.cleanup_policy.delete, log.cleanup_policy.compact) {
            (false, true) => 0,
            _ => retention(log, log.retention_ms),
        },
    },
];

/// Rejects a new topic that breaks a rule, and a change that takes a topic further from one. A topic that is older than a rule
/// can therefore still be altered.
pub(super) fn check_rules(
    layers: &Layers<'_>,
    name: &str,
    before: Option<TopicShape<'_>>,
    after: TopicShape<'_>,
) -> Result<(), ApiError> {
    let limit_of = |rule: &'static Rule| Some((rule, layers.get(rule.setting)?));
    let rules = Vec::from_iter(RULES.iter().filter_map(limit_of));
    // The cluster cannot work without these topics, and their settings are the operator's own.
    if rules.is_empty() || is_internal_topic(name) || registry::owns(layers, name) {
        return Ok(());
    }

    let (new_log, old_log) = (
        log_config(layers, after.configs),
        before.map(|it| log_config(layers, it.configs)),
    );
    for (rule, limit) in rules {
        let value = (rule.value)(after, &new_log);
        let is_beyond = |bound: i64| match rule.is_maximum {
            true => value > bound,
            false => value < bound,
        };
        let old = before.zip(old_log.as_ref());
        if is_beyond(limit) && old.is_none_or(|(topic, log)| is_beyond((rule.value)(topic, log))) {
            let shown = match value {
                UNLIMITED => "unlimited".to_owned(),
                value => value.to_string(),
            };
            return Err(violation(format!(
                "The {} of topic '{name}' would be {shown}, which breaks the rule {}={limit}.",
                rule.subject,
                rule.setting.name()
            )));
        }
    }
    Ok(())
}

/// Checks a change of an existing topic's configs against the rules and the topic's protection.
pub(super) fn check_new_configs(
    image: &MetadataImage,
    context: &DecisionContext<'_>,
    topic: &TopicImage,
    configs: &OverrideMap,
) -> Result<(), ApiError> {
    let (layers, name) = (context.layers(image), topic.name().as_str());
    let before = TopicShape::of(image, topic);
    check_rules(
        &layers,
        name,
        Some(before),
        TopicShape { configs, ..before },
    )?;
    if !is_protected(image, name) {
        return Ok(());
    }

    // These delete records as surely as DeleteRecords does.
    let (old, new) = (
        log_config(&layers, before.configs),
        log_config(&layers, configs),
    );
    let keeps_less = retention(&new, new.retention_ms) < retention(&old, old.retention_ms)
        || retention(&new, new.retention_bytes) < retention(&old, old.retention_bytes)
        || old.remote_storage_enable && !new.remote_storage_enable
        || new.cleanup_policy.compact
            && (!old.cleanup_policy.compact
                || new.min_compaction_lag_ms < old.min_compaction_lag_ms
                || new.delete_retention_ms < old.delete_retention_ms);
    match keeps_less {
        true => require_unprotected(image, name),
        false => Ok(()),
    }
}

pub(crate) fn is_protected(image: &MetadataImage, topic: &str) -> bool {
    match image.topic_configs(topic).get(PROTECTED) {
        Some(text) => text.trim().eq_ignore_ascii_case("true"),
        None => is_internal_topic(topic),
    }
}

pub(super) fn require_unprotected(image: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    if !is_protected(image, topic) {
        return Ok(());
    }
    Err(violation(format!(
        "Topic '{topic}' is protected against the loss of records. To allow it, first set the topic's config {PROTECTED}=false."
    )))
}

fn retention(log: &LogConfig, limit: Option<i64>) -> i64 {
    limit
        .filter(|_| log.cleanup_policy.delete)
        .unwrap_or(UNLIMITED)
}

/// New configs were validated before. Stored ones that this release rejects count as unset, as they do on the brokers.
fn log_config(layers: &Layers<'_>, configs: &OverrideMap) -> LogConfig {
    (layers.log_config(configs)).unwrap_or_else(|_| layers.log_defaults())
}

fn violation(message: String) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message)
}
