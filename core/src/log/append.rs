//! The append path, and its rollback after a failed write or reservation.

use super::{
    AppendBatch, AppendError, Appended, Log, LogContext, LogEvent, LogState,
    durability::Durability,
    env::Env,
    epochs::Epochs,
    producers::Producers,
    read::Reader,
    scan::{BatchMetadata, HEADER_BYTES},
    segment::FileKind,
    segments::Segments,
    side_files::Failure,
    tail::{Tail, Unconfirmed, Writing},
};
use crate::{
    batch::{BatchHeader, Marker},
    event::{Event, OfflineReason},
    ids::{Epoch, Offset},
    planted::Planted,
    storage::{FaultKind, FileOp, Head, OpResult, StorageFault, WriteData},
    time::Timestamp,
};

/// The components that change together when records are added or removed, borrowed for one step.
pub(super) struct Writer<'a> {
    pub(super) env: Env<'a>,
    pub(super) segments: &'a mut Segments,
    pub(super) durability: &'a mut Durability,
    pub(super) tail: &'a mut Tail,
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

        let active = self.segments.last().expect("the append was prepared");
        let (file, at) = (active.log.id.expect("it is open"), active.size.into());
        let is_reserved = (self.tail).reserves(active.base, self.durability.written_end());
        let op = match (is_reserved, data.clone()) {
            (true, data) => FileOp::Reserve { file, at, data },
            (false, data) => FileOp::Write { file, at, data },
        };
        let seq = self.env.storage.submit(self.env.owner, op).seq;

        let (span, savepoint) = self.segments.append(&mut self.env, facts);
        let append = Unconfirmed {
            seq,
            span,
            previous_end: end,
            savepoint,
            is_reserved,
            is_done: false,
        };
        self.tail.push(append, &data, self.env.planted);
        self.durability.on_append(span.next);
    }

    /// Completes the operation of the append at index `at`. Returns whether more records are readable.
    fn confirm(&mut self, at: usize) -> bool {
        let readable_end = self.durability.readable_end();
        self.tail.on_done(at);
        while let Some(append) = self.tail.pop_confirmed() {
            let span = append.span;
            self.durability.on_confirmed(span.next);
            if append.is_reserved {
                continue;
            }
            self.segments
                .on_written(span.segment, span.position + span.size);
            // The segment before this one may still lack its last batches.
            if self.durability.written_end() == append.previous_end {
                self.durability.on_written(span.next);
            }
        }

        if !self.tail.uses_journal() {
            // The policy has changed since a reservation, and acknowledgements now wait for the write.
            let (tail, mut io) = self.writing();
            tail.write(&mut io);
            self.evict();
        }
        self.durability.readable_end() > readable_end
    }

    /// Rolls back the append at index `at` and all later ones, and returns it.
    fn roll_back(&mut self, at: usize) -> Unconfirmed {
        let failed = self.tail.roll_back(at);
        let from = failed.previous_end;
        self.durability.roll_back(from);
        self.segments
            .discard_after(&mut self.env, self.durability, failed.span.segment);
        self.reader.truncate_resume_points(from);
        // The current leader's epoch may start at the log end, and stays.
        self.epochs
            .truncate_from_end(&mut self.env, from.saturating_add(1), from);
        self.segments.roll_back(&mut self.env, &failed);
        self.producers.roll_back(from, self.env.planted);
        failed
    }

    /// Reports a full disk, once until an append succeeds again.
    pub(super) fn report_disk_full(&mut self, segment: Offset) {
        if self.durability.on_disk_full() {
            let partition = self.env.partition.clone();
            let file = self.env.path(segment, FileKind::Log);
            self.env.emit(Event::DiskFull { partition, file });
        }
    }

    /// Frees the bytes in the tail that nothing needs any more.
    pub(super) fn evict(&mut self) {
        (self.tail).evict(self.durability.written_end(), self.durability.flushed_end());
    }

    pub(super) fn writing(&mut self) -> (&mut Tail, Writing<'_>) {
        let io = Writing {
            storage: self.env.storage,
            owner: self.env.owner,
            segments: self.segments,
            durability: self.durability,
        };
        (self.tail, io)
    }
}

impl Log {
    /// Appends a validated batch as leader: assigns its offsets and adds it to the tail.
    ///
    /// The batch is readable at [`LogEvent::Readable`], and durable once [`Log::flushed_end`] passes it.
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

    /// Handles the write or the reservation of the unconfirmed append at index `at`.
    pub(super) fn on_append_done(
        &mut self,
        cx: &mut LogContext<'_>,
        at: usize,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        let no_space = StorageFault::new(FaultKind::NoSpace);
        let refusal = self.tail().must_refuse(at).then_some(no_space);
        if let Some(fault) = result.err().or(refusal) {
            return self.fail_appends(cx, at, fault);
        }

        if self.writer(cx).confirm(at) {
            self.poll_producers(cx);
            let end = self.readable_end();
            cx.events.push(LogEvent::Readable { end });
        }
        Ok(())
    }

    /// Rolls back a failed append and all later ones, which would leave a gap. Only a full disk keeps the log online.
    pub(super) fn fail_appends(
        &mut self,
        cx: &mut LogContext<'_>,
        at: usize,
        fault: StorageFault,
    ) -> Result<(), Failure> {
        let failed = self.writer(cx).roll_back(at).span;
        let from = self.end();
        self.poll_producers(cx);
        cx.events.push(LogEvent::AppendFailed { from, fault });

        let mut w = self.writer(cx);
        if fault.kind != FaultKind::NoSpace {
            let (file, at) = (
                w.env.path(failed.segment, FileKind::Log),
                failed.position.into(),
            );
            return Err(Failure::Offline(
                file,
                Some(at),
                OfflineReason::Fault(fault),
            ));
        }
        w.report_disk_full(failed.segment);
        Ok(())
    }
}
