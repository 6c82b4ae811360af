//! The iterators of a map and a set.

use std::{slice, vec};

/// The entries of consecutive chunks, of which the first and the last may be partial.
#[derive(Clone, Debug)]
pub(super) struct Entries<Chunks, Chunk> {
    pub(super) front: Chunk,
    pub(super) middle: Chunks,
    pub(super) back: Chunk,
    /// The number of entries, except in a range, where it is 0.
    pub(super) len_min: usize,
}

impl<Chunks, Chunk> Entries<Chunks, Chunk>
where
    Chunks: DoubleEndedIterator<Item: IntoIterator<IntoIter = Chunk>>,
    Chunk: DoubleEndedIterator + Default,
{
    #[inline]
    pub(super) fn all(middle: Chunks, len: usize) -> Self {
        Self {
            front: Chunk::default(),
            middle,
            back: Chunk::default(),
            len_min: len,
        }
    }

    fn next(&mut self) -> Option<Chunk::Item> {
        #[cfg(test)]
        super::visits::add(1);
        self.len_min = self.len_min.saturating_sub(1);
        loop {
            if let Some(entry) = self.front.next() {
                return Some(entry);
            }
            match self.middle.next() {
                Some(chunk) => self.front = chunk.into_iter(),
                None => return self.back.next(),
            }
        }
    }

    fn next_back(&mut self) -> Option<Chunk::Item> {
        #[cfg(test)]
        super::visits::add(1);
        self.len_min = self.len_min.saturating_sub(1);
        loop {
            if let Some(entry) = self.back.next_back() {
                return Some(entry);
            }
            match self.middle.next_back() {
                Some(chunk) => self.back = chunk.into_iter(),
                None => return self.front.next_back(),
            }
        }
    }
}

type Borrowed<'a, K, V> = Entries<slice::Iter<'a, Vec<(K, V)>>, slice::Iter<'a, (K, V)>>;
type Mutable<'a, K, V> = Entries<slice::IterMut<'a, Vec<(K, V)>>, slice::IterMut<'a, (K, V)>>;
type Owned<K, V> = Entries<vec::IntoIter<Vec<(K, V)>>, vec::IntoIter<(K, V)>>;

/// Defines iterators that each yield one view of the entries.
macro_rules! iterators {
    (exact: $is_exact:literal; $($name:ident$(<$life:lifetime>)?($entries:ident): $entry:pat => $view:expr, $item:ty;)*) => {$(
        #[derive(Debug)]
        #[must_use]
        pub struct $name<$($life,)? K, V>(pub(super) $entries<$($life,)? K, V>);

        impl<$($life,)? K, V> Iterator for $name<$($life,)? K, V> {
            type Item = $item;

            #[inline]
            fn next(&mut self) -> Option<$item> {
                if let Some($entry) = self.0.next() { Some($view) } else { None }
            }

            #[inline]
            fn size_hint(&self) -> (usize, Option<usize>) {
                (self.0.len_min, $is_exact.then_some(self.0.len_min))
            }

            fn last(mut self) -> Option<$item> {
                self.next_back()
            }
        }

        impl<$($life,)? K, V> DoubleEndedIterator for $name<$($life,)? K, V> {
            #[inline]
            fn next_back(&mut self) -> Option<$item> {
                if let Some($entry) = self.0.next_back() { Some($view) } else { None }
            }
        }
    )*};
}

iterators! {
    exact: true;
    Iter<'a>(Borrowed): (key, value) => (key, value), (&'a K, &'a V);
    Keys<'a>(Borrowed): (key, _) => key, &'a K;
    Values<'a>(Borrowed): (_, value) => value, &'a V;
    IterMut<'a>(Mutable): (key, value) => (&*key, value), (&'a K, &'a mut V);
    ValuesMut<'a>(Mutable): (_, value) => value, &'a mut V;
    IntoIter(Owned): entry => entry, (K, V);
    IntoKeys(Owned): (key, _) => key, K;
    IntoValues(Owned): (_, value) => value, V;
}

iterators! {
    exact: false;
    Range<'a>(Borrowed): (key, value) => (key, value), (&'a K, &'a V);
    KeyRange<'a>(Borrowed): (key, _) => key, &'a K;
    RangeMut<'a>(Mutable): (key, value) => (&*key, value), (&'a K, &'a mut V);
}

impl<K, V> ExactSizeIterator for Iter<'_, K, V> {}
impl<K, V> ExactSizeIterator for Keys<'_, K, V> {}
impl<K, V> ExactSizeIterator for Values<'_, K, V> {}
impl<K, V> ExactSizeIterator for IntoIter<K, V> {}

/// Deriving `Clone` would demand it of the keys and the values.
macro_rules! cloneable {
    ($($name:ident),*) => {$(
        impl<K, V> Clone for $name<'_, K, V> {
            fn clone(&self) -> Self {
                Self(self.0.clone())
            }
        }
    )*};
}

cloneable!(Iter, Keys, Values, Range, KeyRange);
