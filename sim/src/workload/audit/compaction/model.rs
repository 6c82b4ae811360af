//! The reference model of a compacted log, built from its only writer's requests and their acknowledgements.

use std::collections::{BTreeMap, BTreeSet};

use super::reader::Snapshot;
use crate::workload::audit::script::{Step, check, equal, require};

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
    /// Sent in transactions whose commit was not requested.
    pub(super) aborted: BTreeSet<Entry>,
}

impl Model {
    pub(super) fn end(&self) -> i64 {
        self.committed
            .last_key_value()
            .map_or(0, |(offset, _)| offset + 1)
    }

    pub(super) fn acknowledge(&mut self, base_offset: i64, entries: &[Entry]) -> Step {
        for (offset, entry) in (base_offset..).zip(entries) {
            self.unacknowledged.remove(entry);
            let is_new = self.committed.insert(offset, *entry).is_none();
            check(is_new, "an offset is acknowledged once", offset)?;
        }
        Ok(())
    }

    /// Checks that each record was written at its offset, and learns the offsets of unacknowledged ones.
    pub(super) fn identify(&mut self, log: &Snapshot) -> Step {
        for (offset, entry) in log
            .visible
            .iter()
            .filter(|(_, entry)| !self.aborted.contains(entry))
        {
            if self.unacknowledged.remove(entry) {
                self.committed.entry(*offset).or_insert(*entry);
            }
            equal(
                (offset, Some(entry)),
                (offset, self.committed.get(offset)),
                "compaction neither moves nor changes a record",
            )?;
        }
        Ok(())
    }

    /// Whether a write of this key may follow all known records. A replica may have compacted the key's earlier records, and
    /// have restarted with a high watermark below that write.
    fn may_end_with(&self, key: Option<u8>) -> bool {
        let last = self.committed.values().next_back();
        let mut writes = self.unacknowledged.iter();
        writes.any(|entry| entry.key == key && Some(entry) > last)
    }

    /// Checks the keys of a log that passed [`Self::identify`], and returns whether it is fully compacted.
    pub(super) fn judge(&self, log: &Snapshot) -> Step<bool> {
        check(
            !log.lacks_start,
            "a log without retention starts at offset 0",
            "OFFSET_OUT_OF_RANGE",
        )?;
        let aborted = log
            .visible
            .iter()
            .find(|(_, entry)| self.aborted.contains(entry));
        check(
            aborted.is_none(),
            "an aborted record is never visible to read_committed",
            aborted,
        )?;
        let found = latest(&log.visible);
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
                require(!self.may_end_with(key), "the replica may lag")?;
                check(
                    expires(&entry) || self.unacknowledged.iter().any(expires),
                    "a key disappears only when its tombstone expires",
                    format_args!("offset {offset} is gone: {entry:?}"),
                )?;
            }
        }
        Ok(log.visible == compacted && !log.has_aborted)
    }
}

fn latest(entries: &Entries) -> BTreeMap<Option<u8>, (i64, Entry)> {
    entries
        .iter()
        .map(|(offset, entry)| (entry.key, (*offset, *entry)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::audit::script::Stop;

    #[test]
    fn returned_deleted_key_visible_aborted_record_and_vanished_key_are_wrong() {
        let entry = |timestamp, key, value| Entry {
            timestamp,
            key: Some(key),
            value,
        };
        let log = [
            entry(0, 1, Some(1)),
            entry(1, 2, Some(2)),
            entry(2, 1, None),
            entry(3, 3, Some(3)),
        ];
        for (offsets, violated) in [
            (&[0, 1, 2][..], None),
            (&[1], None),
            (
                &[0, 1],
                Some("the last record of a key is the last one written"),
            ),
            (
                &[1, 3],
                Some("an aborted record is never visible to read_committed"),
            ),
            (
                &[2],
                Some("a key disappears only when its tombstone expires"),
            ),
        ] {
            let mut model = Model {
                tombstones_expire: true,
                aborted: [log[3]].into(),
                ..Model::default()
            };
            model.acknowledge(0, &log[..3]).unwrap();
            let visible = offsets.iter().map(|at| (*at, log[*at as usize])).collect();
            let snapshot = Snapshot {
                visible,
                ..Snapshot::default()
            };
            model.identify(&snapshot).unwrap();
            let found = match model.judge(&snapshot) {
                Err(Stop::Wrong(guarantee, _)) => Some(guarantee),
                _ => None,
            };
            assert_eq!(found, violated, "{offsets:?}");
        }
    }

    /// Cluster seed 0xb10ee.
    #[test]
    fn key_may_be_missing_only_until_its_unacknowledged_write_is_overtaken() {
        let entry = |timestamp, key| Entry {
            timestamp,
            key: Some(key),
            value: Some(0),
        };
        let mut model = Model {
            unacknowledged: [entry(2, 1)].into(),
            ..Model::default()
        };
        model.acknowledge(0, &[entry(0, 1), entry(1, 2)]).unwrap();
        let mut snapshot = Snapshot {
            visible: [(1, entry(1, 2))].into(),
            ..Snapshot::default()
        };
        assert!(matches!(model.judge(&snapshot), Err(Stop::Interrupted(_))));
        model.acknowledge(2, &[entry(3, 3)]).unwrap();
        snapshot.visible.insert(2, entry(3, 3));
        assert!(matches!(model.judge(&snapshot), Err(Stop::Wrong(..))));
    }
}
