//! Reads the batches from an offset to the log end, one chunk at a time.

use crate::{
    batch::{BatchHeader, HEADER_SIZE},
    capacity::Capacity,
    ids::Offset,
    log::{
        continuity::may_follow,
        scan::{BatchOrder, Parsed, is_crc_valid, parse_batch},
        segment::FileKind,
        side_files::{Failure, Io},
    },
    storage::{Completion, FileId, FileOp, OpId, OpResult, Owner},
};

/// The result of a chunk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Step {
    pub(super) is_done: bool,
    /// Deleted batches were unreadable, so the state so far is stale.
    pub(super) has_skipped: bool,
}

/// A replay in progress. The log accepts no appends meanwhile, so its segments do not change.
#[derive(Debug)]
pub(super) struct Replay {
    from: Offset,
    segment: usize,
    position: u32,
    chain: BatchOrder,
    /// `position` came from the offset index, and no batch has confirmed it yet.
    from_index: bool,
    requested: u32,
    file: FileId,
    op: OpId,
}

impl Replay {
    /// Starts at `from`, which must be inside the log.
    pub(super) fn start(io: &mut Io<'_>, from: Offset) -> Self {
        let after = io.segments.partition_point(|segment| segment.base <= from);
        Self::open(io, after.saturating_sub(1), from)
    }

    fn open(io: &mut Io<'_>, segment_index: usize, from: Offset) -> Self {
        let segment = &io.segments[segment_index];
        let entry = segment.memory().and_then(|index| {
            let entries = index.offsets();
            entries[..entries.partition_point(|entry| entry.offset(segment.base) <= from)].last()
        });
        let (position, chain) = match entry {
            Some(entry) => (
                entry.position,
                BatchOrder::ending(entry.offset(segment.base), io.is_compacted),
            ),
            None => (0, BatchOrder::at(segment.base, io.is_compacted)),
        };
        let (file, path) = (io.storage.new_file(), segment.path(io.dir, FileKind::Log));
        Self {
            from,
            segment: segment_index,
            position,
            chain,
            from_index: entry.is_some(),
            requested: 0,
            file,
            op: io.submit(FileOp::Open {
                file,
                path,
                create: false,
            }),
        }
    }

    pub(super) fn awaits(&self, id: OpId) -> bool {
        self.op == id
    }

    pub(super) const fn file(&self) -> FileId {
        self.file
    }

    /// Passes the batches of a chunk to `apply`.
    pub(super) fn on_completion(
        &mut self,
        io: &mut Io<'_>,
        completion: Completion,
        apply: impl FnMut(BatchHeader<'_>, &[u8]),
    ) -> Result<Step, Failure> {
        let (segment, dir) = (&io.segments[self.segment], io.dir);
        let path = || segment.path(dir, FileKind::Log);
        let needed = match completion.result {
            Ok(OpResult::Data(chunk)) => self.apply_chunk(&chunk, segment.size, apply),
            Ok(_) => Some(0),
            Err(fault) => return Err(Failure::Fault(path(), fault)),
        };
        let following = io.segments.get(self.segment + 1).map(|next| next.base);
        // A segment below the log start may have been deleted without an fsync, and have come back without its tail.
        let is_deleted = following.is_some_and(|base| base <= io.segments.start());
        if needed.is_none() {
            if !std::mem::take(&mut self.from_index) {
                let failure = Failure::Corrupt(path(), u64::from(self.position));
                return is_deleted
                    .then(|| self.next_segment(io, true))
                    .ok_or(failure);
            }
            self.position = 0;
            self.chain = BatchOrder::at(segment.base, io.is_compacted);
        }
        let file = self.file;
        if self.position < segment.size {
            let left = segment.size - self.position;
            let chunk_bytes = Capacity::ProducerReplayBytes.size_u32(io.planted);
            let len = chunk_bytes.max(needed.unwrap_or(0)).min(left);
            if len < left {
                Capacity::ProducerReplayBytes.mark_full(io.planted);
            }
            self.requested = len;
            self.op = io.submit(FileOp::Read {
                file,
                at: u64::from(self.position),
                len,
            });
            return Ok(Step::default());
        }
        let ends = self.chain.next().zip(following);
        let has_gap =
            ends.is_some_and(|(end, base)| !may_follow(end, base, io.is_compacted, io.planted));
        if has_gap && !is_deleted {
            return Err(Failure::Missing(path(), u64::from(self.position)));
        }
        Ok(self.next_segment(io, has_gap))
    }

    fn next_segment(&mut self, io: &mut Io<'_>, has_skipped: bool) -> Step {
        io.storage
            .submit(Owner::NOBODY, FileOp::Close { file: self.file });
        let next = (self.segment + 1..io.segments.len()).find(|at| io.segments[*at].size > 0);
        // A sealed segment is empty only if it lost all its batches.
        let has_skipped = has_skipped || next.is_some_and(|next| next > self.segment + 1);
        if let Some(next) = next {
            *self = Self::open(io, next, self.from);
        }
        Step {
            is_done: next.is_none(),
            has_skipped,
        }
    }

    /// Returns the minimum size of the next read; `None` if there is no valid batch at `position`.
    fn apply_chunk(
        &mut self,
        mut chunk: &[u8],
        segment_size: u32,
        mut apply: impl FnMut(BatchHeader<'_>, &[u8]),
    ) -> Option<u32> {
        let is_complete = u32::try_from(chunk.len()) == Ok(self.requested);
        while self.position < segment_size {
            let facts = match parse_batch(chunk, u64::from(segment_size - self.position)) {
                Parsed::Batch(facts) => facts,
                Parsed::Incomplete { need } => return is_complete.then_some(need),
                Parsed::Invalid => return None,
            };
            let header = BatchHeader::read(chunk).ok()?;
            let (batch, rest) = chunk.split_at(header.total_size());
            if !self.chain.accept(&facts) || !is_crc_valid(batch) {
                return None;
            }
            if facts.last >= self.from {
                apply(header, &batch[HEADER_SIZE..]);
            }
            self.from_index = false;
            self.position += facts.size;
            chunk = rest;
        }
        Some(0)
    }
}
