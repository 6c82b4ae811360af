//! Compares the last entries of the indexes that recovery has loaded with the batches that it scans. Later entries build on them.

use crate::{
    ids::Offset,
    log::{
        memory_index::{MaxTimestamp, MemoryIndex},
        offset_index::{self, OffsetEntry},
        scan::BatchMetadata,
    },
};

/// How far before the last offset entry the scan may start, to reach the batch with the largest timestamp.
const REWIND_BYTES_MAX: u32 = 64 << 10;

/// The position and last offset of a batch.
type Entry = (u32, Offset);

#[derive(Clone, Copy, Debug)]
pub(super) struct StoredIndex {
    max: MaxTimestamp,
    last: Option<Entry>,
    /// After a clean shutdown, the indexes cover all batches below this offset. Otherwise they end at `last`.
    clean_end: Option<Offset>,
}

impl StoredIndex {
    /// Also returns the entry at which the scan starts; `None` for the start of the segment.
    pub(super) fn new(
        index: &MemoryIndex,
        base: Offset,
        clean_end: Option<Offset>,
    ) -> (Self, Option<Entry>) {
        let absolute = |entry: OffsetEntry| (entry.position, entry.offset(base));
        let (max, last) = (index.max(), index.offsets().last().copied().map(absolute));
        let at_max = offset_index::floor(index.offsets(), base, max.offset).map(absolute);
        let position = |entry: Option<Entry>| entry.map_or(0, |(position, _)| position);
        let is_near = max.timestamp >= 0 && position(last) - position(at_max) <= REWIND_BYTES_MAX;
        (
            Self {
                max,
                last,
                clean_end,
            },
            if is_near { at_max } else { last },
        )
    }

    pub(super) fn agrees_with(&self, batch: &BatchMetadata, position: u32) -> bool {
        let end = self
            .clean_end
            .or_else(|| self.last.map(|(_, offset)| offset + 1));
        let is_ordered = |(at, offset): Entry| position.cmp(&at) == batch.last.cmp(&offset);
        self.last.is_none_or(is_ordered) && (Some(batch.base) >= end || self.max.agrees_with(batch))
    }

    /// Returns whether a batch must be added to the indexes. That of the last entry counts towards the next.
    pub(super) fn lacks(&self, batch: &BatchMetadata) -> bool {
        Some(batch.last)
            >= self
                .clean_end
                .or_else(|| self.last.map(|(_, offset)| offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ids::Epoch, log::time_index::TimeEntry};

    /// The largest timestamp is at the first of the two offset entries.
    fn index(timestamp: i64, distance: u32) -> MemoryIndex {
        let entry = |relative, position| OffsetEntry { relative, position };
        let offsets = vec![entry(5, 100), entry(9, 100 + distance)];
        let times = vec![TimeEntry {
            timestamp,
            relative: 5,
        }];
        MemoryIndex::resume(0, offsets, times, 0)
    }

    #[test]
    fn scan_starts_at_the_largest_timestamp_only_if_that_is_near() {
        for (timestamp, distance, start) in [
            (0, REWIND_BYTES_MAX, (100, 5)),
            (7, REWIND_BYTES_MAX + 1, (101 + REWIND_BYTES_MAX, 9)),
        ] {
            let (_, entry) = StoredIndex::new(&index(timestamp, distance), 0, None);
            assert_eq!(entry, Some(start));
        }
    }

    #[test]
    fn larger_timestamp_is_a_contradiction_up_to_the_last_entry() {
        let (stored, _) = StoredIndex::new(&index(7, 400), 0, None);
        for (offset, position, agrees) in [(9, 500, false), (10, 600, true)] {
            let batch = BatchMetadata {
                base: offset,
                last: offset,
                size: 100,
                epoch: Epoch(1),
                max_timestamp: 8,
                log_append_time: false,
            };
            assert_eq!(stored.agrees_with(&batch, position), agrees, "{offset}");
        }
    }
}
