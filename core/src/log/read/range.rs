//! Describes batches as a file range, with what the driver needs to verify them.

use std::ops::Range;

use super::Walker;
use crate::{
    ids::Offset,
    log::{FetchSlice, segment::Handle, tail::Span},
    storage::{ExpectedBatches, FileRange, Owner, Part},
};

/// The batches of a range, and how they are sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Located {
    pub(super) span: Span,
    /// See [`ExpectedBatches`].
    pub(super) empty_bytes: u32,
    pub(super) has_gaps: bool,
    pub(super) is_zero_copy: bool,
}

impl Walker<'_> {
    /// Returns `None` if the segment's file is not open.
    pub(super) fn slice(&self, log: Owner, located: Located) -> Option<FetchSlice> {
        let span = located.span;
        if span.size == 0 {
            return Some(FetchSlice::empty(span.next));
        }
        let Handle { id, generation } = self.segments.find(span.segment)?.log;

        let epochs = self.epochs.entries();
        let started = |offset: Offset| epochs.partition_point(|(_, start)| *start <= offset);
        let batches = ExpectedBatches {
            log,
            offsets: span.base..span.next,
            epoch: self.epochs.epoch_for(span.base),
            later_epochs: epochs[started(span.base)..started(span.next - 1)].to_vec(),
            allows_gaps: located.has_gaps,
            empty_bytes: located.empty_bytes,
            is_zero_copy: located.is_zero_copy && located.empty_bytes == 0,
        };
        let range = FileRange {
            file: id?,
            generation,
            at: span.position.into(),
            len: span.size,
            batches: Some(batches),
        };
        Some(FetchSlice {
            size: range.sent_len(),
            parts: vec![Part::File(range)],
            base_offset: span.base,
            next_offset: span.next,
            headers: Vec::new(),
        })
    }

    /// Returns whether no truncation, deletion or swap has reached a part's segment since the part was made.
    pub(super) fn still_has(&self, part: &Part) -> bool {
        let Part::File(range) = part else {
            return true;
        };
        let at = (range.batches.as_ref()).and_then(|it| self.segments.floor(it.offsets.start));
        at.map(|at| self.segments[at].log)
            .is_some_and(|log| (log.id, log.generation) == (Some(range.file), range.generation))
    }
}

impl FetchSlice {
    /// Returns consecutive batches of a slice that has one part and hides none: those at these bytes of it, with these offsets.
    pub(crate) fn select(&self, bytes: Range<usize>, offsets: Range<Offset>) -> Part {
        assert!(bytes.end <= self.size, "the batches are in the slice");
        match &self.parts[..] {
            [Part::File(whole)] => {
                let mut range = whole.clone();
                range.at += bytes.start as u64;
                range.len = u32::try_from(bytes.len()).expect("it lies in a segment");
                range.batches.as_mut().expect("it is of a log").offsets = offsets;
                Part::File(range)
            }
            [Part::Bytes(whole) | Part::Cached(whole)] => Part::Cached(whole.slice(bytes)),
            _ => unreachable!("a listed or downloaded slice has one part"),
        }
    }
}
