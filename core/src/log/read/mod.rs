//! Fetches, timestamp lookups, index rebuilds and scrubs.

mod entry;
mod fetch;
mod lookup;
mod plan;
mod planning;
mod range;
mod rebuild;
mod scrub;
mod slice;
mod time_check;
mod walk;

pub(super) use lookup::search_batch;

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

pub(super) use self::entry::verify_batches;
pub(super) use self::walk::{Cursor, Walk, WalkEnd, Walker};
use self::{fetch::Fetch, lookup::Lookup, plan::TypicalBatch, rebuild::Rebuild, scrub::Scrub};
pub(crate) use self::{
    lookup::RECORDS_BYTES_MAX,
    scrub::{Finding, ScrubStep},
};
use super::{
    LogEvent, ReadError, ReadRequest,
    durability::Durability,
    env::{Env, Pending},
    epoch_cache::EpochCache,
    retention::RetentionCheck,
    segment::FileKind,
    segments::Segments,
    side_files::Failure,
    tail::Tail,
};
use crate::{
    event::OfflineReason,
    id_ranges::DEAD_LETTER_READS,
    ids::Offset,
    planted::PlantedSet,
    storage::{FetchReads, FileOp, OpResult, Owner, StorageFault},
};

/// The reads in progress.
///
/// Invariant: each job has a read in flight or waits for an index rebuild or a segment write.
#[derive(Debug, Default)]
pub(super) struct Reader {
    jobs: BTreeMap<u64, Job>,
    next_job: u64,
    resume_points: Vec<ResumePoint>,
    typical_batch: TypicalBatch,
    /// The size of the largest batch that did not fit into a fetch's read; `None` before the first read.
    largest_batch: Option<u32>,
    /// The retention check that waits for a segment's largest timestamp, and whether it has a time index read in flight.
    retention: Option<(RetentionCheck, bool)>,
    scrub: Option<Box<Scrub>>,
}

#[derive(Debug)]
enum Job {
    Fetch(Fetch, fetch::Stage),
    Lookup(Lookup, lookup::Stage),
    Rebuild(Rebuild),
    /// Reads the last time index entry of the segment with this base offset.
    MaxTimestamp(Offset),
}

/// Where an earlier fetch ended. A sequential consumer continues there without an index search.
#[derive(Clone, Copy, Debug)]
struct ResumePoint {
    offset: Offset,
    segment: Offset,
    position: u32,
    /// See [`Fetch::index_hint`].
    index_hint: Option<u32>,
}

/// The components that a read uses. It may open files and repair indexes, but never changes a record.
pub(super) struct Source<'a> {
    env: Env<'a>,
    segments: &'a mut Segments,
    durability: &'a mut Durability,
    tail: &'a mut Tail,
    epochs: &'a EpochCache,
    planted: PlantedSet,
}

/// The log's next action after a step of the reader.
#[must_use]
pub(super) enum Next {
    Nothing,
    GoOffline(Failure),
    /// Wake the jobs that waited for this segment's indexes, then resume retention.
    Wake(Offset),
    ResumeRetention,
    /// A read of [`Reader::verify`] has ended.
    Verified {
        has_wrong_epoch: bool,
    },
}

impl Reader {
    pub(super) fn on_read(
        &mut self,
        src: &mut Source<'_>,
        id: u64,
        result: Result<OpResult, StorageFault>,
    ) -> Next {
        let result = result.map(OpResult::into_data);
        match self.jobs.remove(&id) {
            Some(Job::Fetch(fetch, stage)) => self.on_fetch_read(src, fetch, stage, result),
            Some(Job::Lookup(lookup, stage)) => self.on_lookup_read(src, lookup, stage, result),
            Some(Job::Rebuild(rebuild)) => self.on_rebuild_read(src, id, rebuild, result),
            Some(Job::MaxTimestamp(base)) => self.on_max_timestamp_read(src, base, result),
            // Failed by a truncation, or restarted after a segment swap.
            None => Next::Nothing,
        }
    }

