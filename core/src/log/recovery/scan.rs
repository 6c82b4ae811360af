//! Reads the indexes up to the recovery point, verifies every batch after it, and truncates a torn tail.

use std::mem::take;

use bytes::Bytes;

use super::{Recovery, Slot, Step, stored_index::StoredIndex};
use crate::{
    capacity::Capacity,
    event::{Event, OfflineReason},
    ids::Offset,
    log::{
        append::Writer,
        continuity::may_follow,
        memory_index::MemoryIndex,
        offset_index,
        scan::{BatchMetadata, BatchOrder, HEADER_BYTES, Parsed, is_crc_valid},
        segment::{FileKind, Indexes, index_batch},
        side_files::Failure,
        time_index,
    },
    planted::Planted,
    storage::{FileOp, WriteData},
};

/// The scan's position in the current segment.
#[derive(Debug)]
pub(super) struct Scan {
    position: u32,
    requested: u32,
    chain: BatchOrder,
    /// The position came from an index, which may be corrupt.
    from_index: bool,
    /// The base offset of the first valid batch.
    first_offset: Option<Offset>,
    /// What the stored indexes claim about the first batches of the scan.
    stored: Option<StoredIndex>,
    /// The shutdown was clean, so the indexes are complete and the last batches are read only to confirm the log end.
    only_verifies_end: bool,
    /// The scan has moved on from an earlier segment, and waits to keep its batch order.
    is_between_segments: bool,
}

impl Scan {
    fn seek(&mut self, base: Offset, entry: Option<(u32, Offset)>, may_have_gaps: bool) {
        (self.position, self.chain) = match entry {
            Some((position, last)) => (position, BatchOrder::ending(last, may_have_gaps)),
            None => (0, BatchOrder::at(base, may_have_gaps)),
        };
        self.from_index = entry.is_some();
    }

    pub(super) const fn first_offset(&self) -> Option<Offset> {
        self.first_offset
    }
}

impl Default for Scan {
    fn default() -> Self {
        Self {
            position: 0,
            requested: 0,
            chain: BatchOrder::at(0, false),
            from_index: false,
            first_offset: None,
            stored: None,
            only_verifies_end: false,
            is_between_segments: false,
        }
    }
}

enum ChunkEnd {
    /// The next read needs at least this many bytes.
    More(u32),
    EndOfFile,
    Corrupt,
    /// A valid batch contradicts the stored indexes.
    WrongIndex,
    /// A valid batch contradicts the leader epoch checkpoint.
    WrongEpoch,
    /// The truncation offset is reached.
    Stop,
}

impl Recovery {
    pub(super) fn open_segment(&mut self, w: &mut Writer<'_>) {
        let segment = w.segments.at_mut(self.at);
        for kind in FileKind::ALL {
            if segment.handle(kind).id.is_none() {
                let (file, path) = (w.env.storage.new_file(), segment.path(w.env.dir, kind));
                segment.handle_mut(kind).id = Some(file);
                // A missing index is created, then rebuilt.
                let create =
                    kind != FileKind::Log && !matches!(segment.indexes, Indexes::Files { .. });
                self.submit(
                    &mut w.env,
                    FileOp::Open { file, path, create },
                    Slot::Required(kind),
                );
            }
        }
    }

    /// Reads the current segment's first batch header, and its indexes unless they are in memory.
    pub(super) fn read_indexes(&mut self, w: &mut Writer<'_>) {
        self.step = Step::Indexes;
        self.open_segment(w);
        let segment = &w.segments[self.at];
        let mut read = |kind, len, slot| {
            let file = segment.handle(kind).id.expect("the segment was opened");
            self.submit(&mut w.env, FileOp::Read { file, at: 0, len }, slot);
        };
        if segment.size > 0 {
            let len = u32::try_from(HEADER_BYTES).unwrap_or(0);
            read(FileKind::Log, len, Slot::FirstHeader);
        }
        if let Indexes::Files { offsets, times } = segment.indexes {
            for (kind, entries, slot) in [
                (FileKind::OffsetIndex, offsets, Slot::OffsetIndex),
                (FileKind::TimeIndex, times, Slot::TimeIndex),
            ] {
                read(kind, entries.saturating_mul(kind.entry_bytes()), slot);
            }
        }
    }

