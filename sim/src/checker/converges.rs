//! What a healed cluster reaches: LeaderElected, HWProgress, IsrRegrow, MetadataConverges and CommitReachesEnd.
//!
//! They are judged after the drain, when everything had time to settle. Where so many copies are gone that no promise is left,
//! nothing is demanded. One node may have been left dead or cut off: the others get on without it, where they have what it takes, and of
//! itself nothing is demanded.

use std::collections::{BTreeMap, BTreeSet};

use seedlog_core::ids::NodeId;

use super::{Checker, NodeChange, Seen, Verdict};
use crate::{
    ghost::{Copy, Ghost},
    history::Place,
    time::SimTime,
};

/// LeaderElected: every partition has a leader that runs.
#[derive(Debug)]
pub(super) struct LeaderElected;

/// HWProgress: the high watermark reaches the leader's end when enough replicas are in sync.
#[derive(Debug, Default)]
pub(super) struct HwProgress {
    /// When each leader last had nothing left to commit.
    caught_up: BTreeMap<(usize, Place), SimTime>,
}

/// IsrRegrow: all replicas that run get back into the in-sync replicas.
#[derive(Debug, Default)]
pub(super) struct IsrRegrow {
    /// Nodes that serve.
    ready: BTreeSet<usize>,
}

/// MetadataConverges: all brokers know the same leader, epochs and in-sync replicas.
#[derive(Debug)]
pub(super) struct MetadataConverges;

/// CommitReachesEnd: all replicas of the metadata log reach its end.
#[derive(Debug, Default)]
pub(super) struct CommitReachesEnd {
    /// The end of the quorum leader's log, whenever it was seen to be another one.
    ends: Vec<(SimTime, i64)>,
    committed: BTreeMap<usize, i64>,
    /// When each node last started. One that is refused again and again may have begun just now.
    started: BTreeMap<usize, SimTime>,
}

/// Returns the places with several copies of which something is demanded.
fn demanded(ghost: &Ghost) -> impl Iterator<Item = Place> {
    let places = ghost.places().all();
    places.filter(|place| {
        let is_whole = !ghost.is_corrupt_everywhere(*place) && !ghost.is_offline(*place);
        let can_go_on = ghost.can_go_on(*place) && !ghost.is_beyond_any();
        ghost.promise(*place).copies > 1 && is_whole && can_go_on
    })
}

/// Returns the copies of which something is demanded.
fn running(ghost: &Ghost, place: Place) -> impl Iterator<Item = (usize, &Copy)> {
    let copies = ghost.copies(place).iter();
    let copies = copies.map(|(node, copy)| (*node, copy));
    copies.filter(|(node, copy)| copy.runs && !ghost.is_left_behind(*node))
}

fn leader(ghost: &Ghost, place: Place) -> Option<(usize, &Copy)> {
    let leaders = running(ghost, place).filter(|(_, copy)| copy.leads);
    leaders.max_by_key(|(_, copy)| copy.epoch)
}

impl Checker for LeaderElected {
    fn name(&self) -> &'static str {
        "LeaderElected"
    }

    fn see(&mut self, _ghost: &Ghost, _seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {}

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        for place in demanded(ghost) {
            let known = running(ghost, place).map(|(_, copy)| copy.epoch).max();
            let led = leader(ghost, place).map(|(_, copy)| copy.epoch);
            if led.is_none() || led < known {
                verdict.fail(
                    "every partition has a leader once the faults are over",
                    format!(
                        "{}: led in epoch {led:?}, known epoch {known:?}",
                        ghost.places().partition(place)
                    ),
                );
                return;
            }
        }
    }
}

impl Checker for HwProgress {
    fn name(&self) -> &'static str {
        "HWProgress"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        if let Seen::Probe { node, probe, .. } = seen
            && ghost.phase().0 >= super::Phase::Settle
        {
            let idle = probe
                .partitions
                .iter()
                .filter(|p| p.leads && p.high_watermark == p.end);
            self.caught_up
                .extend(idle.filter_map(|p| Some(((*node, p.place?), verdict.at()))));
        }
    }

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        for place in demanded(ghost) {
            let Some((node, copy)) = leader(ghost, place) else {
                continue;
            };
            let enough = copy.isr.len() >= ghost.min_isr_now(place).1;
            // Groups keep committing while the run is judged.
            let caught_up = self.caught_up.get(&(node, place));
            let is_in_flight = caught_up.is_some_and(|at| at.plus_millis(2_000) > verdict.at())
                && ghost.places().of_clients().all(|other| other != place);
            if enough && copy.high_watermark < copy.end && !is_in_flight {
                verdict.fail(
                    "the high watermark reaches the log end when enough replicas are in sync",
                    format!(
                        "node {node} {} in epoch {}: high watermark {}, end {}, in sync {:?}",
                        ghost.places().partition(place),
                        copy.epoch.0,
                        copy.high_watermark,
                        copy.end,
                        copy.isr
                    ),
                );
                return;
            }
        }
    }
}

