//! Counts the entries that the core's scans visit on this test's thread.

use std::cell::Cell;

thread_local! {
    static VISITS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn add() {
    VISITS.set(VISITS.get() + 1);
}

/// Returns the visits since the last call.
pub(crate) fn take() -> usize {
    VISITS.take()
}
