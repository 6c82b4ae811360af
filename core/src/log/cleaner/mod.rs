//! Log compaction. [`Cleaner`] holds one log's compaction state; this file connects it to the log.
//!
//! A cleaned segment keeps its last batch, emptied if need be. Offset gaps therefore always precede a batch of the same
//! segment: a read always makes progress, and a `.swap` file shows which segments it replaces.

mod checkpoint;
mod filter;
mod offset_map;
mod output;
mod pass;
mod removals;
mod selection;

use std::{collections::VecDeque, ops::Range};

pub(super) use self::{
    checkpoint::CHECKPOINT_FILE,
    output::{Steps, swap_steps},
};
use self::{
    checkpoint::{Checkpoint, Progress},
    filter::Filter,
    offset_map::OffsetMap,
    pass::{Pass, Status},
};
pub(crate) use self::{offset_map::MapBudget, removals::Removals};
use super::{Log, LogContext, job::Job, machine::Pending, segment::Segment, side_files::Io};
use crate::{
    batch::NO_LEADER_EPOCH,
    config,
    ids::Offset,
    storage::{Completion, FileId, FileOp, FilePath, OpId},
    time::Instant,
};

/// How many segments' largest timestamps one check reads.
const TIMESTAMP_READS_MAX: usize = 64;

/// A replaced segment. Fetch responses may still refer to ranges of its file.
#[derive(Debug)]
struct Retired {
    path: FilePath,
    file: Option<FileId>,
}

#[derive(Debug, Default)]
pub(super) struct Cleaner {
    checkpoint: Checkpoint,
    pass: Option<Box<Pass>>,
    retired: VecDeque<(Instant, Vec<Retired>)>,
    /// Every replica is in the ISR. Otherwise tombstones and markers stay, since a lagging replica may hold their records.
    is_fully_replicated: bool,
    /// See [`Removals::swaps`].
    removing_swaps: i32,
}

impl Cleaner {
    pub(super) const fn is_idle(&self) -> bool {
        self.pass.is_none() && self.checkpoint.is_idle()
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.checkpoint.awaits(id) || self.pass.as_ref().is_some_and(|pass| pass.awaits(id))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let pass = self.pass.as_ref().and_then(|pass| pass.deadline());
        pass.into_iter()
            .chain(self.retired.front().map(|(due, _)| *due))
            .min()
    }

    pub(super) fn cancel(&mut self) {
        if let Some(pass) = &mut self.pass {
            pass.cancel();
        }
    }

    /// Drops all work and returns the open files. Recovery deals with the files on disk.
    pub(super) fn abandon(&mut self) -> Vec<FileId> {
        let mut files = self
            .pass
            .take()
            .map_or_else(Vec::new, |pass| pass.abandon());
        files.extend(self.checkpoint.abandon());
        files.extend(
            self.retired
                .drain(..)
                .flat_map(|(_, old)| old)
                .filter_map(|old| old.file),
        );
        files
    }
}

impl Log {
    /// Starts a pass if one is due. `secret` supplies the key of the offset map's hash.
    pub(crate) fn compact(
        &mut self,
        cx: &mut LogContext<'_>,
        config: &config::LogConfig,
        high_watermark: Offset,
        budget: MapBudget,
        secret: impl FnOnce() -> [u8; 16],
    ) {
        if !self.config.compact || !self.is_appendable() || !self.cleaner.is_idle() {
            return;
        }
        let now_ms = cx.now.wall.as_millis();
        if self
            .segments
            .last()
            .is_some_and(|active| selection::is_overdue(active, config, now_ms))
        {
            self.seal(cx, self.segments.len() - 1);
            self.create_segment(cx, self.end);
            self.poll_producers(cx);
        }
        self.release_indexes();
        if config.min_compaction_lag_ms > 0 {
            self.read_dirty_timestamps(cx);
        }
        let stable = self.last_stable_offset(high_watermark);
        if let Some(dirty) = selection::dirty_range(self, config, stable, now_ms) {
            self.allow_gaps(cx);
            let first = self.segment_index(dirty.start).unwrap_or(0);
            let keys_max = usize::try_from(dirty.end - dirty.start).unwrap_or(usize::MAX);
            let map = OffsetMap::new(budget, keys_max, &secret());
            let filter = Filter::new(map, dirty, config.delete_retention_ms);
            self.cleaner.pass = Some(Box::new(Pass::new(self, filter, first)));
            self.poll_cleaner(cx);
        }
    }

