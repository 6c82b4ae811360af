//! Keeps the wall clocks of a strict run within what brokers can detect, and reports the rest of their errors to the model.
//!
//! A clock is *wrong* after a step of more than the tolerance. Smaller steps, drift and stalls are undetectable.
//!
//! | a broker's wrong clock | is within the budget |
//! | --- | --- |
//! | ahead | while its process runs; at a start only if other nodes can veto an expiry |
//! | behind | only in a process that has had the time of a majority: any other stamps records with it, as Kafka does |

use std::collections::BTreeSet;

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
    /// The nodes whose processes have had the time of a majority.
    compared: BTreeSet<usize>,
}

/// Healthy nodes fetch the metadata log, which carries the clocks, several times in this period.
const COMPARISON_MS: u64 = 2_000;

/// A link measures the age of its group offsets by a broker's clocks, and a stall stops both. The checker's slack covers a few of these.
const STALL_BESIDE_LINK_MS_MAX: u64 = 250;

fn exceeds_tolerance(cluster: &Cluster, by_ms: i64) -> bool {
    by_ms.abs() > cluster.checkers.model().health.clocks.tolerance_ms
}

/// Returns whether a node's clock may be `off_ms` ahead from now on, and reserves that for it.
pub(super) fn claim(cluster: &mut Cluster, node: usize, off_ms: i64) -> bool {
    let (model, budget) = (cluster.checkers.model_mut(), &mut cluster.plan.clocks);
    let is_compared = budget.has_majority && budget.compared.contains(&node);
    let stamps_early = off_ms < 0 && !is_compared && cluster.hosts[node].seat.config.is_broker();
    if model.is_strict() && stamps_early {
        return false;
    }
    if *budget.wrong.get_or_insert(node) != node && model.is_strict() {
        return false;
    }
    model.health.clocks.see_wrong_clock();
    true
}

/// Returns whether the budget allows a stall of this length.
pub(super) fn allows_stall(cluster: &Cluster, for_ms: u64) -> bool {
    for_ms <= STALL_BESIDE_LINK_MS_MAX || cluster.source().is_none()
}

/// Steps a wall clock, once or back and forth. Returns whether the budget allows it.
pub(super) fn step(cluster: &mut Cluster, node: usize, fault: ClockFault) -> bool {
    let (ClockFault::Jump { by_ms } | ClockFault::Strobe { by_ms, .. }) = fault else {
        return true;
    };
    let is_wrong = exceeds_tolerance(cluster, by_ms);
    let off_ms = cluster.hosts[node].clock.lowest_wrong_ms(cluster.now()) + by_ms;
    if is_wrong && !claim(cluster, node, off_ms) {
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
    let (now, is_strict) = (cluster.now(), cluster.checkers.model().is_strict());
    if cluster.hosts[node].incarnation == 0 {
        let clock = &cluster.hosts[node].clock;
        let skew_ms = clock.read_right(now) - true_ms(now);
        if is_strict && exceeds_tolerance(cluster, skew_ms) {
            cluster.hosts[node].clock.jump(-skew_ms);
        }
    }
    let is_broker = cluster.hosts[node].seat.config.is_broker();
    let (clock, budget) = (&mut cluster.hosts[node].clock, &mut cluster.plan.clocks);
    budget.compared.remove(&node);
    if is_strict && (!budget.has_majority || is_broker && clock.lowest_wrong_ms(now) < 0) {
        clock.correct();
    }
    if !clock.is_wrong(now) {
        budget.wrong.take_if(|it| *it == node);
    }
    see_error(cluster, node);
}

/// Corrects the clocks that keep state from expiring, as the status tells an operator to. Returns the nodes to restart.
///
/// Nothing expires while no time has a majority, which only a lossy run allows, nor on a broker whose clock is behind.
pub(super) fn restore_expiry(cluster: &mut Cluster) -> Vec<usize> {
    let (now, nodes) = (cluster.now(), cluster.hosts.len());
    if nodes == 1 {
        // It distrusts a jump ahead for an hour or until a restart.
        return Vec::from_iter(cluster.plan.clocks.wrong.filter(|_| awaits_expiry(cluster)));
    }
    let error_ms =
        |node: usize| cluster.hosts[node].clock.read(now).wall.as_millis() - true_ms(now);
    let mut wrong: Vec<usize> = (0..nodes)
        .filter(|node| exceeds_tolerance(cluster, error_ms(*node)))
        .collect();
    if cluster.checkers.model().is_strict() || 2 * wrong.len() < nodes {
        let brokers = super::brokers(cluster);
        wrong.retain(|node| *node < brokers && error_ms(*node) < 0 && awaits_expiry(cluster));
    }
    for node in &wrong {
        let clock = &mut cluster.hosts[*node].clock;
        clock.correct();
        clock.jump(true_ms(now) - clock.read(now).wall.as_millis());
    }
    wrong
}

/// Whether an audit waits for producers or tombstones to expire. In other runs a wrong clock stays.
fn awaits_expiry(cluster: &Cluster) -> bool {
    cluster.plan.faults.iter().any(|fault| {
        let Fault::Audit { audit, .. } = fault.planned.what else {
            return false;
        };
        matches!(
            audit,
            Audit::ProducerExpiry | Audit::Compaction | Audit::CoordinatorCompaction
        )
    })
}

/// A running node reads its clock.
pub(super) fn observe(cluster: &mut Cluster, node: usize) {
    if !cluster.plan.clocks.compared.contains(&node) && reaches_majority(cluster, node) {
        cluster.plan.clocks.compared.insert(node);
    }
    see_error(cluster, node);
}

/// Whether a node, a quorum and most of all nodes have been healthy for long enough to compare their clocks.
fn reaches_majority(cluster: &Cluster, node: usize) -> bool {
    let (model, nodes) = (cluster.checkers.model(), cluster.hosts.len());
    let is_healthy = |node: usize| {
        let since = model.health.of(node).healthy_since();
        since.plus_millis(COMPARISON_MS) <= cluster.now()
    };
    is_healthy(node)
        && 2 * (0..nodes).filter(|node| is_healthy(*node)).count() > nodes
        && model.is_quorum(is_healthy)
}

/// A lossy run keeps no budget, so no error of it is sure to be detected.
fn see_error(cluster: &mut Cluster, node: usize) {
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
    let tolerance_ms = cluster.checkers.model().health.clocks.tolerance_ms;
    spread.min(2 * tolerance_ms).unsigned_abs()
}
