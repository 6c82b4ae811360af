//! Opens a log: finds what its directory holds, repairs it, and fsyncs it before it is served.
//!
//! | step | what happens | leads to |
//! | --- | --- | --- |
//! | `CreateDir` | the directory of a new partition is created | `List` |
//! | `List` | the directory is listed | `Swap` or `Clear` |
//! | `Swap` | an interrupted segment swap is completed | `List` |
//! | `Clear` | leftover files are removed | `ClearSync` or `Load` |
//! | `ClearSync` | the directory is fsynced, so that `.deleted` files can be removed | `Load` |
//! | `Load` | the topic id and the epoch and cleaner checkpoints are read | `Metadata` or `Segments`; ends if the topic differs |
//! | `Metadata` | `partition.metadata` is written, unless it is known to be durable | `Segments` |
//! | `Segments` | the listed segments are adopted | `Indexes`, or done if there are none |
//! | `Indexes` | the indexes of the segment with the recovery point are read | `Shorten` or `Scan`, or `Boundaries` if it is cleanly empty |
//! | `Shorten`, `ShortenSync` | before indexes are rebuilt, the offset index is truncated and fsynced | `Scan` |
//! | `Scan` | the batches from the recovery point on are verified | `Truncate`, or `Shorten` for a wrong index or a rescan |
//! | `Truncate` | a torn tail is truncated | `Boundaries` |
//! | `Boundaries` | the ends of the skipped segments and epochs are verified | `Sync`, or `Indexes` to rebuild the epochs |
//! | `Sync` | the recovered batches are fsynced | done |
//!
//! A step ends once all its operations have completed, so a crash leaves a directory that the next recovery understands.
//! Corruption below the checkpointed flushed offset is never truncated: the log goes offline with the file and position.
//! A truncation runs the same machine from `Indexes` on, with an offset to stop at.

mod cross_check;
mod identity;
mod load;
mod plan;
mod scan;
mod stored_index;
mod swap;

use bytes::Bytes;

use self::{cross_check::CrossCheck, plan::Plan, scan::Scan, swap::InterruptedSwap};
use super::{
    LogEvent, OpenHint,
    append::Writer,
    cleaner::CHECKPOINT_FILE,
    env::{Env, Pending},
    epoch_cache::EpochCache,
    epochs::EPOCH_FILE,
    partition_metadata,
    segment::{FileKind, Indexes, Segment},
    segments::Remover,
    side_files::{Failure, offline_reason},
};
use crate::{
    event::Event,
    ids::{Epoch, Offset, Uuid},
    planted::{Planted, PlantedSet},
    storage::{DirEntry, FaultKind, FileId, FileOp, FilePath, OpResult, StorageFault},
};

/// The opening or truncation of a log.
#[derive(Debug, Default)]
pub(super) struct Recovery {
    step: Step,
    outstanding: u32,
    /// Default, and so not clean, for a truncation.
    hint: OpenHint,
    planted: PlantedSet,
    topic_id: Option<Uuid>,
    /// The partition's current leader epoch, if the host knows it.
    leader_epoch: Option<Epoch>,
    /// The offset that a truncation stops at.
    stop_at: Option<Offset>,
    reads: Reads,
    plan: Plan,
    swap: Option<InterruptedSwap>,
    /// The `partition.metadata` that was read, still open.
    metadata_file: Option<FileId>,
    check: CrossCheck,
    /// Records below this offset are durable, with their index entries and epochs.
    recovery_point: Offset,
    /// Records below this offset are durable. At least the recovery point.
    flushed: Offset,
    /// The indexes of the first segment that was read, and of the current one.
    first: usize,
    at: usize,
    scan: Scan,
    /// The offset after the last valid batch.
    end: Offset,
    /// The log is not taken to be as a clean shutdown left it.
    is_recovered: bool,
    is_truncated: bool,
    /// The directory's change count when its fsync was submitted.
    dir_changes: u64,
}

/// The results of the current step's reads.
#[derive(Debug, Default)]
struct Reads {
    listing: Vec<DirEntry>,
    metadata: Option<Bytes>,
    epochs: Option<Bytes>,
    cleaner: Option<Bytes>,
    offset_index: Bytes,
    time_index: Bytes,
    first_header: Bytes,
    chunk: Bytes,
}

