//! Reads from an offset: finds its position, and then reads and verifies the batches, or [plans](super::planning) a file range.
//!
//! A corrupt batch takes the log offline.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Cursor, Job, Next, Reader, ResumePoint, Source, Walk, WalkEnd,
    plan::Plan,
    slice::Selection,
    walk::{Seek, feed_offsets, feed_offsets_by},
};
use crate::{
    capacity::Capacity,
    event::OfflineReason,
    ids::Offset,
    log::{
        FetchSlice, LogEvent, ReadError, ReadForm, ReadId, ReadRequest, Replicas,
        durability::Durability, index_search::IndexSearch, offset_index::OffsetEntry,
        segment::FileKind, segments::Segments, side_files::offline_reason, tail::Writing,
    },
    planted::PlantedSet,
    storage::StorageFault,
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
    /// How many entries of the offset index an earlier search has passed. The next search starts there, and reads little.
    pub(super) index_hint: Option<u32>,
}

/// The read that a fetch waits for.
#[derive(Debug)]
pub(super) enum Stage {
    Search(IndexSearch<OffsetEntry>),
    Data(Cursor),
    Headers(Cursor, Box<Plan>),
    /// A search for the index entry near the end of a range. The walk continues at the cursor if there is none.
    EndSearch(IndexSearch<OffsetEntry>, Cursor, Box<Plan>),
    Rebuild,
    /// The batches are still only in the tail.
    Write,
}

impl Reader {
    /// Verifies batches without a reader. Recovery needs only one read, and an open log goes on to the end of the offsets.
    pub(in crate::log) fn verify(
        &mut self,
        src: &mut Source<'_>,
        offsets: Range<Offset>,
        max_bytes: u32,
    ) -> Next {
        let request = ReadRequest {
            offset: offsets.start,
            max_bytes,
            min_one_batch: true,
            limit: offsets.end,
            form: ReadForm::Bytes,
            id: VERIFICATION,
        };
        let id = self.new_job();
        self.start_fetch(src, id, request)
    }

    pub(super) fn is_verifying(&self) -> bool {
        let mut jobs = self.jobs.values();
        jobs.any(|job| matches!(job, Job::Fetch(fetch, _) if fetch.request.id == VERIFICATION))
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
        // A verification is about the file, so it needs nothing written.
        let request = request.limited_to(match request.id {
            VERIFICATION => src.durability.written_end(),
            _ => src.durability.readable_end(),
        });
        let (offset, is_empty) = (request.offset, request.offset >= request.limit);
        let Some(at) = src.segments.floor(offset).filter(|_| !is_empty) else {
            return respond(src, &request, Ok(FetchSlice::empty(offset)));
        };
        let (segment, generation) = (src.segments[at].base, src.segments[at].log.generation.0);
        let mut points = self.resume_points.iter();
        let point = points.find(|it| (it.offset, it.segment) == (offset, segment));
        let fetch = Fetch {
            id,
            request,
            segment,
            generation,
            index_hint: point.and_then(|it| it.index_hint),
        };
        let written_end = src.durability.written_end();
        if written_end < request.limit && written_end < src.segments.end_of(at, request.limit) {
            return self.fetch_unwritten(src, fetch);
        }

        let newest = src.tail.positions().find(offset, Offset::MAX, 0, true);
        let seek = match (point, newest.filter(|it| it.segment == segment)) {
            (Some(point), _) => Seek::At(src.walker().exact(offset, point.position)),
            (None, Some(batch)) => Seek::At(Cursor {
                is_exact: batch.base == offset,
                ..src.walker().exact(batch.base, batch.position)
            }),
            (None, None) => src.walker().seek(at, offset),
        };
        match seek {
            Seek::At(cursor) => self.fetch_from(src, fetch, cursor),
            Seek::Search(search) => self.fetch_search(src, fetch, search),
            Seek::Rebuild => self.fetch_after_rebuild(src, fetch),
        }
    }

