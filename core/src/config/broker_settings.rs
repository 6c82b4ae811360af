//! Typed broker-wide settings.

use std::{collections::BTreeSet, sync::LazyLock};

use super::{
    OverrideMap, broker_keys,
    layers::Layers,
    setting::{BrokerSetting, Value},
    static_config::StaticConfig,
};

const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Broker settings that are read often, parsed and checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerSettings {
    /// `num.partitions`.
    pub num_partitions: i32,
    /// `default.replication.factor`.
    pub default_replication_factor: i16,
    /// `auto.create.topics.enable`.
    pub auto_create_topics_enable: bool,
    /// `delete.topic.enable`.
    pub delete_topic_enable: bool,
    /// `log.retention.check.interval.ms`.
    pub log_retention_check_interval_ms: i64,
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub log_flush_offset_checkpoint_interval_ms: i64,
    /// `log.flush.start.offset.checkpoint.interval.ms`.
    pub log_flush_start_offset_checkpoint_interval_ms: i64,
    /// `replica.high.watermark.checkpoint.interval.ms`.
    pub replica_high_watermark_checkpoint_interval_ms: i64,
    /// `replica.lag.time.max.ms`.
    pub replica_lag_time_max_ms: i64,
    /// `replica.fetch.backoff.ms`.
    pub replica_fetch_backoff_ms: i32,
    /// `replica.fetch.max.bytes`: a follower's fetch size per partition.
    pub replica_fetch_max_bytes: i32,
    /// `replica.fetch.min.bytes`.
    pub replica_fetch_min_bytes: i32,
    /// `replica.fetch.response.max.bytes`: a follower's fetch size per request.
    pub replica_fetch_response_max_bytes: i32,
    /// `replica.socket.timeout.ms`: a follower's timeout, on top of the fetch's maximum wait.
    pub replica_socket_timeout_ms: i32,
    /// `replica.fetch.wait.max.ms`.
    pub replica_fetch_wait_max_ms: i32,
    /// `broker.heartbeat.interval.ms`.
    pub broker_heartbeat_interval_ms: i64,
    /// `broker.session.timeout.ms`.
    pub broker_session_timeout_ms: i64,
    /// `auto.leader.rebalance.enable`.
    pub auto_leader_rebalance_enable: bool,
    /// `leader.imbalance.check.interval.seconds`.
    pub leader_imbalance_check_interval_seconds: i64,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_leader_election_interval_ms: i64,
    /// `controller.quorum.election.timeout.ms`.
    pub controller_quorum_election_timeout_ms: i64,
    /// `controller.quorum.election.backoff.max.ms`.
    pub controller_quorum_election_backoff_max_ms: i64,
    /// `controller.quorum.fetch.timeout.ms`.
    pub controller_quorum_fetch_timeout_ms: i64,
    /// `controller.quorum.request.timeout.ms`.
    pub controller_quorum_request_timeout_ms: i64,
    /// `metadata.log.max.record.bytes.between.snapshots`.
    pub metadata_log_max_record_bytes_between_snapshots: i64,
    /// `metadata.log.max.snapshot.interval.ms`.
    pub metadata_log_max_snapshot_interval_ms: i64,
    /// `socket.request.max.bytes`.
    pub socket_request_max_bytes: i32,
    /// `fetch.max.bytes`.
    pub fetch_max_bytes: i32,
    /// `queued.max.request.bytes`; `None` for no limit.
    pub queued_max_request_bytes: Option<i64>,
    /// `connections.max.idle.ms`; `None` for no limit.
    pub connections_max_idle_ms: Option<i64>,
    /// `max.connections`.
    pub max_connections: i32,
    /// `max.connections.per.ip`.
    pub max_connections_per_ip: i32,
    /// `max.incremental.fetch.session.cache.slots`.
    pub max_incremental_fetch_session_cache_slots: i32,
    /// `replica.selector.class`: whether consumers are sent to replicas in their own rack.
    pub reads_near_replicas: bool,
    /// `request.timeout.ms`.
    pub request_timeout_ms: i32,
}

