//! Counts the work of a turn in unit tests; other builds do nothing.
//!
//! [`BTreeMap`](crate::sorted::BTreeMap) and its set count their own lookups and scans. Mark here the scans of any other collection
//! that grows with the cluster. `broker/tests/turns` compares the counts of a small and a large broker.

#[cfg(test)]
#[path = "../tests/unit/visits.rs"]
pub(crate) mod visits;

pub(crate) fn visited<I: Iterator>(entries: I) -> impl Iterator<Item = I::Item> {
    #[cfg(test)]
    let entries = entries.inspect(|_| visits::add(1));
    entries
}
