//! The offsets up to which a log is durable.

use crate::ids::Offset;

#[derive(Debug, Default)]
pub(super) struct Flushed {
    /// Records below it are durable, in their segments or in the journal.
    pub(super) end: Offset,
    /// Records below it are durable in their segments.
    pub(super) in_place: Offset,
    /// The truncations that are known to be durable.
    pub(super) truncations: u64,
    /// A failed write was truncated away, which a power loss could undo.
    pub(super) has_undone_write: bool,
    /// During a truncation, an offset that the new log end is certain to reach.
    pub(super) truncation_floor: Option<Offset>,
}

impl Flushed {
    /// Returns whether a segment that ends at `end` needs an fsync.
    pub(super) const fn lacks(&self, end: Offset) -> bool {
        end > self.in_place || self.has_undone_write && end == self.in_place
    }

    pub(super) fn truncate(&mut self, offset: Offset, floor: Offset) {
        self.end = self.end.min(offset);
        self.in_place = self.in_place.min(offset);
        self.truncation_floor = Some(floor);
    }
}
