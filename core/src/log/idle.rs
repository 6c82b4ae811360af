//! Frees the memory that a log needs only while it is in use.

use std::collections::VecDeque;

use super::{machine::Log, tail::Tail};

impl Log {
    /// Frees caches and queues if nothing was appended since the last call. Reads then use the index, as after a restart.
    pub(crate) fn shrink_if_idle(&mut self) {
        let is_unchanged = std::mem::replace(&mut self.idle_end, self.end) == self.end;
        if is_unchanged && self.is_open() && self.in_flight.is_empty() {
            self.in_flight = VecDeque::new();
            self.tail = Tail::default();
            self.producers.shrink();
        }
    }

    /// An emptied B-tree keeps its root node, which is larger than the rest of the log's state.
    pub(super) fn free_empty_maps(&mut self) {
        if self.pending.is_empty() {
            self.pending.clear();
        }
        if self.jobs.is_empty() {
            self.jobs.clear();
        }
    }
}
