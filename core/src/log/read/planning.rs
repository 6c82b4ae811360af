//! Plans a fetch from positions: finds the file range of the batches that fit, and reads no records.
//!
//! The tail answers for the newest batches. Otherwise the walk goes from an index entry to the first batch, jumps to the last
//! index entry that fits, and goes on to the first batch that does not. It reads only headers, unless the batches are small.

use super::{
    Cursor, Job, Next, Reader, Source, WalkEnd, Walker,
    fetch::{Fetch, Stage, respond},
    plan::Plan,
    range::Located,
};
use crate::{
    capacity::Capacity,
    event::OfflineReason,
    log::{
        FetchSlice, RangeOptions, ReadRequest,
        index_search::IndexSearch,
        offset_index::OffsetEntry,
        scan::HEADER_LEN,
        segment::{FileKind, Indexes},
        tail::Positions,
    },
    storage::{FetchReads, Owner},
};

impl Walker<'_> {
    /// Serves a request whose batches are among the newest.
    pub(super) fn plan_in_tail(
        &self,
        positions: &Positions,
        log: Owner,
        request: &ReadRequest,
        options: RangeOptions,
    ) -> Option<FetchSlice> {
        let ReadRequest {
            offset,
            limit,
            max_bytes,
            min_one_batch,
            ..
        } = *request;
        if options.listing.is_some()
            || (options.hides_empty_batches && positions.may_have_empty_batches(offset))
        {
            return None;
        }
        let span = positions.find(offset, limit, max_bytes, min_one_batch)?;
        let located = Located {
            span,
            empty_bytes: 0,
            has_gaps: positions.may_have_gaps(offset),
            is_zero_copy: span.next <= options.settled,
        };
        self.slice(log, located)
    }
}

impl Reader {
    pub(super) fn start_plan(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        options: RangeOptions,
        cursor: Cursor,
    ) -> Next {
        let mut plan = Plan::new(fetch.request, options, fetch.segment, src.env.may_have_gaps);
        if cursor.is_exact {
            plan.start_at(cursor.at);
        }
        self.continue_plan(src, fetch, cursor, Box::new(plan))
    }

    /// Jumps towards the end of the range if that is due, and reads further headers otherwise.
    fn continue_plan(
        &mut self,
        src: &mut Source<'_>,
        mut fetch: Fetch,
        cursor: Cursor,
        mut plan: Box<Plan>,
    ) -> Next {
        let Some(position_max) = plan.take_jump() else {
            return self.read_headers(src, fetch, cursor, plan, 0);
        };
        let at = src
            .segments
            .index_of(fetch.segment)
            .expect("the fetch checked its segment");
        let (segment, end) = (
            &src.segments[at],
            src.segments.end_of(at, src.durability.end()),
        );

        // A sealed segment may not be open, and only a completed read shows that it is.
        let is_active = at + 1 == src.segments.len() && segment.log.id.is_some();
        let is_written = segment.written == segment.size && end <= src.durability.written_end();
        let takes_rest =
            cursor.at < segment.size && segment.size <= position_max && end <= fetch.request.limit;
        if is_active && is_written && takes_rest {
            plan.extend_to(segment.size, end);
            return self.finish_plan(src, fetch, *plan);
        }

        let target = i64::from(position_max);
        match &segment.indexes {
            Indexes::Memory(index) => {
                let below = index
                    .offsets()
                    .partition_point(|it| plan.end_key(it) <= target);
                let entry = index.offsets()[..below].last();
                let entry =
                    entry.filter(|it| cursor.at < it.position && it.position < segment.written);
                let jumped = entry.map(|it| src.walker().at_entry(fetch.segment, Some(*it)));
                fetch.index_hint = u32::try_from(below).ok();
                self.read_headers(src, fetch, jumped.unwrap_or(cursor), plan, 0)
            }
            Indexes::Files { offsets, .. } => {
                let mut search = IndexSearch::new(target, *offsets, src.planted);
                if let Some(first) = fetch.index_hint {
                    // Entries are more than an interval apart. If the interval has changed, the walk is only longer.
                    let interval = src.env.config.index_interval_bytes.max(1);
                    search = search.within(
                        first,
                        (fetch.request.max_bytes / interval).saturating_add(2),
                    );
                }
                self.search_end(src, fetch, search, cursor, plan)
            }
            Indexes::Broken => self.fetch_after_rebuild(src, fetch),
        }
    }

