//! Checks what no checksum covers against a second source, before the log is served.
//!
//! | value | second source |
//! | --- | --- |
//! | the log start offset | the first entry of the leader epoch checkpoint |
//! | the list of segments | the last batch of each, and indexes without a segment |
//! | the base offset of a batch after a gap | the next batch, the next segment or the flushed offset |
//! | the leader epoch checkpoint | the batches on both sides of each entry |

use std::mem::take;

use super::{Progress, Recovery, Step, scan::Scan};
use crate::{
    capacity::Capacity,
    ids::{Epoch, Offset},
    log::{
        Replicas,
        append::Writer,
        checkpoint::{LOG_START_FILE, has_checksum, parse_epochs},
        epoch_cache::EpochCache,
        epochs::EPOCH_FILE,
        scan::BatchMetadata,
        segment::Indexes,
        segments::Segments,
    },
};

/// The leader epoch checkpoint as it was read, and the reads that confirm it and the segments.
#[derive(Debug, Default)]
pub(super) struct CrossCheck {
    /// Batches below the recovery point must agree with it; if it has a checksum, all below the flushed offset.
    pub(super) epochs: Option<EpochCache>,
    pub(super) has_checksum: bool,
    /// The offsets whose batches are still to be read.
    offsets: Vec<Offset>,
    has_wrong_epoch: bool,
}

impl CrossCheck {
    pub(super) fn of(epochs: Option<EpochCache>, has_checksum: bool) -> Self {
        Self {
            epochs,
            has_checksum,
            ..Self::default()
        }
    }

    pub(super) fn parse(text: &[u8]) -> Self {
        let epochs = parse_epochs(text).ok().map(EpochCache::from_entries);
        let has_checksum = epochs.is_some() && has_checksum(text);
        Self::of(epochs, has_checksum)
    }

    /// Without a checksum it is unknown whether a batch or the checkpoint is wrong. A replica that has peers is fetched again.
    pub(super) fn may_rebuild_epochs(&self, w: &Writer<'_>) -> bool {
        !self.has_checksum && w.env.integrity.replicas == Some(Replicas::One)
    }

    pub(super) fn report_wrong_epochs(&mut self, w: &mut Writer<'_>) {
        *self = Self::default();
        w.epochs.load(Vec::new(), false);
        w.env
            .report_corrupt(w.env.dir.join(EPOCH_FILE), "it is rebuilt from the batches");
    }

    /// Returns the log start offset when the checkpoint was written.
    pub(super) fn start(&self) -> Option<Offset> {
        Some(self.epochs.as_ref()?.earliest()?.1)
    }

    /// Returns the log start offset that the epochs support, given an unverified one.
    fn confirmed_start(&self, plan: &super::plan::Plan, hinted: Offset, flushed: Offset) -> Offset {
        let bases = plan.segments.iter().map(|it| it.base);
        let Some(first) = plan.segments.first() else {
            // A follower that restarted at its leader's log start has no segment yet. None is lost unless an epoch
            // begins below the flushed offset. If it has led since, its epoch begins at its log start.
            let start = self.start().unwrap_or(flushed);
            let is_emptied = self.has_checksum && start >= flushed && plan.orphans.is_empty();
            return if is_emptied && hinted == 0 {
                start
            } else {
                hinted
            };
        };
        let start = match self.start() {
            Some(witness) if self.has_checksum => witness,
            Some(witness) => witness.min(hinted),
            // A log without epochs has no records, and starts where it ends.
            None => bases.fold(flushed, Offset::max).min(hinted),
        };
        // Deleted segments are a witness too.
        start.max(first.base.min(hinted))
    }
}

impl Recovery {
    /// Followers delete everything below their leader's log start offset, so it needs a checksum or two witnesses.
    pub(super) fn check_start(&mut self, w: &mut Writer<'_>) {
        let hinted = self.hint.log_start;
        // A corrupt checkpoint may have been rewritten before this log was opened.
        let may_lack_entry = hinted == 0 && self.recovery_point > 0;
        if !self.hint.shared_name || !w.env.integrity.is_start_unverified && !may_lack_entry {
            return;
        }
        let start = self.check.confirmed_start(&self.plan, hinted, self.flushed);
        if start != hinted {
            self.hint.log_start = start;
            *w.segments = Segments::new(start);
            let remedy = format!(
                "{} starts at offset {start}, as in its {EPOCH_FILE}",
                w.env.partition
            );
            w.env
                .report_corrupt(w.env.dir.parent().join(LOG_START_FILE), remedy);
        }
    }

