//! Reviews the straggler of each partition, and removes it from the ISR or lets it return.

use std::collections::BTreeSet;

use super::{Context, Partitions};
use crate::{
    ids::NodeId,
    replication::{
        Leadership, Partition, SlotId, Stragglers, partition::with_leadership, stragglers::Verdict,
    },
    time::Instant,
};

pub(super) fn review_at(stragglers: &Stragglers, partition: &Partition) -> Option<Instant> {
    stragglers.review_at(partition.leadership()?.straggler()?)
}

impl Partitions {
    pub(crate) const fn stragglers(&mut self) -> &mut Stragglers {
        &mut self.stragglers
    }

    pub(crate) fn slow_followers(&self) -> Vec<NodeId> {
        let slow = self.stragglers.slow();
        slow.filter(|node| !self.stragglers.has_full_disk(*node))
            .collect()
    }

    pub(crate) fn set_rack(&mut self, node: NodeId, rack: Option<String>) {
        self.brokers.set_rack(node, rack);
    }

    pub(super) fn review_straggler(&mut self, context: &mut Context<'_>, slot: SlotId) {
        let now = context.now.instant;
        let Some(partition) = self.get(slot) else {
            return;
        };
        let is_due = review_at(&self.stragglers, partition).is_some_and(|at| at <= now);
        let Some(leadership) = partition.leadership().filter(|_| is_due) else {
            return;
        };
        let mut straggler = *leadership.straggler().expect("its review is due");
        let node = straggler.node;
        let racks = |without: Option<NodeId>| {
            let members = leadership.isr().iter().filter(|it| Some(**it) != without);
            let racks: BTreeSet<_> = members.map(|it| self.brokers.rack(*it)).collect();
            racks.len().min(2)
        };
        let may_leave = racks(Some(node)) == racks(None) && !self.stragglers.is_throttled(slot);
        let others: Vec<NodeId> = leadership.peers_of(node, straggler.end).collect();
        straggler.on_reviewed(now);
        let verdict = self.stragglers.review(&straggler, &others, now);
        let is_removed = self.with(context, slot, |partition, log, effects| {
            with_leadership(partition, log, effects, |leadership, view| {
                leadership.set_straggler(straggler);
                match (verdict, may_leave && leadership.can_spare(node, view)) {
                    (Verdict::Silent, false) => leadership.admit_substitutes(),
                    (Verdict::Slow | Verdict::Silent, true) => {
                        return leadership.remove_straggler(true, view);
                    }
                    (Verdict::Stuck, true) => return leadership.remove_straggler(false, view),
                    (Verdict::Wait, _) | (Verdict::Slow | Verdict::Stuck, false) => {}
                }
                None
            });
            is_barred(partition.leadership(), node)
        });
        if is_removed == Some(true) {
            self.stragglers.bar(node, slot);
        }
    }

    pub(super) fn end_probations(&mut self, context: &mut Context<'_>) {
        while let Some((node, slots)) =
            self.stragglers
                .pop_released(context.now.instant, |node, slot| {
                    let partition = self.slots.get(slot.as_usize()).and_then(Option::as_deref);
                    is_barred(partition.and_then(Partition::leadership), node)
                })
        {
            for slot in slots {
                self.with(context, slot, |partition, log, effects| {
                    with_leadership(partition, log, effects, |leadership, _| {
                        leadership.end_probation(node);
                        None
                    });
                });
            }
        }
    }
}

fn is_barred(leadership: Option<&Leadership>, node: NodeId) -> bool {
    let follower = leadership.and_then(|it| it.follower(node));
    follower.is_some_and(|it| it.is_barred())
}
