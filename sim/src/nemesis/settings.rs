//! An operator who changes dynamic settings, in a swarm.

use super::audits::is_plain;
use crate::{
    plan::{Audit, Fault},
    random::Streams,
    scenario::Scenario,
};

/// Adds changes of all kinds of settings to one seed in three, and of the min ISR to one cluster in six. Call it last.
///
/// It draws from a stream of its own and changes only the plan, so the other seeds run unchanged.
#[doc(hidden)]
#[must_use]
pub fn with_setting_changes(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("setting-changes");
    let mut audits = Vec::new();
    if stream.one_in(3) {
        audits.extend([Audit::Settings; 4]);
    }
    // Mirrors get their min ISR from the static default, and the reference model does not follow them.
    let has_static_min_isr = scenario.properties.contains_key("min.insync.replicas");
    if stream.one_in(6) && scenario.brokers > 1 && !has_static_min_isr {
        audits.extend([Audit::MinIsr; 3]);
    }
    let mut targets = scenario.targets();
    targets.retain(|target| is_plain(&target.topic));
    for audit in audits {
        let at = stream.within(1..=scenario.safety_ms);
        let place = stream.pick(&targets).place.0;
        scenario = scenario.fault_at(at, Fault::Audit { audit, place });
    }
    scenario
}