    /// Decides from the indexes where the scan starts, if one is needed.
    pub(super) fn on_indexes_read(&mut self, w: &mut Writer<'_>) {
        let segment = w.segments.at_mut(self.at);
        let (base, is_empty, point) = (segment.base, segment.size == 0, self.recovery_point);
        let first = BatchMetadata::read(&take(&mut self.reads.first_header));
        segment.first_timestamp = first.map(|facts| facts.max_timestamp);
        let before = self.stop_at.unwrap_or(point);
        if let Some(index) = segment.memory_mut() {
            // Only a truncation finds an index in memory.
            index.truncate_to(before);
            return self.scan_from_index(w);
        }
        let was_broken = matches!(segment.indexes, Indexes::Broken) && !is_empty;
        let is_unread = self.reads.lacks_entries_of(&segment.indexes);
        let log_len = u64::from(segment.size);
        let (mut offsets, offsets_valid) =
            offset_index::decode_prefix(&take(&mut self.reads.offset_index), log_len);
        let (mut times, is_sorted) = time_index::decode_prefix(&take(&mut self.reads.time_index));
        let times_valid = is_sorted && !is_unread;
        let is_valid = offsets_valid && times_valid && !was_broken;
        // The indexes reveal a stale recovery point only if entries follow it. The flushed offset always does.
        let is_clean = !self.is_recovered
            && is_valid
            && offsets.last().is_none_or(|it| it.offset(base) < point)
            && times.last().is_none_or(|it| it.offset(base) < point)
            && self.flushed <= point
            && is_empty == (point == base)
            && is_empty == times.is_empty()
            && first.is_none_or(|facts| facts.base == base);
        if is_clean {
            let indexed = offsets.last().map_or(0, |entry| u64::from(entry.position));
            let index = MemoryIndex::resume(base, offsets, times, log_len - indexed);
            segment.indexes = Indexes::Memory(Box::new(index));
            self.end = point;
            if is_empty {
                return self.start_boundary_reads(w);
            }
            // An older copy of the directory looks as clean. As leader it would make followers truncate what it lacks.
            self.scan.only_verifies_end = true;
            return self.scan_from_index(w);
        }
        offsets.retain(|entry| entry.offset(base) < before);
        if !times_valid {
            // Scan from the last trustworthy time entry. Either of two entries that are out of order may be the corrupt one.
            times.pop();
            let last = times.last().map(|entry| entry.relative);
            offsets.retain(|entry| Some(entry.relative) <= last);
        }
        let last = offsets.last().copied();
        times.retain(|entry| last.is_some_and(|last| entry.relative <= last.relative));
        segment.indexes = Indexes::Memory(Box::new(MemoryIndex::resume(base, offsets, times, 0)));
        if is_valid {
            self.scan_from_index(w);
        } else {
            self.rebuild_indexes(w);
        }
    }

    /// Rebuilds the indexes after their entries in memory.
    fn rebuild_indexes(&mut self, w: &mut Writer<'_>) {
        w.segments[self.at].report_rebuild(&mut w.env);
        self.scan.only_verifies_end = false;
        self.shorten_offset_index(w);
    }

    /// Truncates the offset index durably before the time index: if a power loss undid only that, the next recovery would trust
    /// a time index that lacks entries.
    fn shorten_offset_index(&mut self, w: &mut Writer<'_>) {
        let segment = &w.segments[self.at];
        let (len, _) = segment.memory().expect("the scan has an index").file_lens();
        match segment.offset_index.id {
            // Entries past the recovery point are never trusted.
            Some(file) if segment.base < self.recovery_point => {
                self.step = Step::Shorten;
                let slot = Slot::Required(FileKind::OffsetIndex);
                self.submit(&mut w.env, FileOp::Truncate { file, len }, slot);
            }
            _ => self.on_shortened(w),
        }
    }

