//! The values that the operator gives each dynamic setting. The core's definitions say at which levels it can be set.

use seedlog_core::config::{broker_key, group_keys, topic_key, topic_synonyms};

type Values = &'static [&'static str];

/// A topic, group or broker config. Values are written as DescribeConfigs shows them.
#[derive(Debug)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    /// Values for the brokers and the clients' topics and groups. They keep every promise that the scenario makes to its clients.
    pub(super) shared: Values,
    /// Values that only the audit's own topic or group may have. If there are none, it gets the shared ones.
    pub(super) own: Values,
}

impl Setting {
    pub(super) fn is_of_topics(&self) -> bool {
        topic_key(self.name).is_some()
    }

    pub(super) fn is_of_groups(&self) -> bool {
        group_keys().iter().any(|key| key.name() == self.name)
    }

    /// Returns the broker config that it is, or that is its default.
    pub(super) fn broker_name(&self) -> Option<&'static str> {
        let synonym = topic_synonyms(self.name).first().map(|(name, _)| *name);
        let name = synonym.or_else(|| Some(broker_key(self.name)?.name()));
        name.filter(|_| !self.shared.is_empty())
    }
}

const fn shared(name: &'static str, values: Values) -> Setting {
    both(name, values, &[])
}

const fn own(name: &'static str, values: Values) -> Setting {
    both(name, &[], values)
}

const fn both(name: &'static str, shared: Values, own: Values) -> Setting {
    Setting { name, shared, own }
}

const BOOLEANS: Values = &["true", "false"];
const BYTES_PER_SECOND: Values = &["1000000000", "2000000000"];
const CONNECTIONS: Values = &["10000", "20000"];
const STATE_BYTES: Values = &["67108864", "134217728"];
const INTERVALS_MS: Values = &["0", "500"];
const HEARTBEATS_MS: Values = &["5000", "15000"];
const SESSIONS_MS: Values = &["45000", "60000"];
/// More than the age of any timestamp.
const CENTURIES_MS: &str = "9000000000000";

/// The settings whose effect a write shows.
#[rustfmt::skip] // one row a line
pub(super) const OF_WRITES: &[Setting] = &[
    both("cleanup.policy", &["delete"], &["compact", "delete", "compact,delete"]),
    both("compression.type", &["uncompressed", "producer"], &["gzip", "snappy", "lz4", "zstd"]),
    both("max.message.bytes", &["65536", "1100000"], &["100", "1000", "2000000"]),
    both("message.timestamp.after.max.ms", &["7200000", "86400000"], &["60000", CENTURIES_MS]),
    both("message.timestamp.before.max.ms", &[CENTURIES_MS], &["60000", CENTURIES_MS]),
    both("message.timestamp.type", &["CreateTime"], &["LogAppendTime", "CreateTime"]),
];

