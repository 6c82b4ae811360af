//! Finds offsets by timestamp (`offsetsForTimes`): first the segment by its largest timestamp, then the time index, the offset
//! index, the batches, and the records of one batch.

use bytes::Bytes;

use super::{
    Cursor, Job, Next, Reader, Source, Walk, WalkEnd,
    time_check::{self, TimeCheck},
    walk::{Seek, feed_offsets, feed_times},
};
use crate::{
    batch::{Records, TimestampOffset, first_at_or_after, max_timestamp},
    capacity::Capacity,
    event::OfflineReason,
    ids::{Epoch, Offset},
    log::{
        FoundOffset, LogEvent, LookupOutcome, LookupTarget, ReadError, ReadId,
        index_search::IndexSearch,
        memory_index::MaxTimestamp,
        offset_index::OffsetEntry,
        scan::{BatchMetadata, is_crc_valid},
        segment::{FileKind, Indexes},
        side_files::offline_reason,
        time_index::TimeEntry,
    },
    planted::Planted,
    storage::StorageFault,
};

/// Not a capacity: it decides how many of the batches after a time index entry are compared with it.
const CHECK_BYTES: u32 = 32 << 10;
/// Two batches of the clients' default size, and an index interval.
const FIRST_SCAN_BYTES: u32 = 36 << 10;
/// The limit on the decompressed size of one batch.
pub(crate) const RECORDS_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup {
    pub(super) id: u64,
    pub(super) read_id: ReadId,
    /// The wanted timestamp; `None` for the largest.
    pub(super) time: Option<i64>,
    /// The segment being searched. Earlier ones are ruled out.
    pub(super) segment: Offset,
    pub(super) check: Option<TimeCheck>,
}

/// What a lookup waits for.
#[derive(Debug)]
pub(super) enum Stage {
    MaxTimestamp,
    TimeIndex(IndexSearch<TimeEntry>, i64),
    OffsetIndex(IndexSearch<OffsetEntry>),
    /// Batches of this generation of the segment.
    Data(Cursor, u32),
    Rebuild,
}

impl Reader {
    pub(super) fn start_lookup(
        &mut self,
        src: &mut Source<'_>,
        read_id: ReadId,
        target: LookupTarget,
    ) -> (LookupOutcome, Next) {
        let edge = |offset, epoch| {
            let found = FoundOffset {
                offset,
                timestamp: -1,
                epoch,
            };
            (LookupOutcome::Ready(Some(found)), Next::Nothing)
        };
        let time = match target {
            LookupTarget::Earliest => {
                let start = src.segments.start();
                let epoch = src.epochs.earliest().filter(|(_, first)| *first <= start);
                return edge(start, epoch.map(|(epoch, _)| epoch));
            }
            LookupTarget::Latest => return edge(src.durability.end(), src.epochs.latest()),
            LookupTarget::MaxTimestamp => None,
            LookupTarget::Timestamp(time) if src.env.planted.has(Planted::TIME_LOOKUP_SKIPS) => {
                Some(time + 1)
            }
            LookupTarget::Timestamp(time) => Some(time),
        };
        let Some(first) = src.segments.first() else {
            return (LookupOutcome::Ready(None), Next::Nothing);
        };
        let lookup = Lookup {
            id: self.new_job(),
            read_id,
            time,
            segment: first.base,
            check: None,
        };
        (LookupOutcome::Pending, self.choose_segment(src, lookup))
    }

