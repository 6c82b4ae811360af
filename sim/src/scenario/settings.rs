//! The settings that a plan's faults and audits need. They follow from the plan, so that a capsule or a shrunk plan has them too.

use super::Scenario;
use crate::{
    group::OFFSETS_RETENTION,
    plan::{Audit, LastingFault},
    workload::tenant,
};

/// The swarm shortens these, and Kafka too would then remove a replica that pauses for a moment.
const FAILURE_TIMEOUTS: [&str; 5] = [
    "broker.session.timeout.ms",
    "broker.heartbeat.interval.ms",
    "replica.lag.time.max.ms",
    "controller.quorum.election.timeout.ms",
    "controller.quorum.fetch.timeout.ms",
];

const PRODUCER_EXPIRY: [&str; 2] = [
    "producer.id.expiration.ms",
    "producer.id.expiration.check.interval.ms",
];

pub(super) fn fit_to_plan(scenario: &mut Scenario) {
    let (plan, properties) = (&scenario.plan, &mut scenario.properties);
    for fault in plan.lasting_faults() {
        properties
            .entry("log.retention.check.interval.ms".to_owned())
            .or_insert_with(|| "1000".to_owned());
        if matches!(fault, LastingFault::FlakyStore { .. }) {
            // A segment that is uploaded before it rolls is split into short ones.
            let name = "seedlog.remote.upload.max.wait.ms";
            properties.insert(name.to_owned(), "600000".to_owned());
        }
        // Without a quorum, or under a throttle, no replica returns that these timeouts have removed.
        if matches!(
            fault,
            LastingFault::Pauses { .. } | LastingFault::Throttles | LastingFault::NoQuorum
        ) {
            properties.retain(|name, _| !FAILURE_TIMEOUTS.contains(&name.as_str()));
        }
    }
    if plan.audits().any(|(it, _)| it == Audit::RetentionTime) {
        properties
            .entry("log.retention.check.interval.ms".to_owned())
            .or_insert_with(|| "1000".to_owned());
    }
    if plan.audits().any(|(it, _)| it == Audit::ProducerExpiry) {
        for name in PRODUCER_EXPIRY {
            let value = properties.entry(name.to_owned()).or_default();
            if !value.parse().is_ok_and(|millis: u64| millis <= 2_000) {
                "1000".clone_into(value);
            }
        }
    }
    if plan.audits().any(|(audit, _)| audit == Audit::Tenant) {
        let needed = tenant::PROPERTIES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        properties.extend(needed);
    }
}

impl Scenario {
    /// Whether idle producers expire within a run.
    pub(super) fn do_producers_expire(&self) -> bool {
        self.is_below(PRODUCER_EXPIRY[0], 3_600_000)
    }

    /// Whether the offsets of a group without members expire within a run.
    pub(super) fn do_offsets_expire(&self) -> bool {
        self.is_below(OFFSETS_RETENTION, 60)
    }

    fn is_below(&self, property: &str, limit: u64) -> bool {
        let value = self.properties.get(property);
        value.is_some_and(|it| it.parse().is_ok_and(|value: u64| value < limit))
    }
}
