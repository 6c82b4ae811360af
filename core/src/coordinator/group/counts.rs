//! A multiset that counts the members which refer to each key.

use std::{borrow::Borrow, collections::BTreeMap};

#[derive(Debug)]
pub(super) struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Clone> Counts<K> {
    pub(super) fn add<'key>(&mut self, keys: impl IntoIterator<Item = &'key K>)
    where
        K: 'key,
    {
        for key in keys {
            *self.0.entry(key.clone()).or_default() += 1;
        }
    }

    pub(super) fn remove<'key>(&mut self, keys: impl IntoIterator<Item = &'key K>)
    where
        K: 'key,
    {
        for key in keys {
            let count = self.0.get_mut(key).expect("the key was added");
            *count -= 1;
            if *count == 0 {
                self.0.remove(key);
            }
        }
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    /// Returns the most frequent key; a tie goes to the smallest.
    pub(super) fn most_frequent(&self) -> Option<&K> {
        let entry = self.0.iter().rev().max_by_key(|(_, count)| **count);
        entry.map(|(key, _)| key)
    }
}
