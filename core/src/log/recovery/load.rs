//! Loads the listed directory: removes stale files, reads the small files, and adopts the segments unless one is missing.

use super::{
    InterruptedSwap, Outcome, Recovery, Slot, Step,
    plan::{FoundSegment, plan},
};
use crate::{
    event::OfflineReason,
    ids::Offset,
    log::{
        append::Writer,
        cleaner::CHECKPOINT_FILE,
        env::{Env, Pending},
        epochs::EPOCH_FILE,
        partition_metadata,
        segment::{FileKind, Indexes, Segment, parse_name},
        side_files::Failure,
    },
    planted::Planted,
    storage::FileOp,
};

/// A larger checkpoint or metadata file is treated as corrupt.
const SMALL_FILE_MAX: u32 = 4 << 20;

impl Recovery {
    pub(super) fn remove_stale_files(&mut self, env: &mut Env<'_>) {
        self.swap = InterruptedSwap::find(env.dir, &self.reads.listing);
        if self.swap.is_some() {
            self.step = Step::Swap;
            return;
        }
        self.step = Step::Clear;
        // Only a verified log start offset shows which segments a `.deleted` file stands for.
        let is_unverified = env.integrity.is_start_unverified;
        let start = if is_unverified {
            0
        } else {
            self.hint.log_start
        };
        let needs_start =
            env.config.cleanup_policy.compact || self.hint.shared_name && !is_unverified;
        self.plan = plan(&self.reads.listing, start, needs_start);
        // These indexes are the evidence of a lost segment, so they stay until the log is known to be whole.
        self.plan.orphans.retain(|base| *base < self.flushed);
        for name in std::mem::take(&mut self.plan.remove_first) {
            if parse_name(&name).is_some_and(|(base, _)| self.plan.orphans.contains(&base)) {
                continue;
            }
            let path = env.dir.join(&name);
            self.submit(env, FileOp::Remove { path }, Slot::Optional);
        }
    }

    pub(super) fn read_small_files(&mut self, env: &mut Env<'_>) {
        self.step = Step::Load;
        for name in std::mem::take(&mut self.plan.remove_last) {
            let path = env.dir.join(&name);
            env.submit(FileOp::Remove { path }, Pending::Ignored);
        }
        let files = [
            (
                partition_metadata::FILE_NAME,
                self.plan.metadata,
                Slot::Metadata,
            ),
            (EPOCH_FILE, self.plan.epochs, Slot::Epochs),
            (CHECKPOINT_FILE, self.plan.cleaner, Slot::Cleaner),
        ];
        for (name, len, slot) in files {
            let len = len.and_then(|len| u32::try_from(len).ok());
            let Some(len) = len.filter(|len| *len <= SMALL_FILE_MAX) else {
                continue;
            };
            let (file, path, create) = (env.storage.new_file(), env.dir.join(name), false);
            self.submit(env, FileOp::Open { file, path, create }, Slot::Optional);
            self.submit(env, FileOp::Read { file, at: 0, len }, slot);
            if slot == Slot::Metadata {
                self.metadata_file = Some(file);
            } else {
                env.close(file);
            }
        }
    }

    /// Loads the epochs and segments, and chooses the first segment to read.
    pub(super) fn load_segments(&mut self, w: &mut Writer<'_>) -> Outcome {
        self.check_start(w);
        self.check_listing(&mut w.env)?;
        let epochs = self.check.epochs.as_ref().map(|it| it.entries().to_vec());
        w.epochs
            .load(epochs.unwrap_or_default(), self.plan.epochs.is_none());
        if self.plan.segments.is_empty() {
            self.end = self.hint.log_start;
            return Ok(Some(self.done()));
        }
        self.adopt_segments(w)?;
        let start = w.segments.start();
        let starts_late =
            self.hint.shared_name && !self.check.has_checksum && self.check.start() > Some(start);
        if (self.check.epochs.is_none() || starts_late) && self.recovery_point > start {
            self.check.report_wrong_epochs(w);
            self.rebuild_epochs(w);
            return Ok(None);
        }
        // A segment that ends at the recovery point may have been sealed after the checkpoint, and a power loss may have
        // taken its indexes. Its end is read too.
        let from = self
            .recovery_point
            .saturating_sub((!self.hint.clean).into());
        // A segment below the log start may have been deleted without an fsync, and have come back without its tail.
        self.first = w.segments.floor(from.max(w.segments.start())).unwrap_or(0);
        self.at = self.first;
        self.is_recovered = !self.hint.clean || self.at + 1 < w.segments.len();
        self.read_indexes(w);
        Ok(None)
    }