    /// Chooses the segment to search. It starts over after each largest timestamp that must be loaded.
    pub(super) fn choose_segment(&mut self, src: &mut Source<'_>, mut lookup: Lookup) -> Next {
        lookup.check = None;
        let mut best: Option<(Offset, MaxTimestamp)> = None;
        let first = match lookup.time {
            None => 0,
            Some(_) => src.segments.partition_point(|it| it.base < lookup.segment),
        };
        // A segment below the log start awaits deletion, and may have lost its tail in a power loss.
        let first = first.max(src.segments.floor(src.segments.start()).unwrap_or(0));
        for at in first..src.segments.len() {
            let segment = &src.segments[at];
            lookup.segment = segment.base;
            let Some(max) = segment.max_timestamp() else {
                return match src.max_timestamp_read(at) {
                    Some(read) => self.submit(
                        src,
                        lookup.id,
                        Job::Lookup(lookup, Stage::MaxTimestamp),
                        read,
                    ),
                    None => self.lookup_after_rebuild(src, lookup),
                };
            };
            if segment.is_max_unconfirmed && segment.memory().is_none() {
                return time_check::confirm_max(self, src, lookup, max);
            }
            match lookup.time {
                Some(time) if max.timestamp >= time && segment.size > 0 => {
                    return self.search_time(src, lookup, at, time);
                }
                None if best.is_none_or(|(_, best)| max.timestamp > best.timestamp) => {
                    best = Some((segment.base, max))
                }
                Some(_) | None => {}
            }
        }
        match best.filter(|(_, max)| max.timestamp >= 0) {
            Some((segment, max)) => self.seek_offset(src, Lookup { segment, ..lookup }, max.offset),
            None => respond(src, lookup, Ok(None)),
        }
    }

    pub(super) fn on_lookup_read(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        stage: Stage,
        result: Result<Bytes, StorageFault>,
    ) -> Next {
        // Retention or DeleteRecords may have removed it during the read.
        if src.segments.find(lookup.segment).is_none() {
            return self.choose_segment(src, lookup);
        }
        match stage {
            Stage::Rebuild => return self.choose_segment(src, lookup),
            Stage::MaxTimestamp => {
                if result.is_ok_and(|entry| src.set_max_timestamp(lookup.segment, &entry)) {
                    return self.choose_segment(src, lookup);
                }
            }
            Stage::TimeIndex(mut search, time) => {
                if result.is_ok_and(|bytes| feed_times(&mut search, &bytes)) {
                    return self.search_time_file(src, lookup, search, time);
                }
            }
            Stage::OffsetIndex(mut search) => {
                if result.is_ok_and(|bytes| feed_offsets(&mut search, &bytes)) {
                    return self.search_offset_file(src, lookup, search);
                }
            }
            Stage::Data(cursor, generation) => {
                return match result {
                    _ if !src.is_unchanged(lookup.segment, generation) => {
                        self.choose_segment(src, lookup)
                    }
                    Ok(bytes) if lookup.check.is_some() => {
                        time_check::on_check_data(self, src, lookup, cursor, &bytes)
                    }
                    Ok(bytes) => self.on_lookup_data(src, lookup, cursor, &bytes),
                    Err(fault) => self.fail_lookup(src, lookup, cursor, offline_reason(fault)),
                };
            }
        }
        self.lookup_after_rebuild(src, lookup)
    }

    fn search_time(&mut self, src: &mut Source<'_>, lookup: Lookup, at: usize, time: i64) -> Next {
        match &src.segments[at].indexes {
            Indexes::Memory(index) => {
                let times = index.times();
                let after = times.partition_point(|entry| entry.timestamp <= time);
                let around = (times[..after].last().copied(), times.get(after).copied());
                self.seek_time(src, lookup, time, around)
            }
            Indexes::Files { times, .. } => {
                let search = IndexSearch::new(time, *times, src.planted);
                self.search_time_file(src, lookup, search, time)
            }
            Indexes::Broken => self.lookup_after_rebuild(src, lookup),
        }
    }

    fn search_time_file(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        search: IndexSearch<TimeEntry>,
        time: i64,
    ) -> Next {
        let Some(read) = src.index_read(lookup.segment, FileKind::TimeIndex, &search) else {
            return self.seek_time(src, lookup, time, (search.floor(), search.ceiling()));
        };
        let job = Job::Lookup(lookup, Stage::TimeIndex(search, time));
        self.submit(src, lookup.id, job, read)
    }

