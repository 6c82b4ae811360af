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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn segments_may_have_only_a_gap_that_no_index_entry_can_span() {
        let span = i64::from(i32::MAX);
        for (next, may_have_gaps, is_valid) in [
            (10, false, true),
            (9, true, false),
            (10 + span, true, false),
            (11 + span, true, true),
            (11 + span, false, false),
        ] {
            let may_follow = may_follow(10, next, may_have_gaps, PlantedSet::NONE);
            assert_eq!(may_follow, is_valid, "{next} {may_have_gaps}");
        }
    }
}
