//! Reads remote segments back, before their local deletion and in the background audit, and uploads lost ones again.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::Bound,
};

use super::{
    audit::{Audit, Losses},
    leader::Leader,
    upload::{Progress, Upload},
};
use crate::{
    capacity::Capacity,
    controller::{Capability, records::RemoteSegmentV1},
    deletion::{Depth, LocalStep, Proof, Verdict, local_step},
    event::Event,
    ids::{Epoch, Offset},
    log::{FetchSlice, ReadError, ReadId},
    logdir::LogStarts,
    planted::Planted,
    remote::StoreResult,
    replica_manager::Env,
    replication::{Partition, Partitions, SlotId, Tiers},
    time::Instant,
};

/// A local start that retention or the leader has asked for.
#[derive(Clone, Copy, Debug)]
struct Due {
    epoch: Epoch,
    wanted: Offset,
    /// The log start that is being checkpointed.
    proven: Offset,
}

#[derive(Debug)]
enum Step {
    Reading(Proof),
    Uploading(Box<Upload>),
    ReadingAgain(Proof),
}

#[derive(Debug)]
struct Check {
    segment: RemoteSegmentV1,
    step: Step,
    is_audit: bool,
}

#[derive(Debug, Default)]
pub(super) struct Checks {
    due: BTreeMap<SlotId, Due>,
    /// The partitions whose next segment awaits its check, in turn.
    queue: VecDeque<SlotId>,
    /// Those that are queued, or whose check runs or has failed since the last tick.
    busy: BTreeSet<SlotId>,
    failed: Vec<SlotId>,
    /// By partition and base offset.
    running: BTreeMap<(SlotId, Offset), Check>,
    pub(super) audit: Audit,
    pub(super) losses: Losses,
    rewritten: Vec<(SlotId, RemoteSegmentV1)>,
}

impl Checks {
    /// Returns whether the partition needs a review.
    pub(super) fn want(&mut self, slot: SlotId, epoch: Epoch, wanted: Offset) -> bool {
        let before = self.due.get(&slot).filter(|it| it.epoch == epoch);
        let is_new = before.is_none_or(|it| it.wanted < wanted);
        if is_new {
            let proven = before.map_or(0, |it| it.proven);
            self.due.insert(
                slot,
                Due {
                    epoch,
                    wanted,
                    proven,
                },
            );
        }
        is_new
    }

    pub(super) fn forget(&mut self, slot: SlotId) {
        self.due.remove(&slot);
        self.running.retain(|key, _| key.0 != slot);
        self.busy.remove(&slot);
        self.losses.forget(slot);
    }

    pub(super) fn tick(&mut self, partitions: &Partitions, audit_requests: i64) {
        for slot in self.failed.drain(..) {
            self.busy.remove(&slot);
        }
        // A checkpoint may have failed.
        self.due.values_mut().for_each(|due| due.proven = 0);
        self.losses.drop_expired(partitions);
        self.audit
            .tick(audit_requests, self.losses.next_to_recheck());
    }

    pub(super) fn due(&self) -> impl Iterator<Item = SlotId> {
        self.due.keys().copied()
    }

    /// Moves a replica towards the local start that is due.
    pub(super) fn review(
        &mut self,
        env: &Env<'_>,
        (slot, partition): (SlotId, &Partition),
        log_starts: &mut LogStarts<SlotId>,
    ) {
        let Some(due) = self.due.get_mut(&slot) else {
            return;
        };
        let tiers = Tiers::of(partition);
        let is_current = due.epoch == partition.assignment().epoch;
        if !is_current || !tiers.needs_proof() || due.wanted <= partition.log().start() {
            // Tiering has ended, and the leader's local start is the log start.
            if is_current && !tiers.needs_proof() && partition.following().is_some() {
                log_starts.want(slot, due.wanted);
            }
            self.due.remove(&slot);
            return;
        }
        if env.io.planted.has(Planted::STATUS_CODE_IS_PROOF) {
            return log_starts.want(slot, due.wanted);
        }
        if let LocalStep::Delete(start) = due.step(partition) {
            due.proven = start;
            log_starts.want(slot, start);
        }
        if matches!(due.step(partition), LocalStep::Prove(_)) && self.busy.insert(slot) {
            self.queue.push_back(slot);
        }
    }