    /// No batch before `floor`'s is newer than `floor`, and none up to the offset index entry before `ceiling`'s batch is newer
    /// than `time`. The scan starts at the later of the two.
    fn seek_time(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        time: i64,
        (floor, ceiling): (Option<TimeEntry>, Option<TimeEntry>),
    ) -> Next {
        let base = lookup.segment;
        let is_exact = floor.is_some_and(|floor| floor.timestamp == time);
        let before = ceiling
            .filter(|_| !is_exact)
            .map_or(base, |ceiling| ceiling.offset(base).saturating_sub(1));
        let from = floor.map_or(base, |floor| floor.offset(base)).max(before);
        let absolute = |entry: TimeEntry| MaxTimestamp {
            timestamp: entry.timestamp,
            offset: entry.offset(base),
        };
        let entries = [floor, ceiling.filter(|_| !is_exact)].map(|entry| entry.map(absolute));
        time_check::confirm_and_scan(self, src, lookup, entries, from.max(src.segments.start()))
    }

    pub(super) fn seek_offset(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        from: Offset,
    ) -> Next {
        let Some(at) = src.segments.index_of(lookup.segment) else {
            return self.choose_segment(src, lookup);
        };
        match src.walker().seek(at, from.max(lookup.segment)) {
            Seek::At(cursor) => self.lookup_data(src, lookup, cursor, 0),
            Seek::Search(search) => self.search_offset_file(src, lookup, search),
            Seek::Rebuild => self.lookup_after_rebuild(src, lookup),
        }
    }

    fn search_offset_file(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        search: IndexSearch<OffsetEntry>,
    ) -> Next {
        let Some(read) = src.index_read(lookup.segment, FileKind::OffsetIndex, &search) else {
            let cursor = src.walker().after_search(lookup.segment, search.floor());
            return self.lookup_data(src, lookup, cursor, 0);
        };
        let job = Job::Lookup(lookup, Stage::OffsetIndex(search));
        self.submit(src, lookup.id, job, read)
    }

    pub(super) fn lookup_data(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        mut cursor: Cursor,
        bytes_min: u32,
    ) -> Next {
        // The indexes usually lead to within two batches of the record, so the reads start small.
        let scan_bytes = cursor.requested.saturating_mul(2).max(FIRST_SCAN_BYTES);
        let scan_bytes = scan_bytes.min(Capacity::LookupChunkBytes.size_u32(src.planted));
        let chunk_bytes = lookup.check.map_or(scan_bytes, |_| CHECK_BYTES);
        let Some(read) = src.data_read(lookup.segment, &mut cursor, chunk_bytes.max(bytes_min))
        else {
            return self.lookup_next_segment(src, lookup);
        };
        let segment = src.segments.find(lookup.segment).expect("it is being read");
        let job = Job::Lookup(lookup, Stage::Data(cursor, segment.log.generation.0));
        self.submit(src, lookup.id, job, read)
    }

    fn on_lookup_data(
        &mut self,
        src: &mut Source<'_>,
        lookup: Lookup,
        mut cursor: Cursor,
        bytes: &Bytes,
    ) -> Next {
        let (base, start) = (lookup.segment, src.segments.start());
        let largest = || Some(src.segments.find(base)?.max_timestamp()?.timestamp);
        let wanted = lookup.time.or_else(largest).unwrap_or(i64::MAX);
        let mut found = Ok(None);
        let end = src
            .walker()
            .walk(base, &mut cursor, bytes, |facts, _, batch| {
                if facts.max_timestamp < wanted || (facts.last < start && lookup.time.is_some()) {
                    return Walk::On;
                }
                if !is_crc_valid(batch) {
                    return Walk::Stop;
                }
                found = search_batch(batch, facts, lookup.time, start);
                if found == Ok(None) {
                    Walk::On
                } else {
                    Walk::Stop
                }
            });
        match end {
            _ if found != Ok(None) => respond(src, lookup, found),
            WalkEnd::More(bytes_min) => {
                Capacity::LookupChunkBytes.mark_if_full(src.planted, bytes.len());
                cursor.from_index = false;
                self.lookup_data(src, lookup, cursor, bytes_min)
            }
            WalkEnd::EndOfSegment => self.lookup_next_segment(src, lookup),
            WalkEnd::Short => self.fail_lookup(src, lookup, cursor, OfflineReason::Missing),
            WalkEnd::Corrupt if cursor.from_index => self.lookup_after_rebuild(src, lookup),
            WalkEnd::Corrupt | WalkEnd::Stopped => {
                self.fail_lookup(src, lookup, cursor, OfflineReason::Corrupt)
            }
        }
    }

