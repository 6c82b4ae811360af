//! Detects missing segments: every sealed segment ends at the base offset of the next.
//!
//! This holds in compacted logs too, because the cleaner keeps a segment's last batch and a follower puts gaps inside segments.

use super::{machine::Log, memory_index::relative, read::Cursor};
use crate::{
    ids::Offset,
    planted::{Planted, PlantedSet},
};

/// Returns whether a segment with base offset `next` may follow one that ends at `end`.
pub(super) fn may_follow(
    end: Offset,
    next: Offset,
    may_have_gaps: bool,
    planted: PlantedSet,
) -> bool {
    // A follower cannot put a gap inside a segment if an index entry cannot span it.
    let is_gap_valid = relative(end, next).is_none() || planted.has(Planted::B155);
    end == next || (may_have_gaps && end < next && is_gap_valid)
}

impl Log {
    /// Returns whether records are missing after the segment at index `at`. `cursor` is behind its last written batch.
    pub(super) fn ends_early(&self, at: usize, cursor: &Cursor) -> bool {
        let (Some(end), Some(next)) = (cursor.chain.next(), self.segments.get(at + 1)) else {
            return false;
        };
        cursor.at == self.segments[at].size
            && !may_follow(end, next.base, self.may_have_gaps(), self.planted)
    }
}
