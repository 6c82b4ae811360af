//! The latest offset of each key, in a table of fixed size.

use std::fmt;

use siphasher::sip128::SipHasher13;

use crate::{ids::Offset, time::Timestamp};

/// A key's 128-bit digest, then its offset plus one. A free slot is all zeros, so the allocator need not touch the pages.
type Slot = [u64; 3];

/// The limits of one pass: the memory of its [`OffsetMap`], its I/O, and the time by which it lets records expire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PassBudget {
    pub(crate) bytes: usize,
    /// The maximum load factor, in parts per million.
    pub(crate) load_ppm: u32,
    pub(crate) io_bytes_per_second: u64,
    pub(crate) expiry_time: Timestamp,
}

/// Open addressing with linear probing. The hash is keyed, so a producer cannot craft a key that displaces another.
pub(super) struct OffsetMap {
    slots: Vec<Slot>,
    remaining: usize,
    hasher: SipHasher13,
}

impl OffsetMap {
    pub(super) fn new(budget: PassBudget, keys_max: usize, secret: &[u8; 16]) -> Self {
        let slots = (budget.bytes / size_of::<Slot>()).max(2);
        let load_ppm = budget.load_ppm.min(950_000) as usize;
        let capacity = (slots.saturating_mul(load_ppm) / 1_000_000)
            .min(keys_max)
            .max(1);
        Self {
            slots: vec![[0; 3]; slots.min(capacity * 2)],
            remaining: capacity,
            hasher: SipHasher13::new_with_key(secret),
        }
    }

    /// Returns false if the key is new and the map is full.
    pub(super) fn insert(&mut self, key: &[u8], offset: Offset) -> bool {
        let (at, [high, low]) = self.find(key);
        if self.slots[at][2] == 0 {
            if self.remaining == 0 {
                return false;
            }
            self.remaining -= 1;
        }
        self.slots[at] = [high, low, offset.unsigned_abs() + 1];
        true
    }

    /// Returns whether the key has a record above `offset`.
    pub(super) fn supersedes(&self, key: &[u8], offset: Offset) -> bool {
        self.slots[self.find(key).0][2] > offset.unsigned_abs() + 1
    }

    fn find(&self, key: &[u8]) -> (usize, [u64; 2]) {
        let digest: [u64; 2] = self.hasher.hash(key).as_u64().into();
        let mut at =
            usize::try_from(digest[0] % self.slots.len() as u64).expect("below the length");
        while self.slots[at][2] != 0 && self.slots[at][..2] != digest {
            at = (at + 1) % self.slots.len();
        }
        (at, digest)
    }
}

impl fmt::Debug for OffsetMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OffsetMap(room for {} keys)", self.remaining)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn map_takes_keys_up_to_its_load_factor_and_updates_them_when_full() {
        for (load_ppm, keys) in [(500_000, 50), (1_000_000, 95)] {
            let budget = PassBudget {
                bytes: 100 * size_of::<Slot>(),
                load_ppm,
                io_bytes_per_second: 0,
                expiry_time: Timestamp::from_millis(0),
            };
            let mut map = OffsetMap::new(budget, 1000, &[3; 16]);
            assert!((0..keys).all(|key| map.insert(&[key], 0)));
            assert!(!map.insert(&[keys], 1) && map.insert(&[0], 2));
            assert!(map.supersedes(&[0], 1) && !map.supersedes(&[0], 2));
        }
    }
}
