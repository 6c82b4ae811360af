//! What the source's clients and the operator had done by the time that a promotion completed.

use std::collections::BTreeSet;

use seedlog_core::protocol::private::linking::Phase;

use crate::{
    checker::Check,
    linking::{LinkObservation, STILL_MS},
};

#[derive(Debug, Default)]
pub(super) struct Gate {
    /// The longest wait of any promotion so far.
    wait_ms_max: u64,
    is_pipeline_stopped: bool,
    /// The early group's offset at the source, and the last that it committed here.
    early_at_source: Option<i64>,
    early_here: Option<i64>,
    /// Its offset here when the first promotion that could complete was requested.
    early_at_request: Option<i64>,
    is_early_resolved: bool,
    /// The stray group's offsets that were read here.
    stray_offsets: BTreeSet<i64>,
    is_stray_stopped: bool,
    unmatched: Unmatched,
    has_stopped: bool,
}

/// The group that the link's pattern misses at first.
#[derive(Debug, Default)]
struct Unmatched {
    exists: bool,
    has_member: bool,
    is_selected: bool,
    is_excluded: bool,
}

impl Gate {
    pub(super) fn see(&mut self, observation: &LinkObservation) -> Check {
        match *observation {
            LinkObservation::Deadline(wait_ms) => {
                if self.wait_ms_max < STILL_MS {
                    self.early_at_request = self.early_here;
                }
                self.wait_ms_max = self.wait_ms_max.max(wait_ms);
            }
            LinkObservation::PipelineStopped => self.is_pipeline_stopped = true,
            LinkObservation::EarlyGroupResolved => self.is_early_resolved = true,
            LinkObservation::StrayOffset(offset) => _ = self.stray_offsets.insert(offset),
            LinkObservation::StrayStopped => self.is_stray_stopped = true,
            LinkObservation::Unmatched { has_member } => {
                (self.unmatched.exists, self.unmatched.has_member) = (true, has_member);
            }
            LinkObservation::UnmatchedChosen { is_excluded } => {
                self.unmatched.is_excluded |= is_excluded;
                self.unmatched.is_selected |= !is_excluded;
            }
            LinkObservation::SourceCommit { offset, .. } => self.early_at_source = Some(offset),
            LinkObservation::EarlyCommit { offset, .. } => self.early_here = Some(offset),
            LinkObservation::Stopped(phase) => {
                let is_first = !std::mem::replace(&mut self.has_stopped, true);
                if is_first && phase == Phase::Promoted {
                    self.check()?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check(&self) -> Check {
        ensure!(
            self.wait_ms_max >= STILL_MS,
            "PromotionDeadline": "a promotion ends with its deadline, whatever happens to its command",
            "one completed, although none could wait longer than {} ms", self.wait_ms_max
        );
        ensure!(
            self.is_pipeline_stopped,
            "GroupRepeats": "after a promotion, no group repeats a record",
            "the pipeline still runs at the source, beyond its last commit"
        );
        let Unmatched {
            exists,
            has_member,
            is_selected,
            is_excluded,
        } = self.unmatched;
        ensure!(
            !exists || is_excluded || is_selected && !has_member,
            "GroupLeftBehind": "a promotion leaves only those groups behind that the operator has excluded",
            "a group that the link's pattern missed has no offset here, or still runs: {:?}", self.unmatched
        );
        // Three offsets here show that the link has seen two commits.
        ensure!(
            self.is_stray_stopped || self.stray_offsets.len() < 3,
            "GroupCommits": "no promotion completes beside a consumer that has records left, once the link has seen two of its commits",
            "the stray consumer still runs at the source, and had the offsets {:?} here", self.stray_offsets
        );
        // Its offset here rises by one with each commit, and the last may be unacknowledged. Once it has met the source's, the
        // group has simply moved.
        let differs = self.early_at_source.is_some_and(|source| {
            Some(source) < self.early_at_request
                || self.early_here.is_some_and(|here| here + 1 < source)
        });
        ensure!(
            self.is_early_resolved || self.early_at_request.is_none() || !differs,
            "GroupMoved": "after a promotion, no group skips or repeats a record unless the operator chose its offsets",
            "the early group is at {:?} here, and at {:?} at the source", self.early_here, self.early_at_source
        );
        Ok(())
    }
}
