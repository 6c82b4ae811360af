//! Serves a file range without reading it: recent writes that have left the tail index, or batches that were just verified.
//!
//! A range of recent writes ends at an offset index entry, confirmed by one batch header. If any step fails, the fetch reads and
//! verifies the batches instead.

use std::ops::Range;

use bytes::Bytes;

use super::{
    Job, Next, Reader, Source,
    fetch::{Fetch, Stage, respond},
};
use crate::{
    ids::Offset,
    log::{
        FetchSlice,
        offset_index::OffsetEntry,
        scan::{BatchMetadata, HEADER_BYTES},
        segment::FileKind,
    },
    storage::{FileOp, FileRange, StorageFault},
};

impl Reader {
    /// Starts a fetch whose first batch is at position `from` of the segment at index `at`.
    pub(super) fn start_range(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        at: usize,
        from: u32,
    ) -> Next {
        let segment_end = src.segments.end_of(at, src.durability.end());
        let (segment, to_max) = (
            &src.segments[at],
            from.saturating_add(fetch.request.max_bytes),
        );
        let written = segment.written;

        let takes_rest = written == segment.size && to_max >= written && written > from;
        if takes_rest && segment_end <= fetch.request.range_limit() {
            return self.send_range(src, fetch, from..written, segment_end);
        }
        let entries = segment.memory().map_or(&[][..], |index| index.offsets());
        let last = entries[..entries.partition_point(|it| it.position <= to_max)]
            .last()
            .copied();
        self.read_end_header(src, fetch, from, last)
    }

    pub(super) fn on_range_read(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        from: u32,
        entry: OffsetEntry,
        result: Result<Bytes, StorageFault>,
    ) -> Next {
        if let Some(facts) = result.ok().and_then(|bytes| BatchMetadata::read(&bytes))
            && facts.last == entry.offset(fetch.segment)
            && facts.base > fetch.request.offset
            && facts.base <= fetch.request.range_limit()
        {
            return self.send_range(src, fetch, from..entry.position, facts.base);
        }
        self.read_instead(src, fetch, from)
    }

    fn read_end_header(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        from: u32,
        entry: Option<OffsetEntry>,
    ) -> Next {
        let segment = src
            .segments
            .find_mut(fetch.segment)
            .expect("the fetch checked its segment");
        // The first batch may exceed the byte limit, or no later one may be indexed.
        let Some(entry) = entry.filter(|it| from < it.position && it.position < segment.written)
        else {
            return self.read_instead(src, fetch, from);
        };
        let read = FileOp::Read {
            file: segment.open(&mut src.env, FileKind::Log),
            at: u64::from(entry.position),
            len: u32::try_from(HEADER_BYTES).unwrap_or(u32::MAX),
        };
        let stage = Stage::Range(from, entry);
        self.submit(src, fetch.id, Job::Fetch(fetch, stage), read)
    }

    pub(super) fn send_range(
        &mut self,
        src: &mut Source<'_>,
        fetch: Fetch,
        bytes: Range<u32>,
        next: Offset,
    ) -> Next {
        let segment = src
            .segments
            .find_mut(fetch.segment)
            .expect("the fetch checked its segment");
        let range = FileRange {
            file: segment.open(&mut src.env, FileKind::Log),
            generation: segment.log.generation,
            at: u64::from(bytes.start),
            len: bytes.end - bytes.start,
        };
        self.add_resume_point(next, fetch.segment, bytes.end, src.planted);
        let slice = FetchSlice::ranged(fetch.request.offset, next, range);
        respond(src, &fetch.request, Ok(slice))
    }

    pub(super) fn read_instead(&mut self, src: &mut Source<'_>, fetch: Fetch, from: u32) -> Next {
        let cursor = src.walker().exact(fetch.request.offset, from);
        self.fetch_data(src, fetch, cursor, 0)
    }
}
