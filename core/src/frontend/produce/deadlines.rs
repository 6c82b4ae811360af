//! The timeouts of the parked Produce requests, in order.
//!
//! Most requests have the same timeout and end in the order of their arrival. A sorted queue then changes only at its ends, which
//! costs a fraction of a tree's update.

use std::collections::VecDeque;

use crate::time::Instant;

/// Each deadline with the id of its request.
#[derive(Debug, Default)]
pub(super) struct Deadlines(VecDeque<(Instant, u64)>);

impl Deadlines {
    pub(super) fn first(&self) -> Option<(Instant, u64)> {
        self.0.front().copied()
    }

    pub(super) fn insert(&mut self, entry: (Instant, u64)) {
        if self.0.back().is_none_or(|last| *last < entry) {
            return self.0.push_back(entry);
        }
        let at = self.0.partition_point(|other| *other < entry);
        self.0.insert(at, entry);
    }

    pub(super) fn remove(&mut self, entry: (Instant, u64)) {
        if self.first() == Some(entry) {
            self.0.pop_front();
        } else {
            let at = self.0.binary_search(&entry).expect("it was inserted");
            self.0.remove(at);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadlines_come_in_order_however_they_are_added_and_removed() {
        let entry = |id: u64| (Instant::from_nanos(id * 7 % 10), id);
        let mut deadlines = Deadlines::default();
        (0..20).for_each(|id| deadlines.insert(entry(id)));
        (0..20)
            .step_by(3)
            .for_each(|id| deadlines.remove(entry(id)));
        let mut expected: Vec<_> = (0..20).filter(|id| id % 3 != 0).map(entry).collect();
        expected.sort_unstable();
        for next in expected {
            assert_eq!(deadlines.first(), Some(next));
            deadlines.remove(next);
        }
        assert_eq!(deadlines.first(), None);
    }
}
