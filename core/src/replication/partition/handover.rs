//! A live leader gives its partition to another ISR member, once they all have the records that it has acknowledged.
//!
//! It resigns by proposing an ISR without itself, when the controller requests that, its disk is full or its log is offline. A
//! stopping broker does not resign each partition: it requests a controlled shutdown once all have caught up.
//!
//! | planned change | `acks=1` | ends |
//! | --- | --- | --- |
//! | requested | rejected, as by a former leader | with the new leader; postponed if the pause runs out |
//! | postponed | served | with a later request, whose pause is twice as long |
//! | stopping | rejected | overdue if the pause runs out |
//! | overdue | waits like `acks=all` | with the shutdown; members that are behind leave the ISR, if one is not |
//!
//! While a resignation is in flight, it may be committed at any moment, so an `acks=1` write that is served waits like `acks=all`.

use super::{Partition, PartitionAction, PartitionState, Role};
use crate::{
    ids::{Epoch, Offset},
    log::LogContext,
    replication::{Acks, Effects, IsrMember, IsrProposal, ProposalId, isr::REJECTION_BACKOFF_MS},
    time::Instant,
};

/// How long a failed append shows that the disk is full.
const FULL_MS: u64 = 5_000;
/// If all disks are full, leadership moves round no faster than this.
const REPEAT_MS: u64 = 30_000;
/// Lets the new leader append first. The old one would otherwise join the ISR at once, and hold the next write back.
const FOLLOW_DELAY_MS: u64 = 3_000;
/// How long `acks=1` writes are rejected at most, in the first attempt at a planned change.
const PAUSE_MS: u64 = 1_000;
/// The same in later attempts. A follower that always needs longer than one pause must be able to take over too.
const PAUSE_MS_MAX: u64 = 8_000;

#[derive(Debug, Default)]
pub(super) struct Handover {
    /// The partition epoch and time of the last request for an offline log. Its backoff spans leader epochs.
    offline: Option<(i32, Instant)>,
    disk: Disk,
    planned: Planned,
    /// Records below this offset may have been acknowledged before they were replicated.
    acknowledged_end: Offset,
}

#[derive(Clone, Copy, Debug, Default)]
enum Planned {
    #[default]
    None,
    Requested {
        until: Instant,
        pause_ms: u64,
    },
    /// Clients get their turn, so requests are ignored for a while.
    Postponed {
        until: Instant,
        pause_ms: u64,
    },
    Stopping {
        until: Instant,
    },
    Overdue,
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
    /// An earlier leader may have acknowledged any record below `log_end`. A request holds for one epoch, a shutdown for all.
    pub(super) const fn on_elected(&mut self, log_end: Offset) {
        self.acknowledged_end = log_end;
        if !self.is_stopping() {
            self.planned = Planned::None;
        }
    }

    pub(super) fn on_accepted(&mut self, acks: Acks, last_offset: Offset) {
        if acks == Acks::Leader {
            self.acknowledged_end = self.acknowledged_end.max(last_offset.saturating_add(1));
        }
    }

    /// Returns when the pause of `acks=1` writes ends, if there is one.
    pub(super) const fn pause_end(&self) -> Option<Instant> {
        match self.planned {
            Planned::Requested { until, .. } | Planned::Stopping { until } => Some(until),
            Planned::None | Planned::Postponed { .. } | Planned::Overdue => None,
        }
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        if self.pause_end().is_none_or(|until| now < until) {
            return;
        }
        self.planned = match self.planned {
            Planned::Requested { pause_ms, .. } => Planned::Postponed {
                until: now.plus_millis(2 * pause_ms),
                pause_ms,
            },
            Planned::Stopping { .. } => Planned::Overdue,
            Planned::None | Planned::Postponed { .. } | Planned::Overdue => {
                unreachable!("there is a pause")
            }
        };
    }

    fn on_requested(&mut self, now: Instant) {
        let pause_ms = match self.planned {
            Planned::None => PAUSE_MS,
            Planned::Postponed { until, pause_ms } if until <= now => {
                (2 * pause_ms).min(PAUSE_MS_MAX)
            }
            Planned::Requested { .. }
            | Planned::Postponed { .. }
            | Planned::Stopping { .. }
            | Planned::Overdue => return,
        };
        let until = now.plus_millis(pause_ms);
        self.planned = Planned::Requested { until, pause_ms };
    }

