//! An operator who changes dynamic settings and topics, in a swarm.

use super::audits::is_plain;
use crate::{
    plan::{Audit, Fault},
    random::Streams,
    scenario::Scenario,
};

/// Adds changes of all kinds of settings and admin operations on all kinds of topics, each to one seed in three, and each change of
/// the clients' guarantees to one in six. Call it last.
///
/// It draws from a stream of its own and changes only the plan, so the other seeds run unchanged.
#[must_use]
pub fn with_setting_changes(mut scenario: Scenario, seed: u64) -> Scenario {
    let stream = &mut Streams::new(seed).stream("setting-changes");
    let mut audits = Vec::new();
    if stream.one_in(3) {
        audits.extend([Audit::Settings; 4]);
    }
    // Mirrors get their min ISR from the static default, and the reference model does not follow them.
    let has_link = super::has_source_faults(&scenario.plan);
    if stream.one_in(6) && scenario.nodes() > 1 && !has_link {
        audits.extend([Audit::MinIsr; 3]);
    }
    let others = &mut Streams::new(seed).stream("admin-operations");
    if others.one_in(3) {
        audits.extend([Audit::Admin, Audit::Recreation].repeat(3));
    }
    if others.one_in(6) {
        audits.extend([Audit::RetentionTime; 2]);
    }
    // The same holds for their flush policy.
    if others.one_in(6) && !has_link {
        audits.extend([Audit::FlushPolicy; 2]);
    }
    let mut targets = scenario.targets();
    targets.retain(|target| is_plain(&target.topic));
    for audit in audits {
        let at = stream.within(1..=scenario.safety_ms);
        let partition_ref = stream.pick(&targets).partition_ref.0;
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