impl Checker for IsrRegrow {
    fn name(&self) -> &'static str {
        "IsrRegrow"
    }

    fn see(&mut self, _ghost: &Ghost, seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.ready.remove(node);
            }
            Seen::Node {
                node,
                change: NodeChange::Ready,
                ..
            } => {
                self.ready.insert(*node);
            }
            _ => {}
        }
    }

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        for place in demanded(ghost) {
            let seen = running(ghost, place).count();
            // A replica that never showed its log is missed too, once all brokers serve.
            let all = ghost.promise(place).copies - ghost.offline_copies(place);
            let serves = |node| self.ready.contains(&node) && !ghost.is_left_behind(node);
            let is_whole = (0..ghost.nodes()).all(serves);
            let stranded =
                running(ghost, place).filter(|(node, _)| ghost.is_stranded(*node, place));
            let running = if is_whole { all.max(seen) } else { seen } - stranded.count();
            let Some((node, copy)) = leader(ghost, place) else {
                continue;
            };
            let is_there = |id: &&NodeId| {
                let node = ghost.node(**id);
                node.is_none_or(|node| !ghost.is_left_behind(node))
            };
            if copy.isr.iter().filter(is_there).count() < running {
                verdict.fail(
                    "all replicas that run get back into the in-sync replicas",
                    format!(
                        "node {node} {} in epoch {}: {:?} in sync of {running} that run",
                        ghost.places().partition(place),
                        copy.epoch.0,
                        copy.isr
                    ),
                );
                return;
            }
        }
    }
}

impl Checker for MetadataConverges {
    fn name(&self) -> &'static str {
        "MetadataConverges"
    }

    fn see(&mut self, _ghost: &Ghost, _seen: &Seen<'_>, _verdict: &mut Verdict<'_>) {}

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        for place in demanded(ghost) {
            let known = running(ghost, place)
                .map(|(node, copy)| (node, (copy.epoch, copy.leader, copy.partition_epoch)));
            let known: Vec<_> = known.collect();
            let differ = known.windows(2).find(|pair| pair[0].1 != pair[1].1);
            if let Some([(first, one), (second, other)]) = differ {
                verdict.fail(
                    "all brokers know the same leader and epochs once the faults are over",
                    format!("{} (epoch, leader, partition epoch): node {first} has {one:?}, node {second} has {other:?}", ghost.places().partition(place)),
                );
                return;
            }
        }
    }
}

impl Checker for CommitReachesEnd {
    fn name(&self) -> &'static str {
        "CommitReachesEnd"
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match seen {
            Seen::Probe { node, probe, .. } if !ghost.is_left_behind(*node) => {
                self.committed.insert(*node, probe.committed_metadata);
                let leads = probe.quorum.leader.and_then(|id| ghost.node(id)) == Some(*node);
                let end = probe.quorum.log_end;
                if leads && self.ends.last().is_none_or(|(_, last)| *last != end) {
                    self.ends.push((verdict.at(), end));
                }
            }
            Seen::Node { node, change, .. }
                if change.ends_process() || matches!(change, NodeChange::LeftBehind) =>
            {
                self.committed.remove(node);
            }
            Seen::Node {
                node,
                change: NodeChange::Started,
                ..
            } => {
                self.started.insert(*node, verdict.at());
            }
            _ => {}
        }
    }

    fn judge(&mut self, ghost: &Ghost, verdict: &mut Verdict<'_>) {
        // What was appended only just now may be under way.
        let calm = verdict.at().as_nanos().saturating_sub(CALM_NANOS);
        let known = self.ends.partition_point(|(at, _)| at.as_nanos() <= calm);
        let Some((at, end)) = known.checked_sub(1).map(|last| self.ends[last]) else {
            return;
        };
        if ghost.is_beyond_any() {
            return;
        }
        let is_new = |node| {
            let started = self.started.get(node);
            started.is_some_and(|at| at.as_nanos() > calm)
        };
        for (node, committed) in &self.committed {
            if *committed < end && !is_new(node) {
                verdict.fail(
                    "all replicas of the metadata log reach its end once the faults are over",
                    format!(
                        "node {node} is at {committed}; the leader's log ends at {end} since {at}"
                    ),
                );
                return;
            }
        }
    }
}