    /// Loads the largest timestamps that the next check needs, the way retention does.
    fn read_dirty_timestamps(&mut self, cx: &mut LogContext<'_>) {
        let dirty = self.segment_index(self.first_dirty_offset()).unwrap_or(0)..self.segments.len();
        let mut unknown: Vec<usize> = dirty
            .filter(|at| self.segments[*at].max_timestamp().is_none())
            .collect();
        unknown.truncate(TIMESTAMP_READS_MAX);
        for at in unknown {
            let (id, base) = (self.new_job(), self.segments[at].base);
            match self.max_read(cx, at) {
                Some(read) => self.wait_for(cx, id, Job::Retention(base), read),
                None => return self.rebuild(cx, base),
            }
        }
    }

    pub(crate) fn first_dirty_offset(&self) -> Offset {
        selection::first_dirty(self)
    }

    /// Returns whether a pass is running or writing its checkpoint.
    pub(crate) const fn is_compacting(&self) -> bool {
        !self.cleaner.is_idle()
    }

    /// Returns whether segment files are being renamed. Nothing may open or remove a sealed segment by name meanwhile.
    pub(crate) fn is_swapping(&self) -> bool {
        self.cleaner
            .pass
            .as_ref()
            .is_some_and(|pass| pass.is_swapping())
    }

    pub(crate) const fn set_fully_replicated(&mut self, is_fully_replicated: bool) {
        self.cleaner.is_fully_replicated = is_fully_replicated;
    }

    pub(crate) fn may_have_gaps(&self) -> bool {
        self.config.compact || self.cleaner.checkpoint.exists()
    }

    /// Records on disk that the log may have offset gaps; returns whether that is durable yet.
    pub(crate) fn allow_gaps(&mut self, cx: &mut LogContext<'_>) -> bool {
        self.with_checkpoint(cx, |checkpoint, io| {
            if !checkpoint.exists() && checkpoint.is_idle() {
                checkpoint.save(io, None);
            }
            checkpoint.exists()
        })
    }

    /// Returns a lower bound of the log end after a truncation to `offset`, which may lie in a gap.
    pub(crate) fn end_after_truncation(&self, offset: Offset) -> Offset {
        let at = self
            .segment_index(offset)
            .filter(|_| self.cleaner.checkpoint.exists());
        at.map_or(offset, |at| self.segments[at].base)
    }

