//! The batches that Seedlog cannot store as Kafka did. A segment with one of them is copied, never shared.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::{
    batch::{Batch, BatchHeader},
    ids::{Epoch, Offset},
};

/// The changes to the batches of one log.
///
/// Leader epochs must not fall, but do in a log that has another topic's segment. The earlier ones are lowered. Raising the later
/// ones would tell each consumer that has committed one of them that the log was truncated.
#[derive(Debug, Default)]
pub(super) struct Rewrites {
    /// Each leader epoch that the log has after the changes, with its start offset.
    epochs: Vec<(Offset, Epoch)>,
    highest_epoch: Option<Epoch>,
    /// No batch from this offset on gets another epoch.
    unchanged_from: Offset,
    /// The base offsets of the batches that lose their records.
    emptied: BTreeSet<Offset>,
}

impl Rewrites {
    pub(super) fn on_batch(&mut self, header: BatchHeader<'_>) {
        let (offset, epoch) = (header.base_offset(), header.partition_leader_epoch());
        self.highest_epoch = self.highest_epoch.max(Some(epoch));
        let last = self.epochs.last().map(|it| it.1);

        // A batch without an epoch takes that of the one before it.
        if epoch.0 < 0 && last > Some(epoch) {
            self.unchanged_from = offset + 1;
            return;
        }
        let mut start = offset;
        while let Some((earlier, _)) = self.epochs.pop_if(|it| it.1 > epoch) {
            (start, self.unchanged_from) = (earlier, offset);
        }
        if self.epochs.last().is_none_or(|it| it.1 < epoch) {
            self.epochs.push((start, epoch));
        }
    }

    pub(super) fn empty(&mut self, offsets: &[Offset]) {
        self.emptied.extend(offsets.iter().copied());
    }

    /// Returns the highest epoch that Kafka's batches have, and that clients may therefore know.
    pub(super) const fn highest_epoch(&self) -> Option<Epoch> {
        self.highest_epoch
    }

    pub(super) const fn changes_epochs(&self) -> bool {
        self.unchanged_from > 0
    }

    /// Returns whether a batch between two offsets may change.
    pub(super) fn affects(&self, start: Offset, end: Offset) -> bool {
        start < self.unchanged_from || self.emptied.range(start..end.max(start)).next().is_some()
    }

    /// Returns `None` for a batch that stays as it is.
    pub(super) fn apply(&self, header: BatchHeader<'_>, batch: &[u8]) -> Option<Bytes> {
        let offset = header.base_offset();
        let started = self.epochs.partition_point(|it| it.0 <= offset);
        let epoch = self.epochs.get(started.checked_sub(1)?)?.1;

        let mut rewritten = if self.emptied.contains(&offset) {
            Batch::emptied(header, true)
        } else if epoch == header.partition_leader_epoch() {
            return None;
        } else {
            Batch::split(&Bytes::copy_from_slice(batch))?
        };
        let fits = rewritten.assign(offset, epoch);
        assert!(fits, "the batch keeps its offsets");
        Some(rewritten.to_bytes())
    }
}