/// The default settings and the config names that affect them. Settings are resolved often, so the all-defaults case is cached.
static DEFAULTS: LazyLock<(BTreeSet<&'static str>, BrokerSettings)> = LazyLock::new(|| {
    let (fixed, none) = (StaticConfig::default(), OverrideMap::new());
    let mut reader = Reader::new(Layers::new(&fixed, &none, &none));
    let settings = BrokerSettings::read(&mut reader);
    (reader.requested, settings)
});

struct Reader<'layers> {
    layers: Layers<'layers>,
    /// The config names that were looked up.
    requested: BTreeSet<&'static str>,
}

impl<'layers> Reader<'layers> {
    const fn new(layers: Layers<'layers>) -> Self {
        Self {
            layers,
            requested: BTreeSet::new(),
        }
    }

    fn get<T: Value>(&mut self, setting: BrokerSetting<T>) -> Option<T> {
        self.requested.insert(setting.name());
        self.layers.get(setting)
    }

    fn long(&mut self, setting: BrokerSetting<i64>) -> i64 {
        let built_in = || setting.parse(setting.key().default_text()?);
        self.get(setting).or_else(built_in).unwrap_or(0)
    }

    fn int(&mut self, setting: BrokerSetting<i64>) -> i32 {
        i32::try_from(self.long(setting)).unwrap_or(i32::MAX)
    }

    fn limit(&mut self, setting: BrokerSetting<i64>) -> Option<i64> {
        Some(self.long(setting)).filter(|number| *number >= 0)
    }

    fn flag(&mut self, setting: BrokerSetting<bool>) -> bool {
        self.get(setting) == Some(true)
    }
}

impl BrokerSettings {
    /// Resolves the effective settings.
    #[must_use]
    pub fn resolve(layers: &Layers<'_>) -> Self {
        let (names, settings) = &*DEFAULTS;
        if layers.set_any(names) {
            Self::read(&mut Reader::new(*layers))
        } else {
            settings.clone()
        }
    }

