//! The sizes of the core's caches, budgets, queues, tables and turns.
//!
//! A full capacity makes a broker slower and changes no result, so the simulator may shrink any of them. Limits that clients can
//! see, such as the size of a request, stay with the code that enforces them.
//!
//! Code reads a size with `Capacity::size`, and reports with [`Capacity::mark_full`] or one of its wrappers when that size makes
//! something wait, end early or leave. In a release both compile to a constant.

mod table;
mod waits;

pub use self::table::Capacity;
pub(crate) use self::waits::LongWaits;
use crate::planted::PlantedSet;

/// The multiples of its smallest size to which a capacity can shrink, by level. Level 0 is the default size.
const MULTIPLES: [usize; 3] = [1, 2, 5];

/// How far the simulator may shrink a capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Smallest {
    /// To this size.
    Size(usize),
    /// To this size, and also to that many times the cap of [`PlantedSet::small_limit`].
    Capped(usize),
}

impl Capacity {
    /// The highest level of [`Self::shrunk`].
    pub const LEVEL_MAX: u8 = MULTIPLES.len() as u8;

    /// Looks a capacity up by [`Self::name`].
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }

    /// Returns `planted` with this capacity at its smallest size for level 1, and somewhat larger for the higher levels.
    #[cfg(feature = "planted-bugs")]
    #[must_use]
    pub fn shrunk(self, planted: PlantedSet, level: u8) -> PlantedSet {
        planted.with_capacity_level(self as usize, level.min(Self::LEVEL_MAX))
    }

    /// Returns the size, which is the default outside the simulator.
    #[inline]
    pub(crate) fn size(self, planted: PlantedSet) -> usize {
        match (self.smallest(), planted.small_limit()) {
            // The cap may exceed a small default.
            (Smallest::Capped(unit), Some(cap)) => unit * usize::from(cap),
            _ => self.size_within(planted, self.default_size()),
        }
    }

    /// Returns the size as the length of a read.
    #[inline]
    pub(crate) fn size_u32(self, planted: PlantedSet) -> u32 {
        u32::try_from(self.size(planted)).unwrap_or(u32::MAX)
    }

    /// Returns the size of a capacity that a setting has made `configured`.
    #[inline]
    #[must_use]
    pub fn size_within(self, planted: PlantedSet, configured: usize) -> usize {
        let level = usize::from(planted.capacity_level(self as usize));
        let small = match (self.smallest(), level, planted.small_limit()) {
            (Smallest::Capped(unit), _, Some(cap)) => unit * usize::from(cap),
            (_, 0, _) => return configured,
            (Smallest::Size(unit) | Smallest::Capped(unit), ..) => unit * MULTIPLES[level - 1],
        };
        small.min(configured)
    }

    /// Returns whether `used` leaves no room. Call it only when something needs room, because it marks the capacity as filled.
    #[inline]
    pub(crate) fn is_full(self, planted: PlantedSet, used: usize) -> bool {
        let is_full = used >= self.size(planted);
        if is_full {
            self.mark_full(planted);
        }
        is_full
    }

    /// Returns how much of `wanted` fits.
    #[inline]
    pub(crate) fn fit(self, planted: PlantedSet, wanted: usize) -> usize {
        let size = self.size(planted);
        if wanted > size {
            self.mark_full(planted);
        }
        wanted.min(size)
    }

    /// Reports work that has stopped before its end after `used`, unless something else has stopped it.
    #[inline]
    pub(crate) fn mark_if_full(self, planted: PlantedSet, used: usize) {
        self.is_full(planted, used);
    }

    /// The same for a read of whole batches. Those seldom fill a size exactly, so half of it counts.
    #[inline]
    pub(crate) fn mark_if_batches_fill(self, planted: PlantedSet, bytes: usize) {
        self.is_full(planted, bytes.saturating_mul(2));
    }

    /// Tells the simulator's coverage that the size has made a difference.
    #[inline]
    pub fn mark_full(self, planted: PlantedSet) {
        planted.on_capacity_full(self as usize);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        num::NonZeroU8,
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use super::*;

    #[test]
    fn shrinking_one_capacity_leaves_the_others_at_their_defaults() {
        for &shrunk in Capacity::ALL {
            let planted = shrunk.shrunk(PlantedSet::NONE, 1);
            for &other in Capacity::ALL {
                let is_smaller = other.size(planted) < other.default_size();
                assert_eq!(is_smaller, other == shrunk, "{other:?} beside {shrunk:?}");
            }
            assert_eq!(Capacity::named(shrunk.name()), Some(shrunk));
        }
    }

    #[test]
    fn levels_and_the_cap_multiply_the_smallest_size_and_never_exceed_a_setting() {
        let block = Capacity::RemoteBlockBytes;
        let sizes = [0, 1, 2, 3].map(|level| block.size(block.shrunk(PlantedSet::NONE, level)));
        assert_eq!(sizes, [1 << 20, 1 << 10, 2 << 10, 5 << 10]);
        let capped = PlantedSet::NONE.with_small_limits(NonZeroU8::new(3).unwrap());
        assert_eq!(block.size(capped), 3 << 10);
        assert_eq!(block.size_within(capped, 100), 100);
        let five = PlantedSet::NONE.with_small_limits(NonZeroU8::new(5).unwrap());
        assert_eq!(Capacity::Uploads.size(five), five.limit(4));
    }

    #[test]
    fn only_a_size_that_makes_a_difference_is_reported() {
        static REPORTED: AtomicUsize = AtomicUsize::new(usize::MAX);
        let planted = PlantedSet::NONE.with_fill_observer(|it| REPORTED.store(it, Relaxed));
        let downloads = Capacity::RemoteDownloads;
        assert!(!downloads.is_full(planted, 15) && downloads.fit(planted, 16) == 16);
        assert_eq!(REPORTED.load(Relaxed), usize::MAX);
        assert!(downloads.is_full(planted, 16));
        assert_eq!(Capacity::ALL[REPORTED.load(Relaxed)], downloads);
    }
}
