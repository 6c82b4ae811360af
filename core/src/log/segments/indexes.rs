//! Writes index entries in chunks, time entries first, and frees in-memory indexes once their files are durable.

use bytes::Bytes;

use super::Segments;
use crate::{
    event::Event,
    ids::Offset,
    log::{
        LogEvent,
        durability::Durability,
        env::{Env, Pending},
        memory_index::{MemoryIndex, SyncedIndex},
        segment::{FileKind, Indexes, Segment},
        side_files::Failure,
    },
    storage::{FaultKind, FileOp, OpResult, StorageFault, WriteData},
};

/// Offset entries are buffered until they fill 4 KiB.
const CHUNK_ENTRIES: usize = 512;

#[derive(Clone, Copy, Debug)]
pub(in crate::log) struct IndexWrite {
    segment: Offset,
    kind: FileKind,
    generation: u32,
    /// The number of entries in the file afterwards.
    entries: usize,
    /// For a time index, the number of offset entries that those cover.
    covered: usize,
}

impl Segment {
    /// Writes the remaining index entries, ending with the largest timestamp.
    pub(in crate::log) fn seal(&mut self, env: &mut Env<'_>) {
        if let Some(index) = self.memory_mut() {
            index.finish();
        }
        self.write_time_index(env);
    }

    pub(in crate::log) fn report_rebuild(&self, env: &mut Env<'_>) {
        env.emit(Event::IndexRebuilt {
            partition: env.partition.clone(),
            file: self.path(env.dir, FileKind::OffsetIndex),
        });
    }

    pub(super) fn maybe_write_index_chunk(&mut self, env: &mut Env<'_>) {
        if self
            .memory()
            .is_some_and(|index| index.uncovered() >= CHUNK_ENTRIES)
        {
            self.write_time_index(env);
        }
    }

    /// Writes the buffered time entries. Offset entries follow once these are durable.
    fn write_time_index(&mut self, env: &mut Env<'_>) {
        if self.memory().is_some() {
            // Retries a failed creation, even if there is nothing to write.
            self.open(env, FileKind::TimeIndex);
            self.open(env, FileKind::OffsetIndex);
        }
        if let Some(index) = self.memory_mut()
            && let Some(chunk) = index.take_times()
        {
            let counts = (index.time_file.submitted, index.covered_submitted());
            self.write_index(env, FileKind::TimeIndex, chunk, counts);
        } else {
            self.write_offset_index(env);
        }
    }

    fn write_offset_index(&mut self, env: &mut Env<'_>) {
        if let Some(index) = self.memory_mut()
            && let Some(chunk) = index.take_offsets()
        {
            let counts = (index.offset_file.submitted, 0);
            self.write_index(env, FileKind::OffsetIndex, chunk, counts);
        }
    }

    fn write_index(
        &mut self,
        env: &mut Env<'_>,
        kind: FileKind,
        (at, bytes): (u64, Bytes),
        (entries, covered): (usize, usize),
    ) {
        let (file, data) = (self.open(env, kind), WriteData::from_body(bytes));
        let write = IndexWrite {
            segment: self.base,
            kind,
            generation: self.handle(kind).generation.0,
            entries,
            covered,
        };
        env.submit(FileOp::Write { file, at, data }, Pending::IndexWrite(write));
    }
}

impl Segments {
    pub(in crate::log) fn write_indexes(&mut self, env: &mut Env<'_>) {
        for at in self.memory_indexed() {
            self.list[at].write_time_index(env);
        }
    }

