//! Ends the faults, and waits for the cluster as long as it makes progress.

use super::failed;
use crate::{
    checker::{Phase, check_converged, remote_log},
    cluster::{Cluster, service},
    plan::Audit,
    scenario::Scenario,
};

/// How long nodes have to start, and clients to finish.
const SETTLE_MS: u64 = 120_000;
/// Work that has not advanced for this long is stuck.
const STALL_MS: u64 = 60_000;
/// Work that is left after so many of those periods never ends.
const PERIODS_MAX: usize = 10;
/// The bound on the handover from a hung disk starts only when the last network fault has timed out.
const HANDOVER_MS: u64 = 45_000;

/// Returns what is unfinished.
pub(super) fn settle(cluster: &mut Cluster, scenario: &Scenario) -> Option<String> {
    if failed(cluster) {
        return None;
    }
    cluster.finish_aging();
    finish_disk_stalls(cluster);
    cluster.enter(Phase::Settle);
    cluster.heal();
    cluster.wind_down();
    let mut is_settled = calm(cluster, scenario);
    if cluster.needs_lost_node() && !failed(cluster) {
        cluster.return_lost_nodes();
        is_settled = calm(cluster, scenario);
    }
    await_repair(cluster);
    await_sweep(cluster);
    let is_ready = cluster.all_ready();
    let is_done = is_settled || failed(cluster) || is_ready && has_lost_a_partition(cluster);
    (!is_done).then(|| {
        format!(
            "after {} ms all nodes ready: {is_ready}; {}",
            SETTLE_MS,
            cluster.client_status()
        )
    })
}

/// An operation that is under way outlasts the heal, so its stall must end before it. A disk that hangs for good stays so.
fn finish_disk_stalls(cluster: &mut Cluster) {
    let (model, limit) = (
        cluster.checkers().model(),
        cluster.now().plus_millis(SETTLE_MS),
    );
    let ends = (0..model.nodes()).filter_map(|node| model.health.of(node).disk.last_hung_until());
    if let Some(end) = ends
        .filter(|end| (cluster.now()..limit).contains(end))
        .max()
    {
        cluster.run(end, |_| false);
    }
}

/// Returns whether the nodes serve and the clients have finished.
fn calm(cluster: &mut Cluster, scenario: &Scenario) -> bool {
    let limit = cluster.now().plus_millis(SETTLE_MS);
    let is_settled = cluster.run(limit, |it| {
        it.all_ready() && (it.all_idle() || it.needs_lost_node())
    });
    if scenario.nodes() > 1 {
        let model = cluster.checkers().model();
        let is_hung = (0..model.nodes())
            .any(|node| model.health.of(node).disk.last_hung_until() > Some(cluster.now()));
        let limit = cluster
            .now()
            .plus_millis(scenario.calm_ms + u64::from(is_hung) * HANDOVER_MS);
        cluster.run(limit, |_| false);
        converge(cluster);
    }
    is_settled
        && cluster.run(limit.max(cluster.now()), |it| {
            it.all_idle() || it.needs_lost_node()
        })
}

pub(super) fn converge(cluster: &mut Cluster) {
    let work = |it: &Cluster| check_converged(it.checkers().model());
    if work(cluster).is_err() {
        wait(cluster, |it| work(it).is_ok(), work);
        // The brokers' file operations follow the last metadata change.
        cluster.run(cluster.now().plus_millis(2_000), |_| false);
        wait(cluster, |it| work(it).is_ok(), work);
    }
}

pub(super) fn settle_groups(cluster: &mut Cluster) {
    let kinds = ["share-delivery", "share-redelivery"];
    let deliveries = |it: &Cluster| kinds.map(|kind| it.activity().get(kind).copied());
    wait(
        cluster,
        |it| it.checkers().have_groups_settled(it.now()),
        deliveries,
    );
}

fn wait<T: PartialEq>(
    cluster: &mut Cluster,
    is_done: impl Fn(&Cluster) -> bool,
    progress: impl Fn(&Cluster) -> T,
) {
    for _ in 0..PERIODS_MAX {
        let (before, limit) = (progress(cluster), cluster.now().plus_millis(STALL_MS));
        if cluster.run(limit, &is_done) || progress(cluster) == before {
            return;
        }
    }
}

/// Whether faults beyond the budget keep a partition unavailable, so that its clients retry for ever.
fn has_lost_a_partition(cluster: &Cluster) -> bool {
    let model = cluster.checkers().model();
    model
        .partition_table()
        .all()
        .any(|it| model.is_corrupted(it) && model.is_offline(it) || !model.can_go_on(it))
}

/// No orphan outlives a sweep.
fn await_sweep(cluster: &mut Cluster) {
    let orphans = cluster.orphaned_objects();
    if orphans.is_empty() || !cluster.all_ready() || !cluster.checkers().model().is_whole() {
        return;
    }
    let first = |it: &Cluster| orphans.iter().find(|key| it.has_object(key));
    wait(cluster, |it| first(it).is_none(), first);
    if first(cluster).is_some() {
        service::confirm_store(cluster);
        wait(cluster, |it| first(it).is_none(), first);
    }
    if let Some(key) = first(cluster).filter(|_| !failed(cluster)) {
        cluster.fail(
            remote_log::NAME,
            "no orphan outlives a sweep",
            format!("{key} still exists"),
        );
    }
}

/// A lost object is uploaded again.
fn await_repair(cluster: &mut Cluster) {
    let lost = |it: &Cluster| it.checkers().model().first_lost_remote_offset();
    if lost(cluster).is_none() || !cluster.all_ready() || !cluster.checkers().model().is_whole() {
        return;
    }
    wait(cluster, |it| lost(it).is_none(), lost);
    // A broker cannot tell an emptied store from a missing mount, and tells the operator to decide.
    if lost(cluster).is_some() && cluster.is_store_emptied() && !failed(cluster) {
        cluster.audit(Audit::Takeover, 0, true);
        wait(cluster, |it| lost(it).is_none(), lost);
    }
    if let Some((partition_ref, offset)) = lost(cluster).filter(|_| !failed(cluster)) {
        let partition = cluster
            .checkers()
            .model()
            .partition_table()
            .partition(partition_ref);
        let seen = format!("no object has offset {offset} of {partition}");
        cluster.fail(remote_log::NAME, "a lost object is uploaded again", seen);
    }
}
