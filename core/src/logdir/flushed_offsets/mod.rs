//! Checkpoints the flushed offset of each log in the file `synced-marks`.
//!
//! Recovery must distinguish a torn tail, which it may truncate, from corruption of fsynced records, which it must not. The
//! recovery point is checkpointed once a minute, too rarely to protect acknowledged records. So after each group commit the new
//! flushed offsets are written to the page cache, and fsynced shortly afterwards. No response waits for either step.
//!
//! | failure | lag of the stored offsets |
//! | --- | --- |
//! | process crash | the write in flight: about one group commit |
//! | power loss | the last [`SYNC_DELAY_MS`], plus the duration of this file's last fsync |
//!
//! A stored offset is never ahead of its log: it is lowered durably before a truncation. If it cannot be written or its line is
//! corrupt, it lags further, and recovery falls back to the recovery point.
//!
//! The file is text: topic id, partition, offset and their CRC-32C. Each line has 64 bytes, so that none spans two sectors and a
//! torn write leaves it either old or new. Invalid lines are ignored.

mod line;
mod rewrite;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use bytes::Bytes;

use self::line::{LINE_BYTES, decode, encode};
pub(crate) use self::rewrite::FlushedOffsetsRewrite;
use super::files::FLUSHED_OFFSETS_FILE;
use crate::{
    deadline::earliest,
    ids::{Offset, TopicIdPartition, Uuid},
    index_set::IndexSet,
    storage::{
        Completion, FULL_DISK_PAUSE_MS, FaultKind, FileId, FileOp, FilePath, Generation, OpId,
        Owner, StorageFault, StorageQueue, SyncTarget, WriteData,
    },
    time::Instant,
};

/// The delay from a write to its fsync, which also covers the writes in between.
const SYNC_DELAY_MS: u64 = 100;

/// With more lines, the next start would reject the file as too large.
const LINES_MAX: usize = 500_000;
/// Up to this many clean lines between two dirty ones are rewritten, which saves a write.
const GAP_LINES_MAX: usize = 64;

/// The flushed offset of each log, and the state of their checkpoint file.
#[derive(Debug)]
pub struct FlushedOffsets {
    owner: Owner,
    path: FilePath,
    file: Handle,
    lines: Vec<Option<(TopicIdPartition, Offset)>>,
    line_indexes: BTreeMap<TopicIdPartition, usize>,
    free: BTreeSet<usize>,
    /// Lines that the file does not have yet.
    dirty: IndexSet,
    /// Writes in flight, each with its first and last line.
    writing: Vec<(OpId, usize, usize)>,
    retry_at: Option<Instant>,
    sync_at: Option<Instant>,
    syncing: Option<OpId>,
    /// The file's directory entry may not be durable.
    is_new: bool,
    /// Offsets that are being lowered, by line.
    lowering: BTreeMap<usize, Lowering>,
    lowered: Vec<TopicIdPartition>,
}

/// The progress of a lowered offset towards durability.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lowering {
    Wanted,
    Writing,
    Written,
    Syncing,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Handle {
    Closed,
    Opening(FileId, OpId),
    Open(FileId),
}

impl FlushedOffsets {
    /// Creates an empty checkpoint.
    #[must_use]
    pub fn new(owner: Owner, root: &FilePath) -> Self {
        Self {
            owner,
            path: root.join(FLUSHED_OFFSETS_FILE),
            file: Handle::Closed,
            lines: Vec::new(),
            line_indexes: BTreeMap::new(),
            free: BTreeSet::new(),
            dirty: IndexSet::default(),
            writing: Vec::new(),
            retry_at: None,
            sync_at: None,
            syncing: None,
            is_new: true,
            lowering: BTreeMap::new(),
            lowered: Vec::new(),
        }
    }

    /// Loads the content of the file at startup.
    pub fn load(&mut self, content: &[u8]) {
        for chunk in content.chunks(LINE_BYTES).take(LINES_MAX) {
            let at = self.lines.len();
            self.lines.push(None);
            let Some((log, offset)) = decode(chunk) else {
                self.free.insert(at);
                continue;
            };
            if let Some(first) = self.line_indexes.get(&log) {
                // The broker never writes two lines for one log. The lower offset is the safe choice.
                if let Some((_, known)) = &mut self.lines[*first] {
                    *known = offset.min(*known);
                }
                self.free.insert(at);
                continue;
            }
            self.lines[at] = Some((log, offset));
            self.line_indexes.insert(log, at);
        }
    }

