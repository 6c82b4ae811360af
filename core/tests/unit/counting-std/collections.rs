//! The standard collections, with counting wrappers in place of the two ordered ones.
#![expect(missing_docs, reason = "each method is that of the standard library")]

pub use std::collections::*;
use std::{
    borrow::Borrow,
    collections as real, fmt,
    ops::{Deref, DerefMut, RangeBounds},
};

use crate::visits;

/// An iterator that counts its items.
#[derive(Clone, Debug, Default)]
pub struct Counted<I>(I);

impl<I: Iterator> Iterator for Counted<I> {
    type Item = I::Item;

    fn next(&mut self) -> Option<I::Item> {
        self.0.next().inspect(|_| visits::add(1))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl<I: DoubleEndedIterator> DoubleEndedIterator for Counted<I> {
    fn next_back(&mut self) -> Option<I::Item> {
        self.0.next_back().inspect(|_| visits::add(1))
    }
}

impl<I: ExactSizeIterator> ExactSizeIterator for Counted<I> {}

/// Counts a lookup or a change of one entry.
fn one<T>(result: T) -> T {
    visits::add(1);
    result
}

/// Defines a wrapper, and what both have in common.
macro_rules! wrapper {
    ($name:ident<$($parameter:ident),*>, $module:ident, $item:ty) => {
        #[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name<$($parameter),*>(real::$name<$($parameter),*>);

        impl<$($parameter),*> $name<$($parameter),*> {
            pub const fn new() -> Self {
                Self(real::$name::new())
            }

            pub fn len(&self) -> usize {
                self.0.len()
            }

            pub fn is_empty(&self) -> bool {
                self.0.is_empty()
            }

            pub fn iter(&self) -> Counted<$module::Iter<'_, $($parameter),*>> {
                Counted(self.0.iter())
            }
        }

        impl<$($parameter),*> Default for $name<$($parameter),*> {
            fn default() -> Self {
                Self::new()
            }
        }

        impl<$($parameter: fmt::Debug),*> fmt::Debug for $name<$($parameter),*> {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl<$($parameter),*> Deref for $name<$($parameter),*> {
            type Target = real::$name<$($parameter),*>;

            fn deref(&self) -> &Self::Target {
                &self.0
            }
        }

        impl<$($parameter),*> DerefMut for $name<$($parameter),*> {
            fn deref_mut(&mut self) -> &mut Self::Target {
                &mut self.0
            }
        }

        impl<$($parameter),*> IntoIterator for $name<$($parameter),*> {
            type Item = $item;
            type IntoIter = Counted<$module::IntoIter<$($parameter),*>>;

            fn into_iter(self) -> Self::IntoIter {
                Counted(self.0.into_iter())
            }
        }

        impl<'a, $($parameter),*> IntoIterator for &'a $name<$($parameter),*> {
            type Item = <&'a real::$name<$($parameter),*> as IntoIterator>::Item;
            type IntoIter = Counted<$module::Iter<'a, $($parameter),*>>;

            fn into_iter(self) -> Self::IntoIter {
                self.iter()
            }
        }

        impl<$($parameter),*> FromIterator<$item> for $name<$($parameter),*> where K: Ord {
            fn from_iter<I: IntoIterator<Item = $item>>(items: I) -> Self {
                Self(Counted(items.into_iter()).collect())
            }
        }

        impl<$($parameter),*, const N: usize> From<[$item; N]> for $name<$($parameter),*> where K: Ord {
            fn from(items: [$item; N]) -> Self {
                Self::from_iter(items)
            }
        }

        impl<$($parameter),*> Extend<$item> for $name<$($parameter),*> where K: Ord {
            fn extend<I: IntoIterator<Item = $item>>(&mut self, items: I) {
                self.0.extend(Counted(items.into_iter()));
            }
        }
    };
}

wrapper!(BTreeMap<K, V>, btree_map, (K, V));
wrapper!(BTreeSet<K>, btree_set, K);

impl<K, V> BTreeMap<K, V> {
    pub fn iter_mut(&mut self) -> Counted<btree_map::IterMut<'_, K, V>> {
        Counted(self.0.iter_mut())
    }

    pub fn keys(&self) -> Counted<btree_map::Keys<'_, K, V>> {
        Counted(self.0.keys())
    }

    pub fn values(&self) -> Counted<btree_map::Values<'_, K, V>> {
        Counted(self.0.values())
    }

    pub fn values_mut(&mut self) -> Counted<btree_map::ValuesMut<'_, K, V>> {
        Counted(self.0.values_mut())
    }

    pub fn into_keys(self) -> Counted<btree_map::IntoKeys<K, V>> {
        Counted(self.0.into_keys())
    }

    pub fn into_values(self) -> Counted<btree_map::IntoValues<K, V>> {
        Counted(self.0.into_values())
    }
}

impl<K: Ord, V> BTreeMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        one(self.0.get(key))
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        one(self.0.get_mut(key))
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        one(self.0.first_key_value())
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        one(self.0.insert(key, value))
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        one(self.0.remove(key))
    }

    pub fn entry(&mut self, key: K) -> btree_map::Entry<'_, K, V> {
        one(self.0.entry(key))
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        range: R,
    ) -> Counted<btree_map::Range<'_, K, V>>
    where
        K: Borrow<Q>,
    {
        one(Counted(self.0.range(range)))
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &mut self,
        range: R,
    ) -> Counted<btree_map::RangeMut<'_, K, V>>
    where
        K: Borrow<Q>,
    {
        one(Counted(self.0.range_mut(range)))
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&K, &mut V) -> bool) {
        self.0.retain(|key, value| one(keeps(key, value)));
    }

    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut takes: impl FnMut(&K, &mut V) -> bool,
    ) -> impl Iterator<Item = (K, V)> {
        self.0
            .extract_if(range, move |key, value| one(takes(key, value)))
    }
}

impl<'a, K, V> IntoIterator for &'a mut BTreeMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = Counted<btree_map::IterMut<'a, K, V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter_mut()
    }
}

impl<K: Ord> BTreeSet<K> {
    pub fn contains<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        one(self.0.contains(key))
    }

    pub fn first(&self) -> Option<&K> {
        one(self.0.first())
    }

    pub fn insert(&mut self, key: K) -> bool {
        one(self.0.insert(key))
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        one(self.0.remove(key))
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        range: R,
    ) -> Counted<btree_set::Range<'_, K>>
    where
        K: Borrow<Q>,
    {
        one(Counted(self.0.range(range)))
    }

    pub fn retain(&mut self, mut keeps: impl FnMut(&K) -> bool) {
        self.0.retain(|key| one(keeps(key)));
    }

    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut takes: impl FnMut(&K) -> bool,
    ) -> impl Iterator<Item = K> {
        self.0.extract_if(range, move |key| one(takes(key)))
    }
}

impl<'a, K: Ord + Copy> Extend<&'a K> for BTreeSet<K> {
    fn extend<I: IntoIterator<Item = &'a K>>(&mut self, keys: I) {
        self.extend(keys.into_iter().copied());
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for BTreeMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        self.0.extend(Counted(entries.into_iter()));
    }
}
