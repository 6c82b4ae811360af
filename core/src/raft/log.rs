//! Wraps a partition log as the metadata log, which fsyncs every append.

use std::{mem, sync::Arc};

use bytes::Bytes;

use crate::{
    batch::Batch,
    capacity::Capacity,
    config::LogConfig,
    event::StartReason,
    ids::{Epoch, Offset, TopicPartition, Uuid},
    log::{
        AppendBatch, AppendError, FetchSlice, FlushSet, Log, LogContext, LogEvent, OpenHint,
        PendingFlush, ReadError, ReadForm, ReadId, ReadOutcome, ReadRequest, Replicas,
    },
    storage::{Completion, FilePath, OpId, Owner, StorageFault},
    time::Instant,
};

use super::{
    config::{RaftConfig, RaftContext},
    flushed_offset::FlushedOffsetFile,
    follow::gather,
    truncate::Truncation,
};

const TOPIC: &str = "__cluster_metadata";

/// One fsync is in flight at a time, and the next covers all writes made meanwhile. They are independent of the fsyncs of data
/// partitions.
#[derive(Debug)]
pub(super) struct MetadataLog {
    owner: Owner,
    log: Log,
    checkpoint: FlushedOffsetFile,
    events: Vec<LogEvent>,
    flush: Option<(OpId, PendingFlush)>,
    /// The next fsync waits until the log is written up to here, so that related entries share it.
    flush_from: Offset,
    truncation: Option<Truncation>,
    replaying: Option<ReadId>,
    next_read: u64,
}

#[derive(Debug)]
pub(super) enum Progress {
    Opened,
    Flushed,
    /// A read for the replay has completed.
    Read(Bytes),
    ReadFailed(ReadError),
    /// A read for a Fetch request has completed.
    Served(ReadId, Result<FetchSlice, ReadError>),
    /// The lower flushed offset is durable, so the log may be truncated.
    Lowered,
    Truncated,
    /// An operation of this wrapper failed.
    Fault(FilePath, StorageFault),
    Other(LogEvent),
}

impl MetadataLog {
    pub(super) fn partition() -> TopicPartition {
        TopicPartition::new(TOPIC, 0)
    }

    pub(super) fn new(
        config: &RaftConfig,
        directory: FilePath,
        owner: Owner,
        (log_start, flushed_offset): (Offset, Offset),
    ) -> Self {
        // Only a snapshot removes records here, never their age or the size of the log.
        let settings = LogConfig {
            segment_bytes: config.segment_bytes,
            segment_ms: config.segment_ms,
            retention_ms: None,
            retention_bytes: None,
            leaves_reserve: false,
            ..LogConfig::default()
        };
        let hint = OpenHint {
            log_start,
            recovery_point: flushed_offset,
            fresh: Some(Uuid::METADATA_TOPIC),
            clean: config.clean,
            ..OpenHint::default()
        };
        let checkpoint = FlushedOffsetFile::new(owner, &directory);
        let mut log = Log::new(
            Self::partition(),
            directory,
            owner,
            Arc::new(settings),
            hint,
        );

        log.keep_unsettled(true);
        Self {
            owner,
            log,
            checkpoint,
            events: Vec::new(),
            flush: None,
            flush_from: 0,
            truncation: None,
            replaying: None,
            next_read: 0,
        }
    }

    pub(super) fn open(&mut self, cx: &mut RaftContext<'_>) {
        self.checkpoint.open(cx.storage);
        self.log.open(&mut context(cx, &mut self.events));
    }

    pub(super) const fn is_open(&self) -> bool {
        self.log.is_open()
    }

    pub(super) const fn is_appendable(&self) -> bool {
        self.log.is_appendable()
    }

    /// Returns the epoch of the last entry, ignoring snapshots.
    pub(super) fn latest_epoch(&self) -> Option<Epoch> {
        self.log.latest_epoch()
    }

    /// Returns the largest known epoch at most `epoch` and where it ends.
    pub(super) fn end_of(&self, epoch: Epoch) -> Option<(Epoch, Offset)> {
        self.log.epoch_end(epoch)
    }

    pub(super) const fn start(&self) -> Offset {
        self.log.start()
    }

    pub(super) const fn end(&self) -> Offset {
        self.log.end()
    }

    pub(super) const fn readable_end(&self) -> Offset {
        self.log.readable_end()
    }

    pub(super) const fn flushed_end(&self) -> Offset {
        self.log.flushed_end()
    }

    pub(super) fn recovery_point(&self) -> Offset {
        self.log.recovery_point()
    }

    pub(super) fn size_bytes(&self) -> u64 {
        self.log.size_bytes()
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.log
            .deadline()
            .into_iter()
            .chain(self.checkpoint.deadline())
            .min()
    }

    pub(super) fn on_timeout(&mut self, cx: &mut RaftContext<'_>) {
        self.checkpoint.on_timeout(cx.storage, cx.now);
        self.log.on_timeout(&mut context(cx, &mut self.events));
    }