    pub(super) fn search_end(
        &mut self,
        src: &mut Source<'_>,
        mut fetch: Fetch,
        search: IndexSearch<OffsetEntry>,
        cursor: Cursor,
        plan: Box<Plan>,
    ) -> Next {
        if let Some(read) = src.index_read(fetch.segment, FileKind::OffsetIndex, &search) {
            let stage = Stage::EndSearch(search, cursor, plan);
            return self.submit(src, fetch.id, Job::Fetch(fetch, stage), read);
        }
        fetch.index_hint = Some(search.entries_below());
        let jumped = src.walker().after_search(fetch.segment, search.floor());
        let cursor = if jumped.at > cursor.at {
            jumped
        } else {
            cursor
        };
        self.read_headers(src, fetch, cursor, plan, 0)
    }

    fn read_headers(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        mut cursor: Cursor,
        plan: Box<Plan>,
        bytes_min: u32,
    ) -> Next {
        let wanted = plan.read_len(self.typical_batch, cursor.chain.next());
        let len = Capacity::HeaderReadBytes.fit(src.planted, wanted as usize);
        let len = u32::try_from(len).expect("it is at most what was wanted");
        match src.data_read(fetch.segment, &mut cursor, len.max(bytes_min)) {
            Some(read) => {
                let stage = Stage::Headers(cursor, plan);
                self.submit(src, fetch.id, Job::Fetch(fetch, stage), read)
            }
            None => self.fetch_next_segment(src, fetch, cursor),
        }
    }

    pub(super) fn on_headers_read(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        mut cursor: Cursor,
        mut plan: Box<Plan>,
        bytes: &[u8],
    ) -> Next {
        let from = cursor.at;
        let end =
            (src.walker()).walk_headers(fetch.segment, &mut cursor, bytes, |facts, at, batch| {
                self.typical_batch.add(facts);
                plan.add(
                    facts,
                    from + u32::try_from(at).expect("it lies in a segment"),
                    batch,
                )
            });
        let bytes = plan.on_read(from, bytes.len()) as u64;
        src.count(&fetch.request, FetchReads { bytes, searches: 0 });
        // One header that matches confirms an index entry.
        cursor.from_index &= cursor.at == from;

        match end {
            WalkEnd::Stopped if plan.is_corrupt() => {
                self.fail_fetch(src, fetch, cursor, OfflineReason::Corrupt)
            }
            WalkEnd::Stopped => self.finish_plan(src, fetch, *plan),
            WalkEnd::EndOfSegment if plan.has_batches() => self.finish_plan(src, fetch, *plan),
            WalkEnd::EndOfSegment => self.fetch_next_segment(src, fetch, cursor),
            WalkEnd::More(needed) if needed > HEADER_LEN => {
                self.largest_batch = self.largest_batch.max(Some(needed));
                self.read_headers(src, fetch, cursor, plan, needed)
            }
            WalkEnd::More(_) => self.continue_plan(src, fetch, cursor, plan),
            WalkEnd::Corrupt if cursor.from_index => self.fetch_after_rebuild(src, fetch),
            WalkEnd::Corrupt => self.fail_fetch(src, fetch, cursor, OfflineReason::Corrupt),
            WalkEnd::Short => self.fail_fetch(src, fetch, cursor, OfflineReason::Missing),
        }
    }

    fn finish_plan(&mut self, src: &mut Source<'_>, fetch: Fetch, plan: Plan) -> Next {
        let request = fetch.request;
        let Some((located, next_offset, headers)) = plan.finish() else {
            return respond(src, &request, Ok(FetchSlice::empty(request.offset)));
        };
        let span = located.span;
        self.add_resume_point(&fetch, span.next, span.position + span.size, src.planted);

        let slice = src.walker().slice(src.env.owner, located);
        let slice = FetchSlice {
            next_offset,
            headers,
            ..slice.expect("the file is open")
        };
        respond(src, &request, Ok(slice))
    }
}
