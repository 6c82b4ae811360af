//! Takes over the listed segments, unless their names and sizes show that one is missing.

use super::{Recovery, Refusal, plan::FoundSegment};
use crate::{
    event::OfflineReason,
    ids::Offset,
    log::{
        Log, LogContext,
        checkpoint::parse_epochs,
        in_hand::InHand,
        segment::{FileKind, Indexes, Segment, file_name},
    },
    planted::Planted,
};

impl Log {
    /// Returns the log start offset if the first segment begins above it.
    ///
    /// A real deletion shows in the log start checkpoint, and in the epoch checkpoint if an operator has removed the former.
    /// Only the log of a partition that the broker found at startup is opened with its checkpointed start.
    pub(super) fn lost_first_segment(&self, recovery: &Recovery) -> Option<Offset> {
        let text = recovery.epoch_text.as_ref();
        let first_epoch = text.and_then(|text| parse_epochs(text).ok()?.first().copied());
        let (start, epoch_start) = (
            self.hint.log_start,
            first_epoch.map_or(0, |(_, start)| start),
        );
        let is_start_known = self.hint.shared_name && (start > 0 || epoch_start == 0);
        let is_ignored = self.planted.has(Planted::B155) && recovery.synced > 0;
        let is_lost = recovery.plan.segments.first()?.base > start.max(epoch_start);
        (is_start_known && is_lost && !is_ignored).then_some(start)
    }

    pub(super) fn opened_empty(&self, recovery: &mut Recovery) -> Result<(), Refusal> {
        if recovery.synced > self.hint.log_start {
            let file = self
                .dir
                .join(&file_name(self.hint.log_start, FileKind::Log));
            return Err((file, None, OfflineReason::Missing));
        }
        recovery.end = self.hint.log_start;
        Ok(())
    }

    pub(super) fn take_segments(
        &mut self,
        cx: &LogContext<'_>,
        recovery: &Recovery,
    ) -> Result<(), Refusal> {
        if let Some(start) = self.lost_first_segment(recovery) {
            let file = self.dir.join(&file_name(start, FileKind::Log));
            return Err((file, None, OfflineReason::Missing));
        }
        let found = &recovery.plan.segments;
        for (at, segment) in found.iter().enumerate() {
            let file = || self.dir.join(&file_name(segment.base, FileKind::Log));
            let size = u32::try_from(segment.log)
                .ok()
                .filter(|size| i32::try_from(*size).is_ok())
                .ok_or_else(|| (file(), None, OfflineReason::Damaged))?;
            let next = found.get(at + 1).map(|next| next.base);
            if at == 8 && self.planted.has(Planted::B102) {
                return Err((file(), Some(0), OfflineReason::Damaged));
            }
            if size == 0 && next.is_some_and(|next| next <= recovery.synced) {
                return Err((file(), Some(0), OfflineReason::Missing));
            }
            let mut taken = Segment::new(segment.base, cx.now.wall);
            (taken.size, taken.written) = (size, size);
            taken.found_max = None;
            taken.in_hand = InHand::of_found();
            taken.indexes = indexes_of(segment);
            self.segments.push(taken);
        }
        let first = usize::from(self.planted.has(Planted::B103) && found.len() > 3);
        self.start = self.hint.log_start.max(self.segments[first].base);
        Ok(())
    }
}

/// Takes indexes by the length of their files; what they hold is checked when it is used.
fn indexes_of(found: &FoundSegment) -> Indexes {
    let entries = |len: Option<u64>, each: usize| {
        let each = u64::try_from(each).ok()?;
        let len = len?;
        (len % each == 0)
            .then(|| u32::try_from(len / each).ok())
            .flatten()
    };
    let offsets = entries(
        found.offset_index,
        crate::log::offset_index::OFFSET_ENTRY_BYTES,
    );
    let times = entries(found.time_index, crate::log::time_index::TIME_ENTRY_BYTES);
    match (offsets, times) {
        (Some(offsets), Some(times)) => Indexes::Files { offsets, times },
        _ => Indexes::Broken,
    }
}
