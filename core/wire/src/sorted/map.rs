//! The map's methods. `BTreeMap` documents them.

use std::{
    borrow::Borrow,
    fmt, mem,
    ops::{Index, RangeBounds},
};

use super::{
    Entry, OccupiedEntry, VacantEntry,
    chunks::{Chunks, Position},
    iter::{
        Entries, IntoIter, IntoKeys, IntoValues, Iter, IterMut, Keys, Range, RangeMut, Values,
        ValuesMut,
    },
};

/// A map in the order of its keys.
#[derive(Clone)]
pub struct SortedMap<K, V>(pub(super) Chunks<K, V>);

impl<K, V> SortedMap<K, V> {
    #[inline]
    pub const fn new() -> Self {
        Self(Chunks {
            list: Vec::new(),
            len: 0,
        })
    }

    #[inline]
    pub const fn len(&self) -> usize {
        self.0.len
    }

    #[inline]
    pub const fn is_empty(&self) -> bool {
        self.0.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    #[inline]
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter(Entries::all(self.0.list.iter(), self.0.len))
    }

    #[inline]
    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut(Entries::all(self.0.list.iter_mut(), self.0.len))
    }

    #[inline]
    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys(self.iter().0)
    }

    #[inline]
    pub fn values(&self) -> Values<'_, K, V> {
        Values(self.iter().0)
    }

    #[inline]
    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut(self.iter_mut().0)
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys(self.into_iter().0)
    }

    pub fn into_values(self) -> IntoValues<K, V> {
        IntoValues(self.into_iter().0)
    }

    #[inline]
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        if self.is_empty() {
            return None;
        }
        let (key, value) = self.0.get(Position::default());
        Some((key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.is_empty() {
            return None;
        }
        Some(OccupiedEntry {
            chunks: &mut self.0,
            at: Position::default(),
        })
    }

    #[inline]
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        if self.is_empty() {
            return None;
        }
        Some(self.0.remove(&mut Position::default()))
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let mut at = self.0.end();
        at.index = at.index.checked_sub(1)?;
        Some(self.0.remove(&mut at))
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        let mut gap = Position::default();
        while let Some(at) = self.0.entry_after(gap) {
            gap = at;
            let (key, value) = self.0.get_mut(at);
            if keeps(key, value) {
                gap.index += 1;
            } else {
                self.0.remove(&mut gap);
            }
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    #[inline]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.0.search(key).is_ok()
    }

    #[inline]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.0.search(key) else {
            return None;
        };
        Some(&self.0.get(at).1)
    }

    #[inline]
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let Ok(at) = self.0.search(key) else {
            return None;
        };
        Some(&mut self.0.get_mut(at).1)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (key, value) = self.0.get(self.0.search(key).ok()?);
        Some((key, value))
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.0.search(&key) {
            Ok(at) => Some(mem::replace(&mut self.0.get_mut(at).1, value)),
            Err(gap) => {
                self.0.insert(gap, (key, value));
                None
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Ok(mut at) = self.0.search(key) else {
            return None;
        };
        Some(self.0.remove(&mut at).1)
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let mut at = self.0.search(key).ok()?;
        Some(self.0.remove(&mut at))
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        let chunks = &mut self.0;
        match chunks.search(&key) {
            Ok(at) => Entry::Occupied(OccupiedEntry { chunks, at }),
            Err(gap) => Entry::Vacant(VacantEntry { chunks, gap, key }),
        }
    }

    /// A range that ends before it starts is empty.
    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = (
            self.0.start_of(range.start_bound()),
            self.0.end_of(range.end_bound()),
        );
        let mut entries = Entries::all([].iter(), 0);
        if start < end {
            match &self.0.list[start.chunk..=end.chunk] {
                [first, middle @ .., last] => {
                    entries.middle = middle.iter();
                    entries.front = first[start.index..].iter();
                    entries.back = last[..end.index].iter();
                }
                sole => entries.front = sole[0][start.index..end.index].iter(),
            }
        }
        Range(entries)
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (start, end) = (
            self.0.start_of(range.start_bound()),
            self.0.end_of(range.end_bound()),
        );
        let mut entries = Entries::all([].iter_mut(), 0);
        if start < end {
            match &mut self.0.list[start.chunk..=end.chunk] {
                [first, middle @ .., last] => {
                    entries.middle = middle.iter_mut();
                    entries.front = first[start.index..].iter_mut();
                    entries.back = last[..end.index].iter_mut();
                }
                sole => entries.front = sole[0][start.index..end.index].iter_mut(),
            }
        }
        RangeMut(entries)
    }

    /// Removes an entry only when the iterator yields it.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut takes: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        let mut gap = self.0.start_of(range.start_bound());
        std::iter::from_fn(move || {
            loop {
                gap = self.0.entry_after(gap)?;
                let (key, value) = self.0.get_mut(gap);
                if !range.contains(key) {
                    return None;
                }
                if takes(key, value) {
                    return Some(self.0.remove(&mut gap));
                }
                gap.index += 1;
            }
        })
    }

    pub fn append(&mut self, other: &mut Self) {
        if self.is_empty() {
            mem::swap(self, other);
        } else {
            self.extend(mem::take(other));
        }
    }
}

impl<K, V> Default for SortedMap<K, V> {
    #[inline]
    fn default() -> Self {
        Self::new()
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the map has the key")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    #[inline]
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        IntoIter(Entries::all(self.0.list.into_iter(), self.0.len))
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}
