//! The partitions whose changes of the remote log are on their way to the controller.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::leader::Leader;
use crate::{
    capacity::Capacity,
    controller::records::Record,
    ids::Epoch,
    replica_manager::Env,
    replication::{Partitions, SlotId},
    time::Instant,
};

const RESEND_MS: u64 = 500;

#[derive(Debug, Default)]
pub(super) struct Proposals {
    unsent: BTreeSet<SlotId>,
    /// Proposals that the metadata may not show, and when to check.
    sent: VecDeque<(Instant, Vec<SlotId>)>,
}

impl Proposals {
    pub(super) fn add(&mut self, slot: SlotId) {
        self.unsent.insert(slot);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsent.is_empty()
    }

    pub(super) fn take(
        &mut self,
        env: &Env<'_>,
        partitions: &Partitions,
        leaders: &BTreeMap<SlotId, Leader>,
    ) -> Vec<(Epoch, Record)> {
        let count = Capacity::TieringProposals.fit(env.io.planted, self.unsent.len());
        let slots: Vec<SlotId> = std::iter::from_fn(|| self.unsent.pop_first())
            .take(count)
            .collect();
        let proposal = |slot: &SlotId| {
            let leader = leaders.get(slot)?;
            Some((
                leader.epoch(),
                leader.proposal(partitions.get(*slot)?)?.into(),
            ))
        };
        let proposals = slots.iter().filter_map(proposal).collect();
        if !slots.is_empty() {
            let check_at = env.io.now.instant.plus_millis(RESEND_MS);
            self.sent.push_back((check_at, slots));
        }
        proposals
    }

    pub(super) fn pop_unconfirmed(&mut self, now: Instant) -> Option<Vec<SlotId>> {
        Some(self.sent.pop_front_if(|(at, _)| *at <= now)?.1)
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.sent.front().map(|it| it.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::{replica_manager::tiering::without_metadata, storage::Owner};

    #[test]
    fn sent_proposal_is_looked_at_again_since_it_may_be_lost() {
        let (mut proposals, slot) = (Proposals::default(), SlotId::of(Owner(64)).unwrap());
        proposals.add(slot);
        without_metadata(|env| proposals.take(env, &Partitions::new(Owner(2)), &BTreeMap::new()));
        assert_eq!(proposals.pop_unconfirmed(Instant::ORIGIN), None);
        let later = Instant::ORIGIN.plus_millis(RESEND_MS);
        assert_eq!(proposals.pop_unconfirmed(later), Some(vec![slot]));
    }
}
