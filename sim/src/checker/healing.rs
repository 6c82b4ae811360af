//! Healing: only a node that refused a connection is declared dead, an offline replica is not electable, and a corrupt replica
//! is set aside only after another has taken over.

use seedlog_core::{event::Event, ids::NodeId};

use super::{Checker, Seen, Verdict};
use crate::{history::PartitionRef, model::ReferenceModel, time::SimTime};

/// Covers a refusal that is still on its way when its fault ends.
const REFUSAL_DELAY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Healing {
    /// Judged at the node's next probe, when the model has read the same metadata.
    set_aside: Vec<(usize, PartitionRef)>,
}

impl Checker for Healing {
    fn name(&self) -> &'static str {
        "Healing"
    }

    fn is_incremental(&self) -> bool {
        true
    }

    fn see(&mut self, model: &ReferenceModel, seen: &Seen<'_>, verdict: &mut Verdict<'_>) {
        match *seen {
            Seen::Event {
                node,
                event: Event::NodeDown { node: id },
            } if model
                .node(*id)
                .is_some_and(|peer| !may_look_dead(model, node, peer, verdict.at())) =>
            {
                verdict.fail(
                    "a node that accepts connections is not declared dead",
                    format!("broker {} declared {id} dead", node + 1),
                );
            }
            Seen::Event {
                node,
                event: Event::ReplicaSetAside { partition, .. },
            } => {
                self.set_aside.extend(
                    model
                        .partition_table()
                        .partition_ref(partition)
                        .map(|partition_ref| (node, partition_ref)),
                );
            }
            Seen::Probe { node, probe, .. } => {
                let has = |ids: &[NodeId]| ids.iter().any(|id| model.node(*id) == Some(node));
                let mut fail = |guarantee, partition_ref| {
                    let (name, state) = (
                        model.partition_table().partition(partition_ref),
                        model.committed_state(partition_ref),
                    );
                    verdict.fail(
                        guarantee,
                        format!("{name} on broker {}: {state:?}", node + 1),
                    );
                };
                for (_, partition_ref) in self.set_aside.extract_if(.., |(by, _)| *by == node) {
                    if model
                        .committed_state(partition_ref)
                        .is_some_and(|it| has(&it.isr) || has(&it.elr) || has(&it.last_known_elr))
                    {
                        fail(
                            "a replica is set aside only after another one has taken over",
                            partition_ref,
                        );
                    }
                }
                for partition_ref in probe
                    .partitions
                    .iter()
                    .filter_map(|replica| replica.partition_ref.filter(|_| replica.offline))
                {
                    if model.is_listed_offline(node, partition_ref)
                        && model
                            .committed_state(partition_ref)
                            .is_some_and(|it| has(&it.isr) || has(&it.elr))
                    {
                        fail(
                            "an offline replica is in neither the ISR nor the ELR",
                            partition_ref,
                        );
                    }
                }
            }
            _ => {}
        }
    }
}

/// A second reset may hit the reconnect, which then looks refused.
fn may_look_dead(model: &ReferenceModel, observer: usize, peer: usize, now: SimTime) -> bool {
    let (observer, peer) = (model.health.of(observer), model.health.of(peer));
    let healed = peer.healthy_since().max(observer.undisturbed_since());
    (peer.has_rejected || peer.resets + observer.resets > 1)
        && now <= healed.plus_millis(REFUSAL_DELAY_MS)
}
