//! Log compaction. [`Cleaner`] holds one log's compaction state; this file connects it to the log.
//!
//! A cleaned segment keeps its last batch, emptied if need be. Offset gaps therefore always precede a batch of the same
//! segment: a read always makes progress, and a `.swap` file shows which segments it replaces.

mod checkpoint;
mod filter;
mod offset_map;
mod output;
mod pace;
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
pub(crate) use self::{offset_map::PassBudget, removals::Removals};
use super::{Log, LogContext, env::Pending, read::Next, segment::Segment, side_files::Failure};
use crate::{
    batch::NO_LEADER_EPOCH,
    capacity::Capacity,
    config::LogConfig,
    deadline::earliest,
    ids::Offset,
    storage::{Completion, FileId, FileOp, FilePath, OpId},
    time::Instant,
};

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
    pub(super) fn load(&mut self, checkpoint: &[u8]) {
        self.checkpoint = Checkpoint::load(checkpoint);
    }

    pub(super) const fn has_pass(&self) -> bool {
        self.pass.is_some()
    }

    const fn count_removing_swap(&mut self) {
        self.removing_swaps = self.removing_swaps.wrapping_add(1);
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.pass.is_none() && self.checkpoint.is_idle()
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.checkpoint.awaits(id) || self.pass.as_ref().is_some_and(|pass| pass.awaits(id))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let pass = self.pass.as_ref().and_then(|pass| pass.deadline());
        earliest!(pass, self.retired.front().map(|(due, _)| *due))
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
        config: &LogConfig,
        high_watermark: Offset,
        budget: PassBudget,
        secret: impl FnOnce() -> [u8; 16],
    ) {
        if !self.config().cleanup_policy.compact
            || !self.is_appendable()
            || !self.cleaner().is_idle()
        {
            return;
        }
        // A power loss can bring back a deleted segment without its tail, which a pass would take for lost records.
        self.delete_below_start(cx);

        let now_ms = budget.expiry_time.as_millis();
        let mut w = self.writer(cx);
        if w.segments
            .last()
            .is_some_and(|active| selection::is_overdue(active, config, now_ms))
        {
            w.segments.roll(&mut w.env, w.producers, w.durability.end());
            self.poll_producers(cx);
        }
        let w = self.writer(cx);
        w.segments.release_indexes(w.durability);
        if config.min_compaction_lag_ms > 0 {
            self.read_dirty_timestamps(cx, now_ms.saturating_sub(config.min_compaction_lag_ms));
        }
        let stable = self.last_stable_offset(high_watermark);
        if let Some(dirty) = selection::dirty_range(self, config, stable, now_ms) {
            self.allow_gaps(cx);
            let first = self.segments().floor(dirty.start).unwrap_or(0);
            let keys_max = usize::try_from(dirty.end - dirty.start).unwrap_or(usize::MAX);
            let map = OffsetMap::new(budget, keys_max, &secret());
            let filter = Filter::new(map, dirty, config.delete_retention_ms, budget.expiry_time);
            self.cleaner_mut().pass = Some(Box::new(Pass::new(
                self,
                filter,
                first,
                budget.io_bytes_per_second,
            )));
            self.poll_cleaner(cx);
        }
    }

    /// Loads the largest timestamps that the next check needs, the way retention does. If a time index makes its segment old
    /// enough, that is no newer than `lag_start_ms`, the batches must confirm it.
    fn read_dirty_timestamps(&mut self, cx: &mut LogContext<'_>, lag_start_ms: i64) {
        let segments = self.segments();
        let first = segments.floor(self.first_dirty_offset()).unwrap_or(0);
        let mut unknown: Vec<(usize, Offset)> = (first..segments.len())
            .filter(|at| segments[*at].max_timestamp().is_none())
            .map(|at| (at, segments[at].base))
            .take(Capacity::CleanerTimestampReads.size(cx.planted) + 1)
            .collect();
        unknown.truncate(Capacity::CleanerTimestampReads.fit(cx.planted, unknown.len()));
        let doubted = segments[first..]
            .iter()
            .find(|it| {
                it.has_unverified_future(cx.now.wall.as_millis())
                    || it.unverified_max().is_some_and(|max| max <= lag_start_ms)
            })
            .map(|it| it.base);
        self.run_reader(cx, |reader, src| {
            for (at, base) in unknown {
                if !reader.load_max_timestamp(src, at) {
                    return reader.rebuild_index(src, base);
                }
            }
            doubted.map_or(Next::Nothing, |base| reader.scan_timestamps(src, base))
        });
    }

    pub(crate) fn first_dirty_offset(&self) -> Offset {
        selection::first_dirty(self)
    }

    /// Returns whether a pass is running or writing its checkpoint.
    pub(crate) const fn is_compacting(&self) -> bool {
        !self.cleaner().is_idle()
    }

    /// Returns whether segment files are being renamed. Nothing may open or remove a sealed segment by name meanwhile.
    pub(crate) fn is_swapping(&self) -> bool {
        self.cleaner()
            .pass
            .as_ref()
            .is_some_and(|pass| pass.is_swapping())
    }

    pub(crate) const fn set_fully_replicated(&mut self, is_fully_replicated: bool) {
        self.cleaner_mut().is_fully_replicated = is_fully_replicated;
    }

    pub(crate) fn may_have_gaps(&self) -> bool {
        self.config().cleanup_policy.compact || self.cleaner().checkpoint.exists()
    }

    /// Records on disk that the log may have offset gaps; returns whether that is durable yet.
    pub(crate) fn allow_gaps(&mut self, cx: &mut LogContext<'_>) -> bool {
        let checkpoint = &self.cleaner().checkpoint;
        if !checkpoint.exists() && checkpoint.is_idle() {
            self.save_cleaner_checkpoint(cx, None);
        }
        self.cleaner().checkpoint.exists()
    }

    /// Returns a lower bound of the log end after a truncation to `offset`, which may lie in a gap or inside a batch.
    pub(crate) fn end_after_truncation(&self, offset: Offset, may_split_batch: bool) -> Offset {
        let at = self
            .segments()
            .floor(offset)
            .filter(|_| may_split_batch || self.cleaner().checkpoint.exists());
        at.map_or(offset, |at| self.segments()[at].base)
    }

    fn save_cleaner_checkpoint(&mut self, cx: &mut LogContext<'_>, progress: Option<Progress>) {
        let mut side = self.side_files(cx);
        side.cleaner.checkpoint.save(&mut side.io, progress);
    }

    pub(super) fn truncate_cleaner(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        assert!(!self.is_swapping(), "truncation waits for a swap");
        self.cleaner_mut().cancel();
        if self.cleaner().checkpoint.exists() {
            self.source(cx).0.clear_resume_points();
            let progress = self.cleaner().checkpoint.progress();
            let is_outdated = progress.is_none_or(|progress| {
                progress.first_dirty > self.end_after_truncation(offset, false)
            });
            // An empty log keeps the offset that it has just inherited for its first batches.
            let lowers_removal_offset = self.start() < self.end() && offset < self.removals().end;
            if lowers_removal_offset {
                self.cleaner_mut().checkpoint.limit_removal_offset(offset);
            }
            if is_outdated || lowers_removal_offset {
                self.save_cleaner_checkpoint(cx, None);
            }
        }
    }

    pub(super) fn on_cleaner_completion(
        &mut self,
        cx: &mut LogContext<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let mut side = self.side_files(cx);
        if let Some(mut pass) = side.cleaner.pass.take_if(|it| it.awaits(completion.id)) {
            let result = pass.on_completion(self, cx, completion);
            self.cleaner_mut().pass = Some(pass);
            result?;
        } else {
            side.cleaner
                .checkpoint
                .on_completion(&mut side.io, completion)?;
        }
        self.poll_cleaner(cx);
        self.poll_close(cx);
        Ok(())
    }

    pub(super) fn poll_cleaner(&mut self, cx: &mut LogContext<'_>) {
        let retired = &mut self.cleaner_mut().retired;
        if let Some((_, retired)) = retired.pop_front_if(|(due, _)| *due <= cx.now.instant) {
            let mut w = self.writer(cx);
            for Retired { path, file } in retired {
                w.env.submit(FileOp::Remove { path }, Pending::Ignored);
                if let Some(file) = file {
                    w.durability.close_file(&mut w.env, file);
                }
            }
        }
        let Some(mut pass) = self.cleaner_mut().pass.take() else {
            return;
        };
        match pass.advance(self, cx) {
            Ok(Status::Running) => self.cleaner_mut().pass = Some(pass),
            Ok(Status::Cancelled) => self.after_pass(cx),
            Ok(Status::Complete) => {
                let first_dirty = pass.filter().end();
                let epoch = self.epochs().epoch_for(first_dirty - 1);
                let progress = Progress {
                    first_dirty,
                    epoch: epoch.unwrap_or(NO_LEADER_EPOCH),
                    horizon: pass.filter().horizon(),
                };
                self.save_cleaner_checkpoint(cx, Some(progress));
                self.remove_aborted_below(cx, first_dirty);
                self.after_pass(cx);
            }
            Err(failure) => {
                self.cleaner_mut().pass = Some(pass);
                self.go_offline(cx, failure);
            }
        }
    }

    fn after_pass(&mut self, cx: &mut LogContext<'_>) {
        if self.is_appendable() && !self.durability().is_closing() {
            self.delete_below_start(cx);
        }
        self.poll_close(cx);
    }

    fn is_opening_below(&self, end: Offset) -> bool {
        self.pending().opens().any(|(segment, _)| segment < end)
    }

    /// Replaces a group of segments in memory, and returns them.
    fn replace_segments(
        &mut self,
        cx: &mut LogContext<'_>,
        group: Range<usize>,
        new: Segment,
    ) -> Vec<Segment> {
        let offsets = new.base..self.segments()[group.end].base;
        let old = self.writer(cx).segments.replace(group, new);
        self.restart_reads(cx, &offsets);
        let mut w = self.writer(cx);
        for file in old
            .iter()
            .flat_map(|old| [old.offset_index.id, old.time_index.id])
            .flatten()
        {
            w.durability.close_file(&mut w.env, file);
        }
        old
    }

    fn on_swapped(&mut self, cx: &mut LogContext<'_>, retired: Vec<Retired>) {
        let due = cx
            .now
            .instant
            .plus_millis(self.config().file_delete_delay_ms);
        self.cleaner_mut().retired.push_back((due, retired));
        self.poll_producers(cx);
    }
}
