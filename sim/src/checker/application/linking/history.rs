//! The history of a link's partitions and groups.

use seedlog_core::protocol::private::linking::Phase;

use super::{gate::Gate, mirror::Mirror};
use crate::{
    checker::Check,
    linking::{Cutover, INPUT, LinkObservation, OFFSETS_AGE_MS_MAX, PARTITIONS, TABLE},
    time::SimTime,
};

/// A broker's clock may run slow, and a status takes time to gather.
const AGE_SLACK_MS: u64 = 1_000;

/// A commit at the source. The group may have written anything below the `ends` of that moment.
#[derive(Debug)]
struct Commit {
    offset: i64,
    at: SimTime,
    ends: [i64; PARTITIONS.len()],
    /// The input's log start just before it.
    earlier_start: i64,
}

#[derive(Debug)]
pub(super) struct History {
    mirrors: [Mirror; PARTITIONS.len()],
    commits: Vec<Commit>,
    /// The number of the pipeline's commit in the last read here, and the highest in any.
    last_stored: Option<usize>,
    highest_stored: Option<usize>,
    /// The last commit before the promotion.
    promoted: Option<usize>,
    has_failed_over: bool,
    has_early_commit: bool,
    /// The last commit that a green status has promised to be here.
    guarantee: Option<usize>,
    gate: Gate,
    has_offset_expired: bool,
}

impl History {
    pub(super) fn new() -> Self {
        Self {
            mirrors: std::array::from_fn(|index| Mirror::new(index == TABLE)),
            commits: Vec::new(),
            last_stored: None,
            highest_stored: None,
            promoted: None,
            has_failed_over: false,
            has_early_commit: false,
            guarantee: None,
            gate: Gate::default(),
            has_offset_expired: false,
        }
    }

    pub(super) fn see(&mut self, observation: &LinkObservation) -> Check {
        self.gate.see(observation)?;
        match *observation {
            LinkObservation::Source(index, ref event) => self.mirrors[index].see_source(event),
            LinkObservation::Mirror(index, ref event) => self.mirrors[index]
                .see(event)
                .map_err(|it| it.within(name(index)))?,
            LinkObservation::SourceCommit { offset, at } => self.commits.push(Commit {
                offset,
                at,
                ends: self.mirrors.each_ref().map(Mirror::source_end),
                earlier_start: self.mirrors[INPUT].source_start(),
            }),
            LinkObservation::Green { requested, age_ms } => {
                ensure!(
                    age_ms <= OFFSETS_AGE_MS_MAX + AGE_SLACK_MS,
                    "LinkStatus": "a link whose group offsets are older than their limit is not green",
                    "it is green with offsets that are {age_ms} ms old"
                );
                let age_ms = age_ms.min(OFFSETS_AGE_MS_MAX) + AGE_SLACK_MS;
                let is_older = |commit: &Commit| commit.at.plus_millis(age_ms) < requested;
                self.guarantee = self.guarantee.max(self.commits.iter().rposition(is_older));
            }
            // The pipeline's last commit may follow the request.
            LinkObservation::Stopped(Phase::Promoted) if !self.has_failed_over => {
                self.promoted = self.commits.len().checked_sub(1);
            }
            LinkObservation::Requesting(cutover) => {
                self.has_failed_over |= cutover == Cutover::Failover;
                self.promoted = self
                    .commits
                    .len()
                    .checked_sub(1)
                    .filter(|_| !self.has_failed_over);
                self.mirrors
                    .iter_mut()
                    .for_each(|it| it.see_request(!self.has_failed_over));
            }
            LinkObservation::PipelineOffset(found) => self.see_offset(found)?,
            LinkObservation::EarlyCommit { found_own, .. } => {
                let is_first = !std::mem::replace(&mut self.has_early_commit, true);
                ensure!(found_own || is_first, "MovedGroup": "a link never replaces a group's own commit", "the early group's offset is not its own");
            }
            LinkObservation::Malformed(guarantee, ref seen) => {
                ensure!(false, "MirrorRead": guarantee, "{seen}")
            }
            LinkObservation::Waiting(..)
            | LinkObservation::Stopped(_)
            | LinkObservation::Deadline(_)
            | LinkObservation::PipelineStopped
            | LinkObservation::StrayOffset(_)
            | LinkObservation::StrayStopped
            | LinkObservation::Unmatched { .. }
            | LinkObservation::UnmatchedChosen { .. }
            | LinkObservation::EarlyGroupResolved => {}
            LinkObservation::Final => self.check_final()?,
        }
        Ok(())
    }