    pub(super) fn sync_offset_index(&mut self, w: &mut Writer<'_>) {
        self.step = Step::ShortenSync;
        if let Some(file) = w.segments[self.at].offset_index.sync_target() {
            let (files, dirs) = (vec![file], Vec::new());
            self.submit(&mut w.env, FileOp::Sync { files, dirs }, Slot::Sync);
        }
    }

    pub(super) fn on_shortened(&mut self, w: &mut Writer<'_>) {
        if take(&mut self.scan.is_between_segments) {
            self.step = Step::Scan;
            self.truncate_indexes(w);
            self.read_chunk(w, 0);
        } else {
            self.scan_from_index(w);
        }
    }

    fn scan_from_index(&mut self, w: &mut Writer<'_>) {
        let segment = &w.segments[self.at];
        let index = segment.memory().expect("the scan has an index");
        let covered = self.scan.only_verifies_end.then_some(self.recovery_point);
        let (stored, entry) = StoredIndex::new(index, segment.base, covered);
        self.scan.stored = Some(stored);
        self.start_scan(w, entry);
    }

    /// Starts at the position and last offset of an index entry, or at the start of the segment.
    fn start_scan(&mut self, w: &mut Writer<'_>, entry: Option<(u32, Offset)>) {
        let (segment, may_have_gaps) = (w.segments.at_mut(self.at), w.env.may_have_gaps);
        (self.step, self.is_recovered, self.end) = (Step::Scan, true, segment.base);
        self.scan.seek(segment.base, entry, may_have_gaps);
        if self.scan.position == 0 {
            segment.first_timestamp = None;
        }
        if !self.scan.only_verifies_end {
            self.truncate_indexes(w);
        }
        self.read_chunk(w, 0);
    }

    /// Truncates the index files to the entries in memory.
    fn truncate_indexes(&mut self, w: &mut Writer<'_>) {
        let segment = w.segments.at_mut(self.at);
        let (offsets, times) = segment.memory().expect("the scan has an index").file_lens();
        for (kind, len) in [
            (FileKind::OffsetIndex, offsets),
            (FileKind::TimeIndex, times),
        ] {
            let (generation, file) = (segment.handle_mut(kind).bump(), segment.handle(kind).id);
            let index = segment.memory_mut().expect("the scan has an index");
            index.on_truncation_submitted(kind, generation);
            if let Some(file) = file {
                // The step waits for it, so it completes before any flush.
                index.on_truncation_completed(kind, generation);
                self.submit(
                    &mut w.env,
                    FileOp::Truncate { file, len },
                    Slot::Required(kind),
                );
            }
        }
    }

    fn read_chunk(&mut self, w: &mut Writer<'_>, bytes_min: u32) {
        let segment = &w.segments[self.at];
        let chunk_bytes = Capacity::RecoveryChunkBytes.size_u32(self.planted);
        let len = chunk_bytes
            .max(bytes_min)
            .min(segment.size - self.scan.position);
        self.scan.requested = len;
        self.reads.chunk = Bytes::new();
        if let Some(file) = segment.log.id.filter(|_| len > 0) {
            let at = u64::from(self.scan.position);
            self.submit(&mut w.env, FileOp::Read { file, at, len }, Slot::Chunk);
        }
    }

