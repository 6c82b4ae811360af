//! The standard library, with a `BTreeMap` and a `BTreeSet` that count the entries they visit.
//!
//! The core's unit tests link it under the name `std`. So a test sees a scan of any map in the core, whose code names only the
//! standard types. Each wrapper dereferences to the real collection, and overrides the lookups and scans.

pub use std::*;

pub mod collections;

/// The entries that this thread has visited.
pub mod visits {
    use std::cell::Cell;

    thread_local! {
        static VISITS: Cell<usize> = const { Cell::new(0) };
    }

    /// Counts visits.
    pub fn add(count: usize) {
        VISITS.set(VISITS.get() + count);
    }

    /// Returns the visits since the last call.
    pub fn take() -> usize {
        VISITS.take()
    }
}
