//! Maps a partition's offsets here to the source's, while records are copied between the two.
//!
//! Transaction markers, compaction and deleted records take offsets on one side only, so the map is a few pairs of offsets. From
//! one pair to the next, the source has exactly our committed records, unless both pairs share an offset: that is a *jump* over
//! records that the other side will never have.

use std::{collections::BTreeSet, ops::Range};

use seedlog_core::{
    ids::Offset,
    protocol::private::linking::{Checkpoint, OffsetPair},
};

#[derive(Clone, Debug)]
pub(super) struct Cursor {
    /// Ascending, and none above `head`.
    pairs: Vec<OffsetPair>,
    /// The next offsets on both sides.
    head: OffsetPair,
    /// The groups' offsets here. Each gets a pair when the head passes it.
    wanted: BTreeSet<Offset>,
    /// Our first known offset that is another at the source.
    shifted_from: Option<Offset>,
}

/// How to find the source's offset for one of ours. No way gives too high a result, so no group skips a record.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Translation {
    Known(Offset),
    /// Add the number of our committed records in a range.
    Forward {
        from: Offset,
        over: Range<Offset>,
    },
    /// Subtract it.
    Backward {
        from: Offset,
        over: Range<Offset>,
    },
}

impl Cursor {
    /// `pairs` are those of a checkpoint, or the cutover offset twice.
    pub(super) fn new(pairs: Vec<OffsetPair>) -> Self {
        let shifted = pairs.iter().find(|pair| pair.here != pair.source);
        Self {
            head: *pairs.last().expect("a checkpoint has a pair"),
            shifted_from: shifted.map(|pair| pair.here),
            pairs,
            wanted: BTreeSet::new(),
        }
    }

    pub(super) fn want(&mut self, offsets: BTreeSet<Offset>) {
        self.wanted = offsets;
    }

    /// Notes that our next committed record has these offsets.
    pub(super) fn pass(&mut self, record: OffsetPair) {
        self.skip_source_to(record.source);
        self.reach(record.here);
        self.head = OffsetPair {
            here: record.here + 1,
            source: record.source + 1,
        };
    }

    /// Notes that we have no more committed records below this offset.
    pub(super) fn reach(&mut self, here: Offset) {
        assert!(here >= self.head.here, "records come in order");
        for &here in self.wanted.range(self.head.here..=here) {
            self.pairs.push(OffsetPair { here, ..self.head });
        }
        self.head.here = here;
        if here != self.head.source {
            self.shifted_from.get_or_insert(here);
        }
    }

    /// Jumps over records of the source that are not copies of ours.
    pub(super) fn skip_source_to(&mut self, source: Offset) {
        self.jump(OffsetPair {
            source,
            ..self.head
        });
    }

    /// Jumps over records that were deleted here before they were copied.
    pub(super) fn skip_here_to(&mut self, here: Offset) {
        self.jump(OffsetPair { here, ..self.head });
    }

    /// Remembers the result of a [`Translation`], so that the next command need not count again.
    pub(super) fn insert(&mut self, pair: OffsetPair) {
        let position = self.pairs.partition_point(|other| other.here <= pair.here);
        let above = self.pairs.get(position).unwrap_or(&self.head);
        if position > 0
            && pair.here < above.here
            && (self.pairs[position - 1].source..=above.source).contains(&pair.source)
        {
            self.pairs.insert(position, pair);
        }
    }

    pub(super) const fn head(&self) -> OffsetPair {
        self.head
    }

    pub(super) const fn shifted_from(&self) -> Option<Offset> {
        self.shifted_from
    }

    /// Returns whether the source has records that are no copies of ours, at or above its `offset`.
    pub(super) fn skips_source_from(&self, offset: Offset) -> bool {
        let mut jumps = self.pairs.windows(2);
        jumps.any(|two| two[0].here == two[1].here && two[1].source > two[0].source.max(offset))
    }

    /// Returns `None` for an offset below the first pair. `log_start` is ours.
    pub(super) fn translate(
        &self,
        offset: Offset,
        log_start: Offset,
        is_compacted: bool,
    ) -> Option<Translation> {
        if offset >= self.head.here {
            return Some(Translation::Known(self.head.source));
        }
        let position = self.pairs.partition_point(|pair| pair.here <= offset);
        let below = self.pairs[position.checked_sub(1)?];
        let above = self.pairs.get(position).copied().unwrap_or(self.head);
        let is_dense = above.here - below.here == above.source - below.source;
        Some(if is_dense || below.here == offset {
            Translation::Known(below.source + offset - below.here)
        } else if below.here >= log_start {
            // Compaction since the copy can only lower the count.
            Translation::Forward {
                from: below.source,
                over: below.here..offset,
            }
        } else if offset >= log_start && !is_compacted && above.source > below.source {
            Translation::Backward {
                from: above.source,
                over: offset..above.here,
            }
        } else {
            Translation::Known(below.source)
        })
    }

