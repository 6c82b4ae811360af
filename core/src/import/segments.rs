//! Finds the segments that Kafka would load from a directory, and reads their batches.

use bytes::{Buf as _, Bytes};

use super::{
    ImportError,
    disk::{Disk, Listing, read_exactly},
};
use crate::{
    batch::{BatchHeader, HEADER_SIZE},
    ids::Offset,
    log::{import::is_intact, segment_base},
    sorted::SortedMap,
};

const CHUNK_BYTES: usize = 4 << 20;
/// Above the largest request that a broker accepts by default.
const BATCH_BYTES_MAX: usize = 256 << 20;
/// The offset, the size, a checksum or a leader epoch, and the format's version. All formats begin like this.
const PREFIX_BYTES: usize = 17;

/// A file of batches.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) path: String,
    pub(super) base: Offset,
    pub(super) len: u64,
}

/// How far the valid batches of a segment reach.
#[derive(Clone, Copy, Debug)]
pub(super) struct Valid {
    pub(super) len: u64,
    /// The offset after the last batch, or the base offset.
    pub(super) end: Offset,
}

pub(super) type Visit<'a> =
    dyn FnMut(&mut dyn Disk, BatchHeader<'_>, &[u8]) -> Result<(), ImportError> + 'a;

/// Returns the segments in order, as they are once an interrupted compaction is completed or undone.
pub(super) fn live(disk: &mut dyn Disk, listing: &Listing) -> Result<Vec<Segment>, ImportError> {
    let with_suffix = |suffix: &'static str| {
        listing.files().filter_map(move |(name, len)| {
            let base = segment_base(name.strip_suffix(suffix)?)?;
            let path = listing.path(name);
            Some((base, Segment { path, base, len }))
        })
    };
    let mut segments = SortedMap::new();
    segments.extend(with_suffix(""));

    // A compacted segment is complete only once neither it nor an earlier one has a `.cleaned` file, be it an index.
    let unfinished = listing.files().filter(|it| it.0.ends_with(".cleaned"));
    let unfinished = unfinished.filter_map(|it| it.0.get(..20)?.parse::<Offset>().ok());
    let unfinished = unfinished.min().unwrap_or(Offset::MAX);
    let swaps = Vec::from_iter(with_suffix(".swap").filter(|(base, _)| *base < unfinished));

    // It replaces the segments up to its last batch. Later ones of its group stay, and are merely not compacted yet.
    if let (Some((first, _)), Some((_, last))) = (swaps.first(), swaps.last()) {
        let replaced = *first..last.read(disk, &mut |_, _, _| Ok(()))?.end;
        segments.retain(|base, _| !replaced.contains(base));
    }
    segments.extend(swaps);
    Ok(segments.into_values().collect())
}

impl Segment {
    /// Visits each batch before the first invalid one.
    pub(super) fn read(
        &self,
        disk: &mut dyn Disk,
        visit: &mut Visit<'_>,
    ) -> Result<Valid, ImportError> {
        self.read_from(disk, 0, visit)
    }

    fn read_from(
        &self,
        disk: &mut dyn Disk,
        position: u64,
        visit: &mut Visit<'_>,
    ) -> Result<Valid, ImportError> {
        let mut valid = Valid {
            len: position,
            end: self.base,
        };
        let mut chunk = Bytes::new();
        while self.fill(disk, &mut chunk, valid.len, PREFIX_BYTES)? {
            let Some(size) = self.batch_size(&chunk, valid.len)? else {
                break;
            };
            if !self.fill(disk, &mut chunk, valid.len, size)? {
                break;
            }

            // No checksum covers the base offset. Kafka keeps each offset within 2^31 of its segment's.
            let batch = &chunk[..size];
            let header = BatchHeader::read(batch).ok().filter(|header| {
                let last = header.last_offset().unwrap_or(Offset::MAX);
                valid.end <= header.base_offset()
                    && last.saturating_sub(self.base) <= i32::MAX.into()
                    && is_intact(batch)
            });
            let Some((header, end)) = header.and_then(|it| Some((it, it.next_offset()?))) else {
                break;
            };

            visit(disk, header, batch)?;
            chunk.advance(size);
            (valid.len, valid.end) = (valid.len + size as u64, end);
        }
        Ok(valid)
    }

    /// Makes `chunk`, which begins at `position`, at least `needed` bytes long. Returns false if the file ends before that.
    fn fill(
        &self,
        disk: &mut dyn Disk,
        chunk: &mut Bytes,
        position: u64,
        needed: usize,
    ) -> Result<bool, ImportError> {
        let left = usize::try_from(self.len.saturating_sub(position)).unwrap_or(usize::MAX);
        if chunk.len() < needed && needed <= left {
            let len = CHUNK_BYTES.max(needed).min(left);
            *chunk = read_exactly(disk, &self.path, position, len)?;
        }
        Ok(needed <= left)
    }

    /// Returns the size of the batch at `position`, or `None` if its prefix is not a batch's.
    fn batch_size(&self, mut prefix: &[u8], position: u64) -> Result<Option<usize>, ImportError> {
        let (_offset, length) = (prefix.get_i64(), prefix.get_u32());
        let (checksum, magic) = (prefix.get_u32(), prefix.get_u8());
        let size = u64::from(length) + 12;
        let path = &self.path;
        if position + size > self.len {
            return Ok(None);
        }

        // A torn write leaves zeros, which have the version of the oldest format too.
        if magic < 2 && checksum != 0 && length > 0 {
            return Err(ImportError::new(format!(
                "{path} has records in message format v{magic}, which Seedlog does not read; in Kafka, delete the old records with \
                 kafka-delete-records, or copy them to a new topic"
            )));
        }
        if size > BATCH_BYTES_MAX as u64 {
            return Err(ImportError::new(format!(
                "{path} has a batch above the limit of 256 MiB at byte {position}; in Kafka, delete it with kafka-delete-records"
            )));
        }
        Ok(Some(size as usize).filter(|size| *size >= HEADER_SIZE))
    }

    /// Returns whether a valid batch follows the invalid one at `position`.
    pub(super) fn continues_after(
        &self,
        disk: &mut dyn Disk,
        position: u64,
    ) -> Result<bool, ImportError> {
        let mut prefix = Bytes::new();
        if !self.fill(disk, &mut prefix, position, PREFIX_BYTES)? {
            return Ok(false);
        }
        let Some(size) = self.batch_size(&prefix, position)? else {
            return Ok(false);
        };
        let next = position + size as u64;
        Ok(self.read_from(disk, next, &mut |_, _, _| Ok(()))?.len > next)
    }
}
