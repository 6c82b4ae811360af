//! Checks of a batch's leader epoch, which its CRC does not cover.

use super::Recovery;
use crate::{
    ids::{Epoch, Offset},
    log::{Log, LogContext, epoch_cache::EpochCache},
};

impl Log {
    /// As [`Self::open`], for a partition whose current leader epoch is known.
    pub(crate) fn open_in_epoch(&mut self, cx: &mut LogContext<'_>, epoch: Epoch) {
        self.opening_epoch = Some(epoch);
        self.open(cx);
    }

    /// Returns whether an epoch is above all that the metadata and the checkpoint know. Such a batch is corrupt, and the log would
    /// reject every append after it.
    pub(super) fn is_future_epoch(&self, recovery: &Recovery, epoch: Epoch) -> bool {
        let recorded = recovery.epoch_table.as_ref().and_then(EpochCache::latest);
        recovery.stop_at.is_none()
            && self.opening_epoch.is_some()
            && Some(epoch) > self.opening_epoch.max(recorded)
    }
}

/// Compares a batch's epoch with the table.
pub(super) fn agrees(table: Option<&EpochCache>, base: Offset, epoch: Epoch) -> bool {
    let known = table.and_then(|table| table.epoch_for(base));
    known.is_none_or(|known| known == epoch)
}