    /// Returns the pairs worth storing: the first, both ends of each jump, the head, and as many of the groups' as fit.
    pub(super) fn checkpoint(&self) -> Vec<OffsetPair> {
        let mut all = self.pairs.clone();
        all.push(self.head);
        all.dedup();
        let is_jump =
            |one: OffsetPair, next: OffsetPair| one.here == next.here || one.source == next.source;
        let is_needed = |at: usize| {
            at == 0
                || at + 1 == all.len()
                || is_jump(all[at - 1], all[at])
                || is_jump(all[at], all[at + 1])
        };
        let needed = (0..all.len()).filter(|at| is_needed(*at)).count();
        let mut room = Checkpoint::PAIRS_MAX.saturating_sub(needed);
        let mut kept = Vec::new();
        for (at, pair) in all.iter().enumerate() {
            if is_needed(at) {
                kept.push(*pair);
            } else if room > 0 && self.wanted.contains(&pair.here) {
                kept.push(*pair);
                room -= 1;
            }
        }
        // A jump must not vanish between two pairs that stay, so the oldest go.
        kept.split_off(kept.len().saturating_sub(Checkpoint::PAIRS_MAX))
    }

    fn jump(&mut self, to: OffsetPair) {
        assert!(
            to.here >= self.head.here && to.source >= self.head.source,
            "a jump goes forward"
        );
        if to == self.head {
            return;
        }
        // One jump after another at the same offset is a single one.
        let continues =
            matches!(self.pairs[..], [.., from, last] if last == self.head && from.here == to.here);
        if continues {
            self.pairs.pop();
        } else {
            self.pairs.push(self.head);
        }
        self.pairs.push(to);
        self.head = to;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn pair(here: Offset, source: Offset) -> OffsetPair {
        OffsetPair { here, source }
    }

    /// From the cutover at 10, every other offset here is a transaction marker.
    fn copied(wanted: &[Offset]) -> Cursor {
        let mut cursor = Cursor::new(vec![pair(10, 10)]);
        cursor.want(wanted.iter().copied().collect());
        (0..50).for_each(|index| cursor.pass(pair(10 + 2 * index, 10 + index)));
        cursor.reach(110);
        cursor
    }

    #[test]
    fn later_command_counts_only_from_where_a_group_stood() {
        let later = Cursor::new(copied(&[31]).checkpoint());
        assert_eq!(later.translate(31, 0, false), Some(Translation::Known(21)));
        let forward = Translation::Forward {
            from: 21,
            over: 31..40,
        };
        assert_eq!(later.translate(40, 0, false), Some(forward));
        assert_eq!(later.translate(999, 0, false), Some(Translation::Known(60)));
        assert_eq!(later.translate(9, 0, false), None);
    }

    #[test]
    fn purged_log_is_counted_from_above_unless_compaction_could_make_that_skip() {
        let cursor = copied(&[]);
        let backward = Translation::Backward {
            from: 60,
            over: 40..110,
        };
        assert_eq!(cursor.translate(40, 40, false), Some(backward));
        assert_eq!(cursor.translate(40, 40, true), Some(Translation::Known(10)));
    }

    #[test]
    fn group_at_the_cutover_goes_on_after_late_records() {
        let mut cursor = Cursor::new(vec![pair(10, 10)]);
        (11..=100).for_each(|source| cursor.skip_source_to(source));
        cursor.pass(pair(10, 100));
        assert_eq!(
            cursor.checkpoint(),
            [pair(10, 10), pair(10, 100), pair(11, 101)]
        );
        assert_eq!(
            cursor.translate(10, 0, false),
            Some(Translation::Known(100))
        );
    }

    #[test]
    fn checkpoint_stays_within_its_limit_and_ascends() {
        let mut cursor = copied(&Vec::from_iter((10..110).step_by(2)));
        assert_eq!(cursor.checkpoint().len(), Checkpoint::PAIRS_MAX);
        (0..40).for_each(|index| cursor.pass(pair(110 + index, 70 + 5 * index)));
        let pairs = cursor.checkpoint();
        assert_eq!(
            (pairs.len(), pairs.last()),
            (Checkpoint::PAIRS_MAX, Some(&cursor.head()))
        );
        assert!(pairs.is_sorted_by(|one, next| one.here <= next.here && one.source <= next.source));
    }
}