impl Reads {
    /// Returns whether the read of an index failed or was short. Its bytes would pass for a valid index with fewer entries.
    fn lacks_entries_of(&self, indexes: &Indexes) -> bool {
        let lacks = |bytes: &Bytes, kind: FileKind, entries: u32| {
            bytes.len() / (kind.entry_bytes() as usize) < entries as usize
        };
        matches!(*indexes, Indexes::Files { offsets, times }
            if lacks(&self.offset_index, FileKind::OffsetIndex, offsets)
                || lacks(&self.time_index, FileKind::TimeIndex, times))
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Step {
    CreateDir,
    #[default]
    List,
    Swap,
    Clear,
    ClearSync,
    Load,
    Metadata,
    Segments,
    Indexes,
    Shorten,
    ShortenSync,
    Scan,
    Truncate,
    Boundaries,
    Sync,
}

/// The purpose of an operation, which decides where its result goes and whether it may fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Slot {
    Required(FileKind),
    /// The file may be missing.
    Optional,
    Listing,
    Metadata,
    MetadataWrite,
    Epochs,
    Cleaner,
    OffsetIndex,
    TimeIndex,
    FirstHeader,
    Chunk,
    Rewrite,
    Sync,
}

/// Why [`Recovery::run`] returned.
pub(super) enum Progress {
    Waiting,
    /// The directory is this topic's. Load the side files from this listing and cleaner checkpoint, then run again.
    Identified(Vec<DirEntry>, Option<Bytes>),
    /// Verify the batches at these offsets, and call [`Recovery::on_boundary_read`] for each.
    Verify(Vec<Offset>),
    /// The directory is another topic's, and was left untouched.
    Foreign {
        is_empty: bool,
    },
    /// Reload the producer state, then call [`Recovery::finish`].
    Done {
        end: Offset,
        is_listing_durable: bool,
    },
}

/// The result of a step; `None` continues with the next.
type Outcome = Result<Option<Progress>, Failure>;

impl Recovery {
    pub(super) fn open(env: &mut Env<'_>, hint: OpenHint) -> Box<Self> {
        let mut recovery = Box::new(Self {
            hint,
            planted: env.planted,
            topic_id: hint.fresh,
            recovery_point: hint.recovery_point,
            flushed: hint.synced.max(hint.recovery_point),
            end: hint.recovery_point,
            ..Self::default()
        });
        if hint.fresh.is_some() {
            recovery.step = Step::CreateDir;
            let dir = env.dir.clone();
            recovery.submit(
                env,
                FileOp::CreateDir { dir },
                Slot::Required(FileKind::Log),
            );
        } else {
            recovery.list(env);
        }
        recovery
    }

    /// Starts a truncation to `offset`. It reads and fsyncs the segments from the one that has the offset `oldest_write`.
    pub(super) fn truncate(
        w: &mut Writer<'_>,
        offset: Offset,
        oldest_write: Option<Offset>,
        topic_id: Option<Uuid>,
        planted: PlantedSet,
    ) -> Box<Self> {
        let flushed = w.durability.synced_end();
        let mut recovery = Box::new(Self {
            planted,
            topic_id,
            stop_at: Some(offset),
            check: CrossCheck::of(Some(EpochCache::clone(w.epochs)), true),
            recovery_point: flushed,
            flushed,
            end: flushed,
            is_recovered: true,
            ..Self::default()
        });
        // Removed before the directory fsync: a segment that reappeared would collide with later ones.
        let remaining = w.segments.partition_point(|it| it.base < offset).max(1);
        for segment in w.segments.split_off(remaining).into_iter().rev() {
            recovery.remove_segment(w, segment);
        }
        // Abandoned writes may have failed, so their batches are verified too.
        let written_to = oldest_write.and_then(|base| w.segments.floor(base));
        recovery.first = written_to.unwrap_or(remaining - 1);
        recovery.at = recovery.first;
        recovery.read_indexes(w);
        recovery
    }

    pub(super) const fn set_leader_epoch(&mut self, epoch: Epoch) {
        self.leader_epoch = Some(epoch);
    }