    const fn is_stopping(&self) -> bool {
        matches!(self.planned, Planned::Stopping { .. } | Planned::Overdue)
    }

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
    /// Begins the handover that the controller requests. It repeats the request, so one that comes too early is dropped.
    pub(crate) fn hand_over(
        &mut self,
        log: &mut LogContext<'_>,
        epoch: Epoch,
        effects: &mut Effects,
    ) {
        if self.leader_epoch() == Some(epoch) {
            self.handover.on_requested(log.now.instant);
            self.settle(log, effects);
        }
    }

    /// From now on, this replica acknowledges no record that its followers lack, in any epoch.
    pub(in crate::replication) fn begin_stopping(&mut self, now: Instant) {
        let until = now.plus_millis(PAUSE_MS);
        self.handover.planned = Planned::Stopping { until };
    }

    /// Returns whether the election of another ISR member could lose a record that this leader has acknowledged.
    pub(in crate::replication) fn has_unreplicated_acks(&self) -> bool {
        let end = self.acknowledged_end();
        let Some(leadership) = self.leadership() else {
            // Between two epochs of its own, it does not know how far the followers are.
            let leads = self.assignment.leader == Some(self.assignment.local);
            return leads && self.state == PartitionState::Open && end > self.high_watermark;
        };
        end > self.high_watermark && !leadership.is_replicated(end)
    }

    pub(super) fn rejects_leader_acks(&self) -> bool {
        self.handover.pause_end().is_some() && self.assignment.replicas.len() > 1
    }

    /// Returns whether another replica may become the leader without a further step of this one.
    pub(super) fn may_be_replaced(&self) -> bool {
        let local = self.assignment.local;
        self.handover.is_stopping() && self.assignment.replicas.len() > 1
            || self.leadership().is_some_and(|it| it.is_resigning(local))
    }

    /// Returns the offset that a follower must reach to join the ISR.
    pub(super) fn join_offset(&self) -> Offset {
        if self.handover.is_stopping() {
            self.high_watermark.max(self.acknowledged_end())
        } else {
            self.high_watermark
        }
    }

    /// A failed append takes the log end back.
    fn acknowledged_end(&self) -> Offset {
        self.handover.acknowledged_end.min(self.log.end())
    }

    pub(super) fn advance_handover(&mut self, now: Instant, effects: &mut Effects) {
        self.resign_if_full(now, effects);
        match self.handover.planned {
            Planned::Requested { .. } => self.resign_on_request(now, effects),
            Planned::Overdue if self.has_unreplicated_acks() => {
                let end = self.acknowledged_end();
                if let Role::Leading(leadership, _) = &mut self.role {
                    let proposal = leadership.maybe_remove_behind(end, now);
                    self.propose(proposal, effects);
                }
            }
            Planned::None
            | Planned::Postponed { .. }
            | Planned::Stopping { .. }
            | Planned::Overdue => {}
        }
    }

    fn resign_on_request(&mut self, now: Instant, effects: &mut Effects) {
        let end = self.acknowledged_end();
        if let Role::Leading(leadership, _) = &mut self.role
            && let Some(proposal) = leadership.maybe_resign(self.assignment.local, end, now)
        {
            // No event reports an ISR change, because the controller keeps this replica in the ISR.
            effects.actions.push(PartitionAction::ProposeIsr(proposal));
        }
    }

    fn resign_if_full(&mut self, now: Instant, effects: &mut Effects) {
        let (Disk::Full(at) | Disk::Resigning(at)) = self.handover.disk else {
            return;
        };
        if now < at.plus_millis(FULL_MS)
            && !self.is_writing()
            && let Role::Leading(leadership, _) = &mut self.role
            && let Some(proposal) =
                leadership.maybe_resign(self.assignment.local, self.log.end(), now)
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
    fn pause_that_runs_out_gives_clients_twice_its_time_and_then_doubles() {
        let (mut handover, mut now) = (Handover::default(), Instant::ORIGIN);
        for pause_ms in [1_000, 2_000, 4_000, 8_000, 8_000] {
            handover.on_requested(now);
            handover.on_requested(now.plus_millis(1));
            now = now.plus_millis(pause_ms);
            assert_eq!(handover.pause_end(), Some(now));

            handover.on_timeout(now);
            handover.on_requested(now.plus_millis(2 * pause_ms - 1));
            assert_eq!(handover.pause_end(), None);
            now = now.plus_millis(2 * pause_ms);
        }
    }

    #[test]
    fn replica_that_has_appended_since_its_handover_hands_over_again_at_once() {
        for has_appended in [false, true] {
            let mut handover = Handover {
                disk: Disk::Resigned(Instant::ORIGIN),
                ..Handover::default()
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
