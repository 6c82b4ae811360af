//! Moves one member towards its target without ever giving a partition two owners.

use std::collections::BTreeMap;

use super::{ConsumerGroup, roster::Member};
use crate::{
    coordinator::group::{
        Id,
        records::{CurrentAssignment, Key, MemberState, Partitions},
        responses::Rejection,
        step::Step,
        timers::Timer,
    },
    ids::TopicIdPartition,
    planted::Planted,
};

impl ConsumerGroup {
    /// Returns whether the member's assigned partitions changed.
    pub(super) fn reconcile(
        &mut self,
        step: &mut Step<'_>,
        id: &Id,
        owned: Option<&Partitions>,
        resubscribed: bool,
    ) -> Result<bool, Rejection> {
        let member = &self.roster.members[id];
        if self.is_reconciled(member) && !resubscribed {
            return Ok(false);
        }
        let next = self.next_assignment(step, member, owned);
        if next == member.current {
            return Ok(false);
        }
        let record = step.record(Key::CurrentAssignment(id), &next)?;
        step.append([record]);
        let timer = Timer::Rebalance(id.clone());
        if next.state == MemberState::Unrevoked {
            step.set_timer(timer, member.metadata.rebalance_timeout_ms);
        } else {
            step.cancel_timer(timer);
        }
        let changed = next.assigned != member.current.assigned;
        self.roster.update(id, |member| member.current = next);
        Ok(changed)
    }

    fn next_assignment(
        &self,
        step: &Step<'_>,
        member: &Member,
        owned: Option<&Partitions>,
    ) -> CurrentAssignment {
        // A member that reports nothing has revoked nothing.
        let keeps_all = !step.planted.has(Planted::SILENCE_MEANS_REVOKED);
        let still_owns = |partitions: &BTreeMap<TopicIdPartition, i32>| {
            partitions
                .keys()
                .any(|partition| owned.map_or(keeps_all, |owned| owned.contains(partition)))
        };
        let current = &member.current;
        // The target may predate the member's subscription.
        let subscribed = self.subscribed_ids(step.image, member);
        let mut next = current.clone();
        if still_owns(&current.revoking) {
            next.revoking.extend(
                next.assigned
                    .extract_if(.., |key, _| !subscribed.contains(&key.topic_id)),
            );
            return next;
        }
        let wanted = |partition: &TopicIdPartition| {
            subscribed.contains(&partition.topic_id) && member.target.contains(partition)
        };
        next.previous_epoch = current.epoch;
        // What the member has revoked stays its own until its epoch advances: only that fences its late commits.
        let unwanted = next
            .assigned
            .extract_if(.., |partition, _| !wanted(partition));
        next.revoking.extend(unwanted);
        if still_owns(&next.revoking) {
            next.state = MemberState::Unrevoked;
            return next;
        }
        next.revoking.clear();
        next.epoch = self.target.epoch;
        next.state = MemberState::Stable;
        for partition in member.target.iter().filter(|partition| wanted(partition)) {
            if self.is_owned_by_another(member, partition)
                && !step.planted.has(Planted::ASSIGN_BEFORE_REVOKE)
            {
                next.state = MemberState::Unreleased;
            } else {
                next.assigned.entry(*partition).or_insert(next.epoch);
            }
        }
        next
    }

    pub(super) fn is_owned_by_another(
        &self,
        member: &Member,
        partition: &TopicIdPartition,
    ) -> bool {
        self.roster.owned.get(partition) > 0
            && !member.current.assigned.contains_key(partition)
            && !member.current.revoking.contains_key(partition)
    }
}