    pub(super) fn on_chunk_read(&mut self, w: &mut Writer<'_>) -> Result<(), Failure> {
        let (chunk, from) = (take(&mut self.reads.chunk), self.scan.position);
        let end = self.walk_chunk(w, &chunk);
        self.rewrite(w, from, &chunk);
        match end {
            ChunkEnd::More(bytes_min) => {
                Capacity::RecoveryChunkBytes.mark_if_full(self.planted, chunk.len());
                self.read_chunk(w, bytes_min);
            }
            ChunkEnd::EndOfFile => self.next_segment(w)?,
            // The index may be the corrupt part.
            ChunkEnd::Corrupt if self.scan.from_index => self.rescan_segment(w),
            ChunkEnd::WrongIndex => self.rescan_segment(w),
            ChunkEnd::WrongEpoch if self.check.may_rebuild_epochs(w) => {
                self.check.report_wrong_epochs(w);
                self.rebuild_epochs(w);
            }
            ChunkEnd::Corrupt | ChunkEnd::WrongEpoch => self.end_scan(w, OfflineReason::Corrupt)?,
            ChunkEnd::Stop => {
                self.recovery_point = self.recovery_point.min(self.end);
                self.flushed = self.flushed.min(self.end);
                self.end_scan(w, OfflineReason::Corrupt)?;
            }
        }
        Ok(())
    }

    fn rescan_segment(&mut self, w: &mut Writer<'_>) {
        let segment = w.segments.at_mut(self.at);
        segment.indexes = Indexes::Memory(Box::new(MemoryIndex::new(segment.base)));
        self.rebuild_indexes(w);
    }

    /// Rewrites the valid batches above the flushed offset in place. A failed fsync before the restart may have left their pages
    /// marked clean, so that another fsync alone would not write them.
    fn rewrite(&mut self, w: &mut Writer<'_>, from: u32, chunk: &Bytes) {
        let is_unflushed = self.stop_at.is_none() && self.end > self.flushed;
        let valid = (self.scan.position - from) as usize;
        if let Some(file) = w.segments[self.at].log.id
            && is_unflushed
            && valid > 0
            && !self.planted.has(Planted::RECOVERY_WITHOUT_FSYNC)
        {
            let (at, data) = (u64::from(from), WriteData::from_body(chunk.slice(..valid)));
            self.submit(&mut w.env, FileOp::Write { file, at, data }, Slot::Rewrite);
        }
    }

    /// Advances the scan past the valid batches of a chunk.
    fn walk_chunk(&mut self, w: &mut Writer<'_>, mut chunk: &[u8]) -> ChunkEnd {
        let size = w.segments[self.at].size;
        let is_short = u32::try_from(chunk.len()) != Ok(self.scan.requested);
        loop {
            let left = size - self.scan.position;
            if left == 0 {
                return ChunkEnd::EndOfFile;
            }
            let facts = match self.scan.chain.parse(chunk, u64::from(left)) {
                Parsed::Batch(facts) => facts,
                Parsed::Incomplete { need } if !is_short => return ChunkEnd::More(need),
                Parsed::Incomplete { .. } | Parsed::Invalid => return ChunkEnd::Corrupt,
            };
            let (batch, rest) = chunk.split_at(facts.size as usize);
            if self
                .scan
                .chain
                .gap_before(&facts)
                .is_some_and(|gap| self.is_shifted(w, gap, &facts, rest))
                || !self.scan.chain.accept(&facts)
                || !is_crc_valid(batch)
                || self.is_future(facts.epoch)
            {
                return ChunkEnd::Corrupt;
            }
            if !self.agrees_with_epochs(&facts, w.segments.start()) {
                return ChunkEnd::WrongEpoch;
            }
            if self
                .scan
                .stored
                .is_some_and(|it| !it.agrees_with(&facts, self.scan.position))
            {
                return ChunkEnd::WrongIndex;
            }
            if self.stop_at.is_some_and(|stop| facts.next() > stop) {
                return ChunkEnd::Stop;
            }
            if facts.next() > self.recovery_point {
                w.producers.on_recovered(batch);
            }
            self.accept_batch(w, &facts);
            chunk = rest;
        }
    }

