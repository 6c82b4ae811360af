//! Fetches: from the tail index without a disk read, otherwise by an index search and one bounded read.
//!
//! Batches are verified before they are served, unless they were just written or verified. A corrupt one takes the log offline
//! and is never sent.

use bytes::Bytes;

use super::{
    Cursor, Job, Next, Reader, ResumePoint, Source, Walk, WalkEnd,
    slice::Selection,
    verified::{self, Stamp},
    walk::{Seek, feed_offsets},
};
use crate::{
    capacity::Capacity,
    event::OfflineReason,
    ids::Offset,
    log::{
        FetchSlice, LogEvent, ReadError, ReadId, ReadRequest, Replicas, durability::Durability,
        index_search::IndexSearch, offset_index::OffsetEntry, segment::FileKind,
        segments::Segments, side_files::offline_reason,
    },
    planted::PlantedSet,
    storage::{FileRange, StorageFault},
    time::Instant,
};

/// The smallest read worth its round trip.
const READ_BYTES_MIN: u32 = 64 << 10;
/// The id of the reads of [`Reader::verify`].
pub(super) const VERIFICATION: ReadId = ReadId(u64::MAX);

#[derive(Clone, Copy, Debug)]
pub(super) struct Fetch {
    pub(super) id: u64,
    pub(super) request: ReadRequest,
    pub(super) segment: Offset,
    generation: u32,
    /// The segment's change stamp from before the batches are read.
    pub(super) stamp: Option<Stamp>,
}

/// The read that a fetch waits for.
#[derive(Debug)]
pub(super) enum Stage {
    Search(IndexSearch<OffsetEntry>),
    Data(Cursor),
    /// The header at the index entry that ends a file range, which starts at this position.
    Range(u32, OffsetEntry),
    /// The change stamp, for a fetch from this position.
    Stamp(u32),
    Rebuild,
}

impl Reader {
    /// Serves a request that is empty, or whose batches are in the tail index.
    pub(super) fn read_tail(
        &self,
        now: Instant,
        segments: &Segments,
        request: &ReadRequest,
    ) -> Option<FetchSlice> {
        let has_no_room = request.max_bytes == 0 && !request.min_one_batch;
        if request.offset >= request.limit || has_no_room {
            return Some(FetchSlice::empty(request.offset));
        }
        if !self.is_trusted(now, segments, request.offset) {
            return None;
        }
        let span = self.tail_index.find(
            request.offset,
            request.range_limit(),
            request.max_bytes,
            request.min_one_batch,
        );
        let span = span.filter(|span| span.size > 0 || request.limit <= request.settled)?;
        let log = segments.find(span.segment)?.log;
        let range = FileRange {
            file: log.id?,
            generation: log.generation,
            at: u64::from(span.position),
            len: span.size,
        };
        Some(FetchSlice::ranged(span.base, span.next, range))
    }

    /// Verifies the batch that holds `offset`, for recovery.
    pub(in crate::log) fn verify(&mut self, src: &mut Source<'_>, offset: Offset) -> Next {
        let request = ReadRequest {
            offset,
            max_bytes: 1,
            min_one_batch: true,
            limit: Offset::MAX,
            settled: 0,
            id: VERIFICATION,
        };
        let id = self.new_job();
        self.start_fetch(src, id, request)
    }