const CALM_NANOS: u64 = 5_000_000_000;

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::ids::Epoch;

    use crate::{
        checker::bench::{Bench, REPLICATED, sound},
        node::{PartitionProbe, QuorumProbe},
    };

    fn copy(leads: bool, epoch: i32, isr: &[i32]) -> PartitionProbe {
        PartitionProbe {
            leads,
            leader_epoch: Epoch(epoch),
            leader: Some(NodeId(1)),
            partition_epoch: epoch,
            isr: isr.iter().map(|node| NodeId(*node)).collect(),
            ..sound()
        }
    }

    /// Judges what two nodes look like in the end.
    fn judged<C: Checker>(checker: C, first: PartitionProbe, second: PartitionProbe) -> Bench<C> {
        let mut bench = Bench::of(checker, REPLICATED);
        bench.probe(first);
        bench.on(1);
        bench.probe(second);
        bench.judge();
        bench
    }

    #[test]
    fn partition_without_a_leader_of_its_epoch_is_rejected() {
        let led = judged(
            LeaderElected,
            copy(true, 3, &[1, 2]),
            copy(false, 3, &[1, 2]),
        );
        assert!(led.is_ok());
        let old = judged(
            LeaderElected,
            copy(true, 3, &[1, 2]),
            copy(false, 4, &[1, 2]),
        );
        assert!(old.rejects("known epoch"));
        let mut bench = Bench::of(LeaderElected, REPLICATED);
        bench.probe(copy(true, 3, &[1]));
        bench.node(NodeChange::Crashed);
        bench.judge();
        assert!(bench.rejects("led in epoch None"));
    }

    #[test]
    fn watermark_that_stays_behind_is_rejected_when_enough_are_in_sync() {
        let behind = |isr: &[i32]| PartitionProbe {
            high_watermark: 7,
            ..copy(true, 3, isr)
        };
        let follower = || copy(false, 3, &[]);
        assert!(judged(HwProgress::default(), behind(&[1]), follower()).is_ok());
        assert!(
            judged(HwProgress::default(), behind(&[1, 2]), follower()).rejects("high watermark 7")
        );
    }

    #[test]
    fn partition_goes_on_without_a_dead_leader_where_somebody_else_was_in_sync() {
        for others in [&[1, 2][..], &[1]] {
            let mut bench = Bench::of(LeaderElected, REPLICATED);
            bench.probe(copy(true, 3, others));
            for node in [1, 2] {
                bench.on(node);
                bench.probe(copy(false, 3, others));
            }
            bench.on(0);
            bench.node(NodeChange::Crashed);
            bench.node(NodeChange::LeftBehind);
            bench.judge();
            assert_eq!(bench.is_ok(), others.len() == 1);
        }
    }

    #[test]
    fn replica_that_runs_and_stays_out_is_rejected() {
        let follower = || copy(false, 3, &[]);
        let judged = |leader| judged(IsrRegrow::default(), leader, follower());
        assert!(judged(copy(true, 3, &[1, 2])).is_ok());
        assert!(judged(copy(true, 3, &[1])).rejects("of 2 that run"));
    }

    #[test]
    fn replica_that_never_opens_its_log_is_missed_once_all_brokers_serve() {
        for serving in [2, 3] {
            let mut bench = Bench::of(IsrRegrow::default(), REPLICATED);
            bench.probe(copy(true, 3, &[1, 2]));
            for node in 0..serving {
                bench.on(node);
                bench.node(NodeChange::Ready);
            }
            bench.judge();
            assert_eq!(bench.is_ok(), serving < 3);
        }
    }

    #[test]
    fn brokers_that_know_different_epochs_are_rejected() {
        let same = judged(MetadataConverges, copy(true, 3, &[1]), copy(false, 3, &[1]));
        assert!(same.is_ok());
        let other = judged(MetadataConverges, copy(true, 3, &[1]), copy(false, 2, &[1]));
        assert!(!other.is_ok());
    }

    #[test]
    fn replica_of_the_metadata_log_that_stays_behind_is_rejected() {
        // A node that began a moment ago had no time.
        for (committed, runs_ms, is_ok) in [(9, 6_000, false), (10, 6_000, true), (9, 1_000, true)]
        {
            let mut bench = Bench::of(CommitReachesEnd::default(), REPLICATED);
            bench.committed_metadata = 10;
            bench.quorum(QuorumProbe {
                epoch: Epoch(1),
                leader: Some(NodeId(1)),
                log_end: 10,
                ..QuorumProbe::default()
            });
            bench.pass_millis(6_000);
            bench.on(1);
            bench.node(NodeChange::Started);
            bench.committed_metadata = committed;
            bench.quorum(QuorumProbe::default());
            bench.pass_millis(runs_ms);
            bench.judge();
            assert_eq!(bench.is_ok(), is_ok, "at {committed} after {runs_ms} ms");
        }
    }
}