    /// Stores the result of an operation. [`Self::run`] follows.
    pub(super) fn on_completion(
        &mut self,
        w: &mut Writer<'_>,
        slot: Slot,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        self.outstanding = self
            .outstanding
            .checked_sub(1)
            .expect("the operation was counted");
        let reads = &mut self.reads;
        match (slot, result) {
            (Slot::Listing, Ok(OpResult::Listing(entries))) => reads.listing = entries,
            (Slot::Metadata, Ok(OpResult::Data(bytes))) => reads.metadata = Some(bytes),
            (Slot::Epochs, Ok(OpResult::Data(bytes))) => reads.epochs = Some(bytes),
            (Slot::Cleaner, Ok(OpResult::Data(bytes))) => reads.cleaner = Some(bytes),
            (Slot::OffsetIndex, Ok(OpResult::Data(bytes))) => reads.offset_index = bytes,
            (Slot::TimeIndex, Ok(OpResult::Data(bytes))) => reads.time_index = bytes,
            (Slot::FirstHeader, Ok(OpResult::Data(bytes))) => reads.first_header = bytes,
            (Slot::Chunk, Ok(OpResult::Data(bytes))) => reads.chunk = bytes,
            (_, Ok(_)) => {}
            (Slot::Sync, Err(fault)) => return Err(Failure::Sync(w.env.dir.clone(), fault)),
            (_, Err(fault)) => {
                if let Some(file) = self.failed_file(w, slot, fault) {
                    return Err(Failure::Offline(file, None, offline_reason(fault)));
                }
                // The index file stays closed, and must be truncated when it is opened again.
                if let Slot::Required(kind) = slot {
                    let segment = w.segments.at_mut(self.at);
                    if let Some(file) = segment.handle_mut(kind).id.take() {
                        w.durability.close_file(&mut w.env, file);
                    }
                    let generation = segment.handle_mut(kind).bump();
                    if let Some(index) = segment.memory_mut() {
                        index.on_truncation_submitted(kind, generation);
                    }
                }
            }
        }
        Ok(())
    }

    /// Returns the file to report for a failed operation; `None` if recovery can continue.
    fn failed_file(&self, w: &Writer<'_>, slot: Slot, fault: StorageFault) -> Option<FilePath> {
        let (dir, is_missing) = (w.env.dir, fault.kind == FaultKind::NotFound);
        let segment = w.segments.get(self.at);
        let base = segment.map_or_else(|| w.segments.start(), |segment| segment.base);
        Some(match slot {
            Slot::Listing if is_missing && self.flushed <= self.hint.log_start => return None,
            Slot::Listing | Slot::Sync => dir.clone(),
            Slot::Required(_) if w.segments.is_empty() => dir.clone(),
            // An index that cannot be created on a full disk is written later.
            Slot::Required(FileKind::OffsetIndex | FileKind::TimeIndex)
                if is_missing || fault.kind == FaultKind::NoSpace =>
            {
                return None;
            }
            Slot::Required(kind) => w.env.path(base, kind),
            Slot::Optional | Slot::Metadata | Slot::Epochs | Slot::Cleaner | Slot::FirstHeader
                if is_missing =>
            {
                return None;
            }
            // Even on a full disk, a failed rewrite is fatal: without it, an fsync may not make the batches durable.
            Slot::Optional | Slot::FirstHeader | Slot::Chunk | Slot::Rewrite => {
                w.env.path(base, FileKind::Log)
            }
            Slot::Metadata | Slot::MetadataWrite => dir.join(partition_metadata::FILE_NAME),
            Slot::Epochs => dir.join(EPOCH_FILE),
            Slot::Cleaner => dir.join(CHECKPOINT_FILE),
            // An unreadable index is rebuilt.
            Slot::OffsetIndex | Slot::TimeIndex => return None,
        })
    }

    /// Takes steps until one must wait for storage or for the log.
    pub(super) fn run(&mut self, w: &mut Writer<'_>) -> Result<Progress, Failure> {
        while self.outstanding == 0 {
            if let Some(progress) = self.advance(w)? {
                return Ok(progress);
            }
        }
        Ok(Progress::Waiting)
    }

    fn advance(&mut self, w: &mut Writer<'_>) -> Outcome {
        match self.step {
            Step::CreateDir => {
                w.durability.on_parent_changed();
                self.list(&mut w.env);
            }
            Step::List => self.remove_stale_files(&mut w.env),
            Step::Swap => self.advance_swap(&mut w.env)?,
            Step::Clear if !self.plan.remove_last.is_empty() => {
                self.step = Step::ClearSync;
                let (files, dirs) = (Vec::new(), vec![w.env.dir.clone()]);
                self.submit(&mut w.env, FileOp::Sync { files, dirs }, Slot::Sync);
            }
            Step::Clear | Step::ClearSync => self.read_small_files(&mut w.env),
            Step::Load => return self.identify(w),
            Step::Metadata => return Ok(Some(self.identified())),
            Step::Segments => return self.load_segments(w),
            Step::Indexes => self.on_indexes_read(w),
            Step::Shorten => self.sync_offset_index(w),
            Step::ShortenSync => self.on_shortened(w),
            Step::Scan => self.on_chunk_read(w)?,
            Step::Truncate => self.start_boundary_reads(w),
            Step::Boundaries => return Ok(self.read_boundaries(w)),
            Step::Sync => {
                w.durability
                    .on_recovery_synced(&mut w.env, self.dir_changes);
                return Ok(Some(self.done()));
            }
        }
        Ok(None)
    }

