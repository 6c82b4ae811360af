//! Loads the listed directory: removes leftovers, reads the small files, and adopts the segments unless one is missing.

use super::{
    InterruptedSwap, Outcome, Recovery, Slot, Step,
    plan::{FoundSegment, plan},
};
use crate::{
    event::OfflineReason,
    ids::Offset,
    log::{
        append::Writer,
        checkpoint::parse_epochs,
        cleaner::CHECKPOINT_FILE,
        env::{Env, Pending},
        epoch_cache::EpochCache,
        epochs::EPOCH_FILE,
        partition_metadata,
        segment::{FileKind, Indexes, Segment},
        side_files::Failure,
        verified::Verified,
    },
    planted::Planted,
    storage::FileOp,
};

/// A larger checkpoint or metadata file is treated as corrupt.
const SMALL_FILE_MAX: u32 = 4 << 20;

impl Recovery {
    pub(super) fn clear_leftovers(&mut self, env: &mut Env<'_>) {
        self.swap = InterruptedSwap::find(env.dir, &self.reads.listing);
        if self.swap.is_some() {
            self.step = Step::Swap;
            return;
        }
        self.step = Step::Clear;
        self.plan = plan(&self.reads.listing, self.hint.log_start, env.config.compact);
        for name in std::mem::take(&mut self.plan.remove_first) {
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
        let epochs = self
            .reads
            .epochs
            .as_ref()
            .and_then(|text| parse_epochs(text).ok());
        self.checkpointed_epochs = epochs.clone().map(EpochCache::from_entries);
        w.epochs
            .load(epochs.unwrap_or_default(), self.plan.epochs.is_none());
        let is_empty = self.plan.segments.is_empty();
        if (is_empty && self.flushed > self.hint.log_start) || self.lost_first_segment().is_some() {
            let path = w.env.path(self.hint.log_start, FileKind::Log);
            return Err(Failure::Offline(path, None, OfflineReason::Missing));
        }
        if is_empty {
            self.end = self.hint.log_start;
            return Ok(Some(self.done()));
        }
        self.adopt_segments(w)?;
        if self.checkpointed_epochs.is_none() && self.recovery_point > w.segments.start() {
            // Without the checkpoint, every batch must be read to rebuild the epochs.
            (self.step, self.is_recovered) = (Step::Indexes, true);
            self.open_segment(w);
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

    /// Returns the log start offset if the first segment begins above it.
    ///
    /// A real deletion shows in the log start checkpoint, and in the epoch checkpoint if an operator has removed the former.
    /// Only the log of a partition that the broker found at startup is opened with its checkpointed start.
    pub(super) fn lost_first_segment(&self) -> Option<Offset> {
        let text = self.reads.epochs.as_ref();
        let first_epoch = text.and_then(|text| parse_epochs(text).ok()?.first().copied());
        let (start, epoch_start) = (self.hint.log_start, first_epoch.map_or(0, |it| it.1));
        let is_start_known = self.hint.shared_name && (start > 0 || epoch_start == 0);
        let is_ignored = self.planted.has(Planted::B155) && self.flushed > 0;
        let is_lost = self.plan.segments.first()?.base > start.max(epoch_start);
        (is_start_known && is_lost && !is_ignored).then_some(start)
    }

    fn adopt_segments(&self, w: &mut Writer<'_>) -> Result<(), Failure> {
        let listed = &self.plan.segments;
        for (at, found) in listed.iter().enumerate() {
            let path = || w.env.path(found.base, FileKind::Log);
            let size = i32::try_from(found.log)
                .map_err(|_| Failure::Offline(path(), None, OfflineReason::CORRUPT))?
                .cast_unsigned();
            if at == 8 && self.planted.has(Planted::B102) {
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
                verified: Verified::NONE,
                indexes: indexes_of(found),
                ..Segment::new(found.base, w.env.now.wall)
            });
        }
        let first = usize::from(self.planted.has(Planted::B103) && listed.len() > 3);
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