    /// Returns a log's flushed offset, or 0 if it is unknown.
    #[must_use]
    pub fn get(&self, topic_id: Uuid, partition: i32) -> Offset {
        self.line_indexes
            .get(&TopicIdPartition::new(topic_id, partition))
            .and_then(|at| self.lines[*at])
            .map_or(0, |(_, offset)| offset)
    }

    /// Removes the entries of deleted topics.
    pub fn retain(&mut self, is_there: impl Fn(Uuid) -> bool) {
        let topics: BTreeSet<Uuid> = self
            .line_indexes
            .keys()
            .map(|TopicIdPartition { topic_id, .. }| *topic_id)
            .collect();
        for topic_id in topics.into_iter().filter(|topic_id| !is_there(*topic_id)) {
            self.forget(topic_id);
        }
    }

    /// Removes the entries of one topic; their lines are reused.
    pub fn forget(&mut self, topic_id: Uuid) {
        let logs = self.line_indexes.range(TopicIdPartition::all_of(topic_id));
        let logs: Vec<(TopicIdPartition, usize)> = logs.map(|(log, at)| (*log, *at)).collect();
        let mut forgotten = BTreeSet::new();
        for (log, at) in logs {
            self.line_indexes.remove(&log);
            self.lines[at] = None;
            self.free.insert(at);
            self.lowering.remove(&at);
            forgotten.insert(at);
        }
        self.dirty.retain(|at| !forgotten.contains(&at));
    }

    /// Notes that every record of a log below `synced` is durable.
    pub fn advance(&mut self, topic_id: Uuid, partition: i32, synced: Offset) {
        let log = TopicIdPartition::new(topic_id, partition);
        let Some(at) = (synced > 0).then(|| self.line_index(log)).flatten() else {
            return;
        };
        if self.lines[at].is_some_and(|(_, stored)| synced <= stored) {
            return;
        }
        // Until the lower offset is durable, a crash may restore the old one and the truncated records.
        if self.lowering.contains_key(&at) {
            return;
        }
        self.lines[at] = Some((log, synced));
        self.dirty.insert(at);
    }

    /// Lowers a flushed offset to `end` before a truncation; [`Self::take_lowered`] reports when that is durable.
    pub fn lower(&mut self, topic_id: Uuid, partition: i32, end: Offset) {
        let log = TopicIdPartition::new(topic_id, partition);
        let line_index = self.line_indexes.get(&log).copied();
        let line = line_index.and_then(|at| Some((at, self.lines[at]?.1)));
        match line {
            Some((at, flushed_offset)) if flushed_offset > end => {
                self.lines[at] = Some((log, end));
                self.dirty.insert(at);
                self.lowering.insert(at, Lowering::Wanted);
                self.lowered.retain(|known| *known != log);
            }
            Some((at, _)) if self.lowering.contains_key(&at) => {}
            // The file never had a higher offset.
            Some(_) | None => self.lowered.push(log),
        }
    }

    pub(crate) const fn has_lowered(&self) -> bool {
        !self.lowered.is_empty()
    }

    /// Takes the logs whose lowered offsets are durable.
    pub(crate) fn take_lowered(&mut self) -> Vec<TopicIdPartition> {
        std::mem::take(&mut self.lowered).into_iter().collect()
    }

    fn step_lowering(
        &mut self,
        lines: RangeInclusive<usize>,
        from: Lowering,
        to: Lowering,
    ) -> bool {
        let steps = self.lowering.range_mut(lines);
        let mut any = false;
        for (_, step) in steps.filter(|(_, step)| **step == from) {
            *step = to;
            any = true;
        }
        any
    }

    fn lowering_synced(&mut self) {
        let Self {
            lowering,
            lowered,
            lines,
            ..
        } = self;
        lowering.retain(|at, step| {
            let is_done = *step == Lowering::Syncing;
            if is_done {
                lowered.extend(lines[*at].map(|(log, _)| log));
            }
            !is_done
        });
    }

    fn line_index(&mut self, log: TopicIdPartition) -> Option<usize> {
        if let Some(at) = self.line_indexes.get(&log) {
            return Some(*at);
        }
        let at = match self.free.pop_first() {
            Some(at) => at,
            None if self.lines.len() < LINES_MAX => {
                self.lines.push(None);
                self.lines.len() - 1
            }
            None => return None,
        };
        self.line_indexes.insert(log, at);
        Some(at)
    }

