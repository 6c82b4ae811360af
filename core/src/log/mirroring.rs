//! What a log must know about the batches that a cluster link has copied into it.
//!
//! Both clusters number their producers from 0. Every replica therefore forgets the source's producers at the first batch of a
//! local one, and the leader as soon as it has aborted their open transactions.

use super::{Log, LogContext};
use crate::{
    batch::{BatchHeader, Marker},
    ids::{Epoch, Offset},
    planted::Planted,
};

/// The coordinator epoch of the markers that abort the source's transactions.
pub(crate) const CUTOVER_MARKER: i32 = i32::MIN;

/// The committed metadata about a log that is or was a mirror.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MirrorHistory {
    /// Lower leader epochs are the source's.
    pub(crate) first_epoch: Epoch,
    /// Batches of lower leader epochs are mirrored. It is the largest epoch until the cutover.
    pub(crate) cutover_epoch: Epoch,
    pub(crate) cutover_offset: Option<Offset>,
    /// A leader whose log ends below this offset restarts the log here.
    pub(crate) start: Offset,
    /// The source's leader epochs with their first offsets.
    pub(crate) source_epochs: Vec<(Epoch, Offset)>,
}

impl MirrorHistory {
    pub(super) fn is_mirrored(&self, header: BatchHeader<'_>, marker: Option<Marker>) -> bool {
        header.partition_leader_epoch() < self.cutover_epoch
            || marker.is_some_and(|it| it.coordinator_epoch == CUTOVER_MARKER)
    }
}

impl Log {
    pub(crate) fn mirror_history(&self) -> Option<&MirrorHistory> {
        self.producer_state().mirror.as_deref()
    }

    pub(crate) fn set_mirror_history(&mut self, cx: &mut LogContext<'_>, history: MirrorHistory) {
        self.side_files(cx).producers.mirror = Some(Box::new(history));
    }

    /// Returns the offset after the last mirrored record.
    pub(crate) fn mirrored_end(&self, history: &MirrorHistory) -> Offset {
        match self
            .epoch_entries()
            .iter()
            .find(|(epoch, _)| *epoch >= history.cutover_epoch)
        {
            // The epoch cache forgets deleted records.
            Some(&(_, start)) if start <= self.start() => {
                history.cutover_offset.map_or(start, |it| it.min(start))
            }
            Some(&(_, start)) => start,
            None => self.end(),
        }
    }

    /// Serves OffsetForLeaderEpoch for an epoch that a consumer brings from the source; `None` for any other.
    pub(crate) fn source_epoch_end(&self, epoch: Epoch) -> Option<(Epoch, Offset)> {
        let history = self.mirror_history().filter(|it| {
            (Epoch(0)..it.first_epoch).contains(&epoch)
                && !self.planted().has(Planted::SOURCE_EPOCHS_FORGOTTEN)
        })?;
        let epochs = || history.source_epochs.iter();
        let floor = epochs()
            .rfind(|it| (Epoch(0)..=epoch).contains(&it.0))
            .map_or(epoch, |it| it.0);
        let next = epochs()
            .find(|it| it.0 > epoch)
            .map_or(Offset::MAX, |it| it.1);
        Some((floor, next.min(self.mirrored_end(history))))
    }

    /// Aborts the source's open transactions and forgets its producers, if `epoch` is past the cutover. A failed write undoes both.
    pub(crate) fn end_source_producers(&mut self, cx: &mut LogContext<'_>, epoch: Epoch) {
        if !self.producers().is_mirrored
            || self
                .mirror_history()
                .is_some_and(|it| epoch < it.cutover_epoch)
        {
            return;
        }
        let open = self.producers().iter().filter(|(_, it)| {
            it.transaction_start.is_some() && !cx.planted.has(Planted::FAILOVER_LEAVES_TRANSACTIONS)
        });
        let markers = Vec::from_iter(open.map(|(producer_id, it)| Marker {
            producer_id,
            producer_epoch: it.epoch,
            coordinator_epoch: CUTOVER_MARKER,
            is_commit: false,
        }));
        let (now_ms, planted) = (cx.now.wall.as_millis(), cx.planted);
        if markers
            .into_iter()
            .all(|it| self.append(cx, it.to_batch(now_ms).into(), epoch).is_ok())
        {
            self.side_files(cx).producers.forget_mirrored(planted);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_is_mirrored_if_it_precedes_the_cutover_or_aborts_a_transaction_of_the_source() {
        let history = MirrorHistory {
            first_epoch: Epoch(3),
            cutover_epoch: Epoch(5),
            cutover_offset: None,
            start: 0,
            source_epochs: Vec::new(),
        };
        for (epoch, coordinator_epoch, is_mirrored) in
            [(4, 0, true), (5, 0, false), (5, CUTOVER_MARKER, true)]
        {
            let marker = Marker {
                producer_id: 7,
                producer_epoch: 0,
                coordinator_epoch,
                is_commit: false,
            };
            let mut batch = marker.to_batch(0);
            assert!(batch.assign(0, Epoch(epoch)));
            assert_eq!(
                history.is_mirrored(batch.header(), Some(marker)),
                is_mirrored,
                "{marker:?} in {epoch}"
            );
        }
    }
}