    /// Replaces the index files of the segment at index `at` with a rebuilt index.
    pub(in crate::log) fn install_index(
        &mut self,
        env: &mut Env<'_>,
        durability: &mut Durability,
        at: usize,
        index: MemoryIndex,
    ) {
        let segment = &mut self.list[at];
        segment.indexes = Indexes::Memory(Box::new(index));
        if !self.rebuilt.contains(&segment.base) {
            self.rebuilt.push(segment.base);
        }
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            if let Some(old) = segment.handle(kind).id {
                durability.close_file(env, old);
            }
            segment.submit_open(env, kind, true);
            segment.truncate_file(env, kind, 0);
        }
        segment.report_rebuild(env);
        segment.seal(env);
    }

    pub(in crate::log) fn on_index_written(
        &mut self,
        env: &mut Env<'_>,
        write: IndexWrite,
        result: Result<OpResult, StorageFault>,
    ) -> Result<(), Failure> {
        let (base, kind) = (write.segment, write.kind);
        let is_sealed = self.last().is_some_and(|active| active.base > base);
        // A later truncation has already accounted for this write.
        let is_current = |it: &&mut Segment| it.handle(kind).generation.0 == write.generation;
        let Some(segment) = self.find_mut(base).filter(is_current) else {
            return Ok(());
        };
        if let Err(fault) = result {
            // Later writes in flight may succeed after a gap, so they are repeated too.
            segment.offset_index.bump();
            segment.time_index.bump();
            if fault.kind == FaultKind::NotFound {
                segment.handle_mut(kind).id = None;
            }
        }
        // A rebuild may have discarded the index meanwhile.
        let Some(index) = segment.memory_mut() else {
            return Ok(());
        };
        match result {
            Ok(_) => {
                match kind {
                    FileKind::TimeIndex => index.times_written(write.entries, write.covered),
                    FileKind::OffsetIndex | FileKind::Log => index.offsets_written(write.entries),
                }
                if is_sealed {
                    env.events.push(LogEvent::SealWritten);
                }
            }
            // The next chunk retries. Until then, the index holds back the recovery point.
            Err(fault) if matches!(fault.kind, FaultKind::NoSpace | FaultKind::NotFound) => {
                index.write_failed()
            }
            Err(fault) => return Err(Failure::Fault(env.path(base, kind), fault)),
        }
        Ok(())
    }

    /// Writes the entries that waited for an fsync of the segment's index files.
    pub(in crate::log) fn on_index_synced(
        &mut self,
        env: &mut Env<'_>,
        base: Offset,
        synced: SyncedIndex,
        is_closing: bool,
    ) {
        let is_sealed = self.last().is_some_and(|active| active.base > base);
        if let Some(segment) = self.find_mut(base) {
            if let Some(index) = segment.memory_mut() {
                index.synced(synced);
            }
            if is_closing || is_sealed {
                segment.write_time_index(env);
            }
            segment.write_offset_index(env);
        }
    }

    /// Frees the durable indexes of sealed segments, oldest first, so that those in memory stay contiguous.
    pub(in crate::log) fn release_indexes(&mut self, durability: &Durability) {
        let mut may_release = true;
        for at in self.memory_indexed().into_iter().rev() {
            let next = self.get(at + 1);
            let is_flushed = next.is_some_and(|next| next.base <= durability.synced_end());
            let base = self[at].base;
            let is_rebuilt = self.rebuilt.contains(&base);
            if !is_flushed || !(may_release || is_rebuilt) {
                may_release = false;
            } else if self.list[at].release_index() {
                self.rebuilt.retain(|rebuilt| *rebuilt != base);
            } else if !is_rebuilt {
                may_release = false;
            }
        }
    }

    /// Returns the highest recovery point that makes recovery scan every sealed segment whose index is not durable.
    pub(in crate::log) fn recovery_point_max(&self) -> Offset {
        let sealed = self.windows(2).rev();
        sealed
            .map_while(|pair| Some((pair[0].memory()?, pair[1].base)))
            .filter(|(index, _)| !index.is_durable())
            .last()
            .map_or(Offset::MAX, |(_, end)| end.saturating_sub(1))
    }

    pub(in crate::log) fn with_memory_index(
        &self,
    ) -> impl Iterator<Item = (&Segment, &MemoryIndex)> {
        let segments = self.memory_indexed().into_iter().map(|at| &self[at]);
        segments.filter_map(|segment| Some((segment, segment.memory()?)))
    }

    /// Returns the positions in the list of the segments with in-memory indexes: the newest backwards, then the rebuilt.
    fn memory_indexed(&self) -> Vec<usize> {
        let is_in_memory = |at: &usize| self[*at].memory().is_some();
        let mut found: Vec<usize> = (0..self.len()).rev().take_while(is_in_memory).collect();
        for at in self.rebuilt.iter().filter_map(|base| self.index_of(*base)) {
            if is_in_memory(&at) && !found.contains(&at) {
                found.push(at);
            }
        }
        found
    }
}
