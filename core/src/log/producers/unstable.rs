//! The transactions that hold back the last stable offset.

use std::collections::{BTreeSet, VecDeque};

use crate::ids::Offset;

/// A transaction marker that may still be at or above the high watermark.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Unreplicated {
    pub(super) marker: Offset,
    /// The start of the oldest transaction that was open just before the marker.
    pub(super) first_open: Offset,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Unstable {
    /// The first offset of each transaction without a marker.
    pub(super) open: BTreeSet<Offset>,
    /// In offset order.
    pub(super) unreplicated: VecDeque<Unreplicated>,
}

impl Unstable {
    /// Returns the start of the oldest transaction that has no marker below `offset`.
    pub(super) fn first_open_at(&self, offset: Offset) -> Option<Offset> {
        let next = self.unreplicated.get(self.markers_below(offset));
        next.map(|next| next.first_open)
            .or_else(|| self.open.first().copied())
    }

    pub(super) fn end(&mut self, first_offset: Offset, marker: Offset) {
        let first_open = self.open.first().copied().unwrap_or(first_offset);
        self.unreplicated
            .push_back(Unreplicated { marker, first_open });
        self.open.remove(&first_offset);
    }

    pub(super) fn on_high_watermark(&mut self, offset: Offset) {
        self.unreplicated.drain(..self.markers_below(offset));
    }

    pub(super) fn roll_back(&mut self, end: Offset) {
        self.unreplicated.truncate(self.markers_below(end));
    }

    fn markers_below(&self, offset: Offset) -> usize {
        self.unreplicated
            .partition_point(|entry| entry.marker < offset)
    }
}