    fn see_offset(&mut self, found: Option<(i64, usize)>) -> Check {
        self.last_stored = found.map(|(_, number)| number);
        self.highest_stored = self.highest_stored.max(self.last_stored);
        if let Some((offset, number)) = found {
            let committed = self.commits.get(number).map(|it| it.offset);
            let is_clamped =
                self.mirrors[INPUT].has_source_lost_records() && Some(offset) < committed;
            ensure!(
                committed == Some(offset) || is_clamped,
                "SourceOffset": "a mirrored offset was committed at the source",
                "commit {number} has {offset} instead of {committed:?}"
            );
        }
        for (index, mirror) in self.mirrors.iter().enumerate() {
            // Offsets do not wait for a partition that has failed.
            if let Some(commit) = self
                .highest_stored
                .and_then(|it| self.commits.get(it))
                .filter(|_| !mirror.may_fail())
            {
                ensure!(
                    mirror.reach() >= commit.ends[index],
                    "MirroredOffset": "a group's offset arrives after all that it had read and written",
                    "offset {} needs {} up to {}, which has at most {}", commit.offset, name(index), commit.ends[index], mirror.reach()
                );
            }
        }
        Ok(())
    }

    fn check_final(&self) -> Check {
        for (index, mirror) in self.mirrors.iter().enumerate() {
            mirror.check_final().map_err(|it| it.within(name(index)))?;
        }
        self.check_offsets()?;
        self.check_input()
    }

    /// Returns the time of the source's commit that the pipeline must have here, if it has none.
    pub(super) fn missing_commit_at(&self) -> Option<SimTime> {
        let due = self.promoted.max(self.highest_stored).max(self.guarantee);
        Some(
            self.commits
                .get(due.filter(|_| self.last_stored.is_none())?)?
                .at,
        )
    }

    pub(super) const fn see_offset_expiry(&mut self) {
        self.has_offset_expired = true;
    }

    fn check_offsets(&self) -> Check {
        if self.has_offset_expired {
            return Ok(());
        }
        let least = self.promoted.max(self.highest_stored);
        ensure!(
            self.last_stored >= least,
            "MovedGroup": "a mirrored offset never goes back, and after a promotion it is the source's last",
            "the pipeline has commit {:?} instead of {least:?}", self.last_stored
        );
        ensure!(
            self.last_stored >= self.guarantee,
            "LinkStatus": "a green status means that the group offsets are as young as it says, and as their limit",
            "the pipeline has commit {:?} instead of {:?}", self.last_stored, self.guarantee
        );
        Ok(())
    }

    /// The pipeline goes on here from its stored offset, so it needs the input that the source still had while that offset stood.
    fn check_input(&self) -> Check {
        let input = &self.mirrors[INPUT];
        let Some(number) = self
            .last_stored
            .filter(|_| !input.has_source_lost_records())
        else {
            return Ok(());
        };
        let next = self.commits.get(number + 1);
        let start = next.map_or_else(|| input.source_start(), |next| next.earlier_start);
        let needed = self.commits[number].offset.max(start);
        ensure!(
            input.log_start() <= needed,
            "GroupSkips": "after a cutover, a group finds the records that follow its offset",
            "the pipeline goes on at {needed}, but {} starts at {}", name(INPUT), input.log_start()
        );
        Ok(())
    }
}

fn name(index: usize) -> String {
    let (topic, partition) = PARTITIONS[index];
    format!("{topic}-{partition}")
}
