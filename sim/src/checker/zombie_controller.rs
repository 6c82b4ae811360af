//! ZombieController: no effect of an uncommitted decision is seen. A partition epoch that brokers know stands for one leader, one
//! leader epoch and one set of in-sync replicas, whoever led the quorum when it was made. And a leader hears that its epoch is over only
//! when the quorum has agreed on a newer one: never from a controller that knows less than it does.

use std::collections::BTreeMap;

use seedlog_core::{
    event::Event,
    ids::{Epoch, NodeId},
    protocol::ErrorCode,
};

use super::{Checker, Seen, Verdict};
use crate::{ghost::Ghost, history::Place, node::PartitionProbe};

/// See the module.
#[derive(Debug, Default)]
pub(super) struct ZombieController {
    decided: BTreeMap<(Place, i32), Decided>,
    /// The partition epoch of each copy looked at last.
    looked: BTreeMap<(usize, Place), i32>,
    /// The newest leader epoch that a broker was heard to know as committed: one that dies in the middle of a step may have told others
    /// what no probe of it has shown.
    told: BTreeMap<Place, Epoch>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Decided {
    node: usize,
    leader: Option<NodeId>,
    epoch: Epoch,
    isr: Vec<NodeId>,
}

impl Decided {
    fn of(node: usize, probe: &PartitionProbe) -> Self {
        let mut isr = probe.isr.clone();
        isr.sort_unstable();
        Self {
            node,
            leader: probe.leader,
            epoch: probe.leader_epoch,
            isr,
        }
    }

    fn is(&self, other: &Self) -> bool {
        (self.leader, self.epoch, &self.isr) == (other.leader, other.epoch, &other.isr)
    }
}

impl Checker for ZombieController {
    fn name(&self) -> &'static str {
        "ZombieController"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, ghost: &Ghost, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        let (node, probe) = match seen {
            Seen::Probe { node, probe, .. } => (*node, *probe),
            Seen::Event { node, event } => {
                self.hear(ghost, *node, event, verdict);
                return;
            }
            Seen::Node { node, change, .. } if change.ends_process() => {
                self.looked.retain(|(known, _), _| known != node);
                return;
            }
            _ => return,
        };
        for partition in probe.partitions.iter().filter(|p| !p.offline) {
            let Some(place) = partition.place else {
                continue;
            };
            let epoch = partition.partition_epoch;
            if self.looked.insert((node, place), epoch) == Some(epoch) {
                continue;
            }
            let own = Decided::of(node, partition);
            let known = self.decided.entry((place, epoch));
            let known = known.or_insert_with(|| own.clone());
            if !known.is(&own) {
                verdict.fail(
                    "all brokers know the same of a partition in the same partition epoch",
                    format!(
                        "{} in partition epoch {epoch}: {known:?} and {own:?}",
                        ghost.places().partition(place)
                    ),
                );
                return;
            }
        }
    }
}

impl ZombieController {
    fn hear(&mut self, ghost: &Ghost, node: usize, event: &Event, verdict: &mut Verdict<'_>) {
        let place = |partition| ghost.places().place(partition);
        match event {
            Event::PartitionChanged {
                partition, epoch, ..
            } => {
                if let Some(place) = place(partition) {
                    let told = self.told.entry(place).or_insert(*epoch);
                    *told = (*told).max(*epoch);
                }
            }
            Event::IsrRefused {
                partition,
                epoch,
                error: ErrorCode::FencedLeaderEpoch,
            } => {
                let Some(place) = place(partition) else {
                    return;
                };
                let told = self.told.get(&place).copied();
                let newest = ghost.agreed_epoch(place).max(told);
                if newest.is_some_and(|newest| newest <= *epoch) {
                    verdict.fail(
                        "a leader hears that its epoch is over only when the quorum has agreed on a newer one",
                        format!(
                            "node {node} was fenced for {partition} in epoch {}; the newest is {newest:?}",
                            epoch.0
                        ),
                    );
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use seedlog_core::ids::Uuid;

    use super::*;
    use crate::checker::bench::{Bench, REPLICATED, partition, sound};

    fn fenced_in(epoch: i32) -> Event {
        Event::IsrRefused {
            partition: partition(),
            epoch: Epoch(epoch),
            error: ErrorCode::FencedLeaderEpoch,
        }
    }

    #[test]
    fn leader_of_the_newest_epoch_that_is_fenced_is_rejected() {
        for (epoch, is_ok) in [(3, true), (4, false)] {
            let mut bench = Bench::of(ZombieController::default(), REPLICATED);
            bench.probe(PartitionProbe {
                leader_epoch: Epoch(4),
                ..sound()
            });
            bench.event(fenced_in(epoch));
            assert_eq!(bench.is_ok(), is_ok);
        }
    }

    #[test]
    fn leader_that_is_fenced_for_an_epoch_that_only_a_dead_controller_told_is_accepted() {
        let mut bench = Bench::of(ZombieController::default(), REPLICATED);
        bench.probe(PartitionProbe {
            leader_epoch: Epoch(4),
            ..sound()
        });
        bench.event(Event::PartitionChanged {
            partition: partition(),
            topic_id: Uuid::ZERO,
            partition_epoch: 7,
            leader: None,
            epoch: Epoch(5),
            isr: Vec::new(),
        });
        bench.event(fenced_in(4));
        assert!(bench.is_ok());
    }

    #[test]
    fn two_decisions_of_one_partition_epoch_are_rejected() {
        let of = |partition_epoch, isr: &[i32]| PartitionProbe {
            partition_epoch,
            isr: isr.iter().map(|node| NodeId(*node)).collect(),
            ..sound()
        };
        let mut bench = Bench::of(ZombieController::default(), REPLICATED);
        bench.probe(of(3, &[1, 2]));
        bench.on(1);
        bench.probe(of(3, &[2, 1]));
        bench.probe(of(4, &[1]));
        assert!(bench.is_ok());
        bench.on(2);
        bench.probe(of(4, &[1, 2]));
        assert!(bench.rejects("in partition epoch 4"));
    }
}
