//! The settings that a plan's faults and audits need. They follow from the plan, so that a capsule or a shrunk plan has them too.

use super::Scenario;
use crate::{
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
    if plan.audits().any(|(audit, _)| audit == Audit::Tenant) {
        let needed = tenant::PROPERTIES.map(|(name, value)| (name.to_owned(), value.to_owned()));
        properties.extend(needed);
    }
}
