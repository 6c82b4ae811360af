//! The log's entry points for reads. They drive the [`Reader`] and carry out what it returns.

use std::ops::Range;

use bytes::Bytes;

use super::{Finding, Job, Next, Reader, ScrubStep, Source, Walker};
use crate::{
    capacity::Capacity,
    event::OfflineReason,
    ids::Offset,
    log::{
        FetchSlice, Log, LogContext, LogEvent, LogState, LookupOutcome, LookupTarget, ReadError,
        ReadForm, ReadId, ReadOutcome, ReadRequest, side_files::Failure,
    },
    storage::{Completion, FetchReads, OpResult, Part},
};

/// One read of [`Log::recheck`].
const RECHECK_BYTES: u32 = 1 << 20;

impl Log {
    /// Reads whole batches from `request.offset` on, below `request.limit`.
    pub fn read(&mut self, cx: &mut LogContext<'_>, request: ReadRequest) -> ReadOutcome {
        let checked = (self.check_readable())
            .and_then(|()| request.check_range(self.segments(), self.durability()));
        if let Err(error) = checked {
            return ReadOutcome::Failed(error);
        }
        let request = request.limited_to(self.readable_end());
        if let Some(slice) = self.read_in_memory(&request) {
            return ReadOutcome::Ready(slice);
        }

        if (self.segments().last()).is_some_and(|active| active.base <= request.offset) {
            self.tail_mut().on_file_read(cx.now.instant);
        }
        if let Some(slice) = self.plan_in_tail(&request) {
            return ReadOutcome::Ready(slice);
        }
        self.run_reader(cx, |reader, src| {
            src.count(
                &request,
                FetchReads {
                    bytes: 0,
                    searches: 1,
                },
            );
            let id = reader.new_job();
            reader.start_fetch(src, id, request)
        });
        ReadOutcome::Pending
    }

    fn read_in_memory(&self, request: &ReadRequest) -> Option<FetchSlice> {
        let has_no_room = request.max_bytes == 0 && !request.min_one_batch;
        if request.offset >= request.limit || has_no_room {
            return Some(FetchSlice::empty(request.offset));
        }
        match request.form {
            ReadForm::Bytes => self.tail().read(request, u32::MAX),
            ReadForm::Range(options) => self.tail().read(request, options.memory_bytes_max),
        }
    }

    fn plan_in_tail(&self, request: &ReadRequest) -> Option<FetchSlice> {
        let ReadForm::Range(options) = request.form else {
            return None;
        };
        let positions = self.tail().positions();
        let slice = (self.walker()).plan_in_tail(positions, self.owner(), request, options)?;
        (slice.size == 0 || slice.next_offset <= self.written_end()).then_some(slice)
    }

    /// Returns the size and the end of the batches that a read would return; `None` unless they are among the newest.
    pub(crate) fn measure(&self, request: &ReadRequest) -> Option<(usize, Offset)> {
        let ReadRequest {
            offset,
            limit,
            max_bytes,
            min_one_batch,
            ..
        } = request.limited_to(self.readable_end());
        if offset >= limit {
            return Some((0, offset));
        }
        let span = self
            .tail()
            .positions()
            .find(offset, limit, max_bytes, min_one_batch)?;
        Some((span.size as usize, span.next))
    }

    /// Returns whether the parts of an earlier read can still be sent.
    pub(crate) fn still_has(&self, parts: &[Part]) -> bool {
        parts.iter().all(|part| self.walker().still_has(part))
    }

    /// Reads the batches that a driver could not send. The log goes offline only if that fails too.
    pub(crate) fn recheck(&mut self, cx: &mut LogContext<'_>, offsets: Range<Offset>) {
        if self.is_open() && !self.reader().is_verifying() {
            let offsets = offsets.start.max(self.start())..offsets.end;
            self.run_reader(cx, |reader, src| reader.verify(src, offsets, RECHECK_BYTES));
        }
    }

    /// Estimates the buffer of a disk read. The first batch is read whole, and before any read only the topic's limit bounds it.
    pub(crate) fn read_buffer_bytes(&self, request: &ReadRequest) -> usize {
        if let ReadForm::Range(options) = request.form
            && options.listing.is_none_or(|it| !it.verifies_transactional)
        {
            return Capacity::HeaderReadBytes.default_size();
        }
        let batch_bytes = (self.reader().largest_batch).unwrap_or(self.config().max_message_bytes);
        let wanted = request
            .max_bytes
            .clamp(1 << 20, Capacity::FetchReadBytes.default_size() as u32);
        wanted.max(batch_bytes) as usize
    }

    /// Looks up an offset by timestamp. Records below the log start are never found.
    pub(crate) fn lookup_time(
        &mut self,
        cx: &mut LogContext<'_>,
        id: ReadId,
        target: LookupTarget,
    ) -> LookupOutcome {
        if let Err(error) = self.check_readable() {
            return LookupOutcome::Failed(error);
        }
        let (reader, mut src) = self.source(cx);
        let (outcome, next) = reader.start_lookup(&mut src, id, target);
        self.follow_up_read(cx, next);
        outcome
    }

