//! Keeps the wall clocks of a strict run within what brokers can detect, and reports the rest of their errors to the model.
//!
//! A clock is *wrong* after a step of more than the tolerance. Smaller steps, drift and stalls are undetectable.

use super::Cluster;
use crate::{
    model::clocks::true_ms,
    plan::{Audit, ClockFault, Fault},
};

#[derive(Debug, Default)]
pub(super) struct ClockBudget {
    /// Whether other voters can contradict a clock that is wrong when its process starts.
    pub(super) has_majority: bool,
    /// The node whose clock may be wrong. A process that has seen the error distrusts its correction too, so only a restart
    /// frees this.
    wrong: Option<usize>,
}

fn exceeds_tolerance(cluster: &Cluster, by_ms: i64) -> bool {
    by_ms.abs() > cluster.checkers.ghost().health.clocks.tolerance_ms
}

/// Returns whether a node's clock may go wrong now, and reserves that for it.
pub(super) fn claim(cluster: &mut Cluster, node: usize) -> bool {
    let model = cluster.checkers.model_mut();
    if *cluster.plan.clocks.wrong.get_or_insert(node) != node && model.is_strict() {
        return false;
    }
    model.health.clocks.see_wrong_clock();
    true
}

/// Steps a wall clock, once or back and forth. Returns whether the budget allows it.
pub(super) fn step(cluster: &mut Cluster, node: usize, fault: ClockFault) -> bool {
    let (ClockFault::Jump { by_ms } | ClockFault::Strobe { by_ms, .. }) = fault else {
        return true;
    };
    let is_wrong = exceeds_tolerance(cluster, by_ms);
    if is_wrong && !claim(cluster, node) {
        return false;
    }
    let now = cluster.now();
    let clock = &mut cluster.hosts[node].clock;
    match fault {
        ClockFault::Strobe {
            period_ms, for_ms, ..
        } => {
            let period = super::inject::millis(period_ms);
            clock.strobe(by_ms, period, now.plus_millis(for_ms));
            if is_wrong {
                clock.mark_strobe_wrong();
            }
        }
        _ if is_wrong => clock.set_wrong(clock.wrong_ms() + by_ms),
        _ => clock.jump(by_ms),
    }
    true
}

/// Corrects a clock that nothing could contradict in the process that is about to start.
pub(super) fn before_start(cluster: &mut Cluster, node: usize) {
    let (now, is_strict) = (cluster.now(), cluster.checkers.ghost().is_strict());
    if cluster.hosts[node].incarnation == 0 {
        let clock = &cluster.hosts[node].clock;
        let skew_ms = clock.read_right(now) - true_ms(now);
        if is_strict && exceeds_tolerance(cluster, skew_ms) {
            cluster.hosts[node].clock.jump(-skew_ms);
        }
    }
    let (clock, budget) = (&mut cluster.hosts[node].clock, &mut cluster.plan.clocks);
    if is_strict && !budget.has_majority {
        clock.correct();
    }
    if !clock.is_wrong(now) {
        budget.wrong.take_if(|it| *it == node);
    }
    observe(cluster, node);
}

/// Nothing expires while no time has a majority, which only a lossy run allows. As the status tells an operator to, this corrects
/// the clocks, and returns the nodes to restart.
pub(super) fn restore_majority(cluster: &mut Cluster) -> Vec<usize> {
    let (now, model) = (cluster.now(), cluster.checkers.ghost());
    let error_ms =
        |node: usize| cluster.hosts[node].clock.read(now).wall.as_millis() - true_ms(now);
    let nodes = 0..cluster.hosts.len();
    let wrong: Vec<usize> = (nodes.clone())
        .filter(|node| exceeds_tolerance(cluster, error_ms(*node)))
        .collect();
    let voters = nodes.filter(|node| model.is_voter(*node)).count();
    // With fewer than three voters, the brokers' clocks count too.
    let has_majority = voters >= 3 && model.is_quorum(|voter| !wrong.contains(&voter));
    if cluster.hosts.len() == 1 {
        // It distrusts a jump for an hour or until a restart, and only this audit needs an expiry sooner.
        let mut faults = cluster.plan.faults.iter().map(|it| &it.planned.what);
        let needs_expiry = faults.any(|it| {
            matches!(
                it,
                Fault::Audit {
                    audit: Audit::ProducerExpiry,
                    ..
                }
            )
        });
        return Vec::from_iter(cluster.plan.clocks.wrong.filter(|_| needs_expiry));
    }
    if model.is_strict() || has_majority {
        return Vec::new();
    }
    for node in &wrong {
        let clock = &mut cluster.hosts[*node].clock;
        clock.correct();
        clock.jump(true_ms(now) - clock.read(now).wall.as_millis());
    }
    wrong
}

/// A node reads its clock. A lossy run keeps no budget, so no error of it is sure to be detected.
pub(super) fn observe(cluster: &mut Cluster, node: usize) {
    let (now, clock) = (cluster.now(), &cluster.hosts[node].clock);
    let model = cluster.checkers.model_mut();
    let wall_ms = if model.is_strict() {
        clock.read_right(now)
    } else {
        clock.read(now).wall.as_millis()
    };
    model.health.clocks.see_undetectable(wall_ms - true_ms(now));
}

/// Returns the largest difference between two clocks that brokers accept. Each is within the tolerance of the majority's.
pub(crate) fn spread_ms(cluster: &Cluster) -> u64 {
    let times = || (cluster.hosts.iter()).map(|host| host.clock.read_right(cluster.now()));
    let spread = times().max().unwrap_or(0) - times().min().unwrap_or(0);
    let tolerance_ms = cluster.checkers.ghost().health.clocks.tolerance_ms;
    spread.min(2 * tolerance_ms).unsigned_abs()
}
