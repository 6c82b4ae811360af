//! The storage of a map: finds, inserts and removes entries by position.

use std::{borrow::Borrow, cmp::Ordering, ops::Bound};

/// A chunk of this length is split in half.
pub(super) const SPLIT_LEN: usize = 64;
/// A shorter chunk is merged with a neighbour.
pub(super) const MIN_LEN: usize = SPLIT_LEN / 4;

/// An entry, or the gap before it. `index` may be the chunk's length.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Position {
    pub(super) chunk: usize,
    pub(super) index: usize,
}

/// Entries in the order of their keys.
///
/// Every chunk has a length in `MIN_LEN..SPLIT_LEN`, except that a sole chunk may be shorter. That one stays when it is empty, so that
/// a map which fills and empties with each request does not allocate.
#[derive(Clone, Debug)]
pub(super) struct Chunks<K, V> {
    pub(super) list: Vec<Vec<(K, V)>>,
    pub(super) len: usize,
}

impl<K, V> Chunks<K, V> {
    /// Returns the position of a key, or else the position at which to insert it.
    pub(super) fn search<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Position, Position>
    where
        K: Borrow<Q>,
    {
        #[cfg(test)]
        super::visits::add(1);
        if self.len == 0 {
            return Err(Position::default());
        }
        // These loops generate less code than the slice's own binary search.
        let list = self.list.as_slice();
        let (mut chunk, mut end) = (0, list.len());
        while chunk + 1 < end {
            let middle = (chunk + end) / 2;
            match key.cmp(list[middle].as_slice()[0].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal | Ordering::Greater => chunk = middle,
            }
        }
        let entries = list[chunk].as_slice();
        let (mut index, mut end) = (0, entries.len());
        while index < end {
            let middle = (index + end) / 2;
            match key.cmp(entries[middle].0.borrow()) {
                Ordering::Less => end = middle,
                Ordering::Equal => {
                    return Ok(Position {
                        chunk,
                        index: middle,
                    });
                }
                Ordering::Greater => index = middle + 1,
            }
        }
        Err(Position { chunk, index })
    }

    /// Returns the gap at which a range starts.
    pub(super) fn start_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Position
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Included(key) => gap_before(self.search(key)),
            Bound::Excluded(key) => gap_after(self.search(key)),
            Bound::Unbounded => Position::default(),
        }
    }

    /// Returns the gap at which a range ends.
    pub(super) fn end_of<Q: Ord + ?Sized>(&self, bound: Bound<&Q>) -> Position
    where
        K: Borrow<Q>,
    {
        match bound {
            Bound::Included(key) => gap_after(self.search(key)),
            Bound::Excluded(key) => gap_before(self.search(key)),
            Bound::Unbounded => self.end(),
        }
    }

    /// Returns the gap after the last entry.
    pub(super) fn end(&self) -> Position {
        match self.list.as_slice() {
            [] => Position::default(),
            [others @ .., last] => Position {
                chunk: others.len(),
                index: last.len(),
            },
        }
    }

    /// Returns the position of the entry that follows a gap.
    pub(super) fn entry_after(&self, gap: Position) -> Option<Position> {
        #[cfg(test)]
        super::visits::add(1);
        if self.len > 0 && gap.index < self.list.as_slice()[gap.chunk].len() {
            return Some(gap);
        }
        let chunk = gap.chunk + 1;
        (chunk < self.list.len()).then_some(Position { chunk, index: 0 })
    }

    #[inline]
    pub(super) fn get(&self, at: Position) -> &(K, V) {
        &self.list.as_slice()[at.chunk].as_slice()[at.index]
    }

    #[inline]
    pub(super) fn get_mut(&mut self, at: Position) -> &mut (K, V) {
        &mut self.list.as_mut_slice()[at.chunk].as_mut_slice()[at.index]
    }

    /// Returns the position of the new entry.
    pub(super) fn insert(&mut self, gap: Position, entry: (K, V)) -> Position {
        if self.list.is_empty() {
            self.list.insert(0, Vec::new());
        }
        let chunk = &mut self.list.as_mut_slice()[gap.chunk];
        chunk.insert(gap.index, entry);
        self.len += 1;
        if chunk.len() < SPLIT_LEN {
            gap
        } else {
            self.split(gap)
        }
    }

    /// Removes an entry, and moves `at` to the gap that it leaves.
    pub(super) fn remove(&mut self, at: &mut Position) -> (K, V) {
        #[cfg(test)]
        super::visits::add(1);
        let chunk = &mut self.list.as_mut_slice()[at.chunk];
        let entry = chunk.remove(at.index);
        self.len -= 1;
        if chunk.len() < MIN_LEN && self.list.len() > 1 {
            *at = self.merge(*at);
        }
        entry
    }

    /// Splits the chunk of `at`, and returns where `at` is afterwards.
    #[inline(never)]
    fn split(&mut self, at: Position) -> Position {
        const KEPT: usize = SPLIT_LEN / 2;
        let upper = self.list.as_mut_slice()[at.chunk].split_off(KEPT);
        self.list.insert(at.chunk + 1, upper);
        if at.index < KEPT {
            at
        } else {
            Position {
                chunk: at.chunk + 1,
                index: at.index - KEPT,
            }
        }
    }

    /// Merges the chunk of `at` with a neighbour, and returns where `at` is afterwards.
    #[inline(never)]
    fn merge(&mut self, mut at: Position) -> Position {
        if at.chunk > 0 {
            at.chunk -= 1;
            at.index += self.list.as_slice()[at.chunk].len();
        }
        let mut upper = self.list.remove(at.chunk + 1);
        let lower = &mut self.list.as_mut_slice()[at.chunk];
        lower.append(&mut upper);
        if lower.len() < SPLIT_LEN {
            at
        } else {
            self.split(at)
        }
    }
}

#[inline]
const fn gap_before(found: Result<Position, Position>) -> Position {
    let (Ok(at) | Err(at)) = found;
    at
}

#[inline]
const fn gap_after(found: Result<Position, Position>) -> Position {
    match found {
        Ok(Position { chunk, index }) => Position {
            chunk,
            index: index + 1,
        },
        Err(gap) => gap,
    }
}
