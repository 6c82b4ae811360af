//! Verifies a log's batches, one chunk at a time, up to where the log ended when the scrub began.
//!
//! The caller sets the pace and decides what a finding leads to. Each chunk opens its segment by name: an open descriptor would
//! hide a removed file.

use std::ops::Range;

use bytes::Bytes;

use super::{
    event::LogContext,
    in_hand::InHand,
    machine::Log,
    read::{Cursor, Walk, WalkEnd},
    scan::crc_fits,
    segment::FileKind,
};
use crate::{
    event::OfflineReason,
    ids::Offset,
    storage::{Completion, FaultKind, FileOp, FilePath, OpId, OpResult, Owner},
};

/// The result of [`Log::scrub`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ScrubStep {
    /// A read of so many bytes was submitted.
    Read(u32),
    /// The log is busy; call again.
    Wait,
    /// The log is intact. The next call starts over, as it does after a finding.
    Done,
    Found(Finding),
}

/// Where a log is corrupt, incomplete or unreadable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub(crate) file: FilePath,
    pub(crate) at: u64,
    pub(crate) reason: OfflineReason,
}

#[derive(Debug)]
pub(super) struct Scrub {
    /// The offsets that remain.
    remaining: Range<Offset>,
    /// The base offset of the segment being read, and the position in it.
    cursor: Option<(Offset, Cursor)>,
    /// The size of a batch that the last chunk ended in.
    needed_bytes: u32,
    /// The open and the read of the chunk in flight.
    ops: Option<[OpId; 2]>,
    finding: Option<Finding>,
}

impl Scrub {
    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.ops.is_some_and(|ops| ops.contains(&id))
    }

    /// Ignores the chunk in flight, and continues with the segment that holds `offset`.
    const fn seek(&mut self, offset: Offset) {
        (self.remaining.start, self.cursor, self.ops) = (offset, None, None);
    }
}

impl Log {
    /// Reads the next chunk, which exceeds `chunk_bytes` only for a larger batch.
    pub(crate) fn scrub(&mut self, cx: &mut LogContext<'_>, chunk_bytes: u32) -> ScrubStep {
        let is_reading = self.scrub.as_ref().is_some_and(|scrub| scrub.ops.is_some());
        if !self.is_open() || is_reading || self.is_swapping() {
            return ScrubStep::Wait;
        }
        let mut scrub = self.scrub.take().unwrap_or_else(|| {
            Box::new(Scrub {
                remaining: self.start..self.written_end,
                cursor: None,
                needed_bytes: 0,
                ops: None,
                finding: None,
            })
        });
        if let Some(finding) = scrub.finding {
            return ScrubStep::Found(finding);
        }
        scrub.remaining =
            scrub.remaining.start.max(self.start)..scrub.remaining.end.min(self.written_end);
        let at = self.segment_index(scrub.remaining.start);
        let Some(at) = at.filter(|_| !scrub.remaining.is_empty()) else {
            return ScrubStep::Done;
        };
        let segment = &self.segments[at];
        let mut cursor = match scrub.cursor {
            Some((base, cursor)) if base == segment.base => cursor,
            _ => self.exact(segment.base, 0),
        };
        let len = chunk_bytes
            .max(scrub.needed_bytes)
            .min(segment.written - cursor.at);
        if len == 0 {
            return ScrubStep::Found(self.distrust(at, cursor.at, OfflineReason::Missing));
        }
        cursor.asked = len;
        let (file, path) = (
            cx.storage.new_file(),
            segment.path(&self.dir, FileKind::Log),
        );
        let open = FileOp::Open {
            file,
            path,
            create: false,
        };
        let read = FileOp::Read {
            file,
            at: u64::from(cursor.at),
            len,
        };
        scrub.ops = Some([open, read].map(|op| cx.storage.submit(self.owner, op)));
        cx.storage.submit(Owner::NOBODY, FileOp::Close { file });
        scrub.cursor = Some((segment.base, cursor));
        self.scrub = Some(scrub);
        ScrubStep::Read(len)
    }

    pub(super) fn on_scrub_completion(&mut self, completion: Completion) {
        let result = match completion.result {
            Ok(OpResult::Data(chunk)) => Ok(chunk),
            Ok(_) => return,
            Err(fault) if fault.kind == FaultKind::NotFound => Err(OfflineReason::Missing),
            Err(fault) => Err(OfflineReason::Fault(fault)),
        };
        let mut scrub = self.scrub.take().expect("the completion was awaited");
        scrub.ops = None;
        let (base, mut cursor) = scrub.cursor.take().expect("a read has a position");
        // Retention may have deleted the segment meanwhile.
        if let Ok(at) = self
            .segments
            .binary_search_by_key(&base, |segment| segment.base)
        {
            match result.and_then(|chunk| self.verify_chunk(base, &mut cursor, &chunk)) {
                Ok(needed_bytes) => {
                    let next = if cursor.at == self.segments[at].size {
                        self.segments.get(at + 1).map(|next| next.base)
                    } else {
                        None
                    };
                    let verified = next.or_else(|| cursor.chain.next()).unwrap_or(base);
                    scrub.remaining.start = scrub.remaining.start.max(verified);
                    (scrub.cursor, scrub.needed_bytes) = (Some((base, cursor)), needed_bytes);
                }
                Err(reason) => scrub.finding = Some(self.distrust(at, cursor.at, reason)),
            }
        }
        self.scrub = Some(scrub);
    }

    /// Returns the minimum size of the next read.
    fn verify_chunk(
        &self,
        base: Offset,
        cursor: &mut Cursor,
        chunk: &Bytes,
    ) -> Result<u32, OfflineReason> {
        match self.walk(base, cursor, chunk, |_, _, batch| {
            if crc_fits(batch) {
                Walk::On
            } else {
                Walk::Stop
            }
        }) {
            WalkEnd::More(needed_bytes) => Ok(needed_bytes),
            WalkEnd::EndOfSegment => Ok(0),
            WalkEnd::Short => Err(OfflineReason::Missing),
            WalkEnd::Stopped | WalkEnd::Bad => Err(OfflineReason::Damaged),
        }
    }

    /// Makes fetches verify the segment at index `at` again, in case the log stays in service.
    fn distrust(&mut self, at: usize, position: u32, reason: OfflineReason) -> Finding {
        self.tail.clear();
        let segment = &mut self.segments[at];
        segment.in_hand = InHand::of_found();
        segment.in_hand.goes_on(segment.size);
        Finding {
            file: segment.path(&self.dir, FileKind::Log),
            at: u64::from(position),
            reason,
        }
    }

    pub(crate) fn go_offline_for(&mut self, cx: &mut LogContext<'_>, finding: Finding) {
        self.go_offline(cx, finding.file, Some(finding.at), finding.reason);
    }

    /// Skips the offsets that the cleaner has just verified and rewritten.
    pub(super) fn skip_scrub(&mut self, replaced: &Range<Offset>) {
        if let Some(scrub) = &mut self.scrub
            && replaced.contains(&scrub.remaining.start)
        {
            scrub.seek(replaced.end);
        }
    }

    pub(super) fn truncate_scrub(&mut self, offset: Offset) {
        if let Some(scrub) = &mut self.scrub {
            scrub.seek(scrub.remaining.start.min(offset));
        }
    }
}
