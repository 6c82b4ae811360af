//! Detects missing segments: every sealed segment ends at the base offset of the next.
//!
//! This holds in compacted logs too, because the cleaner keeps a segment's last batch and a follower puts gaps inside segments.

use super::memory_index::relative;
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
    let is_gap_valid =
        relative(end, next).is_none() || planted.has(Planted::MISSING_SEGMENT_ACCEPTED);
    end == next || (may_have_gaps && end < next && is_gap_valid)
}
