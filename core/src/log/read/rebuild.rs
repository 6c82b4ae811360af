//! Rebuilds the missing or corrupt indexes of a sealed segment from its batches.

use bytes::Bytes;

use super::{Cursor, Job, Next, Reader, Source, Walk, WalkEnd};
use crate::{
    capacity::Capacity,
    event::OfflineReason,
    ids::Offset,
    log::{
        memory_index::MemoryIndex,
        scan::is_crc_valid,
        segment::{Indexes, index_batch},
        side_files::offline_reason,
    },
    storage::StorageFault,
};

#[derive(Debug)]
pub(super) struct Rebuild {
    pub(super) segment: Offset,
    generation: u32,
    cursor: Cursor,
    index: MemoryIndex,
    /// Only the largest timestamp is wanted. Nothing is written, so retention works on a full disk.
    is_scan: bool,
}

impl Reader {
    /// Rebuilds a segment's indexes, unless that is under way, then wakes the jobs that wait for them.
    pub(in crate::log) fn rebuild_index(&mut self, src: &mut Source<'_>, base: Offset) -> Next {
        self.start_rebuild(src, base, false)
    }

    /// Reads a segment's largest timestamp from its batches, then resumes retention.
    pub(in crate::log) fn scan_timestamps(&mut self, src: &mut Source<'_>, base: Offset) -> Next {
        self.start_rebuild(src, base, true)
    }

    fn start_rebuild(&mut self, src: &mut Source<'_>, base: Offset, is_scan: bool) -> Next {
        let is_same = |job: &Job| matches!(job, Job::Rebuild(it) if (it.segment, it.is_scan) == (base, is_scan));
        let is_running = self.jobs.values().any(is_same);
        let Some(segment) = src.segments.find_mut(base).filter(|_| !is_running) else {
            return Next::Nothing;
        };
        if !is_scan {
            segment.indexes = Indexes::Broken;
        }
        let job = Rebuild {
            segment: base,
            generation: segment.log.generation.0,
            cursor: src.walker().exact(base, 0),
            index: MemoryIndex::new(base),
            is_scan,
        };
        let id = self.new_job();
        self.read_for_rebuild(src, id, job, 0)
    }

    fn read_for_rebuild(
        &mut self,
        src: &mut Source<'_>,
        id: u64,
        mut job: Rebuild,
        bytes_min: u32,
    ) -> Next {
        let chunk_bytes = Capacity::RebuildChunkBytes.size_u32(src.planted);
        match src.data_read(job.segment, &mut job.cursor, chunk_bytes.max(bytes_min)) {
            Some(read) => self.submit(src, id, Job::Rebuild(job), read),
            None => job.finish(src),
        }
    }

    pub(super) fn on_rebuild_read(
        &mut self,
        src: &mut Source<'_>,
        id: u64,
        mut job: Rebuild,
        result: Result<Bytes, StorageFault>,
    ) -> Next {
        let (base, start) = (job.segment, job.cursor.at);
        let bytes = match result {
            _ if !src.is_unchanged(base, job.generation) => return Next::Wake(base),
            Ok(bytes) => bytes,
            Err(fault) => return src.failure(base, start, offline_reason(fault)),
        };
        let mut first_timestamp = None;
        let end = src
            .walker()
            .walk(base, &mut job.cursor, &bytes, |facts, at, batch| {
                if !is_crc_valid(batch) {
                    return Walk::Stop;
                }
                let position = u32::try_from(at).unwrap_or(u32::MAX).saturating_add(start);
                first_timestamp.get_or_insert(facts.max_timestamp);
                index_batch(&mut job.index, facts, position, src.env.config);
                Walk::On
            });
        if start == 0 {
            let segment = src.segments.find_mut(base).expect("it was walked");
            segment.first_timestamp = first_timestamp;
        }
        match end {
            WalkEnd::More(bytes_min) => {
                Capacity::RebuildChunkBytes.mark_if_full(src.planted, bytes.len());
                self.read_for_rebuild(src, id, job, bytes_min)
            }
            WalkEnd::EndOfSegment => job.finish(src),
            // Retention would move the log start past the missing records, whose age is unknown, and followers would delete theirs.
            WalkEnd::Short => src.failure(base, job.cursor.at, OfflineReason::Missing),
            // Corruption in a segment that is about to be deleted is no reason to go offline.
            WalkEnd::Corrupt | WalkEnd::Stopped if job.is_scan => job.finish(src),
            WalkEnd::Corrupt | WalkEnd::Stopped => {
                src.failure(base, job.cursor.at, OfflineReason::Corrupt)
            }
        }
    }
}

impl Rebuild {
    fn finish(self, src: &mut Source<'_>) -> Next {
        let at = src
            .segments
            .index_of(self.segment)
            .expect("the job checked its segment");
        if self.is_scan {
            let found = self.index.max();
            let has_read_all = self.cursor.at >= src.segments[at].size
                && !src.walker().ends_early(at, &self.cursor);
            let segment = src.segments.at_mut(at);
            segment.found_max = Some(found.timestamp);
            if has_read_all && segment.max.is_some_and(|it| it.timestamp > found.timestamp) {
                segment.max = Some(found);
            }
            return Next::ResumeRetention;
        }
        if src.walker().ends_early(at, &self.cursor) {
            return src.failure(self.segment, self.cursor.at, OfflineReason::Missing);
        }
        src.segments
            .install_index(&mut src.env, src.durability, at, self.index);
        Next::Wake(self.segment)
    }
}