    pub(super) fn fail_jobs(&mut self, events: &mut Vec<LogEvent>, error: ReadError) {
        for job in std::mem::take(&mut self.jobs).into_values() {
            match job {
                Job::Fetch(fetch, _) if fetch.request.id == fetch::VERIFICATION => {}
                Job::Fetch(fetch, _) => events.push(LogEvent::ReadDone {
                    id: fetch.request.id,
                    result: Err(error),
                }),
                Job::Lookup(lookup, _) => events.push(LogEvent::LookupDone {
                    id: lookup.read_id,
                    result: Err(error),
                }),
                Job::Rebuild(_) | Job::MaxTimestamp(_) => {}
            }
        }
    }

    /// Fails all jobs and drops the retention check that waited for one.
    pub(super) fn cancel(&mut self, events: &mut Vec<LogEvent>, error: ReadError) {
        self.fail_jobs(events, error);
        self.retention = None;
    }

    /// Stores a retention check in place of an earlier one; returns whether it must wait for a read in flight.
    pub(super) fn queue_retention(&mut self, check: RetentionCheck) -> bool {
        let is_reading = self.retention.is_some_and(|(_, is_reading)| is_reading);
        self.retention = Some((check, is_reading));
        is_reading
    }

    pub(super) fn take_retention(&mut self) -> Option<RetentionCheck> {
        self.retention.take().map(|(check, _)| check)
    }

    /// Loads the largest timestamp of the segment at index `at` from its time index; false if that needs a rebuild.
    pub(super) fn load_max_timestamp(&mut self, src: &mut Source<'_>, at: usize) -> bool {
        let Some(read) = src.max_timestamp_read(at) else {
            return false;
        };
        let (id, job) = (self.new_job(), Job::MaxTimestamp(src.segments[at].base));
        let _ = self.submit(src, id, job, read);
        true
    }

    /// Suspends a retention check until the largest timestamp of the segment at index `at` is known.
    pub(super) fn suspend_retention(
        &mut self,
        src: &mut Source<'_>,
        check: RetentionCheck,
        at: usize,
    ) -> Next {
        let is_reading = self.load_max_timestamp(src, at);
        self.retention = Some((check, is_reading));
        if is_reading {
            Next::Nothing
        } else {
            self.rebuild_index(src, src.segments[at].base)
        }
    }

    fn on_max_timestamp_read(
        &mut self,
        src: &mut Source<'_>,
        base: Offset,
        result: Result<Bytes, StorageFault>,
    ) -> Next {
        if let Some((_, is_reading)) = &mut self.retention {
            *is_reading = false;
        }
        if result.is_ok_and(|entry| src.set_max_timestamp(base, &entry)) {
            Next::ResumeRetention
        } else {
            self.rebuild_index(src, base)
        }
    }

    pub(super) fn on_segments_deleted(&mut self, first_remaining: Offset) {
        self.resume_points
            .retain(|it| it.segment >= first_remaining);
    }

    pub(super) fn truncate_resume_points(&mut self, end: Offset) {
        self.resume_points.retain(|it| it.offset <= end);
    }

    pub(super) fn clear_resume_points(&mut self) {
        self.resume_points.clear();
    }

    /// An emptied map keeps its last chunk, which can be larger than the rest of the log's state.
    pub(super) fn free_if_empty(&mut self) {
        if self.jobs.is_empty() {
            self.jobs.clear();
        }
    }

    /// Forgets all positions in the replaced segments, and returns the jobs that were reading them.
    fn on_segments_replaced(&mut self, replaced: &Range<Offset>) -> Vec<Job> {
        self.resume_points
            .retain(|it| !replaced.contains(&it.segment));
        self.skip_scrub(replaced);
        let stale = self
            .jobs
            .extract_if(.., |_, job| replaced.contains(&job.segment()));
        stale.map(|(_, job)| job).collect()
    }

