//! The audits of the healed cluster. They follow the final checks, because an audit may delete records.

use std::collections::BTreeMap;

use super::failed;
use crate::{
    audit::{Audit, COMPLETES, FINAL_ATTEMPTS},
    cluster::{Cluster, clock_budget},
    scenario::Scenario,
};

/// The slow clients of a crowd get this much more time for each attempt.
const CROWD_MS: u64 = 600_000;
/// A cache may keep idle entries for a while.
const MEMORY_RETURN_MS: u64 = 60_000;

/// Repeats each kind of audit in the plan.
pub(super) fn repeat(cluster: &mut Cluster, scenario: &Scenario) {
    if failed(cluster) || !cluster.checkers().model().is_whole() {
        return;
    }
    // Replica counts end even only where the disks allow it.
    cluster.enlarge_volumes();
    let audits: BTreeMap<_, _> = scenario.plan.audits().collect();
    for (audit, partition_ref) in audits {
        let auditor = cluster.audit(audit, partition_ref, true);
        let has_ended = |cluster: &Cluster| auditor.is_none_or(|it| cluster.is_idle(it));
        // Each attempt may wait for the difference between the clocks.
        let delay_ms = FINAL_ATTEMPTS * clock_budget::spread_ms(cluster);
        let attempt_ms = scenario.drain_ms + if audit == Audit::Crowd { CROWD_MS } else { 0 };
        let limit = cluster.now().plus_millis(attempt_ms + delay_ms);
        cluster.run(limit, Cluster::all_idle);
        // Only the auditor gets the time for its other attempts.
        let limit = limit.plus_millis((FINAL_ATTEMPTS - 1) * attempt_ms);
        if !cluster.run(limit, has_ended) && !failed(cluster) {
            let seen = format!("still running: {}", cluster.client_status());
            cluster.fail(audit.name(), COMPLETES, seen);
        }
        if audit == Audit::Crowd {
            cluster.check_memory_returns(MEMORY_RETURN_MS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{broker::real_brokers, plan::Fault, run::Watch, scenario::FlushPolicy};

    #[test]
    fn an_audit_that_outlasts_its_time_limit_fails_the_run() {
        // By default, retention is checked less often than the audit waits. Its attempts take over a minute together.
        let (audit, partition_ref) = (Audit::Retention, 0);
        for (drain_ms, is_isolated) in [(3_000, true), (30_000, false)] {
            let mut scenario = Scenario::new("", "")
                .topic("events", 1, FlushPolicy::Durable)
                .lasting_ms(1_000)
                .fault_at(
                    100,
                    Fault::Audit {
                        audit,
                        partition_ref,
                    },
                );
            scenario.drain_ms = drain_ms;
            let report = scenario.run_watched(1, &real_brokers(), &Watch::default());
            let [finding] = &report.findings.failed[..] else {
                panic!("{report}");
            };
            let text = finding.to_string();
            assert!(text.contains(COMPLETES), "{text}");
            assert_eq!(text.contains("still running"), is_isolated, "{text}");
        }
    }
}
