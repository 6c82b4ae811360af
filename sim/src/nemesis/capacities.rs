//! Small capacities and competing clients, in a swarm.

use seedlog_core::capacity::Capacity;

use super::lasting::without_audits;
use crate::{
    plan::{Audit, Fault},
    random::Streams,
    scenario::Scenario,
};

/// The capacities that the crowd competes for. They shrink more often than the others.
const CONTENDED: [Capacity; 4] = [
    Capacity::RequestMemory,
    Capacity::ResponseMemory,
    Capacity::RemoteBlockCache,
    Capacity::RemoteBlockBytes,
];

/// Shrinks some capacities and adds [`Audit::Crowd`], in two of three tiered seeds and one of five others. Call it last.
///
/// It draws from a stream of its own and changes only the plan, so the other seeds run unchanged.
#[must_use]
pub fn with_small_capacities(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("capacities");
    let permille = if scenario.is_tiered() { 667 } else { 200 };
    // The bounds on service under a lasting fault assume a broker at full speed.
    if !stream.permille(permille) || scenario.plan.lasting_faults().next().is_some() {
        return scenario;
    }

    // With all of them small, the tightest would keep the others from filling.
    let others_permille = *stream.pick(&[200, 600, 900]);
    for capacity in Capacity::ALL {
        let permille = match CONTENDED.contains(capacity) {
            true => 750,
            false => others_permille,
        };
        if stream.permille(permille) {
            let name = capacity.name().to_owned();
            let level = *stream.pick(&[1, 1, 1, 2, Capacity::LEVEL_MAX]);
            scenario = scenario.fault_at(0, Fault::SmallCapacity { name, level });
            let audits = incompatible_audits(*capacity, &scenario);
            scenario = without_audits(scenario, audits);
        }
    }

    let (audit, at) = (Audit::Crowd, stream.within(1..=scenario.safety_ms));
    scenario.fault_at(
        at,
        Fault::Audit {
            audit,
            partition_ref: 0,
        },
    )
}

/// Returns the audits that cannot complete when a capacity is full, on Kafka either.
fn incompatible_audits(capacity: Capacity, scenario: &Scenario) -> &'static [Audit] {
    match capacity {
        // They test a fetch session, and a full cache may give them none.
        Capacity::FetchSessionPartitions => &[Audit::FetchSession, Audit::Records],
        // They give each remote read about a second.
        Capacity::RemoteBlockCache | Capacity::RemoteIndexCache if scenario.is_tiered() => {
            &[Audit::Lookups, Audit::FetchSession, Audit::DeleteRecords]
        }
        _ => &[],
    }
}
