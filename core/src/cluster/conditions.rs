//! Collects the conditions that the parts of a broker find, for its heartbeats and its log.

use std::collections::BTreeMap;

use crate::{
    config::{StaticConfig, broker_keys},
    event::Event,
    ids::NodeId,
    protocol::health::{Condition, ConditionKind},
    size::size,
};

/// The part of a broker that finds a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    Store,
    Followers,
    DeadLetters,
    Links,
    MinIsr,
    FullDisk,
    Names,
    StateLimits,
    Budgets,
    StuckPartitions,
    Import,
    Authorizer,
    OldPeers,
    Forecasts,
}

#[derive(Debug, Default)]
pub(crate) struct Conditions {
    by_source: BTreeMap<Source, Vec<Condition>>,
    /// The conditions whose beginning has been logged.
    logged: Vec<Condition>,
    /// Whether the disk is too full for fetched records, which the leaders must know.
    pub(super) is_follower_disk_full: bool,
    /// Whether new partitions should go elsewhere.
    pub(super) is_disk_nearly_full: bool,
}

impl Conditions {
    pub(super) fn new(node_id: NodeId, fixed: &StaticConfig) -> Self {
        let mut conditions = Self::default();
        if let Some(bytes @ 1..) = fixed.get(broker_keys::SEEDLOG_IMPORT_KAFKA_BYTES) {
            let message = format!(
                "Kafka's files on broker {node_id} hold {}; once you no longer need to go back to Kafka, stop the node and run \
                 `seedlog import --remove-kafka`",
                size(bytes.unsigned_abs())
            );
            let condition = Condition::new(ConditionKind::KafkaFiles, message);
            conditions.set(Source::Import, vec![condition]);
        }
        conditions
    }

    /// Replaces all conditions of `source`.
    pub(crate) fn set(&mut self, source: Source, conditions: Vec<Condition>) {
        self.by_source.insert(source, conditions);
    }

    /// Returns the events for the conditions that have begun or ended since the last call. `shared` are those of the whole
    /// cluster, which every node derives for itself.
    pub(super) fn take_events(&mut self, shared: Vec<Condition>) -> Vec<Event> {
        let mut current = shared;
        current.extend(self.local());
        // The store logs its own failures.
        current.retain(|condition| condition.kind != ConditionKind::StoreFailed);
        let has = |all: &[Condition], kind| all.iter().any(|condition| condition.kind == kind);
        let ended = ConditionKind::ALL
            .iter()
            .filter(|kind| has(&self.logged, **kind) && !has(&current, **kind))
            .map(|kind| Event::ConditionEnded(*kind));
        let events = current
            .iter()
            .filter(|condition| !self.logged.contains(condition))
            .cloned()
            .map(Event::ConditionBegan)
            .chain(ended)
            .collect();
        self.logged = current;
        events
    }

    /// Iterates over the conditions that only this broker knows.
    pub(super) fn local(&self) -> impl Iterator<Item = Condition> {
        self.by_source.values().flatten().cloned()
    }
}
