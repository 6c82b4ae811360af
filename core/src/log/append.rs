//! The append path, and its rollback after a failed write.

use super::{
    AppendBatch, AppendError, Appended, Log, LogContext, LogEvent, LogState,
    durability::Durability,
    env::Env,
    epochs::Epochs,
    journaling::JournalTail,
    producers::Producers,
    read::Reader,
    scan::{BatchMetadata, HEADER_BYTES},
    segments::{BatchWrite, Segments},
    side_files::Failure,
};
use crate::{
    batch::{BatchHeader, Marker},
    event::{Event, OfflineReason},
    ids::Epoch,
    planted::Planted,
    storage::{FaultKind, FilePath, Head, OpResult, StorageFault, WriteData},
    time::Timestamp,
};

/// The components that change together when records are added or removed, borrowed for one step.
pub(super) struct Writer<'a> {
    pub(super) env: Env<'a>,
    pub(super) segments: &'a mut Segments,
    pub(super) durability: &'a mut Durability,
    pub(super) journal_tail: &'a mut JournalTail,
    pub(super) reader: &'a mut Reader,
    pub(super) epochs: &'a mut Epochs,
    pub(super) producers: &'a mut Producers,
}

impl Writer<'_> {
    fn write(&mut self, facts: &BatchMetadata, data: WriteData) {
        let end = self.durability.end();
        self.segments
            .prepare_append(&mut self.env, self.producers, facts, end);
        // Compaction keeps the last batch of each epoch, so a gap belongs to the epoch of the batch after it.
        self.epochs.assign(&mut self.env, facts.epoch, end);
        self.reader.cache_batch(facts, &data, self.env.planted);
        self.journal_tail.push(end..facts.next(), &data);
        let write = self.segments.append(&mut self.env, facts, data);
        self.reader.index_batch(&self.env, facts, &write);
        self.durability.on_append(write, facts);
    }

    /// Returns the failed write and its segment's path.
    fn undo_from(&mut self, write: usize) -> (BatchWrite, FilePath) {
        let failed = self.durability.undo_writes(write);
        let from = self.durability.end();
        self.segments
            .discard_after(&mut self.env, self.durability, failed.segment());
        self.reader.truncate_caches(from);
        self.journal_tail.clear();
        // The current leader's epoch may start at the log end, and stays.
        self.epochs
            .truncate_from_end(&mut self.env, from.saturating_add(1), from);
        let file = self.segments.undo_write(&mut self.env, &failed);
        self.producers.roll_back(from, self.env.planted);
        (failed, file)
    }
}

impl Log {
    /// Appends a validated batch as leader: assigns its offsets and writes it.
    ///
    /// The batch is written at [`LogEvent::Written`], and durable once [`Log::flushed_end`] passes it.
    pub fn append(
        &mut self,
        cx: &mut LogContext<'_>,
        mut batch: AppendBatch,
        epoch: Epoch,
    ) -> Result<Appended, AppendError> {
        self.check_appendable()?;
        if let Some(latest) = self.latest_epoch()
            && epoch < latest
        {
            let given = epoch;
            return Err(AppendError::StaleEpoch { given, latest });
        }
        // The CRC covers neither the base offset nor the leader epoch.
        batch.head[..8].copy_from_slice(&self.end().to_be_bytes());
        batch.head[12..16].copy_from_slice(&epoch.0.to_be_bytes());
        self.append_assigned(cx, batch, true)
    }

    /// Appends a batch that already has its offsets and epoch, as a follower does.
    pub(crate) fn append_as_is(
        &mut self,
        cx: &mut LogContext<'_>,
        batch: AppendBatch,
    ) -> Result<Appended, AppendError> {
        self.check_appendable()?;
        let facts = BatchMetadata::read(&batch.head).ok_or(AppendError::Malformed)?;
        let (expected, found) = (self.end(), facts.base);
        if found < expected || (found > expected && !self.may_have_gaps()) {
            return Err(AppendError::Unordered { expected, found });
        }
        let forgets = cx.planted.has(Planted::PRODUCER_STATE_NOT_REBUILT);
        self.append_assigned(cx, batch, !forgets)
    }

    /// Returns whether the log accepts appends. After a truncation, it waits until the removed files' names are free.
    #[must_use]
    pub const fn is_appendable(&self) -> bool {
        self.is_open() && !self.durability().is_removing() && !self.producer_state().is_loading()
    }

    const fn check_appendable(&self) -> Result<(), AppendError> {
        match self.state() {
            _ if self.is_appendable() => Ok(()),
            LogState::Open | LogState::Closed | LogState::Opening => Err(AppendError::NotOpen),
            LogState::Offline | LogState::Deleted => Err(AppendError::Offline),
        }
    }

    fn append_assigned(
        &mut self,
        cx: &mut LogContext<'_>,
        batch: AppendBatch,
        tracks_producer: bool,
    ) -> Result<Appended, AppendError> {
        let facts = BatchMetadata::read(&batch.head)
            .filter(|facts| usize::try_from(facts.size) == Ok(HEADER_BYTES + batch.body.len()))
            .ok_or(AppendError::Malformed)?;
        let header = BatchHeader::read(&batch.head).ok();
        let marker = header.and_then(|header| Marker::read(header, &batch.body));
        let data = WriteData {
            head: Head::new(&batch.head).ok_or(AppendError::Malformed)?,
            body: batch.body,
            leaves_reserve: self.config().leaves_reserve,
        };
        self.writer(cx).write(&facts, data);
        if tracks_producer && let Some(header) = header {
            let mut side = self.side_files(cx);
            side.producers.on_append(&mut side.io, header, marker);
        }
        Ok(Appended {
            base_offset: facts.base,
            last_offset: facts.last,
            log_append_time: facts
                .log_append_time
                .then(|| Timestamp::from_millis(facts.max_timestamp)),
            log_start: self.start(),
        })
    }

    pub(super) fn on_written(
        &mut self,
        cx: &mut LogContext<'_>,
        write: usize,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        if let Err(fault) = result {
            return self.undo_writes(cx, write, fault);
        }
        let w = self.writer(cx);
        if w.durability.on_written(w.segments, write) {
            self.poll_producers(cx);
            let end = self.written_end();
            cx.events.push(LogEvent::Written { end });
        }
        Ok(())
    }

    /// Rolls back a failed write and all later ones, which would leave a gap. Only a full disk keeps the log online.
    pub(super) fn undo_writes(
        &mut self,
        cx: &mut LogContext<'_>,
        write: usize,
        fault: StorageFault,
    ) -> Result<(), Failure> {
        let (failed, file) = self.writer(cx).undo_from(write);
        let from = self.end();
        self.poll_producers(cx);
        cx.events.push(LogEvent::AppendFailed { from, fault });
        if fault.kind != FaultKind::NoSpace {
            let at = Some(u64::from(failed.position()));
            return Err(Failure::Offline(file, at, OfflineReason::Fault(fault)));
        }
        let mut w = self.writer(cx);
        if w.durability.on_disk_full() {
            let partition = w.env.partition.clone();
            w.env.emit(Event::DiskFull { partition, file });
        }
        Ok(())
    }
}
