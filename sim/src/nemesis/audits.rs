//! Audits, retention, broker-only nodes and long outages in a swarm.

use crate::{
    group::OFFSETS_RETENTION,
    plan::{Aim, Audit, Fault, Trigger},
    random::{Stream, Streams},
    scenario::Scenario,
};
use seedlog_core::ids::NodeId;

/// Adds audits and short timers to half of the swarm scenarios, and reassignments to half of the rest.
///
/// Everything is drawn from a stream of its own, so the other seeds run unchanged. A scenario that changes always gains a
/// [`Fault::Audit`].
#[must_use]
pub fn with_audits(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("audits");
    if stream.one_in(2) {
        return super::moves::with_moves(scenario, seed);
    }
    scenario = with_retention(scenario, stream);
    if scenario.brokers > 1 {
        match stream.below(6) {
            0 => scenario = with_outage(scenario, stream),
            1 | 2 => scenario = with_wiped_broker(scenario, stream),
            _ => {}
        }
    }
    scenario = super::quorum::with_quorum_changes(scenario, seed);
    let mut audits = vec![Audit::Topics, Audit::Records, Audit::Retention];
    let expiry = [
        "producer.id.expiration.ms",
        "producer.id.expiration.check.interval.ms",
    ];
    if scenario.applications.is_empty() {
        scenario = expiry
            .iter()
            .fold(scenario, |scenario, name| scenario.property(name, "1000"));
        audits.push(Audit::ProducerExpiry);
    } else {
        scenario = scenario.property(expiry[1], "1000");
        audits.push(Audit::Sequences);
    }
    audits.retain(|_| stream.one_in(2));
    audits.push(Audit::Cluster);
    if !scenario.applications.groups.is_empty()
        && !scenario.properties.contains_key(OFFSETS_RETENTION)
    {
        audits.extend([Audit::Groups; 3]);
    }
    // These name their topic, which is ambiguous once it is recreated.
    if !scenario.plan.recreates() {
        audits.extend([Audit::Lookups, Audit::FetchSession].repeat(3));
        audits.extend([Audit::DeleteRecords].repeat(stream.index(3) * 3));
    }
    let mut targets = scenario.targets();
    targets.retain(|target| is_plain(&target.topic));
    for audit in audits {
        let (at, partition_ref) = (
            stream.within(1..=scenario.safety_ms),
            stream.pick(&targets).partition_ref.0,
        );
        scenario = scenario.fault_at(
            at,
            Fault::Audit {
                audit,
                partition_ref,
            },
        );
        if audit == Audit::Topics {
            let audit = Audit::Defaults;
            scenario = scenario.fault_at(
                at / 2,
                Fault::Audit {
                    audit,
                    partition_ref,
                },
            );
        }
    }
    scenario = super::flush_intervals::with_flush_intervals(scenario, seed);
    super::compaction::with_compaction(scenario, seed)
}

/// Other workloads bring topics of their own, and their checkers expect to read all of them.
pub(super) fn is_plain(topic: &str) -> bool {
    matches!(topic, "t0" | "t1" | "t2")
}

fn with_retention(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    for (topic, _) in scenario
        .topics
        .iter_mut()
        .filter(|(topic, _)| is_plain(&topic.name))
    {
        for (name, range) in [
            ("retention.ms", 2_000..=60_000),
            ("retention.bytes", 4_096..=262_144),
            ("segment.ms", 500..=20_000),
        ] {
            if stream.one_in(4) && topic.configs.iter().all(|(known, _)| known != name) {
                topic
                    .configs
                    .push((name.to_owned(), stream.magnitude(range).to_string()));
            }
        }
    }
    scenario
        .property(
            "log.retention.check.interval.ms",
            &stream.within(200..=3_000).to_string(),
        )
        .property(
            "log.segment.delete.delay.ms",
            &stream.magnitude(100..=20_000).to_string(),
        )
}

/// A leader is down for longer than any failover may take, and the other timed faults wait.
fn with_outage(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    // With a voter wiped in the second half, the run could have no time to write.
    if scenario
        .plan
        .faults
        .iter()
        .any(|fault| matches!(fault.what, Fault::Wipe { .. }))
    {
        return scenario;
    }
    let down_ms = 27_000;
    for fault in &mut scenario.plan.faults {
        if let Trigger::At(at) = &mut fault.when
            && *at < down_ms
        {
            *at += down_ms;
        }
    }
    let (at, fault) = (
        Aim::Leader {
            partition_ref: stream.index(4),
        },
        Box::new(Fault::Crash {
            node: NodeId(1),
            down_ms,
        }),
    );
    scenario.fault_at(500, Fault::Aimed { at, fault })
}

/// A broker that is no voter gets an empty disk, and must rebuild its replicas.
fn with_wiped_broker(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    scenario.brokers = scenario.brokers.max(4);
    scenario.voters = Some(3);
    scenario.fault_at(
        stream.within(20_000..=45_000),
        Fault::Wipe {
            node: NodeId(4),
            down_ms: stream.magnitude(1..=5_000),
        },
    )
}
