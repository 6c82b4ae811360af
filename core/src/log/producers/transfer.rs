//! Gives a replica that starts after remote records the producer state of the records below.

use std::cmp::Reverse;

use bytes::Bytes;

use super::{ProducerEntry, ProducerTable, snapshot};
use crate::{
    ids::Offset,
    log::{Log, LogContext},
};

impl Log {
    pub(crate) fn export_producers(&self) -> Bytes {
        snapshot::encode(self.producers(), &[])
    }

    /// Returns the state of the batches below `end`, for the `count` producers that wrote last; nothing if there are none.
    pub(crate) fn export_producers_below(&self, end: Offset, count: usize) -> Bytes {
        let mut entries = Vec::from_iter(below(self.producers(), end));
        if entries.is_empty() {
            return Bytes::new();
        }
        if entries.len() > count {
            entries.select_nth_unstable_by_key(count, |(id, it)| (Reverse(it.last_offset()), *id));
        }
        let mut table = ProducerTable::default();
        table.is_mirrored = self.producers().is_mirrored;
        for entry in entries.into_iter().take(count) {
            copy(entry, end, &mut table);
        }
        snapshot::encode(&table, &[])
    }

    /// Returns whether a log has neither records nor producers, although records precede it.
    pub(crate) fn needs_producers(&self) -> bool {
        self.start() > 0 && self.start() == self.end() && self.producers().iter().len() == 0
    }

    pub(crate) fn has_saved_producers(&self) -> bool {
        let store = &self.producer_state().store;
        store.is_idle() && store.deadline().is_none()
    }

    /// Takes the leader's state of the batches below this log's start. The later ones will be fetched, and a batch that they have
    /// pushed out of the window is not retried any more. The transactions of remote records have ended.
    pub(crate) fn import_producers(&mut self, cx: &mut LogContext<'_>, exported: &[u8]) {
        let Some((table, _)) =
            snapshot::decode(exported, Offset::MAX).filter(|_| self.needs_producers())
        else {
            return;
        };
        let (start, producers) = (self.start(), self.side_files(cx).producers);
        for entry in below(&table, start) {
            copy(entry, start, &mut producers.table);
        }
        if producers.table.iter().len() > 0 {
            producers.table.is_mirrored = table.is_mirrored;
            producers.store.note_batch(start);
            producers.queue_snapshot(start);
            self.poll_producers(cx);
        }
    }
}

fn below(table: &ProducerTable, end: Offset) -> impl Iterator<Item = (i64, &ProducerEntry)> {
    table.iter().filter(move |(_, it)| {
        it.batches()
            .last()
            .is_none_or(|oldest| oldest.last_offset < end)
    })
}

fn copy((id, entry): (i64, &ProducerEntry), end: Offset, to: &mut ProducerTable) {
    to.touch(id, entry.epoch, entry.appended_ms)
        .coordinator_epoch = entry.coordinator_epoch;
    for batch in entry
        .batches()
        .iter()
        .rev()
        .filter(|it| it.last_offset < end)
    {
        to.push(id, entry.epoch, *batch, entry.appended_ms);
    }
}
