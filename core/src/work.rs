//! Marks scans of collections that grow with the cluster. Unit tests count the visited entries; other builds do nothing.

use std::{
    borrow::Borrow,
    ops::{Deref, DerefMut, RangeBounds},
};

use crate::sorted::SortedMap;

// The counter is state outside the machine, which the core must not have.
#[cfg(test)]
#[path = "../tests/unit/visits.rs"]
pub(crate) mod visits;

pub(crate) fn visited<I: Iterator>(entries: I) -> impl Iterator<Item = I::Item> {
    #[cfg(test)]
    let entries = entries.inspect(|_| visits::add());
    entries
}

/// A map whose scans are marked.
#[derive(Debug)]
pub(crate) struct LargeMap<K, V>(SortedMap<K, V>);

impl<K: Ord, V> LargeMap<K, V> {
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        visited(self.0.iter())
    }

    pub(crate) fn range<T: Ord + ?Sized>(
        &self,
        range: impl RangeBounds<T>,
    ) -> impl Iterator<Item = (&K, &V)>
    where
        K: Borrow<T>,
    {
        visited(self.0.range(range))
    }
}

impl<K, V> Default for LargeMap<K, V> {
    fn default() -> Self {
        Self(SortedMap::new())
    }
}

impl<K, V> Deref for LargeMap<K, V> {
    type Target = SortedMap<K, V>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl<K, V> DerefMut for LargeMap<K, V> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
