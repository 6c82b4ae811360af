//! UncleanExclusion: a replica that lacks guaranteed records neither leads nor is elected uncleanly, unless an operator or the
//! topic's configuration accepts the loss.

use std::collections::BTreeMap;

use seedlog_core::ids::Epoch;

use super::{Checker, Seen, Verdict};
use crate::{
    ghost::{Ghost, Ruling, UncleanElection},
    history::Place,
};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct UncleanExclusion {
    /// How many elections were judged.
    judged: BTreeMap<Place, usize>,
}

impl Checker for UncleanExclusion {
    fn name(&self) -> &'static str {
        "UncleanExclusion"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let Seen::Probe { node, probe, .. } = seen else {
            return;
        };
        self.judge_elections(ghost, *node, verdict);
        for partition in probe.partitions.iter().filter(|p| p.leads && !p.offline) {
            let Some(place) = partition.place else {
                continue;
            };
            let committed = ghost.committed_end(place);
            let gap = ghost.gap(*node, place).filter(|gap| *gap < committed);
            let is_newest = ghost.leader(place) == Some(*node);
            if let Some(gap) = gap.filter(|_| is_newest && partition.end < committed) {
                verdict.fail(
                    "a copy that lost committed records does not lead before it has them again",
                    format!(
                        "node {node} {} in epoch {}: lost from {gap} on, ends at {}, committed up to {committed}",
                        partition.partition, partition.leader_epoch.0, partition.end
                    ),
                );
                return;
            }
        }
    }
}

impl UncleanExclusion {
    /// Judges each election when the first node calls it committed.
    fn judge_elections(&mut self, ghost: &Ghost, node: usize, verdict: &mut Verdict<'_>) {
        for place in ghost.places().all() {
            let elections = ghost.unclean_elections(place);
            let judged = self.judged.entry(place).or_default();
            for (epoch, elected) in elections.iter().skip(*judged) {
                if ghost.promise(place).copies > 1 {
                    judge(ghost, (place, *epoch, elected), node, verdict);
                }
            }
            *judged = elections.len();
        }
    }
}

