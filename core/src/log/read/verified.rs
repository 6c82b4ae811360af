//! Remembers the ranges that a fetch has just verified, so that other consumers get them without another read.
//!
//! They are trusted as long as the [newest writes](super::recent), and for the same reason: they are still in the page cache.
//! A new change stamp ends that trust, because the write may come from another process.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    Job, Next, Reader, Source,
    fetch::{Fetch, Stage},
    recent::PERIOD_MS,
    slice::RANGE_BYTES_MIN,
    tail_index::Span,
};
use crate::{
    capacity::Capacity,
    ids::Offset,
    log::segment::FileKind,
    planted::PlantedSet,
    storage::{FileOp, StorageFault},
    time::Instant,
};

/// See [`FileOp::read_stamp`].
pub(super) type Stamp = [u8; 8];

#[derive(Debug)]
struct Period {
    began: Instant,
    /// By the offset that follows them. Those of different fetches may overlap.
    spans: BTreeMap<Offset, (Span, Stamp)>,
}

impl Period {
    fn is_live(&self, now: Instant) -> bool {
        now < self.began.plus_millis(2 * PERIOD_MS)
    }
}

/// At most two periods, oldest first.
#[derive(Debug, Default)]
pub(super) struct VerifiedRanges(Vec<Period>);

impl VerifiedRanges {
    pub(super) fn insert(&mut self, now: Instant, span: Span, stamp: Stamp, planted: PlantedSet) {
        let is_over = |it: &Period| {
            it.began.plus_millis(PERIOD_MS) <= now
                || Capacity::VerifiedSpans.is_full(planted, it.spans.len())
        };
        if self.0.last().is_none_or(is_over) {
            self.0.drain(..self.0.len().saturating_sub(1));
            self.0.push(Period {
                began: now,
                spans: BTreeMap::new(),
            });
        }
        let period = self.0.last_mut().expect("one was just begun");
        period.spans.insert(span.next, (span, stamp));
    }

    /// Extends `span` by the verified batches that follow it, to at most `max_bytes` and wholly below `limit`.
    fn extend(
        &self,
        now: Instant,
        mut span: Span,
        stamp: Stamp,
        limit: Offset,
        max_bytes: u32,
    ) -> Span {
        loop {
            let live = self.0.iter().filter(|it| it.is_live(now));
            let next = live
                .filter_map(|period| Some(period.spans.range(span.next + 1..).next()?.1))
                .filter_map(|(it, stamp_then)| (*stamp_then == stamp).then_some(it))
                .filter(|it| it.segment == span.segment && it.base <= span.next && it.next <= limit)
                // In a log with gaps, a corrupt base offset can make a span claim offsets that lie elsewhere.
                .filter(|it| {
                    (it.position..it.position + it.size).contains(&(span.position + span.size))
                })
                .map(|it| (it.next, it.position + it.size - span.position))
                .find(|(_, size)| *size <= max_bytes);
            match next {
                Some(next) => (span.next, span.size) = next,
                None => return span,
            }
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|it| it.is_live(now));
    }

    pub(super) fn clear(&mut self) {
        self.0 = Vec::new();
    }
}

/// Starts a fetch of older batches, the first of which is at position `from`.
pub(super) fn start_fetch(
    reader: &mut Reader,
    src: &mut Source<'_>,
    fetch: Fetch,
    from: u32,
) -> Next {
    let request = fetch.request;
    let segment = src
        .segments
        .find_mut(fetch.segment)
        .expect("the fetch checked its segment");
    let bytes_max = segment.written.saturating_sub(from).min(request.max_bytes);
    if (bytes_max as usize) < RANGE_BYTES_MIN || request.offset >= request.range_limit() {
        return reader.read_instead(src, fetch, from);
    }
    let read = FileOp::read_stamp(segment.open(&mut src.env, FileKind::Log));
    reader.submit(src, fetch.id, Job::Fetch(fetch, Stage::Stamp(from)), read)
}

pub(super) fn on_stamp(
    reader: &mut Reader,
    src: &mut Source<'_>,
    mut fetch: Fetch,
    from: u32,
    result: Result<Bytes, StorageFault>,
) -> Next {
    fetch.stamp = result.ok().and_then(|it| it[..].try_into().ok());
    let Some(stamp) = fetch.stamp else {
        return reader.read_instead(src, fetch, from);
    };
    let request = fetch.request;
    let start = Span {
        base: request.offset,
        next: request.offset,
        segment: fetch.segment,
        position: from,
        size: 0,
    };
    let (now, limit) = (src.env.now.instant, request.range_limit());
    let span = reader
        .verified
        .extend(now, start, stamp, limit, request.max_bytes);
    if (span.size as usize) < RANGE_BYTES_MIN {
        return reader.read_instead(src, fetch, from);
    }
    reader.send_range(src, fetch, from..from + span.size, span.next)
}
