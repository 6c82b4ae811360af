//! Read-process-write loops and their faults in a swarm.

use super::{cluster::aimed, crash, power_loss};
use crate::{
    plan::{Aim, Fault},
    random::Streams,
    scenario::Scenario,
    transaction::{Processor, TransactionStep},
};

/// Adds two loops to one in three swarm scenarios that recreate no topic yet.
///
/// Everything is drawn from a stream of its own, so the other seeds run unchanged. A scenario that changes always gains a
/// [`Fault::AtStep`].
#[must_use]
pub fn with_transactions(mut scenario: Scenario, seed: u64) -> Scenario {
    use Processor::{Shipped, V1, V2};
    let stream = &mut Streams::new(seed).stream("transactions");
    if !stream.one_in(3) || scenario.plan.recreates() {
        return scenario;
    }
    for processor in *stream.pick(&[[V1, V2], [V1, V2], [V1, Shipped], [V2, Shipped]]) {
        scenario = scenario.processors(1 + stream.index(2), processor);
    }
    let plan = scenario.loops().remove(0);
    for _ in 0..stream.within(2..=5) {
        let fault = if scenario.brokers > 1 {
            let partition_ref = stream
                .pick(&[&plan.state, &plan.state, &plan.offsets, plan.input()])
                .partition_ref
                .0;
            aimed(Aim::Leader { partition_ref }, stream)
        } else if stream.one_in(2) {
            crash(0, stream)
        } else {
            power_loss(0, stream)
        };
        let fault = Fault::AtStep(
            *stream.pick(TransactionStep::ALL),
            stream.magnitude(100..=50_000),
            Box::new(fault),
        );
        let at = stream.within(1..=scenario.safety_ms);
        scenario = scenario.fault_at(at, fault);
    }
    if stream.one_in(2) {
        scenario = scenario
            .property("transactional.id.expiration.ms", "2000")
            .property(
                "transaction.remove.expired.transaction.cleanup.interval.ms",
                "1000",
            );
    }
    scenario
}
