//! Tracks which bytes of a segment may be served without a CRC check: those that this process wrote or has already checked.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Verified {
    /// This process wrote everything from this position on.
    written_from: u32,
    /// One span of older bytes that it has checked.
    checked: (u32, u32),
}

impl Verified {
    /// For a new segment.
    pub(super) const ALL: Self = Self {
        written_from: 0,
        checked: (0, 0),
    };

    /// For a segment found on disk.
    pub(super) const NONE: Self = Self {
        written_from: u32::MAX,
        checked: (0, 0),
    };

    /// Records that this process writes everything after `size` bytes.
    pub(super) fn append_from(&mut self, size: u32) {
        self.written_from = self.written_from.min(size);
    }

    pub(super) fn truncate(&mut self, size: u32) {
        self.append_from(size);
        self.checked = (self.checked.0.min(size), self.checked.1.min(size));
    }

    /// Adds a span that passed its CRC checks. Of two disjoint spans, the longer is remembered.
    pub(super) fn add(&mut self, from: u32, to: u32) {
        let (known_from, known_to) = self.checked;
        let touches = from <= known_to && known_from <= to;
        if touches {
            self.checked = (from.min(known_from), to.max(known_to));
        } else if to.saturating_sub(from) > known_to.saturating_sub(known_from) {
            self.checked = (from, to);
        }
    }

    pub(super) const fn contains(&self, from: u32, to: u32) -> bool {
        let (known_from, known_to) = self.checked;
        let is_checked = known_from <= from && from <= known_to;
        from >= self.written_from
            || (is_checked && (to <= known_to || known_to >= self.written_from))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_written_since_opening_are_verified_and_older_ones_are_not() {
        let mut found = Verified::NONE;
        assert!(!found.contains(0, 10));
        found.append_from(100);
        assert!(found.contains(100, 200));
        assert!(!found.contains(99, 200));
        assert!(Verified::ALL.contains(0, 200));
    }

    #[test]
    fn checked_spans_merge_and_join_the_written_bytes() {
        let mut found = Verified::NONE;
        found.append_from(100);
        found.add(40, 60);
        assert!(found.contains(40, 60) && !found.contains(40, 61) && !found.contains(39, 41));
        found.add(60, 80);
        found.add(10, 20);
        assert!(found.contains(40, 80) && !found.contains(10, 20));
        found.add(80, 100);
        assert!(found.contains(40, 500));
    }

    #[test]
    fn truncation_drops_the_checked_bytes_after_it() {
        let mut found = Verified::NONE;
        found.append_from(100);
        found.add(0, 100);
        found.truncate(50);
        assert!(found.contains(0, 70), "later bytes are rewritten");
        let mut apart = Verified::NONE;
        apart.add(60, 90);
        apart.truncate(50);
        assert!(!apart.contains(40, 60));
    }
}