    fn lookup_next_segment(&mut self, src: &mut Source<'_>, mut lookup: Lookup) -> Next {
        if lookup.check.is_some() {
            return time_check::on_wrong_entry(self, src, lookup);
        }
        let found = search_unwritten(src, lookup);
        if found != Ok(None) || lookup.time.is_none() {
            return respond(src, lookup, found);
        }
        lookup.segment = lookup.segment.saturating_add(1);
        self.choose_segment(src, lookup)
    }

    pub(super) fn lookup_after_rebuild(&mut self, src: &mut Source<'_>, lookup: Lookup) -> Next {
        self.park(lookup.id, Job::Lookup(lookup, Stage::Rebuild));
        self.rebuild_index(src, lookup.segment)
    }

    fn fail_lookup(
        &mut self,
        src: &Source<'_>,
        lookup: Lookup,
        cursor: Cursor,
        reason: OfflineReason,
    ) -> Next {
        let job = Job::Lookup(lookup, Stage::Data(cursor, 0));
        self.fail(src, lookup.id, job, cursor.at, reason)
    }
}

/// Continues a search that has reached the end of a segment's file, in the batches that only the tail has.
fn search_unwritten(src: &Source<'_>, lookup: Lookup) -> Result<Option<FoundOffset>, ReadError> {
    let (base, start) = (lookup.segment, src.segments.start());
    let largest = || Some(src.segments.find(base)?.max_timestamp()?.timestamp);
    let wanted = lookup.time.or_else(largest).unwrap_or(i64::MAX);
    let unwritten = src.durability.written_end()..src.durability.readable_end();

    for batch in (src.tail.batches_in(unwritten)).filter(|it| it.span.segment == base) {
        let facts = BatchMetadata::read(batch.data.head.as_slice()).expect("it was appended");
        if facts.max_timestamp >= wanted
            && (facts.last >= start || lookup.time.is_none())
            && let Some(found) = search_batch(&batch.to_bytes(), &facts, lookup.time, start)?
        {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

fn respond(
    src: &mut Source<'_>,
    lookup: Lookup,
    result: Result<Option<FoundOffset>, ReadError>,
) -> Next {
    let id = lookup.read_id;
    src.env.events.push(LogEvent::LookupDone { id, result });
    Next::Nothing
}

/// Searches the records of one batch. If none is as new as the header claims, the header is trusted: otherwise a producer of
/// such batches could make every lookup decompress all of them.
pub(in crate::log) fn search_batch(
    batch: &[u8],
    facts: &BatchMetadata,
    time: Option<i64>,
    start: Offset,
) -> Result<Option<FoundOffset>, ReadError> {
    let records = Records::open(batch, RECORDS_BYTES_MAX).map_err(|_| ReadError::Unreadable)?;
    let found = match time {
        Some(time) => first_at_or_after(&records, time, start),
        None => max_timestamp(&records),
    };
    let (timestamp, offset) = match found.map_err(|_| ReadError::Unreadable)? {
        Some(TimestampOffset { timestamp, offset }) => (timestamp, offset),
        None if facts.base < start || records.uncompressed_size() == 0 => return Ok(None),
        None => (facts.max_timestamp, facts.base),
    };
    let epoch = Some(facts.epoch).filter(|epoch| *epoch >= Epoch(0));
    Ok(Some(FoundOffset {
        offset,
        timestamp,
        epoch,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::batch::{BatchBuilder, Compression, NewRecord};

    #[test]
    fn record_of_a_batch_without_a_leader_epoch_is_found_without_one() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.append(&NewRecord::new(5, None, None)).unwrap();
        let batch = builder.build().unwrap();
        for (epoch, found) in [(-1, None), (0, Some(Epoch(0)))] {
            let facts = BatchMetadata {
                epoch: Epoch(epoch),
                ..BatchMetadata::read(&batch).unwrap()
            };
            let result = search_batch(&batch, &facts, Some(0), 0);
            assert_eq!(result.unwrap().unwrap().epoch, found);
        }
    }
}
