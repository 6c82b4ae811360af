//! An ordered map, a set and sorts that are quick to compile.
//!
//! The compiler generates about 7,000 lines of LLVM IR for each type of `BTreeMap`, and the core has over 300 types of maps and sets.
//! [`SortedMap`] and [`SortedSet`] need a fraction of that. Their methods behave as those of `BTreeMap` and `BTreeSet`, which released
//! signatures keep. There are three differences: `collect` keeps the first of two equal keys with the last value, a reversed range is
//! empty instead of a panic, and `min` and `max` of an iterator visit every entry.
//!
//! The entries are in a list of short, sorted chunks, which is a B-tree of two levels. A lookup is two binary searches, and a change
//! shifts the entries of one chunk. A chunk that splits or merges also shifts the list, which has about one byte per entry. So a map
//! of more than a few million entries should be a `BTreeMap`.

mod chunks;
mod entry;
pub mod iter;
mod map;
mod set;
mod sorting;
#[cfg(test)]
mod tests;
// The counter is state outside the machine, which the core must not have.
#[cfg(test)]
#[path = "../../../tests/unit/visits.rs"]
pub(crate) mod visits;

pub use self::{
    entry::{Entry, OccupiedEntry, VacantEntry},
    map::SortedMap,
    set::SortedSet,
    sorting::{CollectMap, StableSort},
};
