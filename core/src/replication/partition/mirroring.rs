//! A partition that is or was a mirror: only its link appends, until the cutover.

use super::Partition;
use crate::{
    batch::Batch,
    log::{LogContext, mirroring::MirrorHistory},
    replication::Effects,
};

impl Partition {
    pub(crate) fn set_mirror_history(&mut self, log: &mut LogContext<'_>, history: MirrorHistory) {
        self.log.set_mirror_history(log, history);
    }

    /// Returns whether the current leader epoch precedes a cutover.
    pub(crate) fn is_mirror(&self) -> bool {
        self.log
            .mirror_history()
            .is_some_and(|it| self.assignment.epoch < it.cutover_epoch)
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.is_mirror() || self.log.producers().is_mirrored
    }

    /// Returns whether the link may append now.
    pub(crate) fn is_mirror_appendable(&self) -> bool {
        let min_isr = self.settings.min_insync_replicas;
        self.is_mirror()
            && !self.is_sealed()
            && self.log.is_appendable()
            && self.leadership().is_some_and(|it| it.has_min_isr(min_isr))
    }

    /// Returns whether no replica that could be elected still has mirrored records beyond this leader's.
    pub(crate) fn has_final_end(&self) -> bool {
        let min_isr = self.settings.min_insync_replicas;
        self.leadership()
            .is_some_and(|leadership| leadership.has_min_isr(min_isr) && leadership.is_followed())
    }

    /// Appends batches that continue the log without a gap, in this leader's epoch. Returns whether it took all.
    pub(crate) fn append_mirrored(
        &mut self,
        log: &mut LogContext<'_>,
        batches: Vec<Batch>,
        effects: &mut Effects,
    ) -> bool {
        let (has_gaps, epoch) = (
            batches.iter().any(|it| it.header().count() == 0),
            self.assignment.epoch,
        );
        let is_taken = self.is_mirror_appendable()
            && (!has_gaps || self.log.allow_gaps(log))
            && batches.into_iter().all(|batch| {
                assert_eq!(
                    batch.header().base_offset(),
                    self.log.end(),
                    "a mirrored batch keeps its offset"
                );
                self.log.append(log, batch.into(), epoch).is_ok()
            });
        self.settle(log, effects);
        is_taken
    }

    /// Repeats a new leader's part of the cutover, in case its log took no appends then.
    pub(crate) fn finish_cutover(&mut self, log: &mut LogContext<'_>, effects: &mut Effects) {
        if let Some(epoch) = self.leader_epoch().filter(|_| !self.is_sealed()) {
            self.log.end_source_producers(log, epoch);
            self.settle(log, effects);
        }
    }
}