fn judge(
    ghost: &Ghost,
    (place, epoch, elected): (Place, Epoch, &UncleanElection),
    node: usize,
    verdict: &mut Verdict<'_>,
) {
    let UncleanElection { leader, ruling } = elected;
    let told = format!(
        "node {node} heard that node {leader:?} was elected for {} in epoch {}",
        ghost.places().partition(place),
        epoch.0
    );
    if *ruling == Ruling::Allowed {
        return;
    }
    // It may have lost the records after the decision. It fails the check above if it serves as the leader.
    let has_failed = |node| {
        ghost.is_corrupt_on(node, place)
            || ghost.has_lost_dirty_pages(node)
            || ghost.has_gap(node, place) && !ghost.health.of(node).is_ready()
    };
    if leader.is_some_and(has_failed) {
        return verdict.allow("replica elected before the controller could know of its fault");
    }
    verdict.fail(
        "a replica that lacks committed records is elected only on request or by configuration",
        format!(
            "{told}: it ends at {:?}, committed up to {}: {ruling:?}",
            leader.and_then(|elected| ghost.log_end(elected, place)),
            ghost.committed_end(place)
        ),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use seedlog_core::{
        ids::NodeId,
        storage::{FileId, FileOp, FilePath, LogDirId},
    };

    use crate::{
        checker::{
            NodeChange,
            bench::{Bench, REPLICATED, log_of_epochs, sound},
        },
        disk::Disk,
        ghost::Promise,
        history::Note,
        node::PartitionProbe,
        order::Order,
    };

    const DURABLE: Promise = Promise {
        durable: true,
        ..REPLICATED
    };

    fn restarted(bench: &mut Bench<UncleanExclusion>) {
        bench.node(NodeChange::Crashed);
        bench.node(NodeChange::Started);
    }

    #[test]
    fn unclean_election_is_rejected_unless_asked_for() {
        for unclean in [false, true] {
            let promise = Promise {
                unclean,
                ..REPLICATED
            };
            let mut bench = Bench::of(UncleanExclusion::default(), promise);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
            bench.probe(sound());
            bench.elect(2, 4);
            assert_eq!(bench.is_ok(), unclean);
        }
    }

    #[test]
    fn order_covers_one_unclean_election_unless_it_was_declined() {
        let place = Place(0);
        let order = Order::ElectUncleanly { place: 0 };
        for is_declined in [false, true] {
            let mut bench = Bench::of(UncleanExclusion::default(), REPLICATED);
            log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
            bench.probe(sound());
            let order = order.clone();
            bench.note(Note::Ordered { place, order });
            if is_declined {
                let order = Order::ElectUncleanly { place: 0 };
                let code = 84;
                bench.note(Note::Declined { place, order, code });
            }
            bench.elect(2, 4);
            assert_eq!(bench.is_ok(), !is_declined);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(4),
                ..sound()
            });
            bench.elect(3, 5);
            assert!(bench.rejects("node Some(2) was elected"));
        }
    }

    #[test]
    fn complete_replica_may_be_elected_without_a_request() {
        let mut bench = Bench::of(UncleanExclusion::default(), REPLICATED);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        bench.probe(sound());
        bench.elect(1, 3);
        assert!(bench.is_ok());
    }

    #[test]
    fn election_heard_again_is_not_judged_by_what_was_committed_since() {
        let mut bench = Bench::of(UncleanExclusion::default(), REPLICATED);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
        bench.probe(PartitionProbe {
            end: 5,
            written: 5,
            flushed: 5,
            high_watermark: 5,
            ..sound()
        });
        restarted(&mut bench);
        bench.elect(1, 1);
        bench.on(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 1)]);
        bench.probe(PartitionProbe {
            leader_epoch: Epoch(1),
            ..sound()
        });
        bench.elect(1, 1);
        assert!(bench.is_ok());
    }

    /// Two copies in sync and one that was not; the disk of the last leader loses what is committed in a power loss, and the process of the
    /// other ends, with or without the marker of a clean stop.
    fn after_a_loss(promise: Promise, other_is_clean: bool) -> Bench<UncleanExclusion> {
        let in_sync = PartitionProbe {
            isr: vec![NodeId(1), NodeId(2)],
            durable: promise.durable,
            ..sound()
        };
        let follower = PartitionProbe {
            leads: false,
            ..in_sync.clone()
        };
        let mut bench = Bench::of(UncleanExclusion::default(), promise);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        bench.probe(in_sync);
        bench.on(2);
        restarted(&mut bench);
        bench.on(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        bench.probe(follower);
        if other_is_clean {
            let open = FileOp::Open {
                file: FileId(9),
                path: FilePath::root(LogDirId(0)).join(".kafka_cleanshutdown"),
                create: true,
            };
            bench.disk.apply(&open).unwrap();
            bench.node(NodeChange::Stopped);
            bench.node(NodeChange::Started);
        } else {
            restarted(&mut bench);
        }
        bench.on(0);
        let before = bench.view();
        bench.disk = Disk::new(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
        bench.lose_power(&before);
        bench.node(NodeChange::Started);
        bench.node(NodeChange::Ready);
        bench.probe(PartitionProbe {
            leads: false,
            end: 5,
            written: 5,
            flushed: 5,
            high_watermark: 5,
            ..sound()
        });
        bench
    }

    #[test]
    fn last_leader_with_a_loss_is_not_elected_beside_a_complete_replica_that_crashed() {
        let mut bench = after_a_loss(REPLICATED, false);
        bench.elect(1, 1);
        assert!(bench.rejects("Beside([1])"));
    }

    #[test]
    fn last_leader_with_a_loss_is_not_elected_beside_a_copy_that_stopped_cleanly() {
        let mut bench = after_a_loss(REPLICATED, true);
        bench.elect(1, 1);
        assert!(bench.rejects("node Some(0) was elected"));
    }

    #[test]
    fn copy_that_was_not_eligible_is_never_elected_as_the_last_leader() {
        let mut bench = after_a_loss(REPLICATED, false);
        bench.elect(3, 1);
        assert!(bench.rejects("node Some(2) was elected"));
    }

    #[test]
    fn loss_of_the_last_leader_is_no_excuse_under_durable() {
        let mut bench = after_a_loss(DURABLE, false);
        bench.elect(1, 1);
        assert!(bench.rejects("it ends at Some(5), committed up to 10"));
    }

    #[test]
    fn copy_that_lost_committed_records_must_not_lead() {
        let mut bench = Bench::of(UncleanExclusion::default(), REPLICATED);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        bench.probe(sound());
        bench.on(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0), (5, 10, 0)]);
        let before = bench.view();
        bench.disk = Disk::new(1);
        log_of_epochs(&mut bench.disk, &[(0, 5, 0)]);
        bench.lose_power(&before);
        bench.probe(PartitionProbe {
            leader_epoch: Epoch(1),
            end: 5,
            written: 5,
            flushed: 5,
            high_watermark: 5,
            ..sound()
        });
        assert!(bench.rejects("lost from 5 on"));
    }
}
