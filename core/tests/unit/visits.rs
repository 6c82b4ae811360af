//! Counts the entries that the core visits on this test's thread.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(crate) fn add(count: usize) {
    VISITS.set(VISITS.get() + count);
}

/// Returns the visits since the last call.
pub(crate) fn take() -> usize {
    VISITS.take()
}
