//! Healing: only a node that refused a connection is declared dead, an offline replica is not electable, and a corrupt replica
//! is set aside only after another has taken over.

use seedlog_core::{event::Event, ids::NodeId};

use super::{Checker, Seen, Verdict};
use crate::{history::Place, model::ReferenceModel, time::SimTime};

/// Covers a refusal that is still on its way when its fault ends.
const REFUSAL_DELAY_MS: u64 = 10_000;

#[derive(Debug, Default)]
pub(super) struct Healing {
    /// Judged at the node's next probe, when the model has read the same metadata.
    set_aside: Vec<(usize, Place)>,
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
                self.set_aside
                    .extend(model.places().place(partition).map(|place| (node, place)));
            }
            Seen::Probe { node, probe, .. } => {
                let has = |ids: &[NodeId]| ids.iter().any(|id| model.node(*id) == Some(node));
                let mut fail = |guarantee, place| {
                    let (name, state) = (
                        model.places().partition(place),
                        model.committed_state(place),
                    );
                    verdict.fail(
                        guarantee,
                        format!("{name} on broker {}: {state:?}", node + 1),
                    );
                };
                for (_, place) in self.set_aside.extract_if(.., |(by, _)| *by == node) {
                    if model
                        .committed_state(place)
                        .is_some_and(|it| has(&it.isr) || has(&it.elr) || has(&it.last_known_elr))
                    {
                        fail(
                            "a replica is set aside only after another one has taken over",
                            place,
                        );
                    }
                }
                for place in probe
                    .partitions
                    .iter()
                    .filter_map(|replica| replica.place.filter(|_| replica.offline))
                {
                    if model.is_listed_offline(node, place)
                        && model
                            .committed_state(place)
                            .is_some_and(|it| has(&it.isr) || has(&it.elr))
                    {
                        fail(
                            "an offline replica is in neither the ISR nor the ELR",
                            place,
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
