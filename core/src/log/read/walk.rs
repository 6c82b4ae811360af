//! Finds the position of an offset in a segment, and walks its batches from there.
//!
//! Each batch must continue its predecessor's offsets and agree with the leader epoch cache. The caller checks the CRC of
//! the batches that it uses.

use super::Source;
use crate::{
    ids::Offset,
    log::{
        continuity::may_follow,
        epoch_cache::EpochCache,
        index_search::{IndexSearch, SearchStep},
        memory_index::MaxTimestamp,
        offset_index::{self, OFFSET_ENTRY_BYTES, OffsetEntry},
        scan::{BatchMetadata, BatchOrder, Parsed, parse_header},
        segment::{FileKind, Indexes},
        segments::Segments,
        time_index::{TIME_ENTRY_BYTES, TimeEntry},
    },
    planted::PlantedSet,
    storage::FileOp,
};

/// A position in a segment, at the start of a batch.
#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct Cursor {
    pub(in crate::log) at: u32,
    pub(in crate::log) chain: BatchOrder,
    /// The length of the read in flight.
    pub(super) requested: u32,
    /// The position came from an index file, which may be corrupt.
    pub(super) from_index: bool,
    /// The wanted offset is the base offset of the batch here.
    pub(super) is_exact: bool,
    /// The batch here is in order, but contradicts the leader epoch cache.
    pub(super) has_wrong_epoch: bool,
}

/// How to find the batch of an offset.
pub(super) enum Seek {
    At(Cursor),
    Search(IndexSearch<OffsetEntry>),
    Rebuild,
}

/// Whether a walk continues after a batch.
pub(in crate::log) enum Walk {
    On,
    Stop,
    /// Stop with the cursor after this batch.
    StopAfter,
    /// Visit this batch again once all of it is read.
    ReadWhole,
}

/// Why a walk ended. The cursor is at the batch in question.
#[derive(Debug)]
pub(in crate::log) enum WalkEnd {
    Stopped,
    Corrupt,
    /// The file is shorter than it was, or the records after it are missing.
    Short,
    /// The next read needs at least this many bytes.
    More(u32),
    EndOfSegment,
}

/// A read-only view of the log that batches are validated against.
pub(in crate::log) struct Walker<'a> {
    pub(super) segments: &'a Segments,
    pub(super) epochs: &'a EpochCache,
    pub(super) log_end: Offset,
    pub(super) may_have_gaps: bool,
    pub(super) planted: PlantedSet,
}