    /// Returns whether a batch after a gap from offset `gap` on overlaps a known batch boundary, so that its base offset is corrupt.
    pub(super) fn is_shifted(
        &self,
        w: &Writer<'_>,
        gap: Offset,
        batch: &BatchMetadata,
        rest: &[u8],
    ) -> bool {
        // Compaction may have put a gap around the flushed offset, but not in the active segment.
        let flushed =
            Some(self.flushed).filter(|it| self.stop_at.is_none() && *it > w.segments.start());
        let segment_end = w
            .segments
            .get(self.at + 1)
            .map(|next| next.base)
            .or(flushed);
        let next_batch = BatchMetadata::read(rest).map(|next| next.base);
        let mut boundaries = next_batch.into_iter().chain(segment_end);
        boundaries.any(|boundary| gap < boundary && boundary < batch.next())
    }

    /// An epoch above all known ones would make the log reject every later append.
    pub(super) fn is_future(&self, epoch: Epoch) -> bool {
        let latest = self.check.epochs.as_ref().and_then(EpochCache::latest);
        self.leader_epoch.is_some() && Some(epoch) > self.leader_epoch.max(latest)
    }

    pub(super) fn agrees_with_epochs(&self, batch: &BatchMetadata, log_start: Offset) -> bool {
        // Releases that wrote no checksum let the flushed offset run ahead of the checkpoint.
        let end = if self.check.has_checksum {
            self.flushed
        } else {
            self.recovery_point
        };
        // The checkpoint does not cover a batch that straddles the log start.
        let epochs = self
            .check
            .epochs
            .as_ref()
            .filter(|_| (log_start..end).contains(&batch.base));
        let expected = epochs.and_then(|it| it.epoch_for(batch.base));
        expected.is_none_or(|epoch| epoch == batch.epoch)
    }

    /// Plans the reads for the part of the log that the scan has skipped.
    pub(super) fn start_boundary_reads(&mut self, w: &mut Writer<'_>) {
        self.step = Step::Boundaries;
        let Some(replicas) = w.env.integrity.replicas.filter(|_| self.stop_at.is_none()) else {
            return;
        };
        let mut offsets = Vec::new();
        // The only replica joins no ISR, and its readers notice a missing segment.
        if replicas == Replicas::Multiple {
            offsets.extend(w.segments.iter().take(self.first + 1).map(|it| it.base - 1));
        }
        if let Some(epochs) = self
            .check
            .epochs
            .as_ref()
            .filter(|_| !self.check.has_checksum)
        {
            let starts = epochs.entries().iter().skip(1).map(|(_, start)| *start);
            offsets.extend(
                starts
                    .chain([self.end])
                    .flat_map(|start| [start - 1, start]),
            );
        }
        let skipped = w.segments.start()..self.scan.first_offset().unwrap_or(self.end);
        offsets.retain(|offset| skipped.contains(offset));
        self.check.offsets = offsets;
        w.durability.set_readable_end(self.end);
    }

    pub(super) fn read_boundaries(&mut self, w: &mut Writer<'_>) -> Option<Progress> {
        if take(&mut self.check.has_wrong_epoch) {
            self.check.report_wrong_epochs(w);
            self.rebuild_epochs(w);
            return None;
        }
        let offsets = &mut self.check.offsets;
        if offsets.is_empty() {
            return self.sync_recovered(w);
        }
        let count = Capacity::RecoveryReads.fit(self.planted, offsets.len());
        let next = offsets.split_off(offsets.len() - count);
        self.outstanding = u32::try_from(next.len()).expect("the reads are limited");
        Some(Progress::Verify(next))
    }

    pub(in crate::log) const fn on_boundary_read(&mut self, has_wrong_epoch: bool) {
        self.outstanding -= 1;
        self.check.has_wrong_epoch |= has_wrong_epoch;
    }

    /// Scans every batch from the log start on.
    pub(super) fn rebuild_epochs(&mut self, w: &mut Writer<'_>) {
        self.first = w.segments.floor(w.segments.start()).unwrap_or(0);
        (self.at, self.scan) = (self.first, Scan::default());
        (self.step, self.is_recovered) = (Step::Indexes, true);
        w.segments.at_mut(self.at).indexes = Indexes::Broken;
        self.open_segment(w);
    }
}
