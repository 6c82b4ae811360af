//! One pass over a log: map the dirty keys, then rewrite the segments group by group from the log start.
//!
//! The order matters. A tombstone or marker is removed only after the swaps that removed its records are durable.
//! Segment indexes stay valid during a pass, because deletion waits for it and truncation cancels it.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use bytes::Bytes;

use super::{
    Retired,
    filter::{BatchRetention, Filter},
    output::{Output, Steps},
    pace::{CHUNK_BYTES_MIN, Pace},
    selection,
};
use crate::{
    capacity::Capacity,
    event::Event,
    ids::Offset,
    log::{
        Log, LogContext, LogEvent,
        read::{Cursor, Walk, WalkEnd},
        scan::is_crc_valid,
        segment::FileKind,
        side_files::Failure,
    },
    storage::{
        Completion, FULL_DISK_PAUSE_MS, FaultKind, FileId, FileOp, FilePath, OpId, OpResult,
    },
    time::Instant,
};

/// Long enough to end the event loop's turn, and over by the time that the chunk is processed.
const PAUSE_MIN: Duration = Duration::from_micros(1);
/// A cancellation waits for the end of a pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);
const SWAP_RETRY_MS: u64 = 1;

#[derive(Debug)]
enum Stage {
    Map,
    /// Between two groups.
    NextGroup,
    Copy(Output),
    /// The output is complete and waits for the swap, which needs this removal offset to be durable.
    Finished(Output, Offset),
    /// The log serves the new segment while the files are renamed. This cannot be cancelled.
    Swap(Vec<Retired>),
    Cancelled,
}

#[derive(Debug, Default)]
struct Sizes {
    before: u64,
    after: u64,
}

pub(super) enum Status {
    Running,
    Complete,
    Cancelled,
}

#[derive(Debug)]
pub(super) struct Pass {
    filter: Filter,
    stage: Stage,
    /// Indexes of the segments that the output replaces.
    group: Range<usize>,
    /// Index of the segment being read.
    source: usize,
    cursor: Cursor,
    pace: Pace,
    /// The size of a batch that the last chunk held only in part.
    read_bytes_min: u32,
    chunk: Option<Bytes>,
    steps: Steps,
    in_flight: BTreeMap<OpId, FileOp>,
    /// An fsync of the unfinished output, during which the copy continues.
    overlapped: Option<OpId>,
    paused_until: Option<Instant>,
    io_bytes_per_second: u64,
    is_cancelled: bool,
    /// Of the segments that were replaced so far.
    sizes: Sizes,
}

impl Pass {
    pub(super) fn new(
        log: &Log,
        filter: Filter,
        first_dirty_segment: usize,
        io_bytes_per_second: u64,
    ) -> Self {
        Self {
            io_bytes_per_second,
            filter,
            stage: Stage::Map,
            group: 0..0,
            source: first_dirty_segment,
            cursor: log
                .walker()
                .exact(log.segments()[first_dirty_segment].base, 0),
            pace: Pace::default(),
            read_bytes_min: 0,
            chunk: None,
            steps: Steps::new(),
            in_flight: BTreeMap::new(),
            overlapped: None,
            paused_until: None,
            is_cancelled: false,
            sizes: Sizes::default(),
        }
    }

    pub(super) const fn filter(&self) -> &Filter {
        &self.filter
    }

    pub(super) const fn is_swapping(&self) -> bool {
        matches!(self.stage, Stage::Swap(_))
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.paused_until.filter(|_| !self.is_blocked())
    }

    fn is_blocked(&self) -> bool {
        self.in_flight.len() > usize::from(self.overlapped.is_some())
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.in_flight.contains_key(&id)
    }

    pub(super) const fn cancel(&mut self) {
        self.is_cancelled = true;
    }

    /// Returns the open files that no segment of the log owns.
    pub(super) fn abandon(self) -> Vec<FileId> {
        match self.stage {
            Stage::Copy(output) | Stage::Finished(output, _) => output.files().into(),
            Stage::Swap(retired) => retired.iter().filter_map(|old| old.file).collect(),
            Stage::Cancelled => self
                .steps
                .iter()
                .flatten()
                .filter_map(FileOp::file)
                .collect(),
            Stage::Map | Stage::NextGroup => Vec::new(),
        }
    }

    pub(super) fn on_completion(
        &mut self,
        log: &Log,
        cx: &mut LogContext<'_>,
        completion: Completion,
    ) -> Result<(), Failure> {
        let op = self
            .in_flight
            .remove(&completion.id)
            .expect("the completion was awaited");
        self.overlapped.take_if(|id| *id == completion.id);
        match (completion.result, op) {
            (Ok(OpResult::Data(chunk)), _) => self.chunk = Some(chunk),
            (Ok(_), _) => {}
            (Err(fault), FileOp::Sync { .. }) => {
                return Err(Failure::Sync(log.dir().clone(), fault));
            }
            (Err(fault), FileOp::Remove { .. }) if fault.kind == FaultKind::NotFound => {}
            (Err(fault), op) if self.is_swapping() && fault.kind == FaultKind::NoSpace => {
                self.steps.push_front(vec![op]);
                self.paused_until = Some(cx.now.instant.plus_millis(FULL_DISK_PAUSE_MS));
            }
            (Err(fault), _) if self.is_swapping() => {
                return Err(Failure::Fault(log.dir().clone(), fault));
            }
            (Err(fault), _) => self.cancel_with_error(log, cx, fault.to_string()),
        }
        Ok(())
    }