    pub(super) fn start_fetch(
        &mut self,
        src: &mut Source<'_>,
        id: u64,
        request: ReadRequest,
    ) -> Next {
        if let Err(error) = request.check_range(src.segments, src.durability) {
            return respond(src, &request, Err(error));
        }
        let offset = request.offset;
        let is_empty = offset >= request.limit.min(src.durability.written_end());
        let Some(at) = src.segments.floor(offset).filter(|_| !is_empty) else {
            return respond(src, &request, Ok(FetchSlice::empty(offset)));
        };
        let (segment, generation) = (src.segments[at].base, src.segments[at].log.generation.0);
        let fetch = Fetch {
            id,
            request,
            segment,
            generation,
            stamp: None,
        };
        let mut points = self.resume_points.iter();
        let seek = match points.find(|it| (it.offset, it.segment) == (offset, segment)) {
            Some(point) => Seek::At(src.walker().exact(offset, point.position)),
            None => src.walker().seek(at, offset),
        };
        match seek {
            Seek::At(cursor)
                if cursor.is_exact
                    && offset < request.range_limit()
                    && self.is_trusted(src.env.now.instant, src.segments, offset) =>
            {
                self.start_range(src, fetch, at, cursor.at)
            }
            Seek::At(cursor) if cursor.is_exact => {
                verified::start_fetch(self, src, fetch, cursor.at)
            }
            Seek::At(cursor) => self.fetch_data(src, fetch, cursor, 0),
            Seek::Search(search) => self.fetch_search(src, fetch, search),
            Seek::Rebuild => self.fetch_after_rebuild(src, fetch),
        }
    }

    pub(super) fn on_fetch_read(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        stage: Stage,
        result: Result<Bytes, StorageFault>,
    ) -> Next {
        if !src.is_unchanged(fetch.segment, fetch.generation) {
            return self.start_fetch(src, fetch.id, fetch.request);
        }
        match stage {
            Stage::Search(mut search) => {
                if result.is_ok_and(|bytes| feed_offsets(&mut search, &bytes)) {
                    self.fetch_search(src, fetch, search)
                } else {
                    self.fetch_after_rebuild(src, fetch)
                }
            }
            Stage::Data(cursor) => match result {
                Ok(bytes) => self.on_fetch_data(src, fetch, cursor, &bytes),
                Err(fault) => self.fail_fetch(src, fetch, cursor, offline_reason(fault)),
            },
            Stage::Range(from, entry) => self.on_range_read(src, fetch, from, entry, result),
            Stage::Stamp(from) => verified::on_stamp(self, src, fetch, from, result),
            Stage::Rebuild => self.start_fetch(src, fetch.id, fetch.request),
        }
    }

    fn fetch_search(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        search: IndexSearch<OffsetEntry>,
    ) -> Next {
        if let Some(read) = src.index_read(fetch.segment, FileKind::OffsetIndex, &search) {
            return self.submit(
                src,
                fetch.id,
                Job::Fetch(fetch, Stage::Search(search)),
                read,
            );
        }
        let cursor = src.walker().after_search(fetch.segment, search.floor());
        self.fetch_data(src, fetch, cursor, 0)
    }

    pub(super) fn fetch_data(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        mut cursor: Cursor,
        bytes_min: u32,
    ) -> Next {
        let slack = src.env.config.index_interval_bytes.saturating_mul(2);
        let len = fetch.request.max_bytes.saturating_add(slack);
        let len_max = Capacity::FetchReadBytes.size_u32(src.planted);
        let len = len.max(READ_BYTES_MIN).min(len_max).max(bytes_min);
        match src.data_read(fetch.segment, &mut cursor, len) {
            Some(read) => self.submit(src, fetch.id, Job::Fetch(fetch, Stage::Data(cursor)), read),
            None => self.fetch_next_segment(src, fetch, cursor),
        }
    }