    fn with_checkpoint<T>(
        &mut self,
        cx: &mut LogContext<'_>,
        call: impl FnOnce(&mut Checkpoint, &mut Io<'_>) -> T,
    ) -> T {
        let mut checkpoint = std::mem::take(&mut self.cleaner.checkpoint);
        let result = call(&mut checkpoint, &mut self.side_files(cx).2);
        self.cleaner.checkpoint = checkpoint;
        result
    }

    pub(super) fn load_cleaner(&mut self, checkpoint: &[u8]) {
        self.cleaner.checkpoint = Checkpoint::load(checkpoint);
    }

    pub(super) fn truncate_cleaner(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        assert!(!self.is_swapping(), "truncation waits for a swap");
        self.cleaner.cancel();
        if self.cleaner.checkpoint.exists() {
            self.known.clear();
            let progress = self.cleaner.checkpoint.progress();
            let is_outdated = progress
                .is_none_or(|progress| progress.first_dirty > self.end_after_truncation(offset));
            // An empty log keeps the offset that it has just inherited for its first batches.
            let lowers_removal_offset = self.start < self.end && offset < self.removals().end;
            if lowers_removal_offset {
                self.cleaner.checkpoint.limit_removal_offset(offset);
            }
            if is_outdated || lowers_removal_offset {
                self.with_checkpoint(cx, |checkpoint, io| checkpoint.save(io, None));
            }
        }
    }

    pub(super) fn on_cleaner_completion(
        &mut self,
        cx: &mut LogContext<'_>,
        completion: Completion,
    ) {
        let result = match self.cleaner.pass.take_if(|pass| pass.awaits(completion.id)) {
            Some(mut pass) => {
                let result = pass.on_completion(self, cx, completion);
                self.cleaner.pass = Some(pass);
                result
            }
            None => self.with_checkpoint(cx, |checkpoint, io| {
                checkpoint.on_completion(io, completion)
            }),
        };
        match result {
            Ok(()) => {
                self.poll_cleaner(cx);
                self.poll_close(cx);
            }
            Err(failure) => self.on_failure(cx, failure),
        }
    }

    pub(super) const fn has_cleaner_pass(&self) -> bool {
        self.cleaner.pass.is_some()
    }

    pub(super) fn poll_cleaner(&mut self, cx: &mut LogContext<'_>) {
        if self
            .cleaner
            .retired
            .front()
            .is_some_and(|(due, _)| *due <= cx.now.instant)
            && let Some((_, retired)) = self.cleaner.retired.pop_front()
        {
            for Retired { path, file } in retired {
                self.submit(cx.storage, FileOp::Remove { path }, Pending::Ignored);
                if let Some(file) = file {
                    self.close_file(cx, file);
                }
            }
        }
        let Some(mut pass) = self.cleaner.pass.take() else {
            return;
        };
        match pass.advance(self, cx) {
            Ok(Status::Running) => self.cleaner.pass = Some(pass),
            Ok(Status::Cancelled) => self.after_pass(cx),
            Ok(Status::Complete) => {
                let first_dirty = pass.filter().end();
                let epoch = self
                    .epochs
                    .epoch_for(first_dirty - 1)
                    .unwrap_or(NO_LEADER_EPOCH);
                let progress = Progress {
                    first_dirty,
                    epoch,
                    horizon: pass.filter().horizon(),
                };
                self.with_checkpoint(cx, |checkpoint, io| checkpoint.save(io, Some(progress)));
                self.forget_aborted_below(cx, first_dirty);
                self.after_pass(cx);
            }
            Err(failure) => {
                self.cleaner.pass = Some(pass);
                self.on_failure(cx, failure);
            }
        }
    }

    fn after_pass(&mut self, cx: &mut LogContext<'_>) {
        if self.is_appendable() && !self.closing {
            self.delete_below_start(cx);
        }
        self.poll_close(cx);
    }

    fn is_opening_below(&self, end: Offset) -> bool {
        self.pending
            .values()
            .any(|pending| matches!(pending, Pending::Opened { segment, .. } if *segment < end))
    }

    /// Puts `new` in the place of a group of segments, in memory, and returns them.
    fn replace_segments(
        &mut self,
        cx: &mut LogContext<'_>,
        group: Range<usize>,
        new: Segment,
    ) -> Vec<Segment> {
        let offsets = new.base..self.segments[group.end].base;
        let old: Vec<Segment> = self.segments.splice(group, [new]).collect();
        self.tail.drop_before(offsets.end);
        self.kept.settle(offsets.end);
        self.known
            .retain(|(_, segment, _)| !offsets.contains(segment));
        self.restart_jobs(cx, &offsets);
        self.skip_scrub(&offsets);
        for file in old
            .iter()
            .flat_map(|old| [old.offset_index.id, old.time_index.id])
            .flatten()
        {
            self.close_file(cx, file);
        }
        old
    }

    fn on_swapped(&mut self, cx: &mut LogContext<'_>, retired: Vec<Retired>) {
        let due = cx.now.instant.plus_millis(self.config.file_delete_delay_ms);
        self.cleaner.retired.push_back((due, retired));
        self.poll_producers(cx);
    }
}