impl Walker<'_> {
    /// Returns a cursor for the batch with base offset `offset`, which is known to start at position `at`.
    pub(in crate::log) const fn exact(&self, offset: Offset, at: u32) -> Cursor {
        Cursor {
            at,
            chain: BatchOrder::at(offset, self.may_have_gaps),
            requested: 0,
            from_index: false,
            is_exact: true,
            has_wrong_epoch: false,
        }
    }

    /// Plans a read of the segment at index `at`. It starts at the index entry before `offset`, as timestamp lookups require.
    pub(super) fn seek(&self, at: usize, offset: Offset) -> Seek {
        let base = self.segments[at].base;
        match &self.segments[at].indexes {
            _ if offset == base => Seek::At(self.exact(offset, 0)),
            Indexes::Memory(index) => {
                Seek::At(self.at_entry(base, offset_index::floor(index.offsets(), base, offset)))
            }
            Indexes::Files { offsets: 0, .. } => Seek::At(self.at_entry(base, None)),
            Indexes::Files { offsets, .. } => {
                let target = offset.saturating_sub(base);
                Seek::Search(IndexSearch::new(target, *offsets, self.planted))
            }
            Indexes::Broken => Seek::Rebuild,
        }
    }

    /// Returns a cursor for the result of a search of the offset index file.
    pub(super) fn after_search(&self, base: Offset, floor: Option<OffsetEntry>) -> Cursor {
        // A corrupt position past the end would pass for missing data, or for a gap in a compacted log.
        let written = self
            .segments
            .floor(base)
            .map(|at| self.segments[at].written);
        let floor = floor.filter(|entry| Some(entry.position) < written);
        Cursor {
            from_index: floor.is_some(),
            ..self.at_entry(base, floor)
        }
    }

    pub(super) fn at_entry(&self, base: Offset, entry: Option<OffsetEntry>) -> Cursor {
        let mut cursor = self.exact(base, 0);
        cursor.is_exact = false;
        if let Some(entry) = entry {
            cursor.at = entry.position;
            cursor.chain = BatchOrder::ending(entry.offset(base), self.may_have_gaps);
        }
        cursor
    }

    /// Passes `visit` each batch in `bytes`, which were read at the cursor, with its position in them.
    pub(in crate::log) fn walk(
        &self,
        base: Offset,
        cursor: &mut Cursor,
        bytes: &[u8],
        visit: impl FnMut(&BatchMetadata, usize, &[u8]) -> Walk,
    ) -> WalkEnd {
        self.walk_with(base, cursor, bytes, BatchOrder::parse, visit)
    }

    /// As [`Self::walk`], but a batch is visited as soon as its header is read, with the part of it that `bytes` has.
    ///
    /// Only the next header can show that a batch after a gap has a corrupt base offset, so the caller must walk on to that.
    pub(super) fn walk_headers(
        &self,
        base: Offset,
        cursor: &mut Cursor,
        bytes: &[u8],
        visit: impl FnMut(&BatchMetadata, usize, &[u8]) -> Walk,
    ) -> WalkEnd {
        let parse = |_: &BatchOrder, bytes: &[u8], left: u64| parse_header(bytes, left);
        self.walk_with(base, cursor, bytes, parse, visit)
    }

    fn walk_with(
        &self,
        base: Offset,
        cursor: &mut Cursor,
        bytes: &[u8],
        parse: impl Fn(&BatchOrder, &[u8], u64) -> Parsed,
        mut visit: impl FnMut(&BatchMetadata, usize, &[u8]) -> Walk,
    ) -> WalkEnd {
        let at = self
            .segments
            .index_of(base)
            .expect("the caller checked the segment");
        let written = self.segments[at].written;
        let segment_end = self.segments.end_of(at, self.log_end);
        let is_short = u32::try_from(bytes.len()) != Ok(cursor.requested);
        let mut within = 0_usize;
        loop {
            let left = written.saturating_sub(cursor.at);
            if left == 0 && self.ends_early(at, cursor) {
                return WalkEnd::Short;
            } else if left == 0 {
                return WalkEnd::EndOfSegment;
            }
            let rest = bytes.get(within..).unwrap_or_default();
            let facts = match parse(&cursor.chain, rest, u64::from(left)) {
                Parsed::Batch(facts) => facts,
                Parsed::Incomplete { .. } if is_short => return WalkEnd::Short,
                Parsed::Incomplete { need } => return WalkEnd::More(need),
                Parsed::Invalid => return self.on_invalid_batch(base, cursor),
            };
            let (batch, later) = rest.split_at(rest.len().min(facts.size as usize));
            let before = cursor.chain;
            let follows_gap = before.gap_before(&facts).is_some();
            let overlaps = follows_gap
                && BatchMetadata::read(later).is_some_and(|next| next.base < facts.next());
            if overlaps || facts.next() > segment_end || !cursor.chain.accept(&facts) {
                return self.on_invalid_batch(base, cursor);
            }
            if self
                .epochs
                .epoch_for(facts.base)
                .is_some_and(|epoch| epoch != facts.epoch)
            {
                cursor.has_wrong_epoch = true;
                return WalkEnd::Corrupt;
            }
            let mut after = *cursor;
            after.at += facts.size;
            if follows_gap && self.ends_early(at, &after) {
                return WalkEnd::Short;
            }
            match visit(&facts, within, batch) {
                Walk::On => *cursor = after,
                Walk::Stop => return WalkEnd::Stopped,
                Walk::StopAfter => {
                    *cursor = after;
                    return WalkEnd::Stopped;
                }
                Walk::ReadWhole if is_short => return WalkEnd::Short,
                Walk::ReadWhole => {
                    cursor.chain = before;
                    return WalkEnd::More(facts.size);
                }
            }
            within += facts.size as usize;
        }
    }

    /// The active segment's index is loaded unverified and cannot be rebuilt in service, so a wrong entry restarts the walk.
    fn on_invalid_batch(&self, base: Offset, cursor: &mut Cursor) -> WalkEnd {
        if cursor.from_index || cursor.chain.next().is_some() {
            return WalkEnd::Corrupt;
        }
        *cursor = self.at_entry(base, None);
        WalkEnd::More(0)
    }

    /// Returns whether records are missing after the segment at index `at`. `cursor` is after its last written batch.
    pub(in crate::log) fn ends_early(&self, at: usize, cursor: &Cursor) -> bool {
        let (Some(end), Some(next)) = (cursor.chain.next(), self.segments.get(at + 1)) else {
            return false;
        };
        cursor.at == self.segments[at].size
            && !may_follow(end, next.base, self.may_have_gaps, self.planted)
    }
}

