//! The history of a link's partitions and groups.

use super::mirror::Mirror;
use crate::{
    checker::Check,
    linking::{Cutover, INPUT, LinkObservation, PARTITIONS, TABLE},
};

/// A commit at the source. The group may have written anything below the `ends` of that moment.
#[derive(Debug)]
struct Commit {
    offset: i64,
    ends: [i64; PARTITIONS.len()],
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
        }
    }

    pub(super) fn see(&mut self, observation: &LinkObservation) -> Check {
        match *observation {
            LinkObservation::Source(index, ref event) => self.mirrors[index].see_source(event),
            LinkObservation::Mirror(index, ref event) => self.mirrors[index]
                .see(event)
                .map_err(|it| it.within(name(index)))?,
            LinkObservation::SourceCommit(offset) => self.commits.push(Commit {
                offset,
                ends: self.mirrors.each_ref().map(Mirror::source_end),
            }),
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
            LinkObservation::EarlyCommit { found_own } => {
                let is_first = !std::mem::replace(&mut self.has_early_commit, true);
                ensure!(found_own || is_first, "MovedGroup": "a link never replaces a group's own commit", "the early group's offset is not its own");
            }
            LinkObservation::Malformed(guarantee, ref seen) => {
                ensure!(false, "MirrorRead": guarantee, "{seen}")
            }
            LinkObservation::Waiting(..) => {}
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
                "MirroredOffset": "a mirrored offset was committed at the source",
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
        let least = self.promoted.max(self.highest_stored);
        ensure!(
            self.last_stored >= least,
            "MovedGroup": "a mirrored offset never goes back, and after a promotion it is the source's last",
            "the pipeline has commit {:?} instead of {least:?}", self.last_stored
        );
        Ok(())
    }
}

fn name(index: usize) -> String {
    let (topic, partition) = PARTITIONS[index];
    format!("{topic}-{partition}")
}