    /// Starts checks, which needs the right to the store. `leaders` returns the first led partition from a slot on.
    pub(super) fn start(
        &mut self,
        env: &Env<'_>,
        partitions: &Partitions,
        leaders: impl Fn(Bound<SlotId>) -> Option<SlotId>,
    ) {
        let is_planted = env.io.planted.has(Planted::INDEX_IS_PROOF);
        let depth = |depth| if is_planted { Depth::Index } else { depth };
        while !self.queue.is_empty()
            && !Capacity::Checks.is_full(env.io.planted, self.running.len())
            && let Some(slot) = self.queue.pop_front()
        {
            let next = self.due.get(&slot).zip(partitions.get(slot));
            let Some((LocalStep::Prove(segment), partition)) =
                next.map(|(due, it)| (due.step(it), it))
            else {
                self.busy.remove(&slot);
                continue;
            };
            // A follower deletes after its leader, which has verified the content.
            let wanted = partition
                .leadership()
                .map_or(Depth::Length, |_| Depth::Content);
            if !self.begin((slot, partition), segment, depth(wanted), false) {
                self.failed.push(slot);
            }
        }
        while !self.running.values().any(|it| it.is_audit)
            && let Some((slot, segment, is_suspect)) =
                self.audit.next(partitions, &leaders, &self.losses)
        {
            let partition = partitions.get(slot).expect("it has the segment");
            let wanted = if is_suspect {
                Depth::Content
            } else {
                Depth::Length
            };
            self.begin((slot, partition), segment, depth(wanted), true);
        }
    }

    /// Returns false if the segment is being checked already.
    fn begin(
        &mut self,
        (slot, partition): (SlotId, &Partition),
        segment: RemoteSegmentV1,
        depth: Depth,
        is_audit: bool,
    ) -> bool {
        let is_free = !self.running.contains_key(&(slot, segment.base));
        if is_free {
            let step = Step::Reading(Proof::new(&Tiers::of(partition).header(), segment, depth));
            let check = Check {
                segment,
                step,
                is_audit,
            };
            self.running.insert((slot, segment.base), check);
        }
        is_free
    }

    /// Advances the checks. Returns the partitions of those that have ended.
    pub(super) fn advance(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        leaders: &BTreeMap<SlotId, Leader>,
        log_starts: &mut LogStarts<SlotId>,
    ) -> Vec<SlotId> {
        let mut reads: usize = self
            .running
            .values_mut()
            .filter_map(Check::proof)
            .map(|it| it.reads())
            .sum();
        let mut ended = Vec::new();
        for (key @ (slot, _), mut check) in std::mem::take(&mut self.running) {
            let leader = leaders.get(&slot);
            let Some(is_intact) = self.step(env, partitions, (slot, leader), &mut check) else {
                let is_audit = check.is_audit;
                while let Some(proof) = check.proof().filter(|it| it.wants_read())
                    && !Capacity::CheckReads.is_full(env.io.planted, reads)
                    && proof.read(partitions.store(), env.io.planted)
                {
                    reads += 1;
                    self.audit.charge(is_audit.into());
                }
                self.running.insert(key, check);
                continue;
            };
            ended.push(slot);
            if check.is_audit {
                continue;
            }
            let next = self.due.get_mut(&slot).zip(partitions.get(slot));
            match next
                .filter(|(due, it)| is_intact && due.step(it) == LocalStep::Prove(check.segment))
            {
                Some((due, _)) => {
                    due.proven = check.segment.end;
                    log_starts.want(slot, due.proven);
                    self.busy.remove(&slot);
                }
                None => self.failed.push(slot),
            }
        }
        ended
    }

    /// Returns whether the segment is intact, once the check has ended.
    fn step(
        &mut self,
        env: &mut Env<'_>,
        partitions: &mut Partitions,
        (slot, leader): (SlotId, Option<&Leader>),
        check: &mut Check,
    ) -> Option<bool> {
        let segment = check.segment;
        let Some(partition) = partitions
            .get(slot)
            .filter(|it| Tiers::of(it).lists(&segment))
        else {
            return Some(false);
        };
        let (name, header) = (partition.name().clone(), Tiers::of(partition).header());

        // A repair counts only once it has been read back, like the first upload.
        let (proof, was_uploaded) = match &mut check.step {
            Step::Reading(proof) => (proof, false),
            Step::ReadingAgain(proof) => (proof, true),
            Step::Uploading(upload) => {
                match upload.advance(env, partitions, None) {
                    Progress::Running => {}
                    Progress::Failed => return Some(false),
                    Progress::Done(_) => {
                        check.step =
                            Step::ReadingAgain(Proof::new(&header, segment, Depth::Content))
                    }
                }
                return None;
            }
        };

        if env.io.planted.has(Planted::FAILED_READ_RESTARTS_PROOF) {
            proof.give_up_if_paused();
        }
        let object = match proof.verdict()? {
            Verdict::Unknown => return Some(false),
            Verdict::Lost(object) => object,
            Verdict::Intact => {
                self.losses.remove(slot, segment.base);
                if was_uploaded {
                    env.emit(Event::RemoteSegmentRepaired(
                        name,
                        segment.base..segment.end,
                    ));
                }
                return Some(true);
            }
        };

        // The loss is reported even if this replica can repair it, since the repair may fail.
        let is_on_disk = Tiers::of(partition).can_upload_again(&segment);
        // The index of an extension names the present blocks. Committed after a repair with other blocks, it would lose them.
        let must_wait = match leader {
            Some(leader) => leader.has_proposed_extension(Tiers::of(partition), &segment),
            None => proof.index().is_none() && may_be_extended(partition, &segment),
        };
        let from = segment.base.max(partition.log().start());
        let keys = partitions.store().keys().expect("it was read").clone();
        self.losses.add(
            slot,
            name,
            segment,
            (proof.lost_offsets(), keys.object(object), is_on_disk),
        );
        if !is_on_disk || was_uploaded || must_wait {
            return Some(false);
        }

        // Each check uploads at most once, so a store that keeps losing the segment causes no loop.
        debug_assert!(
            from < segment.end,
            "the local log has a part of the segment"
        );
        let may_copy = env.cluster().image().supports(Capability::RepairCopies);
        let mut upload =
            Upload::again(slot, keys, (header, segment), from, proof.index(), may_copy);
        let is_running = matches!(upload.advance(env, partitions, None), Progress::Running);
        check.step = Step::Uploading(Box::new(upload));
        self.rewritten.push((slot, segment));
        (!is_running).then_some(false)
    }