    /// Handles a fetch that may reach batches which are not in the file yet.
    fn fetch_unwritten(&mut self, src: &mut Source<'_>, fetch: Fetch) -> Next {
        let (request, written_end) = (fetch.request, src.durability.written_end());
        let is_far_behind = src.segments.find(fetch.segment).is_some_and(|segment| {
            let entries = segment.memory().map_or(&[][..], |index| index.offsets());
            let later = entries.partition_point(|it| it.offset(segment.base) < request.offset);
            let room = |entry: &OffsetEntry| segment.written.saturating_sub(entry.position);
            entries
                .get(later)
                .is_some_and(|it| room(it) > request.max_bytes)
        });
        if request.offset < written_end && (is_far_behind || src.tail.is_stalled()) {
            return self.start_fetch(src, fetch.id, request.limited_to(written_end));
        }

        if !src.tail.is_stalled() {
            src.tail.write(&mut Writing {
                storage: src.env.storage,
                owner: src.env.owner,
                segments: src.segments,
                durability: src.durability,
            });
            self.park(fetch.id, Job::Fetch(fetch, Stage::Write));
            return Next::Nothing;
        }

        // The disk is full, so there is no other source.
        let slice = src.tail.read(&request, u32::MAX);
        respond(src, &request, slice.ok_or(ReadError::Offline))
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
            Stage::Headers(cursor, plan) => match result {
                Ok(bytes) => self.on_headers_read(src, fetch, cursor, plan, &bytes),
                Err(fault) => self.fail_fetch(src, fetch, cursor, offline_reason(fault)),
            },
            Stage::EndSearch(mut search, cursor, plan) => {
                let key = |entry: &OffsetEntry| plan.end_key(entry);
                if result.is_ok_and(|bytes| feed_offsets_by(&mut search, &bytes, key)) {
                    self.search_end(src, fetch, search, cursor, plan)
                } else {
                    self.fetch_after_rebuild(src, fetch)
                }
            }
            Stage::Rebuild | Stage::Write => self.start_fetch(src, fetch.id, fetch.request),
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
        let index_hint = Some(search.entries_below());
        self.fetch_from(
            src,
            Fetch {
                index_hint,
                ..fetch
            },
            cursor,
        )
    }

    /// Continues at a batch at or before the wanted one.
    fn fetch_from(&mut self, src: &mut Source<'_>, fetch: Fetch, cursor: Cursor) -> Next {
        match fetch.request.form {
            ReadForm::Bytes => self.fetch_data(src, fetch, cursor, 0),
            ReadForm::Range(options) => self.start_plan(src, fetch, options, cursor),
        }
    }

    fn fetch_data(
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
            Capacity::FetchReadBytes.mark_if_full(src.planted, bytes.len());
            bytes_min
        } else {
            0
        };
        self.largest_batch = self.largest_batch.max(Some(needed));
        match end {
            _ if selected.size > 0 || selected.is_done => {
                if selected.size > 0 && !matches!(end, WalkEnd::Short) {
                    self.add_resume_point(&fetch, selected.next, cursor.at, src.planted);
                }
                if request.id == VERIFICATION && src.env.is_open && selected.size > 0 {
                    return self.verify(src, selected.next..request.limit, request.max_bytes);
                }
                respond(src, &request, Ok(selected.slice(bytes)))
            }
            WalkEnd::Corrupt
                if cursor.has_wrong_epoch
                    && request.id == VERIFICATION
                    && !src.env.is_open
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
    pub(super) fn fetch_next_segment(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        cursor: Cursor,
    ) -> Next {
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

    pub(super) fn fetch_after_rebuild(&mut self, src: &mut Source<'_>, fetch: Fetch) -> Next {
        self.park(fetch.id, Job::Fetch(fetch, Stage::Rebuild));
        self.rebuild_index(src, fetch.segment)
    }

    pub(super) fn fail_fetch(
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
        fetch: &Fetch,
        offset: Offset,
        position: u32,
        planted: PlantedSet,
    ) {
        // Consumers that read side by side share their points.
        let segment = fetch.segment;
        (self.resume_points).retain(|it| (it.offset, it.segment) != (offset, segment));
        if Capacity::ResumePoints.is_full(planted, self.resume_points.len()) {
            self.resume_points.remove(0);
        }
        self.resume_points.push(ResumePoint {
            offset,
            segment,
            position,
            index_hint: fetch.index_hint,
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
