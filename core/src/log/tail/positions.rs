//! The positions of the newest batches, so that a fetch near the log end needs no disk read.

use std::collections::VecDeque;

use crate::{capacity::Capacity, ids::Offset, log::HEADER_BYTES, planted::PlantedSet};

/// One batch, or consecutive batches of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) struct Span {
    pub(in crate::log) base: Offset,
    pub(in crate::log) next: Offset,
    pub(in crate::log) segment: Offset,
    pub(in crate::log) position: u32,
    pub(in crate::log) size: u32,
}

/// The last batches, consecutive and in order.
#[derive(Clone, Debug, Default)]
pub(in crate::log) struct Positions {
    batches: VecDeque<Span>,
    /// No batch from this offset on is empty.
    empty_batches_end: Offset,
    /// No offset from this one on is missing.
    gaps_end: Offset,
}

impl Positions {
    pub(in crate::log) fn push(&mut self, batch: Span, planted: PlantedSet) {
        if self
            .batches
            .back()
            .is_some_and(|last| last.next < batch.base)
        {
            self.gaps_end = self.gaps_end.max(batch.base);
        }
        if Capacity::TailIndexBatches.is_full(planted, self.batches.len()) {
            self.batches.pop_front();
        }
        if batch.size as usize == HEADER_BYTES {
            self.empty_batches_end = self.empty_batches_end.max(batch.next);
        }
        self.batches.push_back(batch);
    }

    pub(in crate::log) const fn may_have_gaps(&self, from: Offset) -> bool {
        from < self.gaps_end
    }

    pub(in crate::log) const fn may_have_empty_batches(&self, from: Offset) -> bool {
        from < self.empty_batches_end
    }

    /// Drops the batches that have a record at or above `end`.
    pub(in crate::log) fn truncate(&mut self, end: Offset) {
        while self.batches.back().is_some_and(|batch| batch.next > end) {
            self.batches.pop_back();
        }
    }

    /// Drops the batches of the segments below `segment`.
    pub(in crate::log) fn evict_below(&mut self, segment: Offset) {
        while self
            .batches
            .front()
            .is_some_and(|batch| batch.segment < segment)
        {
            self.batches.pop_front();
        }
    }

    /// Finds the batches from the one that holds `offset` on, up to `max_bytes` and wholly below `limit`.
    ///
    /// `None` when the batch is not here. The span is empty when its first batch is too large or not below the limit.
    pub(in crate::log) fn find(
        &self,
        offset: Offset,
        limit: Offset,
        max_bytes: u32,
        min_one_batch: bool,
    ) -> Option<Span> {
        let after = self.batches.partition_point(|batch| batch.base <= offset);
        let first_at = after.checked_sub(1)?;
        let first = self.batches.get(first_at)?;
        if first.next <= offset {
            return None;
        }
        let mut span = Span {
            base: first.base,
            next: offset,
            segment: first.segment,
            position: first.position,
            size: 0,
        };
        if first.next > limit || (first.size > max_bytes && !min_one_batch) {
            return Some(span);
        }
        let end_max = u64::from(first.position) + u64::from(max_bytes.max(first.size));
        // Positions grow within a segment and offsets everywhere, so the last batch that fits is found by bisection.
        let fits = |batch: &Span| {
            batch.segment == first.segment
                && batch.next <= limit
                && u64::from(batch.position) + u64::from(batch.size) <= end_max
        };
        let last = self
            .batches
            .partition_point(|batch| batch.base <= first.base || fits(batch));
        let last = self.batches.get(last.checked_sub(1)?)?;
        span.next = last.next;
        span.size = last.position - first.position + last.size;
        Some(span)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tail() -> Positions {
        let mut tail = Positions::default();
        for at in 0..6_u32 {
            let base = 10 + i64::from(at) * 2;
            let batch = Span {
                base,
                next: base + 2,
                segment: if at < 4 { 0 } else { 18 },
                position: (at % 4) * 100,
                size: 100,
            };
            tail.push(batch, PlantedSet::NONE);
        }
        tail
    }

    fn span(run: Option<Span>) -> Option<(Offset, Offset, u32, u32)> {
        run.map(|run| (run.base, run.next, run.position, run.size))
    }

    #[test]
    fn span_takes_whole_batches_within_bytes_limit_and_segment() {
        let tail = tail();
        assert_eq!(span(tail.find(13, 99, 250, true)), Some((12, 16, 100, 200)));
        assert_eq!(span(tail.find(12, 15, 999, true)), Some((12, 14, 100, 100)));
        assert_eq!(
            span(tail.find(14, 99, 9999, true)),
            Some((14, 18, 200, 200))
        );
        assert_eq!(span(tail.find(18, 99, 9999, true)), Some((18, 22, 0, 200)));
        assert_eq!(span(tail.find(9, 99, 100, true)), None);
        assert_eq!(span(tail.find(22, 99, 100, true)), None);
    }

    #[test]
    fn first_batch_is_whole_only_on_request() {
        let tail = tail();
        assert_eq!(span(tail.find(12, 99, 10, true)), Some((12, 14, 100, 100)));
        assert_eq!(span(tail.find(12, 99, 10, false)), Some((12, 12, 100, 0)));
        assert_eq!(span(tail.find(12, 13, 999, true)), Some((12, 12, 100, 0)));
    }

    #[test]
    fn truncation_drops_batches_past_the_end() {
        let mut tail = tail();
        tail.truncate(14);
        assert_eq!(span(tail.find(14, 99, 100, true)), None);
        assert_eq!(span(tail.find(13, 99, 999, true)), Some((12, 14, 100, 100)));
    }

    #[test]
    fn only_reads_from_before_a_gap_or_an_empty_batch_may_meet_it() {
        let mut tail = tail();
        assert!(!tail.may_have_gaps(10) && !tail.may_have_empty_batches(10));
        for (base, position, size) in [(25, 200, 100), (26, 300, 61), (27, 361, 100)] {
            let batch = Span {
                base,
                next: base + 1,
                segment: 18,
                position,
                size,
            };
            tail.push(batch, PlantedSet::NONE);
        }
        assert!(tail.may_have_gaps(24) && !tail.may_have_gaps(25));
        assert!(tail.may_have_empty_batches(26) && !tail.may_have_empty_batches(27));
    }

    #[test]
    fn deleted_segments_take_only_their_own_batches() {
        let mut tail = tail();
        tail.evict_below(18);
        assert_eq!(span(tail.find(17, 99, 999, true)), None);
        assert_eq!(span(tail.find(18, 99, 999, true)), Some((18, 22, 0, 200)));
    }

    #[test]
    fn oldest_batch_makes_room_for_the_newest() {
        let count = Capacity::TailIndexBatches.default_size() as u32;
        let mut tail = Positions::default();
        for position in 0..=count {
            let base = Offset::from(position);
            let batch = Span {
                base,
                next: base + 1,
                segment: 0,
                position,
                size: 1,
            };
            tail.push(batch, PlantedSet::NONE);
        }
        assert_eq!(tail.find(0, Offset::MAX, u32::MAX, true), None);
        assert_eq!(
            tail.find(1, Offset::MAX, u32::MAX, true).unwrap().size,
            count
        );
    }
}