    /// Fsyncs the batches past the recovery point, and any truncation.
    fn sync_recovered(&mut self, w: &mut Writer<'_>) -> Option<Progress> {
        let has_changes = self.end > self.recovery_point || self.is_truncated;
        // A crashed process may have truncated the log to exactly its recovery point. Nothing shows that, and a power loss
        // would put the removed batches back in front of the next segment.
        let is_durable = self.hint.clean && !(self.is_recovered && has_changes);
        if is_durable || self.planted.has(Planted::RECOVERY_WITHOUT_FSYNC) {
            return Some(self.done());
        }
        self.step = Step::Sync;
        self.dir_changes = w.durability.dir_changes();
        // A truncation may end after segments that were never flushed.
        let unflushed = w.segments.floor(self.recovery_point).unwrap_or(0);
        let segments = w.segments.iter().skip(self.first.min(unflushed));
        let logs = segments.filter_map(|segment| segment.log.sync_target());
        let files = logs.chain(w.durability.metadata_sync_target()).collect();
        let mut dirs = vec![w.env.dir.clone()];
        // The first flush of a record covered the parent.
        if self.hint.synced <= w.segments.start() {
            dirs.push(w.env.dir.parent());
        }
        self.submit(&mut w.env, FileOp::Sync { files, dirs }, Slot::Sync);
        None
    }

    /// Hands the recovered state to the components of the log, which is now open.
    pub(super) fn finish(&self, w: &mut Writer<'_>) {
        let (start, end, recovered) = (w.segments.start(), self.end, self.is_recovered);
        w.durability.on_recovered(end);
        if self.step != Step::Sync && (!self.hint.clean || self.hint.fresh.is_some()) {
            // It is unknown which directory entries are durable, so the first flush covers them all.
            w.durability.on_dir_changed();
            if self.stop_at.is_none() {
                w.durability.on_parent_changed();
            }
        }
        let is_current_format = self.check.has_checksum || !w.env.integrity.writes_checksums;
        let checkpointed = self.check.epochs.as_ref().filter(|_| is_current_format);
        // Only the opening of a partition has a leader epoch: a truncation or a Raft vote must not count an epoch without records.
        let kept_max = self.leader_epoch;
        w.epochs
            .finish_recovery(&mut w.env, start..end, checkpointed, kept_max);
        let unflushed = self.flushed.max(start)..end;
        w.epochs.note_dispute(self.check.epochs.as_ref(), unflushed);
        if let Some(last) = w.segments.len().checked_sub(1) {
            for at in self.first..last {
                w.segments.at_mut(at).seal(&mut w.env);
            }
        }
        if self.stop_at.is_some() {
            // The scan cuts a torn batch too, so the log may end below the requested offset.
            w.forget_positions_from(end);
            return w.env.events.push(LogEvent::Truncated { end });
        }
        let (partition, topic_id) = (w.env.partition.clone(), self.topic_id);
        w.env.emit(Event::LogOpened {
            partition,
            start,
            end,
            recovered,
        });
        w.env.events.push(LogEvent::Opened {
            start,
            end,
            recovered,
            topic_id,
        });
    }

    pub(super) const fn topic_id(&self) -> Option<Uuid> {
        self.topic_id
    }

    /// Returns the open file that no segment owns.
    pub(super) const fn open_file(&self) -> Option<FileId> {
        self.metadata_file
    }

    fn done(&self) -> Progress {
        let has_synced = self.step == Step::Sync && self.stop_at.is_none();
        Progress::Done {
            end: self.end,
            is_listing_durable: has_synced || (self.hint.clean && !self.is_recovered),
        }
    }

    fn list(&mut self, env: &mut Env<'_>) {
        self.step = Step::List;
        let dir = env.dir.clone();
        self.submit(env, FileOp::List { dir }, Slot::Listing);
    }

    fn remove_segment(&mut self, w: &mut Writer<'_>, segment: Segment) {
        // One removal for each of its files.
        self.outstanding += 3;
        segment.remove_files(&mut w.env, w.durability, Remover::Recovery);
    }

    fn submit(&mut self, env: &mut Env<'_>, op: FileOp, slot: Slot) {
        self.outstanding += 1;
        env.submit(op, Pending::Recovery(slot));
    }
}