    pub(super) fn close(&mut self, cx: &mut RaftContext<'_>) {
        self.log.close(&mut context(cx, &mut self.events));
    }

    /// Appends a batch whose base offset is the log's end.
    pub(super) fn append(
        &mut self,
        cx: &mut RaftContext<'_>,
        batch: &Batch,
        epoch: Epoch,
    ) -> Result<(), AppendError> {
        let batch = AppendBatch {
            head: *batch.head(),
            body: batch.body().clone(),
        };
        let mut cx = context(cx, &mut self.events);
        self.log.retry_epoch_checkpoint(&mut cx);
        self.log.append(&mut cx, batch, epoch).map(|_| ())
    }

    /// Appends a batch with the offsets and epoch that the leader assigned.
    pub(super) fn append_fetched(
        &mut self,
        cx: &mut RaftContext<'_>,
        batch: AppendBatch,
    ) -> Result<(), AppendError> {
        let mut cx = context(cx, &mut self.events);
        self.log.retry_epoch_checkpoint(&mut cx);
        self.log.append_as_is(&mut cx, batch).map(|_| ())
    }

    /// Suspends writes of the flushed offset until [`MetadataLog::release_flushed_offset`].
    pub(super) const fn hold_flushed_offset(&mut self) {
        self.checkpoint.hold();
    }

    pub(super) fn release_flushed_offset(&mut self, cx: &mut RaftContext<'_>) {
        self.checkpoint.release();
        self.advance_flushed_offset(cx);
    }

    /// Starts to lower the flushed offset; [`Progress::Lowered`] follows. Records below `to` may still await their fsync or epoch.
    pub(super) fn lower_flushed_offset(&mut self, cx: &mut RaftContext<'_>, to: Offset) {
        self.checkpoint
            .lower(cx.storage, to.min(self.recovery_point()));
    }

    /// Lowers the flushed offset for a truncation. Call [`Self::truncate`] on [`Progress::Lowered`].
    pub(super) fn begin_truncation(&mut self, cx: &mut RaftContext<'_>, truncation: Truncation) {
        assert!(!self.is_truncating(), "truncations overlap");
        let end = match truncation {
            Truncation::End(end) => end,
            Truncation::All(..) => 0,
        };
        self.truncation = Some(truncation);
        self.lower_flushed_offset(cx, end);
    }

    /// Performs the pending truncation; [`Progress::Truncated`] follows.
    pub(super) fn truncate(&mut self, cx: &mut RaftContext<'_>) {
        let cx = &mut context(cx, &mut self.events);
        match self.truncation {
            Some(Truncation::End(end)) => {
                self.flush_from = self.flush_from.min(end);
                self.log.truncate_to(cx, end);
            }
            Some(Truncation::All(id, _)) => {
                self.flush_from = id.end_offset;
                self.log.truncate_fully_and_start_at(cx, id.end_offset);
            }
            None => unreachable!("no truncation is pending"),
        }
    }

    pub(super) const fn is_truncating(&self) -> bool {
        self.truncation.is_some()
    }

    pub(super) const fn take_truncation(&mut self) -> Option<Truncation> {
        self.truncation.take()
    }

    pub(super) fn dir(&self) -> &FilePath {
        self.log.dir()
    }

    /// Moves the log start to the end of a durable snapshot and removes the segments before it.
    pub(super) fn move_start(&mut self, cx: &mut RaftContext<'_>, start: Offset) {
        self.log.delete_before(
            &mut context(cx, &mut self.events),
            start,
            StartReason::Snapshot,
        );
    }

    /// Starts to read from `offset`; [`Progress::Read`] or [`Progress::ReadFailed`] follows.
    pub(super) fn read(&mut self, cx: &mut RaftContext<'_>, offset: Offset) -> Option<Progress> {
        let max_bytes = Capacity::MetadataReplayBytes.size_u32(cx.planted);
        let (id, outcome) = self.begin_read(cx, offset, max_bytes);
        match outcome {
            ReadOutcome::Ready(slice) => Some(self.on_replay_read(cx, slice)),
            ReadOutcome::Pending => {
                self.replaying = Some(id);
                None
            }
            ReadOutcome::Failed(error) => Some(Progress::ReadFailed(error)),
        }
    }

    fn on_replay_read(&self, cx: &RaftContext<'_>, slice: FetchSlice) -> Progress {
        if slice.next_offset < self.log.end() {
            Capacity::MetadataReplayBytes.mark_if_batches_fill(cx.planted, slice.size);
        }
        Progress::Read(gather(slice.parts))
    }