    const fn check_readable(&self) -> Result<(), ReadError> {
        match self.state() {
            LogState::Open => Ok(()),
            LogState::Closed | LogState::Opening => Err(ReadError::NotOpen),
            LogState::Offline | LogState::Deleted => Err(ReadError::Offline),
        }
    }

    /// Verifies the next chunk of the log, which exceeds `chunk_bytes` only for a larger batch.
    pub(crate) fn scrub(&mut self, cx: &mut LogContext<'_>, chunk_bytes: u32) -> ScrubStep {
        if !self.is_open() || self.is_swapping() {
            return ScrubStep::Wait;
        }
        let (reader, mut src) = self.source(cx);
        reader.scrub(&mut src, chunk_bytes)
    }

    pub(in crate::log) fn on_scrub_completion(
        &mut self,
        cx: &mut LogContext<'_>,
        completion: Completion,
    ) {
        let (reader, src) = self.source(cx);
        reader.on_scrub_completion(&src, completion);
    }

    pub(crate) fn go_offline_for(&mut self, cx: &mut LogContext<'_>, finding: Finding) {
        self.go_offline(
            cx,
            Failure::Offline(finding.file, Some(finding.at), finding.reason),
        );
    }

    /// Restarts the jobs on the segments that compaction has replaced.
    pub(in crate::log) fn restart_reads(
        &mut self,
        cx: &mut LogContext<'_>,
        replaced: &Range<Offset>,
    ) {
        self.tail_mut().forget_below(replaced.end);
        for job in self.source(cx).0.on_segments_replaced(replaced) {
            self.run_reader(cx, |reader, src| reader.restart(src, &job, replaced.start));
        }
    }

    /// Restarts the fetches that waited for a segment write.
    pub(in crate::log) fn resume_reads(&mut self, cx: &mut LogContext<'_>) {
        for id in self.reader().waiting_for_write() {
            self.run_reader(cx, |reader, src| {
                reader.on_read(src, id, Ok(OpResult::Done))
            });
        }
    }

    pub(in crate::log) fn run_reader(
        &mut self,
        cx: &mut LogContext<'_>,
        step: impl FnOnce(&mut Reader, &mut Source<'_>) -> Next,
    ) {
        let (reader, mut src) = self.source(cx);
        let next = step(reader, &mut src);
        self.follow_up_read(cx, next);
    }

    pub(in crate::log) fn source<'a>(
        &'a mut self,
        cx: &'a mut LogContext<'_>,
    ) -> (&'a mut Reader, Source<'a>) {
        let planted = self.planted();
        let w = self.writer(cx);
        (
            w.reader,
            Source {
                env: w.env,
                segments: w.segments,
                durability: w.durability,
                tail: w.tail,
                epochs: w.epochs,
                planted,
            },
        )
    }

    pub(in crate::log) fn walker(&self) -> Walker<'_> {
        Walker {
            segments: self.segments(),
            epochs: self.epochs(),
            log_end: self.end(),
            may_have_gaps: self.may_have_gaps(),
            planted: self.planted(),
        }
    }

    fn follow_up_read(&mut self, cx: &mut LogContext<'_>, next: Next) {
        match next {
            Next::Nothing => {}
            Next::GoOffline(Failure::Offline(
                file,
                _,
                OfflineReason::Corrupt | OfflineReason::Missing,
            )) if self.integrity.survives_corrupt_reads => {
                let (reader, mut src) = self.source(cx);
                src.env
                    .report_corrupt(file, "replicas get a snapshot instead");
                // The other reads may be past the corrupt batch, and are retried.
                let offsets = reader.jobs.iter().filter_map(|(key, job)| match job {
                    Job::Fetch(fetch, _) => Some((fetch.request.offset, *key, fetch.request.id)),
                    Job::Lookup(..) | Job::Rebuild(_) | Job::MaxTimestamp(_) => None,
                });
                if let Some((_, key, id)) = offsets.min_by_key(|it| it.0) {
                    reader.jobs.remove(&key);
                    let result = Err(ReadError::Unreadable);
                    src.env.events.push(LogEvent::ReadDone { id, result });
                }
                reader.fail_jobs(src.env.events, ReadError::Offline);
            }
            Next::Verified { .. } if self.is_open() => {}
            Next::Verified { has_wrong_epoch } => self.on_boundary_read(cx, has_wrong_epoch),
            Next::GoOffline(failure) => self.go_offline(cx, failure),
            Next::Wake(base) => {
                for id in self.reader().waiting_for_index(base) {
                    self.run_reader(cx, |reader, src| {
                        reader.on_read(src, id, Ok(OpResult::Data(Bytes::new())))
                    });
                }
                self.resume_retention(cx);
            }
            Next::ResumeRetention => self.resume_retention(cx),
        }
    }
}

pub(in crate::log) fn verify_batches(log: &mut Log, cx: &mut LogContext<'_>, offsets: &[Offset]) {
    for offset in offsets {
        if log.state() == LogState::Opening {
            log.run_reader(cx, |reader, src| {
                reader.verify(src, *offset..Offset::MAX, 1)
            });
        }
    }
}