    fn on_fetch_data(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        mut cursor: Cursor,
        bytes: &Bytes,
    ) -> Next {
        let request = fetch.request;
        let mut selected = Selection::new(request.offset);
        let end = src
            .walker()
            .walk(fetch.segment, &mut cursor, bytes, |facts, at, batch| {
                if facts.last < request.offset {
                    return Walk::On;
                }
                selected.add(&request, facts, at, batch)
            });
        let needed = if let WalkEnd::More(bytes_min) = end {
            bytes_min
        } else {
            0
        };
        self.largest_batch = self.largest_batch.max(Some(needed));
        if matches!(end, WalkEnd::More(_)) {
            Capacity::FetchReadBytes.mark_if_full(src.planted, bytes.len());
        }
        match end {
            _ if selected.size > 0 || selected.is_done => {
                let segment = src.segments.find(fetch.segment).expect("it was walked");
                if selected.size > 0 && !matches!(end, WalkEnd::Short) {
                    self.add_resume_point(selected.next, fetch.segment, cursor.at, src.planted);
                }
                let range = selected.range(&request, segment, cursor.at);
                if let Some(stamp) = fetch.stamp
                    && range.is_some()
                    && !matches!(end, WalkEnd::Short)
                {
                    for span in selected.spans(fetch.segment, cursor.at) {
                        self.verified
                            .insert(src.env.now.instant, span, stamp, src.planted);
                    }
                }
                respond(
                    src,
                    &request,
                    Ok(range.unwrap_or_else(|| selected.slice(bytes))),
                )
            }
            WalkEnd::Corrupt
                if cursor.has_wrong_epoch
                    && request.id == VERIFICATION
                    && src.env.integrity.replicas == Some(Replicas::One) =>
            {
                Next::Verified {
                    has_wrong_epoch: true,
                }
            }
            WalkEnd::Stopped | WalkEnd::Corrupt if cursor.from_index => {
                self.fetch_after_rebuild(src, fetch)
            }
            WalkEnd::Stopped | WalkEnd::Corrupt => {
                self.fail_fetch(src, fetch, cursor, OfflineReason::Corrupt)
            }
            WalkEnd::Short => self.fail_fetch(src, fetch, cursor, OfflineReason::Missing),
            WalkEnd::More(bytes_min) => {
                cursor.from_index = false;
                self.fetch_data(src, fetch, cursor, bytes_min)
            }
            WalkEnd::EndOfSegment => self.fetch_next_segment(src, fetch, cursor),
        }
    }

    /// Handles a segment that ends before the fetch offset, which only a compaction gap can explain.
    fn fetch_next_segment(&mut self, src: &mut Source<'_>, fetch: Fetch, cursor: Cursor) -> Next {
        let at = src.segments.floor(fetch.segment);
        let at = at.filter(|at| src.env.may_have_gaps && !src.walker().ends_early(*at, &cursor));
        let Some(offset) = at.and_then(|at| Some(src.segments.get(at + 1)?.base)) else {
            return self.fail_fetch(src, fetch, cursor, OfflineReason::Missing);
        };
        self.start_fetch(
            src,
            fetch.id,
            ReadRequest {
                offset,
                ..fetch.request
            },
        )
    }

    fn fetch_after_rebuild(&mut self, src: &mut Source<'_>, fetch: Fetch) -> Next {
        self.park(fetch.id, Job::Fetch(fetch, Stage::Rebuild));
        self.rebuild_index(src, fetch.segment)
    }

    fn fail_fetch(
        &mut self,
        src: &Source<'_>,
        fetch: Fetch,
        cursor: Cursor,
        reason: OfflineReason,
    ) -> Next {
        let job = Job::Fetch(fetch, Stage::Data(cursor));
        self.fail(src, fetch.id, job, cursor.at, reason)
    }

    pub(super) fn add_resume_point(
        &mut self,
        offset: Offset,
        segment: Offset,
        position: u32,
        planted: PlantedSet,
    ) {
        if Capacity::ResumePoints.is_full(planted, self.resume_points.len()) {
            self.resume_points.remove(0);
        }
        self.resume_points.push(ResumePoint {
            offset,
            segment,
            position,
        });
    }
}

impl ReadRequest {
    pub(super) fn limited_to(&self, limit: Offset) -> Self {
        let limit = self.limit.min(limit);
        Self { limit, ..*self }
    }

    pub(super) const fn check_range(
        &self,
        segments: &Segments,
        durability: &Durability,
    ) -> Result<(), ReadError> {
        let (start, end) = (segments.start(), durability.end());
        if self.offset < start || self.offset > end {
            return Err(ReadError::OutOfRange { start, end });
        }
        Ok(())
    }
}

pub(super) fn respond(
    src: &mut Source<'_>,
    request: &ReadRequest,
    result: Result<FetchSlice, ReadError>,
) -> Next {
    let id = request.id;
    if id == VERIFICATION {
        return Next::Verified {
            has_wrong_epoch: false,
        };
    }
    src.env.events.push(LogEvent::ReadDone { id, result });
    Next::Nothing
}
