//! The log's transaction state, for readers and the cleaner.

use super::aborted::AbortedTxn;
use crate::{
    ids::Offset,
    log::{Log, LogContext},
    planted::Planted,
};

impl Log {
    /// Returns the offset below which every transaction has a replicated marker.
    pub(crate) fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let replicated = if self.planted().has(Planted::LSO_PASSES_MARKER) {
            Offset::MAX
        } else {
            high_watermark
        };
        let first_open = self
            .producer_state()
            .table
            .unstable
            .first_open_at(replicated);
        first_open.map_or(high_watermark, |first| {
            first.max(self.start()).min(high_watermark)
        })
    }

    /// Returns whether any transaction lacks its marker. Its records may be deleted already.
    pub(crate) fn has_open_transaction(&self) -> bool {
        !self.producer_state().table.unstable.open.is_empty()
    }

    /// Returns the start of the oldest transaction that lacks its marker.
    pub(crate) fn first_open_transaction(&self) -> Option<Offset> {
        self.producer_state().table.unstable.open.first().copied()
    }

    /// Returns when the open transaction that begins at `start` was last appended to. It visits every producer.
    pub(crate) fn last_transactional_write_ms(&self, start: Offset) -> Option<i64> {
        let mut entries = self.producer_state().table.iter().map(|(_, entry)| entry);
        let entry = entries.find(|entry| entry.transaction_start == Some(start))?;
        Some(entry.appended_ms)
    }

    /// Iterates over the aborted transactions that overlap `from..to`, in the order of their markers.
    pub(crate) fn aborted_transactions(
        &self,
        from: Offset,
        to: Offset,
    ) -> impl Iterator<Item = AbortedTxn> {
        self.producer_state().aborted.overlapping(from, to)
    }

    /// Drops the transactions that ended below `offset`. Compaction must have removed their records durably.
    pub(crate) fn remove_aborted_below(&mut self, cx: &mut LogContext<'_>, offset: Offset) {
        let (end, producers) = (self.end(), self.side_files(cx).producers);
        if producers.is_loading() {
            return;
        }
        // A replay from these could miss the marker of a transaction that is open in them.
        producers.store.remove_if(|snapshot| snapshot < offset);
        if producers.aborted.retain(offset, Offset::MAX) {
            // An older snapshot would bring the entries back.
            producers.store.remove_if(|_| true);
            producers.store.sync_removals();
            producers.queue_snapshot(end);
        }
        self.poll_producers(cx);
    }

    /// A consumer that gets an index entry without its marker skips the producer's later transactions, so the entry must go first.
    pub(crate) fn may_remove_abort_marker(&self, offset: Offset) -> bool {
        let producers = self.producer_state();
        let next = producers.aborted.ending_from(offset).next();
        next.is_none_or(|next| next.last_offset != offset)
            && !producers.is_loading()
            && !producers.store.is_syncing_removals()
    }
}