impl Source<'_> {
    /// Returns the next read of a walk; `None` at the end of the segment, or if it was deleted.
    pub(in crate::log) fn data_read(
        &mut self,
        base: Offset,
        cursor: &mut Cursor,
        bytes_max: u32,
    ) -> Option<FileOp> {
        let segment = self.segments.find_mut(base)?;
        let file = segment.open(&mut self.env, FileKind::Log);
        let left = segment.written.checked_sub(cursor.at)?;
        cursor.requested = bytes_max.min(left);
        (left > 0).then(|| FileOp::Read {
            file,
            at: u64::from(cursor.at),
            len: cursor.requested,
        })
    }

    /// Returns the next read of an index search; `None` when it is over, or if the segment was deleted.
    pub(super) fn index_read<E: Copy>(
        &mut self,
        base: Offset,
        kind: FileKind,
        search: &IndexSearch<E>,
    ) -> Option<FileOp> {
        let SearchStep::Read { first, count } = search.step() else {
            return None;
        };
        Some(self.entries_read(self.segments.floor(base)?, kind, first, count))
    }

    /// Returns the read of a segment's last time index entry; `None` if its indexes must be rebuilt first.
    pub(super) fn max_timestamp_read(&mut self, at: usize) -> Option<FileOp> {
        let Indexes::Files { times, .. } = self.segments[at].indexes else {
            return None;
        };
        Some(self.entries_read(at, FileKind::TimeIndex, times.checked_sub(1)?, 1))
    }

    fn entries_read(&mut self, at: usize, kind: FileKind, first: u32, count: u32) -> FileOp {
        FileOp::Read {
            file: self.segments.at_mut(at).open(&mut self.env, kind),
            at: u64::from(first) * u64::from(kind.entry_bytes()),
            len: count.saturating_mul(kind.entry_bytes()),
        }
    }

    /// Takes a segment's largest timestamp from its last time index entry; false if that is invalid.
    pub(super) fn set_max_timestamp(&mut self, base: Offset, entry: &[u8]) -> bool {
        // Retention may have deleted the segment meanwhile.
        let Some(at) = self.segments.index_of(base) else {
            return true;
        };
        let end = self.segments.end_of(at, self.durability.end());
        let max = TimeEntry::decode(entry)
            .map(|entry| MaxTimestamp {
                timestamp: entry.timestamp,
                offset: entry.offset(base),
            })
            .filter(|max| max.timestamp >= 0 && max.offset < end);
        let segment = self.segments.at_mut(at);
        (segment.max, segment.is_max_unconfirmed) = (max, true);
        max.is_some()
    }
}

/// Feeds offset index entries to a search; false if they are corrupt.
pub(super) fn feed_offsets(search: &mut IndexSearch<OffsetEntry>, bytes: &[u8]) -> bool {
    feed_offsets_by(search, bytes, |entry| entry.relative.into())
}

/// The same for a search by another key.
pub(super) fn feed_offsets_by(
    search: &mut IndexSearch<OffsetEntry>,
    bytes: &[u8],
    key: impl Fn(&OffsetEntry) -> i64,
) -> bool {
    let (entries, _) = bytes.as_chunks::<OFFSET_ENTRY_BYTES>();
    let entries = Vec::from_iter(entries.iter().filter_map(|it| OffsetEntry::decode(it)));
    entries.is_sorted_by(|a, b| a.position < b.position) && search.feed(&entries, key)
}

/// Feeds time index entries to a search; false if they are corrupt.
pub(super) fn feed_times(search: &mut IndexSearch<TimeEntry>, bytes: &[u8]) -> bool {
    let (entries, _) = bytes.as_chunks::<TIME_ENTRY_BYTES>();
    let entries = Vec::from_iter(entries.iter().filter_map(|it| TimeEntry::decode(it)));
    entries.is_sorted_by(|a, b| a.relative < b.relative)
        && search.feed(&entries, |entry| entry.timestamp)
}
