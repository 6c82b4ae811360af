//! One key's place in a map.

use super::chunks::{Chunks, Position};

#[derive(Debug)]
pub enum Entry<'a, K, V> {
    Occupied(OccupiedEntry<'a, K, V>),
    Vacant(VacantEntry<'a, K, V>),
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_insert_with(self, value: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => entry.insert(value()),
        }
    }

    pub fn or_insert_with_key(self, value: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Self::Occupied(entry) => entry.into_mut(),
            Self::Vacant(entry) => {
                let value = value(&entry.key);
                entry.insert(value)
            }
        }
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(mut self, change: impl FnOnce(&mut V)) -> Self {
        if let Self::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }
}

#[derive(Debug)]
pub struct OccupiedEntry<'a, K, V> {
    pub(super) chunks: &'a mut Chunks<K, V>,
    pub(super) at: Position,
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.chunks.get(self.at).0
    }

    pub fn get(&self) -> &V {
        &self.chunks.get(self.at).1
    }

    pub fn get_mut(&mut self) -> &mut V {
        &mut self.chunks.get_mut(self.at).1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.chunks.get_mut(self.at).1
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }

    pub fn remove_entry(mut self) -> (K, V) {
        self.chunks.remove(&mut self.at)
    }
}

#[derive(Debug)]
pub struct VacantEntry<'a, K, V> {
    pub(super) chunks: &'a mut Chunks<K, V>,
    pub(super) gap: Position,
    pub(super) key: K,
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn insert(self, value: V) -> &'a mut V {
        let at = self.chunks.insert(self.gap, (self.key, value));
        &mut self.chunks.get_mut(at).1
    }
}