    fn cancel_with_error(&mut self, log: &Log, cx: &mut LogContext<'_>, reason: String) {
        if !std::mem::replace(&mut self.is_cancelled, true) {
            cx.events.push(LogEvent::Notice(Event::CompactionFailed {
                partition: log.partition().clone(),
                reason,
            }));
        }
    }

    /// Runs until the pass must wait for storage or for its deadline.
    pub(super) fn advance(
        &mut self,
        log: &mut Log,
        cx: &mut LogContext<'_>,
    ) -> Result<Status, Failure> {
        // The aborted transactions are incomplete while the producer state reloads.
        self.is_cancelled |=
            !log.config().cleanup_policy.compact || log.producer_state().is_loading();
        while !self.is_blocked() {
            self.paused_until.take_if(|until| *until <= cx.now.instant);
            if self.paused_until.is_some() {
                break;
            }
            if self.is_cancelled && !matches!(self.stage, Stage::Swap(_) | Stage::Cancelled) {
                self.steps.clear();
            }
            let is_sync = self
                .steps
                .front()
                .is_some_and(|step| matches!(step[..], [FileOp::Sync { .. }]));
            if is_sync && self.overlapped.is_some() {
                break;
            }
            if let Some(step) = self.steps.pop_front() {
                for op in step {
                    let id = cx.storage.submit(log.owner(), op.clone());
                    self.in_flight.insert(id, op);
                    if is_sync && matches!(self.stage, Stage::Copy(_)) {
                        self.overlapped = Some(id);
                    }
                }
                continue;
            }
            let is_reading = match self.stage {
                Stage::Map => !self.is_cancelled && !self.has_mapped_all(log),
                Stage::Copy(_) => !self.is_cancelled && self.source < self.group.end,
                _ => false,
            };
            if is_reading {
                self.read(log, cx)?;
            } else if self.overlapped.is_some() {
                break;
            } else if let Some(status) = self.next_stage(log, cx) {
                return Ok(status);
            }
        }
        Ok(Status::Running)
    }

    fn has_mapped_all(&self, log: &Log) -> bool {
        self.cursor.chain.next().unwrap_or_else(|| log.end()) >= self.filter.end()
    }

    /// Returns the status once the pass has ended.
    fn next_stage(&mut self, log: &mut Log, cx: &mut LogContext<'_>) -> Option<Status> {
        self.stage = match std::mem::replace(&mut self.stage, Stage::Cancelled) {
            Stage::Swap(retired) => {
                log.on_swapped(cx, retired);
                Stage::NextGroup
            }
            Stage::Copy(output) | Stage::Finished(output, _) if self.is_cancelled => {
                self.steps = output.discard();
                Stage::Cancelled
            }
            Stage::Cancelled => return Some(Status::Cancelled),
            Stage::Map | Stage::NextGroup if self.is_cancelled => Stage::Cancelled,
            Stage::Map | Stage::NextGroup => {
                self.group = selection::group(log, self.group.end, self.filter.end());
                if self.group.is_empty() {
                    cx.events.push(LogEvent::Notice(Event::LogCompacted {
                        partition: log.partition().clone(),
                        end: self.filter.end(),
                        bytes_before: self.sizes.before,
                        bytes_after: self.sizes.after,
                    }));
                    return Some(Status::Complete);
                }
                self.seek(log, self.group.start);
                let (output, steps) =
                    Output::create(cx, log.dir(), log.segments()[self.source].base);
                self.steps = steps;
                Stage::Copy(output)
            }
            Stage::Copy(mut output) => {
                if output.size().is_none() {
                    self.cancel_with_error(log, cx, "the cleaned segment exceeds 2 GiB".to_owned());
                }
                self.steps = output.finish();
                let removal_offset = self.filter.take_removal_offset();
                if removal_offset > 0 {
                    log.raise_removal_offset(cx, removal_offset);
                }
                Stage::Finished(output, removal_offset)
            }
            Stage::Finished(output, removal_offset) => {
                self.try_swap(log, cx, output, removal_offset)
            }
        };
        None
    }

