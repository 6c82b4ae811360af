//! The reference model of a compacted log, built from its only writer's requests and their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};

use crate::workload::audit::script::{Step, check, equal};

/// A record. Its timestamp is unique, which identifies tombstones too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) timestamp: i64,
    pub(super) key: Option<u8>,
    pub(super) value: Option<u8>,
}

pub(super) type Entries = BTreeMap<i64, Entry>;

#[derive(Debug, Default)]
pub(super) struct Model {
    /// `delete.retention.ms` can pass within the run.
    pub(super) tombstones_expire: bool,
    /// The log as if it were never compacted.
    pub(super) committed: Entries,
    /// Sent without an acknowledgement, so each may still appear at any offset.
    pub(super) unacknowledged: BTreeSet<Entry>,
    /// Sent in transactions that never commit.
    pub(super) aborted: BTreeSet<Entry>,
}

impl Model {
    pub(super) fn end(&self) -> i64 {
        self.committed
            .last_key_value()
            .map_or(0, |(offset, _)| offset + 1)
    }

    /// Checks a replica's whole log, and returns whether it is fully compacted.
    pub(super) fn judge(&mut self, log: &Entries) -> Step<bool> {
        let mut visible = log.clone();
        visible.retain(|_, entry| !self.aborted.contains(entry));
        for (offset, entry) in &visible {
            if self.unacknowledged.remove(entry) {
                self.committed.entry(*offset).or_insert(*entry);
            }
            equal(
                (offset, Some(entry)),
                (offset, self.committed.get(offset)),
                "compaction neither moves nor changes a record",
            )?;
        }
        let found = latest(&visible);
        let mut compacted = Entries::new();
        for (key, (offset, entry)) in latest(&self.committed) {
            let expires =
                |entry: &Entry| self.tombstones_expire && entry.key == key && entry.value.is_none();
            if let Some(found) = found.get(&key) {
                equal(
                    *found,
                    (offset, entry),
                    "the last record of a key is the last one written",
                )?;
                compacted.extend((!expires(&entry)).then_some((offset, entry)));
            } else {
                check(
                    expires(&entry) || self.unacknowledged.iter().any(expires),
                    "a key disappears only when its tombstone expires",
                    format_args!("offset {offset} is gone: {entry:?}"),
                )?;
            }
        }
        Ok(*log == compacted)
    }
}

fn latest(entries: &Entries) -> BTreeMap<Option<u8>, (i64, Entry)> {
    entries
        .iter()
        .map(|(offset, entry)| (entry.key, (*offset, *entry)))
        .collect()
}