    fn read(from: &mut Reader<'_>) -> Self {
        Self {
            num_partitions: from.int(broker_keys::NUM_PARTITIONS),
            default_replication_factor: i16::try_from(
                from.long(broker_keys::DEFAULT_REPLICATION_FACTOR),
            )
            .unwrap_or(i16::MAX),
            auto_create_topics_enable: from.flag(broker_keys::AUTO_CREATE_TOPICS_ENABLE),
            delete_topic_enable: from.flag(broker_keys::DELETE_TOPIC_ENABLE),
            log_retention_check_interval_ms: from
                .long(broker_keys::LOG_RETENTION_CHECK_INTERVAL_MS),
            log_flush_offset_checkpoint_interval_ms: from
                .long(broker_keys::LOG_FLUSH_OFFSET_CHECKPOINT_INTERVAL_MS),
            log_flush_start_offset_checkpoint_interval_ms: from
                .long(broker_keys::LOG_FLUSH_START_OFFSET_CHECKPOINT_INTERVAL_MS),
            replica_high_watermark_checkpoint_interval_ms: from
                .long(broker_keys::REPLICA_HIGH_WATERMARK_CHECKPOINT_INTERVAL_MS),
            replica_lag_time_max_ms: from.long(broker_keys::REPLICA_LAG_TIME_MAX_MS),
            replica_fetch_backoff_ms: from.int(broker_keys::REPLICA_FETCH_BACKOFF_MS),
            replica_fetch_max_bytes: from.int(broker_keys::REPLICA_FETCH_MAX_BYTES),
            replica_fetch_min_bytes: from.int(broker_keys::REPLICA_FETCH_MIN_BYTES),
            replica_fetch_response_max_bytes: from
                .int(broker_keys::REPLICA_FETCH_RESPONSE_MAX_BYTES),
            replica_socket_timeout_ms: from.int(broker_keys::REPLICA_SOCKET_TIMEOUT_MS),
            replica_fetch_wait_max_ms: from.int(broker_keys::REPLICA_FETCH_WAIT_MAX_MS),
            broker_heartbeat_interval_ms: from.long(broker_keys::BROKER_HEARTBEAT_INTERVAL_MS),
            broker_session_timeout_ms: from.long(broker_keys::BROKER_SESSION_TIMEOUT_MS),
            auto_leader_rebalance_enable: from.flag(broker_keys::AUTO_LEADER_REBALANCE_ENABLE),
            leader_imbalance_check_interval_seconds: from
                .long(broker_keys::LEADER_IMBALANCE_CHECK_INTERVAL_SECONDS),
            unclean_leader_election_interval_ms: from
                .long(broker_keys::UNCLEAN_LEADER_ELECTION_INTERVAL_MS),
            controller_quorum_election_timeout_ms: from
                .long(broker_keys::CONTROLLER_QUORUM_ELECTION_TIMEOUT_MS),
            controller_quorum_election_backoff_max_ms: from
                .long(broker_keys::CONTROLLER_QUORUM_ELECTION_BACKOFF_MAX_MS),
            controller_quorum_fetch_timeout_ms: from
                .long(broker_keys::CONTROLLER_QUORUM_FETCH_TIMEOUT_MS),
            controller_quorum_request_timeout_ms: from
                .long(broker_keys::CONTROLLER_QUORUM_REQUEST_TIMEOUT_MS),
            metadata_log_max_record_bytes_between_snapshots: from
                .long(broker_keys::METADATA_LOG_MAX_RECORD_BYTES_BETWEEN_SNAPSHOTS),
            metadata_log_max_snapshot_interval_ms: from
                .long(broker_keys::METADATA_LOG_MAX_SNAPSHOT_INTERVAL_MS),
            socket_request_max_bytes: from.int(broker_keys::SOCKET_REQUEST_MAX_BYTES),
            fetch_max_bytes: from.int(broker_keys::FETCH_MAX_BYTES),
            queued_max_request_bytes: from.limit(broker_keys::QUEUED_MAX_REQUEST_BYTES),
            connections_max_idle_ms: from.limit(broker_keys::CONNECTIONS_MAX_IDLE_MS),
            max_connections: from.int(broker_keys::MAX_CONNECTIONS),
            max_connections_per_ip: from.int(broker_keys::MAX_CONNECTIONS_PER_IP),
            max_incremental_fetch_session_cache_slots: from
                .int(broker_keys::MAX_INCREMENTAL_FETCH_SESSION_CACHE_SLOTS),
            reads_near_replicas: from
                .get(broker_keys::REPLICA_SELECTOR_CLASS)
                .is_some_and(|class| class == RACK_AWARE_SELECTOR),
            request_timeout_ms: from.int(broker_keys::REQUEST_TIMEOUT_MS),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unset_settings_have_kafkas_defaults() {
        let (file, none) = (StaticConfig::default(), OverrideMap::new());
        let settings = BrokerSettings::resolve(&Layers::new(&file, &none, &none));
        assert_eq!(settings.num_partitions, 1);
        assert_eq!(settings.default_replication_factor, 1);
        assert!(settings.auto_create_topics_enable && settings.delete_topic_enable);
        assert_eq!(settings.socket_request_max_bytes, 104_857_600);
        assert_eq!(settings.log_retention_check_interval_ms, 300_000);
        assert_eq!(settings.queued_max_request_bytes, None);
        assert_eq!(settings.connections_max_idle_ms, Some(600_000));
    }

    #[test]
    fn cached_defaults_hide_no_override() {
        let none = OverrideMap::new();
        let empty = StaticConfig::default();
        let mut differing = 0;
        for key in broker_keys() {
            for value in ["7", "true", "false", "x"] {
                let set = OverrideMap::from([(key.name().to_owned(), value.to_owned())]);
                let fixed = StaticConfig::new(set.clone()).unwrap_or_default();
                for layers in [
                    Layers::new(&fixed, &none, &none),
                    Layers::new(&empty, &set, &none),
                    Layers::new(&empty, &none, &set),
                ] {
                    let settings = BrokerSettings::resolve(&layers);
                    assert_eq!(settings, BrokerSettings::read(&mut Reader::new(layers)));
                    differing += usize::from(settings != DEFAULTS.1);
                }
            }
        }
        assert!(differing > 3 * 30, "{differing}");
    }
}
