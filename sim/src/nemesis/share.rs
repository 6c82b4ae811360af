//! A share group and its faults in a swarm.

use super::{cluster::aimed, crash, power_loss};
use crate::{
    plan::{Aim, Fault},
    random::Streams,
    scenario::Scenario,
};

/// Adds a share group to one in four swarm scenarios that do not recreate a topic.
///
/// Everything is drawn from a stream of its own, so the other seeds run unchanged. A scenario that changes always gains a
/// [`Fault::AtAcknowledgement`].
#[must_use]
pub fn with_share_group(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("share-group");
    if !stream.one_in(4) || scenario.plan.recreates() {
        return scenario;
    }
    // Each lost response may use up a delivery, so only a high limit leaves the checker much to demand.
    scenario = scenario
        .share_group(2 + stream.index(3), *stream.pick(&[3, 25, 25]))
        .property(
            "group.share.partition.max.record.locks",
            stream.pick::<&str>(&["300", "2000"]),
        );
    let plan = scenario.share_plan().expect("the group was added");
    for _ in 0..stream.within(2..=5) {
        let fault = if scenario.brokers > 1 {
            let data = stream.pick(&plan.data);
            let partition_ref = stream
                .pick(&[&plan.state, &plan.state, &plan.offsets, data, data])
                .partition_ref
                .0;
            aimed(Aim::Leader { partition_ref }, stream)
        } else if stream.one_in(2) {
            crash(0, stream)
        } else {
            power_loss(0, stream)
        };
        let fault = Fault::AtAcknowledgement(stream.magnitude(100..=50_000), Box::new(fault));
        let at = stream.within(1..=scenario.safety_ms);
        scenario = scenario.fault_at(at, fault);
    }
    scenario
}
