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
    /// During a truncation, an offset that the new log end is certain to reach.
    pub(super) truncation_floor: Option<Offset>,
}

impl Flushed {
    pub(super) fn truncate(&mut self, offset: Offset, floor: Offset) {
        self.end = self.end.min(offset);
        self.in_place = self.in_place.min(offset);
        self.truncation_floor = Some(floor);
    }
}