#[rustfmt::skip]
pub(super) const OTHERS: &[Setting] = &[
    // Topics, and their defaults.
    shared("compression.gzip.level", &["1", "9"]),
    shared("compression.zstd.level", &["1", "6"]),
    shared("delete.retention.ms", &["172800000", "864000000"]),
    shared("errors.deadletterqueue.group.enable", BOOLEANS),
    shared("file.delete.delay.ms", &["100", "10000"]),
    both("flush.messages", &["1"], &["100", "1"]),
    shared("flush.ms", &["200", "2000"]),
    own("follower.replication.throttled.replicas", &["*", "0:1"]),
    shared("index.interval.bytes", &["1", "8192"]),
    own("internal.segment.bytes", &["1000", "100000"]),
    own("leader.replication.throttled.replicas", &["*", "0:1"]),
    both("local.retention.bytes", &["-2"], &["1000", "-2"]),
    both("local.retention.ms", &["-2"], &["1000", "-2"]),
    shared("max.compaction.lag.ms", &["3600000", "86400000"]),
    shared("min.cleanable.dirty.ratio", &["0.1", "0.5"]),
    both("min.compaction.lag.ms", &["0"], &["1000", "0"]),
    own("remote.log.copy.disable", BOOLEANS),
    own("remote.log.delete.on.disable", BOOLEANS),
    shared("retention.bytes", &["1000000000", "-1"]),
    shared("retention.ms", &["2592000000", "-1"]),
    shared("segment.bytes", &["4194304", "10485760"]),
    own("segment.index.bytes", &["1024", "4096"]),
    shared("segment.jitter.ms", &["100", "0"]),
    shared("segment.ms", &["5000", "30000"]),
    both("unclean.leader.election.enable", &["false"], BOOLEANS),
    // Groups.
    shared("consumer.assignment.interval.ms", INTERVALS_MS),
    both("consumer.heartbeat.interval.ms", &["400", "600"], HEARTBEATS_MS),
    both("consumer.session.timeout.ms", &["3000", "3200"], SESSIONS_MS),
    own("errors.deadletterqueue.copy.record.enable", BOOLEANS),
    own("errors.deadletterqueue.topic.name", &["dlq.first", "dlq.second"]),
    shared("share.assignment.interval.ms", INTERVALS_MS),
    own("share.auto.offset.reset", &["earliest", "by_duration:PT1H"]),
    own("share.delivery.count.limit", &["2", "10"]),
    both("share.heartbeat.interval.ms", &["1000", "1200"], HEARTBEATS_MS),
    own("share.isolation.level", &["read_committed", "read_uncommitted"]),
    shared("share.partition.max.record.locks", &["100", "4000"]),
    own("share.record.lock.duration.ms", &["15000", "60000"]),
    own("share.renew.acknowledge.enable", BOOLEANS),
    both("share.session.timeout.ms", &["4000", "5000"], SESSIONS_MS),
    // Brokers.
    shared("errors.deadletterqueue.auto.create.topics.enable", BOOLEANS),
    shared("errors.deadletterqueue.topic.name.prefix", &["dlq", "dlq."]),
    shared("follower.replication.throttled.rate", BYTES_PER_SECOND),
    shared("group.consumer.assignment.interval.ms", INTERVALS_MS),
    shared("group.share.assignment.interval.ms", INTERVALS_MS),
    shared("leader.replication.throttled.rate", BYTES_PER_SECOND),
    shared("log.cleaner.backoff.ms", &["1000", "15000"]),
    shared("log.cleaner.dedupe.buffer.size", &["2097152", "134217728"]),
    shared("log.cleaner.io.buffer.load.factor", &["0.5", "0.9"]),
    shared("log.cleaner.io.max.bytes.per.second", &["1.0E8", "1.0E9"]),
    shared("max.connection.creation.rate", CONNECTIONS),
    shared("max.connections", CONNECTIONS),
    shared("max.connections.per.ip", CONNECTIONS),
    shared("max.connections.per.ip.overrides", &["192.0.2.1:5", "192.0.2.2:0"]),
    shared("producer.id.expiration.ms", &["172800000", "2000000000"]),
    shared("remote.fetch.max.wait.ms", &["100", "500"]),
    shared("remote.list.offsets.request.timeout.ms", &["20000", "30000"]),
    shared("remote.log.manager.copy.max.bytes.per.second", BYTES_PER_SECOND),
    shared("remote.log.manager.fetch.max.bytes.per.second", BYTES_PER_SECOND),
    shared("seedlog.access.max.staleness.ms", &["86400000", "172800000"]),
    shared("seedlog.balance.max.moves.per.broker", &["2", "16"]),
    shared("seedlog.balance.throttled.rate", BYTES_PER_SECOND),
    shared("seedlog.clock.jump.wait.ms", &["7200000", "86400000"]),
    shared("seedlog.disk.stall.timeout.ms", &["7000", "8000"]),
    shared("seedlog.group.state.max.bytes", STATE_BYTES),
    shared("seedlog.link.fetch.max.bytes.per.second", BYTES_PER_SECOND),
    shared("seedlog.link.offsets.max.age.ms", &["20000", "30000"]),
    shared("seedlog.link.sync.interval.ms", &["1000", "5000"]),
    shared("seedlog.remote.audit.max.requests", &["64", "128"]),
    shared("seedlog.replica.stall.timeout.ms", &["1000", "1250"]),
    shared("seedlog.schema.registry.state.max.bytes", STATE_BYTES),
    shared("seedlog.scrub.bytes.per.second", &["8388608", "4194304"]),
    shared("seedlog.transaction.state.max.bytes", STATE_BYTES),
    shared("transaction.partition.verification.enable", &["true"]),
];