    fn try_swap(
        &mut self,
        log: &mut Log,
        cx: &mut LogContext<'_>,
        output: Output,
        removal_offset: Offset,
    ) -> Stage {
        let checkpoint = &log.cleaner().checkpoint;
        let is_covered = checkpoint.covers(removal_offset);
        // An index that was rebuilt meanwhile is still being written under its old name.
        self.is_cancelled |= log.segments()[self.group.clone()]
            .iter()
            .any(|old| old.memory().is_some())
            || (!is_covered && checkpoint.is_idle());
        if self.is_cancelled
            || !is_covered
            || log.is_opening_below(log.segments()[self.group.end].base)
        {
            self.paused_until = Some(cx.now.instant.plus_millis(SWAP_RETRY_MS));
            return Stage::Finished(output, removal_offset);
        }
        if removal_offset > 0 {
            log.cleaner_mut().count_removing_swap();
        }
        let new = output.segment(log, self.group.end - 1);
        self.sizes.after += u64::from(new.size);
        let old = log.replace_segments(cx, self.group.clone(), new);
        self.sizes.before += old.iter().map(|old| u64::from(old.size)).sum::<u64>();
        self.group.end = self.group.start + 1;
        self.steps = output.swap(&old);
        Stage::Swap(
            old.iter()
                .map(|old| Retired {
                    path: output.retired_path(old),
                    file: old.log.id,
                })
                .collect(),
        )
    }

    fn failure(&self, log: &Log, kind: fn(FilePath, u64) -> Failure) -> Failure {
        let path = log.segments()[self.source].path(log.dir(), FileKind::Log);
        kind(path, u64::from(self.cursor.at))
    }

    fn seek(&mut self, log: &Log, source: usize) {
        self.source = source;
        self.cursor = log.walker().exact(log.segments()[source].base, 0);
    }

    fn next_read_bytes(&mut self, log: &Log) -> u32 {
        let segments = log.segments();
        let active = segments.len() - 1;
        let first_dirty = segments.floor(log.first_dirty_offset()).unwrap_or(0);
        // Reading and writing a chunk must fit the longest pause.
        let limit = u32::try_from(self.io_bytes_per_second / 2)
            .unwrap_or(u32::MAX)
            .max(CHUNK_BYTES_MIN);
        self.pace
            .next_chunk_bytes(segments[active].size, active - first_dirty, log.planted())
            .min(limit)
            .max(self.read_bytes_min)
    }

    /// Requests the next chunk of the source segment, or processes the one that has arrived.
    fn read(&mut self, log: &mut Log, cx: &mut LogContext<'_>) -> Result<(), Failure> {
        let (base, size) = (
            log.segments()[self.source].base,
            log.segments()[self.source].size,
        );
        let Some(chunk) = self.chunk.take() else {
            let len = self.next_read_bytes(log);
            match log.source(cx).1.data_read(base, &mut self.cursor, len) {
                Some(read) => self.steps.push_back(vec![read]),
                None if log.walker().ends_early(self.source, &self.cursor) => {
                    return Err(self.failure(log, Failure::Missing));
                }
                None => self.seek(log, self.source + 1),
            }
            return Ok(());
        };
        let now_ms = cx.now.wall.as_millis();
        let left_in_group =
            (self.source + 1 == self.group.end).then_some((size - self.cursor.at) as usize);
        let work_max = self.filter.work() + 2 * chunk.len().max(CHUNK_BYTES_MIN as usize);
        let mut is_corrupt = false;
        let walker = log.walker();
        let end = walker.walk(base, &mut self.cursor, &chunk, |facts, at, batch| {
            is_corrupt = !is_crc_valid(batch);
            if is_corrupt {
                return Walk::Stop;
            }
            if let Stage::Copy(output) = &mut self.stage {
                match self.filter.filter_batch(
                    log,
                    now_ms,
                    facts,
                    batch,
                    left_in_group == Some(at + batch.len()),
                ) {
                    BatchRetention::Keep => output.push(log, batch),
                    BatchRetention::Replace(batch) => output.push(log, &batch.to_bytes()),
                    BatchRetention::Remove => {}
                }
            } else {
                self.filter.map_keys(log, facts, batch);
            }
            if self.filter.work() < work_max {
                Walk::On
            } else {
                Walk::StopAfter
            }
        });
        self.read_bytes_min = match end {
            WalkEnd::More(need) => {
                Capacity::CleanerChunkBytes.mark_if_full(cx.planted, chunk.len());
                need
            }
            WalkEnd::Stopped | WalkEnd::EndOfSegment if !is_corrupt => 0,
            WalkEnd::Short => return Err(self.failure(log, Failure::Missing)),
            _ => return Err(self.failure(log, Failure::Corrupt)),
        };
        self.end_chunk(cx, chunk.len());
        Ok(())
    }

    /// Writes what the chunk has added to the output, and pauses for as long as the rate limit requires.
    fn end_chunk(&mut self, cx: &LogContext<'_>, mut bytes: usize) {
        if let Stage::Copy(output) = &mut self.stage {
            bytes += output.buffered();
            self.steps = output.drain(cx.planted);
        }
        let pause =
            Duration::from_micros(bytes as u64 * 1_000_000 / self.io_bytes_per_second.max(1));
        self.paused_until = Some(cx.now.instant + pause.clamp(PAUSE_MIN, PAUSE_MAX));
    }
}