    /// Reads whole batches from `offset`; [`Progress::Served`] follows a pending read for a peer.
    pub(super) fn begin_read(
        &mut self,
        cx: &mut RaftContext<'_>,
        offset: Offset,
        max_bytes: u32,
    ) -> (ReadId, ReadOutcome) {
        self.next_read += 1;
        let id = ReadId(self.next_read);
        let request = ReadRequest {
            offset,
            max_bytes,
            min_one_batch: true,
            limit: self.log.end(),
            // The log then returns verified bytes, and never a file range.
            form: ReadForm::Bytes,
            id,
        };
        let outcome = self.log.read(&mut context(cx, &mut self.events), request);
        (id, outcome)
    }

    /// Opens a log that exists. Only a node without peers trusts its batches over its leader epoch checkpoint.
    pub(super) fn recover(&mut self, cx: &mut RaftContext<'_>, controllers: usize) {
        self.log.integrity.replicas = Some(Replicas::of(controllers));
        self.open(cx);
    }

    pub(super) fn last_segment(&self) -> FilePath {
        let bases = self
            .log
            .probe()
            .segments
            .into_iter()
            .map(|segment| segment.0);
        let base = bases
            .filter(|base| *base < self.log.end())
            .max()
            .unwrap_or(0);
        self.log.dir().join(&format!("{base:020}.log"))
    }

    /// From here on the metadata is in memory, and a snapshot can stand in for a corrupt batch.
    pub(super) const fn start_serving(&mut self) {
        self.log.integrity.survives_corrupt_reads = true;
    }

    /// Frees the batches below `offset` in the tail.
    pub(super) fn evict_below(&mut self, offset: Offset) {
        self.log.settle_below(offset);
    }

    /// Makes one sync cover everything appended so far that is not synced yet.
    pub(super) const fn flush_together(&mut self) {
        self.flush_from = self.log.end();
    }

    /// Submits a sync of everything written, unless one is under way.
    pub(super) fn flush(&mut self, cx: &mut RaftContext<'_>) {
        // A truncation may have removed the awaited entries.
        let flush_from = self.flush_from.min(self.log.end());
        if self.flush.is_some() || self.log.readable_end() < flush_from {
            return;
        }
        let mut set = FlushSet::default();
        if let Some(pending) = self.log.flush_set(cx.storage, &mut set) {
            self.checkpoint.join(&mut set.files, &mut set.dirs);
            let op = cx.storage.submit(self.owner, set.into_op());
            self.flush = Some((op, pending));
        }
    }

    pub(super) fn on_completion(
        &mut self,
        cx: &mut RaftContext<'_>,
        completion: Completion,
    ) -> Vec<Progress> {
        let mut progress = Vec::new();
        if let Some((op, pending)) = self.flush
            && op == completion.id
        {
            self.flush = None;
            match completion.result {
                Ok(_) => {
                    self.log
                        .flush_done(&mut context(cx, &mut self.events), pending);
                    self.advance_flushed_offset(cx);
                    progress.push(Progress::Flushed);
                }
                Err(fault) => {
                    progress.push(Progress::Fault(self.log.dir().clone(), fault));
                }
            }
        } else if self.checkpoint.awaits(completion.id) {
            match self.checkpoint.on_completion(cx.storage, completion) {
                Ok(true) => progress.push(Progress::Lowered),
                Ok(false) => {}
                Err(fault) => progress.push(Progress::Fault(self.checkpoint.path().clone(), fault)),
            }
        } else {
            self.log
                .on_completion(&mut context(cx, &mut self.events), completion);
        }
        progress.extend(self.take_progress(cx));
        progress
    }

    /// Checkpoints the log's recovery point, which waits for epochs and indexes as well as for records.
    fn advance_flushed_offset(&mut self, cx: &mut RaftContext<'_>) {
        let synced = self.log.recovery_point();
        self.checkpoint.advance(cx.storage, cx.now, synced);
    }

    pub(super) fn take_progress(&mut self, cx: &mut RaftContext<'_>) -> Vec<Progress> {
        let mut progress = Vec::new();
        for event in mem::take(&mut self.events) {
            match event {
                LogEvent::Opened { .. } => progress.push(Progress::Opened),
                LogEvent::ReadDone { id, result } if self.replaying == Some(id) => match result {
                    Ok(slice) => progress.push(self.on_replay_read(cx, slice)),
                    Err(error) => progress.push(Progress::ReadFailed(error)),
                },
                LogEvent::ReadDone { id, result } => progress.push(Progress::Served(id, result)),
                LogEvent::Truncated { .. } => {
                    self.checkpoint.release();
                    progress.push(Progress::Truncated);
                }
                other => {
                    if let LogEvent::EpochRecorded { .. } = other {
                        self.advance_flushed_offset(cx);
                    }
                    progress.push(Progress::Other(other));
                }
            }
        }
        progress
    }
}

fn context<'a>(cx: &'a mut RaftContext<'_>, events: &'a mut Vec<LogEvent>) -> LogContext<'a> {
    LogContext {
        now: cx.now,
        storage: cx.storage,
        events,
        planted: cx.planted,
    }
}
