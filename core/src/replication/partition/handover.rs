//! A leader that cannot append requests another leader from the ISR. Its broker still heartbeats, so the controller would not notice.

use super::{Partition, PartitionState, Role};
use crate::{
    replication::{Effects, IsrMember, IsrProposal, ProposalId, isr::REJECTION_BACKOFF_MS},
    time::Instant,
};

/// How long a failed append shows that the disk is full.
const FULL_MS: u64 = 5_000;
/// If all disks are full, leadership moves round no faster than this.
const REPEAT_MS: u64 = 30_000;
/// Lets the new leader append first. The old one would otherwise join the ISR at once, and hold the next write back.
const FOLLOW_DELAY_MS: u64 = 3_000;

#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The partition epoch and time of the last request for an offline log. Its backoff spans leader epochs.
    offline: Option<(i32, Instant)>,
    disk: Disk,
}

#[derive(Clone, Copy, Debug, Default)]
enum Disk {
    #[default]
    HasSpace,
    /// An append of the leader failed at this time.
    Full(Instant),
    /// It has requested another leader.
    Resigning(Instant),
    /// It began to follow at this time, and has appended nothing since.
    Resigned(Instant),
}

impl Handover {
    /// The caller has withdrawn the pending proposal.
    pub(super) const fn on_withdrawn(&mut self) {
        self.offline = None;
    }

    pub(super) fn on_leader_disk_full(&mut self, now: Instant) {
        self.disk = match self.disk {
            Disk::Resigned(at) if now < at.plus_millis(REPEAT_MS) => return,
            Disk::Resigning(_) => Disk::Resigning(now),
            Disk::HasSpace | Disk::Full(_) | Disk::Resigned(_) => Disk::Full(now),
        };
    }

    pub(super) const fn on_written(&mut self) {
        if matches!(self.disk, Disk::Resigned(_)) {
            self.disk = Disk::HasSpace;
        }
    }
}

impl Partition {
    pub(super) fn resign_if_full(&mut self, now: Instant, effects: &mut Effects) {
        let (Disk::Full(at) | Disk::Resigning(at)) = self.handover.disk else {
            return;
        };
        if now < at.plus_millis(FULL_MS)
            && !self.is_writing()
            && let Role::Leading(leadership, _) = &mut self.role
            && let Some(proposal) = leadership.maybe_resign(self.assignment.local, now)
        {
            self.handover.disk = Disk::Resigning(at);
            self.propose(Some(proposal), effects);
        }
    }

    /// Returns when a replica that begins to follow may fetch; `None` for at once.
    pub(super) fn first_fetch_at(&mut self, now: Instant) -> Option<Instant> {
        let (handover, assignment) = (&mut self.handover, &self.assignment);
        match handover.disk {
            Disk::HasSpace | Disk::Resigned(_) => return None,
            Disk::Full(_) => handover.disk = Disk::HasSpace,
            Disk::Resigning(_) => handover.disk = Disk::Resigned(now),
        }
        let is_needed = assignment.isr.contains(&assignment.local)
            || assignment.isr.len() < self.settings.min_insync_replicas;
        (matches!(handover.disk, Disk::Resigned(_)) && !is_needed)
            .then(|| now.plus_millis(FOLLOW_DELAY_MS))
    }

    /// Sends one request per partition epoch, with a backoff because a rejection may bump that epoch.
    pub(super) fn resign_if_offline(&mut self, now: Instant, effects: &mut Effects) {
        if self.handover_deadline().is_none_or(|due| due > now) {
            return;
        }
        let assignment = &self.assignment;
        let partition_epoch = assignment.partition_epoch;
        let others = assignment.isr.iter().filter(|id| **id != assignment.local);
        let others = others.map(|id| IsrMember {
            node: *id,
            broker_epoch: -1,
        });
        let proposal = IsrProposal {
            id: ProposalId {
                leader_epoch: assignment.epoch,
                // Above the number of every proposal that this broker made as leader.
                number: u64::MAX - u64::from(partition_epoch.unsigned_abs()),
            },
            partition_epoch,
            isr: others.collect(),
        };
        self.handover.offline = Some((partition_epoch, now));
        self.propose(Some(proposal), effects);
    }

    /// Returns when [`Partition::resign_if_offline`] is due; `None` if this replica can lead or no other can.
    pub(super) fn handover_deadline(&self) -> Option<Instant> {
        let assignment = &self.assignment;
        let is_offline = matches!(self.state, PartitionState::Offline(_));
        let is_last = assignment.isr.iter().all(|id| *id == assignment.local);
        if !is_offline || assignment.leader != Some(assignment.local) || is_last {
            return None;
        }
        match self.handover.offline {
            None => Some(Instant::ORIGIN),
            Some((partition_epoch, _)) if partition_epoch == assignment.partition_epoch => None,
            Some((_, requested_at)) => Some(requested_at.plus_millis(REJECTION_BACKOFF_MS)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_that_has_appended_since_its_handover_hands_over_again_at_once() {
        for has_appended in [false, true] {
            let mut handover = Handover {
                offline: None,
                disk: Disk::Resigned(Instant::ORIGIN),
            };
            if has_appended {
                handover.on_written();
            }
            handover.on_leader_disk_full(Instant::ORIGIN);
            assert_eq!(matches!(handover.disk, Disk::Full(_)), has_appended);
        }
    }

    #[test]
    fn only_a_replica_that_handed_over_waits_before_it_follows() {
        let now = Instant::ORIGIN;
        for (disk, waits) in [(Disk::Full(now), false), (Disk::Resigning(now), true)] {
            crate::replication::tests::Follower::new(0).act(|partition, _, _| {
                partition.handover.disk = disk;
                partition.assignment.isr = [2, 3].map(crate::ids::NodeId).into();
                assert_eq!(partition.first_fetch_at(now).is_some(), waits);
            });
        }
    }
}