    /// Writes the changed lines. While a write is in flight, changes accumulate for the next.
    pub fn write(&mut self, storage: &mut StorageQueue) {
        if self.dirty.is_empty() || !self.writing.is_empty() || self.retry_at.is_some() {
            return;
        }
        let file = match self.file {
            Handle::Open(file) => file,
            Handle::Opening(..) => return,
            Handle::Closed => return self.open(storage),
        };
        for (first, last) in runs(&self.dirty.take()) {
            self.step_lowering(first..=last, Lowering::Wanted, Lowering::Writing);
            let content = Vec::from_iter(self.lines[first..=last].iter().map(encode));
            let write = FileOp::Write {
                file,
                at: u64::try_from(first * LINE_BYTES).unwrap_or(u64::MAX),
                data: WriteData::from_body(Bytes::from(content.into_flattened())),
            };
            self.writing
                .push((storage.submit(self.owner, write), first, last));
        }
    }

    fn open(&mut self, storage: &mut StorageQueue) {
        let file = storage.new_file();
        let open = FileOp::Open {
            file,
            path: self.path.clone(),
            create: true,
        };
        self.file = Handle::Opening(file, storage.submit(self.owner, open));
    }

    /// Returns whether this checkpoint submitted the operation.
    #[must_use]
    pub(crate) fn awaits(&self, id: OpId) -> bool {
        self.syncing == Some(id)
            || matches!(self.file, Handle::Opening(_, op) if op == id)
            || self.writing.iter().any(|(op, ..)| *op == id)
    }

    /// Handles a completion.
    ///
    /// # Errors
    /// If an fsync or the device failed. The log directory must go offline.
    pub fn on_completion(
        &mut self,
        now: Instant,
        completion: Completion,
    ) -> Result<(), StorageFault> {
        let fault = completion.result.err();
        if self.syncing == Some(completion.id) {
            self.syncing = None;
            if let Some(fault) = fault {
                return Err(fault);
            }
            self.is_new = false;
            self.lowering_synced();
            return Ok(());
        }
        if let Handle::Opening(file, op) = self.file
            && op == completion.id
        {
            self.file = match fault {
                None => Handle::Open(file),
                Some(_) => Handle::Closed,
            };
        } else if let Some(at) = self
            .writing
            .iter()
            .position(|(op, ..)| *op == completion.id)
        {
            let (_, first, last) = self.writing.swap_remove(at);
            if fault.is_some() {
                (first..=last).for_each(|at| self.dirty.insert(at));
                self.step_lowering(first..=last, Lowering::Writing, Lowering::Wanted);
            } else if self.step_lowering(first..=last, Lowering::Writing, Lowering::Written) {
                // A truncation waits for this fsync.
                self.sync_at = Some(now);
            } else if self.sync_at.is_none() {
                self.sync_at = Some(now.plus_millis(SYNC_DELAY_MS));
            }
        }
        match fault {
            Some(fault) if fault.kind == FaultKind::NoSpace => {
                self.retry_at = Some(now.plus_millis(FULL_DISK_PAUSE_MS));
                Ok(())
            }
            Some(fault) => Err(fault),
            None => Ok(()),
        }
    }

    /// Returns when [`Self::on_timeout`] is next due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        let sync_at = self.sync_at.filter(|_| self.syncing.is_none());
        earliest!(sync_at, self.retry_at)
    }

    /// Fsyncs the written offsets if that is due.
    pub fn on_timeout(&mut self, storage: &mut StorageQueue, now: Instant) {
        self.retry_at = self.retry_at.filter(|at| *at > now);
        let is_due = self.sync_at.is_some_and(|at| at <= now) && self.syncing.is_none();
        let (true, Handle::Open(file)) = (is_due, self.file) else {
            return;
        };
        let dirs = if self.is_new {
            vec![self.path.parent()]
        } else {
            Vec::new()
        };
        let target = SyncTarget {
            file,
            generation: Generation::default(),
        };
        let files = vec![target];
        self.sync_at = None;
        self.step_lowering(0..=usize::MAX, Lowering::Written, Lowering::Syncing);
        self.syncing = Some(storage.submit(self.owner, FileOp::Sync { files, dirs }));
    }

    /// Returns the whole content of the file, for a tool that replaces it while the broker is stopped.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.lines.iter().flat_map(encode).collect()
    }

    /// Returns the path of the checkpoint file.
    #[must_use]
    pub const fn path(&self) -> &FilePath {
        &self.path
    }
}

/// Merges nearby lines into inclusive ranges.
fn runs(lines: &[usize]) -> Vec<(usize, usize)> {
    let mut runs: Vec<(usize, usize)> = Vec::new();
    for at in lines {
        match runs.last_mut() {
            Some((_, last)) if at - *last <= GAP_LINES_MAX => *last = *at,
            _ => runs.push((*at, *at)),
        }
    }
    runs
}