    /// Fails if the names of the files show that a segment is missing.
    fn check_listing(&self, env: &mut Env<'_>) -> Result<(), Failure> {
        let (start, segments, orphans) =
            (self.hint.log_start, &self.plan.segments, &self.plan.orphans);
        let lacks_first =
            (segments.is_empty() && self.flushed > start) || self.lost_first_segment().is_some();
        let first = orphans.iter().rfind(|base| **base <= start);
        // The segment with the log start may be the lost one, while an earlier one still awaits its deletion.
        let needed_after = match segments.iter().rfind(|it| it.base <= start) {
            Some(earlier) if self.flushed > start => earlier.base,
            _ => start,
        };
        let later = orphans.iter().find(|base| {
            self.hint.shared_name
                && **base > needed_after
                && !self.planted.has(Planted::MISSING_SEGMENT_ACCEPTED)
        });
        if let Some(base) = if lacks_first {
            first.or(Some(&start))
        } else {
            later
        } {
            return Err(Failure::Offline(
                env.path(*base, FileKind::Log),
                None,
                OfflineReason::Missing,
            ));
        }
        for base in orphans {
            for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
                let path = env.path(*base, kind);
                env.submit(FileOp::Remove { path }, Pending::Ignored);
            }
        }
        Ok(())
    }

    /// Returns the log start offset if the first segment begins above it.
    ///
    /// A real deletion shows in the log start checkpoint, and in the epoch checkpoint if an operator has removed the former.
    /// Only the log of a partition that the broker found at startup is opened with its checkpointed start.
    pub(super) fn lost_first_segment(&self) -> Option<Offset> {
        let (start, epoch_start) = (self.hint.log_start, self.check.start().unwrap_or(0));
        let is_start_known = self.hint.shared_name && (start > 0 || epoch_start == 0);
        let is_ignored = self.planted.has(Planted::MISSING_SEGMENT_ACCEPTED) && self.flushed > 0;
        let is_lost = self.plan.segments.first()?.base > start.max(epoch_start);
        (is_start_known && is_lost && !is_ignored).then_some(start)
    }

    fn adopt_segments(&self, w: &mut Writer<'_>) -> Result<(), Failure> {
        let listed = &self.plan.segments;
        for (at, found) in listed.iter().enumerate() {
            let path = || w.env.path(found.base, FileKind::Log);
            let size = i32::try_from(found.log)
                .map_err(|_| Failure::Offline(path(), None, OfflineReason::Corrupt))?
                .cast_unsigned();
            if at == 8 && self.planted.has(Planted::FALSE_CORRUPTION) {
                return Err(Failure::Corrupt(path(), 0));
            }
            let needed = self.hint.log_start.saturating_add(1)..=self.flushed;
            if size == 0
                && listed
                    .get(at + 1)
                    .is_some_and(|it| needed.contains(&it.base))
            {
                return Err(Failure::Missing(path(), 0));
            }
            w.segments.push(Segment {
                size,
                written: size,
                found_max: None,

                indexes: indexes_of(found),
                ..Segment::new(found.base, w.env.now.wall)
            });
        }
        let first =
            usize::from(self.planted.has(Planted::RECOVERY_SKIPS_SEGMENT) && listed.len() > 3);
        w.segments
            .advance_start(self.hint.log_start.max(listed[first].base));
        Ok(())
    }
}

/// Counts index entries by file length. Their content is checked on use.
fn indexes_of(found: &FoundSegment) -> Indexes {
    let entries = |len: Option<u64>, kind: FileKind| {
        let each = u64::from(kind.entry_bytes());
        u32::try_from(len.filter(|len| len % each == 0)? / each).ok()
    };
    let offsets = entries(found.offset_index, FileKind::OffsetIndex);
    match (offsets, entries(found.time_index, FileKind::TimeIndex)) {
        (Some(offsets), Some(times)) => Indexes::Files { offsets, times },
        _ => Indexes::Broken,
    }
}
