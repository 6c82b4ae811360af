//! Applies a plan's small capacities to the brokers, and collects those that a run has filled.

use std::{cell::RefCell, collections::BTreeSet};

use seedlog_core::capacity::Capacity;

thread_local! {
    /// A run stays on one thread.
    static FILLED: RefCell<BTreeSet<Capacity>> = const { RefCell::new(BTreeSet::new()) };
}

/// Without the feature, the core has only its default sizes.
#[cfg(feature = "planted-bugs")]
pub(crate) fn apply(scenario: &mut crate::scenario::Scenario) {
    let observer = |index: usize| _ = FILLED.with_borrow_mut(|it| it.insert(Capacity::ALL[index]));
    scenario.planted = scenario.planted.with_fill_observer(observer);
    for (capacity, level) in scenario.plan.small_capacities() {
        scenario.planted = capacity.shrunk(scenario.planted, level);
    }
}

/// Returns the capacities that have filled on this thread since the last call.
pub(crate) fn take_filled() -> BTreeSet<Capacity> {
    FILLED.take()
}
