//! Brings features together that the earlier layers of a swarm draw only for different seeds.

use super::recreation;
use crate::{
    plan::{Audit, Fault},
    random::{Stream, Streams},
    scenario::Scenario,
};

/// Adds topic recreation, reassignments and producer expiry to some of the seeds that had to do without.
///
/// It draws from streams of its own and changes only the plan, so the other seeds and older capsules run unchanged.
#[must_use]
pub fn with_meetings(scenario: Scenario, seed: u64) -> Scenario {
    let streams = Streams::new(seed);
    let scenario = with_recreation(scenario, &mut streams.stream("late-recreation"));
    let scenario = with_reassignments(scenario, &mut streams.stream("late-reassignments"));
    with_producer_expiry(scenario, &mut streams.stream("late-producer-expiry"))
}

/// Recreates the last topic in half of the clusters that have another one for their applications and audits.
fn with_recreation(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let targets = scenario.targets();
    let last = targets.last().map(|target| &target.topic);
    let kept = targets.partition_point(|target| Some(&target.topic) != last);
    if scenario.nodes() == 1 || scenario.plan.recreates() || kept == 0 || stream.one_in(2) {
        return scenario;
    }
    for fault in &mut scenario.plan.faults {
        // These name their topic, which is ambiguous once it is recreated.
        if let Fault::Audit {
            audit: Audit::Lookups | Audit::FetchSession | Audit::DeleteRecords | Audit::Tenant,
            partition_ref,
        } = &mut fault.what
        {
            *partition_ref %= kept;
        }
    }
    let shape = (scenario.brokers, scenario.safety_ms);
    recreation::recreate(kept..targets.len(), shape, stream, &mut scenario.plan);
    scenario
}

/// Moves the clients' partitions in a third of the clusters that run the other audits.
fn with_reassignments(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    if scenario.brokers == 1 || !has(&scenario, Audit::Cluster) || !stream.one_in(3) {
        return scenario;
    }
    for _ in 0..4 {
        let (audit, partition_ref) = (Audit::Reassignment, stream.index(scenario.targets().len()));
        let at = stream.within(1..=scenario.safety_ms);
        scenario = scenario.fault_at(
            at,
            Fault::Audit {
                audit,
                partition_ref,
            },
        );
    }
    scenario
}

/// An idempotent producer is promised nothing once it may expire. Transactions and groups keep their guarantees.
fn with_producer_expiry(mut scenario: Scenario, stream: &mut Stream) -> Scenario {
    let applications = &scenario.applications;
    if applications.is_empty() || !applications.idempotent.is_empty() || stream.one_in(2) {
        return scenario;
    }
    let needs_producers = |fault: &Fault| {
        matches!(
            fault,
            Fault::Audit {
                audit: Audit::Sequences,
                ..
            }
        )
    };
    scenario.plan.faults.retain(|it| !needs_producers(&it.what));
    let (audit, at) = (Audit::ProducerExpiry, stream.within(1..=scenario.safety_ms));
    scenario.fault_at(
        at,
        Fault::Audit {
            audit,
            partition_ref: 0,
        },
    )
}

fn has(scenario: &Scenario, wanted: Audit) -> bool {
    scenario.plan.audits().any(|(audit, _)| audit == wanted)
}