    /// Restarts a job under a new id, so that its read in flight is ignored.
    fn restart(&mut self, src: &mut Source<'_>, job: &Job, segment: Offset) -> Next {
        let id = self.new_job();
        match job {
            Job::Fetch(fetch, _) => self.start_fetch(src, id, fetch.request),
            Job::Lookup(lookup, _) => self.choose_segment(
                src,
                Lookup {
                    id,
                    segment,
                    ..*lookup
                },
            ),
            Job::Rebuild(_) | Job::MaxTimestamp(_) => {
                self.retention = None;
                Next::Nothing
            }
        }
    }

    fn waiting_for_index(&self, base: Offset) -> Vec<u64> {
        let is_waiting = |job: &Job| {
            matches!(
                job,
                Job::Fetch(_, fetch::Stage::Rebuild) | Job::Lookup(_, lookup::Stage::Rebuild)
            )
        };
        let waiting = self
            .jobs
            .iter()
            .filter(|(_, job)| job.segment() == base && is_waiting(job));
        waiting.map(|(id, _)| *id).collect()
    }

    fn waiting_for_write(&self) -> Vec<u64> {
        let waiting =
            (self.jobs.iter()).filter(|it| matches!(it.1, Job::Fetch(_, fetch::Stage::Write)));
        waiting.map(|(id, _)| *id).collect()
    }

    const fn new_job(&mut self) -> u64 {
        self.next_job += 1;
        self.next_job
    }

    fn submit(&mut self, src: &mut Source<'_>, id: u64, job: Job, read: FileOp) -> Next {
        // Headers are counted once they are walked.
        if let (Job::Fetch(fetch, stage), FileOp::Read { len, .. }) = (&job, &read)
            && !matches!(stage, fetch::Stage::Headers(..))
        {
            let bytes = u64::from(*len);
            src.count(&fetch.request, FetchReads { bytes, searches: 0 });
        }
        self.park(id, job);
        src.env.submit(read, Pending::Job(id));
        Next::Nothing
    }

    fn park(&mut self, id: u64, job: Job) {
        let previous = self.jobs.insert(id, job);
        assert!(previous.is_none(), "a job waits for one thing at a time");
    }

    /// Takes the log offline. The job is parked first, so that it fails in order with the others.
    fn fail(
        &mut self,
        src: &Source<'_>,
        id: u64,
        job: Job,
        position: u32,
        reason: OfflineReason,
    ) -> Next {
        let next = src.failure(job.segment(), position, reason);
        self.park(id, job);
        next
    }
}

impl Job {
    const fn segment(&self) -> Offset {
        match self {
            Self::Fetch(fetch, _) => fetch.segment,
            Self::Lookup(lookup, _) => lookup.segment,
            Self::Rebuild(rebuild) => rebuild.segment,
            Self::MaxTimestamp(base) => *base,
        }
    }
}

impl Source<'_> {
    /// Counts the reads of clients' fetches.
    fn count(&mut self, request: &ReadRequest, reads: FetchReads) {
        if request.id.0 < DEAD_LETTER_READS && self.env.owner != Owner::METADATA {
            self.env.storage.count_fetch_reads(reads);
        }
    }

    fn walker(&self) -> Walker<'_> {
        Walker {
            segments: self.segments,
            epochs: self.epochs,
            log_end: self.durability.end(),
            may_have_gaps: self.env.may_have_gaps,
            planted: self.planted,
        }
    }

    /// Returns whether a segment still exists and was not truncated since it had this generation.
    fn is_unchanged(&self, base: Offset, generation: u32) -> bool {
        self.segments
            .find(base)
            .is_some_and(|segment| segment.log.generation.0 == generation)
    }

    fn failure(&self, base: Offset, position: u32, reason: OfflineReason) -> Next {
        let path = self.env.path(base, FileKind::Log);
        Next::GoOffline(Failure::Offline(path, Some(position.into()), reason))
    }
}