    fn accept_batch(&mut self, w: &mut Writer<'_>, facts: &BatchMetadata) {
        let (segment, scan) = (w.segments.at_mut(self.at), &mut self.scan);
        if scan.position == 0 {
            segment.first_timestamp = Some(facts.max_timestamp);
        }
        if scan.stored.is_none_or(|it| it.lacks(facts)) {
            let index = segment.memory_mut().expect("the scan has an index");
            index_batch(index, facts, scan.position, w.env.config);
        }
        if scan.first_offset.is_none() {
            scan.first_offset = Some(facts.base);
            w.epochs.start_recovery(facts.base);
        }
        // An offset gap belongs to the epoch of the batch after it.
        let epoch_start = if scan.from_index {
            facts.base
        } else {
            self.end
        };
        w.epochs.on_recovered_batch(facts.epoch, epoch_start);

        scan.from_index = false;
        scan.position += facts.size;
        self.end = facts.next();
    }

    fn next_segment(&mut self, w: &mut Writer<'_>) -> Result<(), Failure> {
        let next = w.segments.get(self.at + 1).map(|next| next.base);
        // Above the flushed offset, any gap is a lost write.
        let continues = |base: &Offset| {
            let may_have_gaps = w.env.may_have_gaps && *base <= self.flushed;
            may_follow(self.end, *base, may_have_gaps, self.planted)
        };
        let Some(base) = next.filter(continues) else {
            return self.end_scan(w, OfflineReason::Missing);
        };
        (self.at, self.scan.position, self.end) = (self.at + 1, 0, base);
        self.scan.chain.skip_to(base);
        self.scan.stored = None;
        self.open_segment(w);
        w.segments.at_mut(self.at).indexes = Indexes::Memory(Box::new(MemoryIndex::new(base)));
        self.scan.is_between_segments = true;
        if self.stop_at.is_none() {
            self.shorten_offset_index(w);
        } else {
            self.on_shortened(w);
        }
        Ok(())
    }

    /// The valid batches end here. Below the flushed offset that is corruption; above it, a torn tail to truncate.
    fn end_scan(&mut self, w: &mut Writer<'_>, reason: OfflineReason) -> Result<(), Failure> {
        let (position, len) = (self.scan.position, u64::from(self.scan.position));
        let path = w.segments[self.at].path(w.env.dir, FileKind::Log);
        if self.end.max(w.segments.start()) < self.flushed
            && !self.planted.has(Planted::CORRUPTION_TRUNCATED)
        {
            return Err(Failure::Offline(path, Some(len), reason));
        }
        self.step = Step::Truncate;
        let later = w.segments.split_off(self.at + 1);
        let segment = w.segments.at_mut(self.at);
        let mut lost = u64::from(segment.size - position);
        self.is_truncated |= lost > 0 || !later.is_empty();
        if lost > 0 {
            (segment.size, segment.written) = (position, position);

            segment.log.bump();
            if let Some(file) = segment.log.id {
                self.submit(
                    &mut w.env,
                    FileOp::Truncate { file, len },
                    Slot::Required(FileKind::Log),
                );
            }
        }
        for segment in later {
            lost += u64::from(segment.size);
            self.remove_segment(w, segment);
        }
        if w.segments.start() > self.end {
            // The log start is above the records that survived, or inside a truncated batch, so the log restarts there, empty.
            for segment in w.segments.split_off(0) {
                self.remove_segment(w, segment);
            }
            w.tail.truncate(Offset::MIN);
            self.end = w.segments.start();
        }
        if self.scan.only_verifies_end && !self.is_truncated && self.end == self.recovery_point {
            self.is_recovered = false;
        }
        if lost > 0 && self.stop_at.is_none() {
            w.env.emit(Event::TailTruncated {
                partition: w.env.partition.clone(),
                file: path,
                at: len,
                bytes: lost,
                end: self.end,
            });
        }
        Ok(())
    }
}