// These change what the clients are promised, and the reference model follows them.
pub(super) const RETENTION_TIME: Setting = shared("retention.ms", &["4000", "15000", "-1"]);
pub(super) const FLUSH_POLICY: Setting = shared("flush.messages", &["1", "9223372036854775807"]);
pub(super) const MIN_ISR: Setting = both("min.insync.replicas", &["2", "1"], &["1", "2", "3"]);

#[cfg(test)]
mod tests {
    use seedlog_core::config::{ConfigKey, UpdateMode, broker_keys, topic_keys};

    use super::*;

    const RULE: &str = "it rejects topics, which the audits expect to be created";

    /// The dynamic settings that have an effect but no values, and why.
    #[rustfmt::skip]
    const LEFT_OUT: &[(&str, &str)] = &[
        ("log.index.size.max.bytes", "`Audit::Defaults` sets it, and expects nobody else to"),
        ("num.network.threads", "only the static value applies"),
        ("remote.storage.enable", "`Fault::Tiered` turns it off and on"),
        ("seedlog.balance.auto.enable", "the checkers expect a cluster that grows to balance itself"),
        ("seedlog.protected", "it rejects deletions, which the audits expect to succeed"),
        ("seedlog.remote.skip.offsets", "it gives up records, which no client of the simulator accepts"),
        ("seedlog.remote.storage.takeover", "`Audit::Takeover` sets it when the store needs it"),
        ("seedlog.topic.rule.max.partitions", RULE),
        ("seedlog.topic.rule.max.retention.ms", RULE),
        ("seedlog.topic.rule.min.insync.replicas", RULE),
        ("seedlog.topic.rule.min.replication.factor", RULE),
    ];

    fn all() -> impl Iterator<Item = &'static Setting> {
        OF_WRITES
            .iter()
            .chain(OTHERS)
            .chain([&RETENTION_TIME, &FLUSH_POLICY, &MIN_ISR])
    }

    /// The other dynamic settings describe listeners, which belong to the driver.
    fn dynamic_broker_keys() -> impl Iterator<Item = &'static ConfigKey> {
        broker_keys().filter(|key| key.update_mode() == UpdateMode::ClusterWide)
    }

    #[test]
    fn every_dynamic_setting_has_values_or_a_reason() {
        let named = topic_keys().iter().chain(group_keys());
        let named = named.filter(|key| all().all(|it| it.name != key.name()));
        let of_brokers = dynamic_broker_keys()
            .filter(|key| all().all(|it| it.broker_name() != Some(key.name())));
        let without_values = named.chain(of_brokers).filter(|key| key.is_honoured());
        let mut without_values: Vec<_> = without_values.map(ConfigKey::name).collect();
        without_values.sort_unstable();
        let left_out: Vec<_> = LEFT_OUT.iter().map(|(name, _)| *name).collect();
        assert_eq!(without_values, left_out);
    }

    #[test]
    fn values_are_valid_and_written_as_they_are_described() {
        for setting in all() {
            let mut keys = (topic_keys().iter().chain(group_keys())).chain(dynamic_broker_keys());
            let key = keys.find(|key| key.name() == setting.name);
            for value in setting.shared.iter().chain(setting.own) {
                let parsed = key.expect(setting.name).parse(value).expect(setting.name);
                assert_eq!(parsed.to_string(), *value);
            }
        }
    }
}
