//! Counts the work of a turn in unit tests; other builds do nothing.
//!
//! There, `BTreeMap` and `BTreeSet` count their own lookups and scans; see `core/tests/unit/counting-std`. Mark here the scans of any
//! other collection that grows with the cluster. `broker/tests/turns` compares the counts of a small and a large broker.

#[cfg(test)]
pub(crate) use std::visits;

pub(crate) fn visited<I: Iterator>(entries: I) -> impl Iterator<Item = I::Item> {
    #[cfg(test)]
    let entries = entries.inspect(|_| visits::add(1));
    entries
}
