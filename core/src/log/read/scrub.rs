//! Verifies a log's batches, one chunk at a time, up to where the log ended when the scrub began.
//!
//! The caller sets the pace and handles the findings. Each chunk opens its segment by name: an open descriptor would
//! hide a removed file.

use std::ops::Range;

use super::{Cursor, Reader, Source, Walk, WalkEnd};
use crate::{
    event::OfflineReason,
    ids::Offset,
    log::{scan::is_crc_valid, segment::FileKind, side_files::offline_reason},
    storage::{Completion, FileOp, FilePath, OpId, OpResult, Owner},
};

/// The result of [`Log::scrub`](crate::log::Log::scrub).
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

#[derive(Debug, Default)]
pub(super) struct Scrub {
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
    /// Ignores the chunk in flight, and continues with the segment that holds `offset`.
    const fn seek(&mut self, offset: Offset) {
        (self.remaining.start, self.cursor, self.ops) = (offset, None, None);
    }
}

impl Reader {
    pub(super) fn scrub(&mut self, src: &mut Source<'_>, chunk_bytes: u32) -> ScrubStep {
        if self.scrub.as_ref().is_some_and(|scrub| scrub.ops.is_some()) {
            return ScrubStep::Wait;
        }
        let (start, end) = (src.segments.start(), src.durability.written_end());
        let mut scrub = self.scrub.take().unwrap_or_else(|| {
            Box::new(Scrub {
                remaining: start..end,
                ..Scrub::default()
            })
        });
        if let Some(finding) = scrub.finding {
            return ScrubStep::Found(finding);
        }
        scrub.remaining = scrub.remaining.start.max(start)..scrub.remaining.end.min(end);
        let at = src.segments.floor(scrub.remaining.start);
        let Some(at) = at.filter(|_| !scrub.remaining.is_empty()) else {
            return ScrubStep::Done;
        };
        let segment = &src.segments[at];
        let mut cursor = match scrub.cursor {
            Some((base, cursor)) if base == segment.base => cursor,
            _ => src.walker().exact(segment.base, 0),
        };
        let len = chunk_bytes
            .max(scrub.needed_bytes)
            .min(segment.written - cursor.at);
        if len == 0 {
            return ScrubStep::Found(finding(src, at, cursor.at, OfflineReason::Missing));
        }
        cursor.requested = len;
        let env = &mut src.env;
        let (file, path) = (
            env.storage.new_file(),
            env.path(segment.base, FileKind::Log),
        );
        let (create, at) = (false, u64::from(cursor.at));
        let ops = [
            FileOp::Open { file, path, create },
            FileOp::Read { file, at, len },
        ];
        scrub.ops = Some(ops.map(|op| env.storage.submit(env.owner, op)));
        env.storage.submit(Owner::NOBODY, FileOp::Close { file });
        scrub.cursor = Some((segment.base, cursor));
        self.scrub = Some(scrub);
        ScrubStep::Read(len)
    }

    pub(in crate::log) fn scrub_awaits(&self, id: OpId) -> bool {
        let ops = self.scrub.as_ref().and_then(|scrub| scrub.ops);
        ops.is_some_and(|ops| ops.contains(&id))
    }

    pub(super) fn on_scrub_completion(&mut self, src: &Source<'_>, completion: Completion) {
        let result = match completion.result {
            Ok(OpResult::Data(chunk)) => Ok(chunk),
            Ok(_) => return,
            Err(fault) => Err(offline_reason(fault)),
        };
        let mut scrub = self.scrub.take().expect("the completion was awaited");
        scrub.ops = None;
        let (base, mut cursor) = scrub.cursor.take().expect("a read has a position");
        // Retention may have deleted the segment meanwhile.
        if let Some(at) = src.segments.index_of(base) {
            match result.and_then(|chunk| verify_chunk(src, base, &mut cursor, &chunk)) {
                Ok(needed_bytes) => {
                    let is_done = cursor.at == src.segments[at].size;
                    let next = src.segments.get(at + 1).filter(|_| is_done);
                    let verified = next.map(|next| next.base).or_else(|| cursor.chain.next());
                    scrub.remaining.start = scrub.remaining.start.max(verified.unwrap_or(base));
                    (scrub.cursor, scrub.needed_bytes) = (Some((base, cursor)), needed_bytes);
                }
                Err(reason) => scrub.finding = Some(finding(src, at, cursor.at, reason)),
            }
        }
        self.scrub = Some(scrub);
    }

    /// Skips the offsets that the cleaner has just verified and rewritten.
    pub(super) fn skip_scrub(&mut self, replaced: &Range<Offset>) {
        if let Some(scrub) = &mut self.scrub
            && replaced.contains(&scrub.remaining.start)
        {
            scrub.seek(replaced.end);
        }
    }

    pub(in crate::log) fn truncate_scrub(&mut self, offset: Offset) {
        if let Some(scrub) = &mut self.scrub {
            scrub.seek(scrub.remaining.start.min(offset));
        }
    }
}

fn finding(src: &Source<'_>, at: usize, position: u32, reason: OfflineReason) -> Finding {
    Finding {
        file: src.segments[at].path(src.env.dir, FileKind::Log),
        at: u64::from(position),
        reason,
    }
}

/// Returns the minimum size of the next read.
fn verify_chunk(
    src: &Source<'_>,
    base: Offset,
    cursor: &mut Cursor,
    chunk: &[u8],
) -> Result<u32, OfflineReason> {
    let check = |_: &_, _, batch: &[u8]| {
        if is_crc_valid(batch) {
            Walk::On
        } else {
            Walk::Stop
        }
    };
    match src.walker().walk(base, cursor, chunk, check) {
        WalkEnd::More(needed_bytes) => Ok(needed_bytes),
        WalkEnd::EndOfSegment => Ok(0),
        WalkEnd::Short => Err(OfflineReason::Missing),
        WalkEnd::Stopped | WalkEnd::Corrupt => Err(OfflineReason::Corrupt),
    }
}