    /// Takes a segment whose objects are being replaced, so that no upload may extend it.
    pub(super) fn poll_rewritten(&mut self) -> Option<(SlotId, RemoteSegmentV1)> {
        self.rewritten.pop()
    }

    fn uploads(&mut self) -> impl Iterator<Item = &mut Upload> {
        self.running
            .values_mut()
            .filter_map(|it| match &mut it.step {
                Step::Uploading(upload) => Some(&mut **upload),
                _ => None,
            })
    }

    pub(super) fn on_result(&mut self, now: Instant, id: u64, result: &StoreResult) {
        for proof in self.running.values_mut().filter_map(Check::proof) {
            proof.on_result(now, id, result);
        }
        self.uploads().for_each(|it| it.on_result(now, id, result));
    }

    pub(super) fn on_read(&mut self, id: ReadId, result: &Result<FetchSlice, ReadError>) {
        self.uploads().for_each(|it| it.on_read(id, result));
    }

    pub(super) fn on_timeout(&mut self, now: Instant) {
        for proof in self.running.values_mut().filter_map(Check::proof) {
            proof.on_timeout(now);
        }
        self.uploads().for_each(|it| it.on_timeout(now));
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let deadlines = self.running.values().filter_map(|it| match &it.step {
            Step::Uploading(upload) => upload.deadline(),
            Step::Reading(proof) | Step::ReadingAgain(proof) => proof.deadline(),
        });
        deadlines.min()
    }
}

/// Returns whether a follower's leader may be adding records to a segment.
fn may_be_extended(partition: &Partition, segment: &RemoteSegmentV1) -> bool {
    let tiers = Tiers::of(partition);
    tiers.uploads()
        && segment.upload_epoch == partition.assignment().epoch
        && segment.end == tiers.manifest().end()
        && segment.end < partition.log().end()
}

impl Due {
    fn step(&self, partition: &Partition) -> LocalStep {
        let local_start = self.proven.max(partition.log().start());
        let manifest = Tiers::of(partition).manifest();
        local_step(
            manifest,
            local_start,
            self.wanted,
            partition.log().planted(),
        )
    }
}

impl Check {
    const fn proof(&mut self) -> Option<&mut Proof> {
        match &mut self.step {
            Step::Reading(proof) | Step::ReadingAgain(proof) => Some(proof),
            Step::Uploading(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        replica_manager::tiering::without_metadata,
        replication::tests::{Follower, segment},
        storage::Owner,
    };

    #[test]
    fn what_was_proven_in_one_leader_epoch_is_proven_again_in_the_next() {
        let (mut checks, slot) = (Checks::default(), SlotId::of(Owner(64)).unwrap());
        assert!(checks.want(slot, Epoch(1), 100));
        checks.due.get_mut(&slot).unwrap().proven = 80;
        assert!(!checks.want(slot, Epoch(1), 50) && checks.want(slot, Epoch(2), 50));
        assert_eq!(
            (checks.due[&slot].wanted, checks.due[&slot].proven),
            (50, 0)
        );
    }

    #[test]
    fn only_the_last_segment_of_the_current_leader_may_be_growing() {
        for (earlier, may_grow) in [(0, true), (1, false)] {
            let mut segment = segment(2, 1);
            segment.upload_epoch.0 -= earlier;
            let follower = Follower::new(4).tiered(Some(segment));
            assert_eq!(may_be_extended(follower.partition(), &segment), may_grow);
        }
    }

    #[test]
    fn local_start_that_an_earlier_leader_asked_for_is_dropped() {
        let follower = Follower::new(4).tiered(Some(segment(2, 1)));
        let (partition, slot) = (follower.partition(), follower.slot().1);
        for (earlier, is_due) in [(0, true), (1, false)] {
            let mut checks = Checks::default();
            checks.want(slot, Epoch(partition.assignment().epoch.0 - earlier), 2);
            without_metadata(|env| {
                checks.review(env, (slot, partition), &mut LogStarts::default())
            });
            assert_eq!(checks.due.contains_key(&slot), is_due);
        }
    }
}
