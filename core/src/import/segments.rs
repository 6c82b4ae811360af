//! Finds the segments that Kafka would load from a directory, and reads their batches.

use std::{collections::BTreeMap, ops::Range};

use bytes::{Buf as _, Bytes};

use super::{
    ImportError,
    disk::{Disk, Listing, read_exactly},
};
use crate::{
    batch::{Batch, BatchBuilder, BatchHeader, Compression, NewRecord},
    ids::Offset,
    log::{import::is_intact, segment_base},
};

pub(super) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
const CHUNK_BYTES: usize = 4 << 20;
/// Above the largest request that a broker accepts by default.
const BATCH_BYTES_MAX: usize = 256 << 20;
/// The offset, the size, a checksum or a leader epoch, and the format's version. All formats begin like this.
const PREFIX_BYTES: usize = 17;
/// This many zeros are the unused end of a preallocated segment.
const PADDING_BYTES: u64 = 64 << 10;

/// A file of batches, or its part from `start` to `len`.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    pub(super) path: String,
    pub(super) base: Offset,
    pub(super) start: u64,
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

/// Returns a batch with one record of an internal topic.
pub(super) fn keyed_batch((key, value): (Bytes, Bytes), now_ms: i64) -> Batch {
    let mut builder = BatchBuilder::new(Compression::None);
    (builder.append(&NewRecord::new(now_ms.max(0), Some(&key), Some(&value))))
        .and_then(|()| builder.build_batch())
        .expect("the record is no larger than those that it was made from")
}

/// Kafka's log always has a segment, even without records.
pub(super) fn has_any(listing: &Listing) -> bool {
    (listing.files()).any(|(name, _)| segment_base(name.trim_end_matches(".swap")).is_some())
}

/// Returns the base offsets of the indexes without a segment. Kafka creates a segment before its indexes, and renames it to delete it.
pub(super) fn only_indexed(listing: &Listing) -> impl Iterator<Item = Offset> {
    let stems = (listing.files()).filter_map(|(name, _)| name.strip_suffix(".index"));
    let has_segment = |stem: &&str| {
        let suffixes = ["", ".deleted", ".swap", ".cleaned"];
        (suffixes.iter()).any(|suffix| listing.has(&format!("{stem}.log{suffix}")))
    };
    (stems.filter(move |it| !has_segment(it))).filter_map(|it| it.parse().ok())
}

/// Returns the offsets of each sealed segment that has no bytes, but a time index. One that compaction has emptied has neither.
pub(super) fn emptied(listing: &Listing) -> Vec<Range<Offset>> {
    let lengths = BTreeMap::from_iter(listing.files());
    let segments = (listing.files()).filter_map(|(name, len)| Some((segment_base(name)?, len)));
    let mut segments = Vec::from_iter(segments);
    segments.sort_unstable();

    let is_indexed = |base: Offset| {
        let len = lengths.get(format!("{base:020}.timeindex").as_str());
        len.is_some_and(|len| *len > 0)
    };
    let sealed = segments.array_windows();
    let emptied = sealed.filter(|[(base, len), _]| *len == 0 && is_indexed(*base));
    Vec::from_iter(emptied.map(|[(base, _), (next, _)]| *base..*next))
}

/// Returns the segments in order, as they are once an interrupted compaction is completed or undone.
pub(super) fn live(disk: &mut dyn Disk, listing: &Listing) -> Result<Vec<Segment>, ImportError> {
    let with_suffix = |suffix: &'static str| {
        listing.files().filter_map(move |(name, len)| {
            let base = segment_base(name.strip_suffix(suffix)?)?;
            let path = listing.path(name);
            Some((base, Segment::whole(path, base, len)))
        })
    };
    let mut segments = BTreeMap::new();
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
    pub(super) const fn whole(path: String, base: Offset, len: u64) -> Self {
        Self {
            path,
            base,
            start: 0,
            len,
        }
    }

    pub(super) const fn bytes(&self) -> u64 {
        self.len - self.start
    }

    /// Visits each batch before the first invalid one.
    pub(super) fn read(
        &self,
        disk: &mut dyn Disk,
        visit: &mut Visit<'_>,
    ) -> Result<Valid, ImportError> {
        let mut valid = Valid {
            len: self.start,
            end: self.base,
        };
        let mut chunk = Bytes::new();
        while let Some(size) = self.load_batch(disk, &mut chunk, valid.len)? {
            let batch = &chunk[..size];
            let Some((header, end)) = self.validate(batch, valid.end) else {
                break;
            };
            visit(disk, header, batch)?;
            chunk.advance(size);
            (valid.len, valid.end) = (valid.len + size as u64, end);
        }
        Ok(valid)
    }

    /// Returns the header and the end offset of an intact batch that does not begin below `first`.
    fn validate<'a>(&self, batch: &'a [u8], first: Offset) -> Option<(BatchHeader<'a>, Offset)> {
        // No checksum covers the base offset. Kafka keeps each offset within 2^31 of its segment's.
        let header = BatchHeader::read(batch).ok()?;
        let is_valid = first <= header.base_offset()
            && header.last_offset()?.saturating_sub(self.base) <= i32::MAX.into()
            && is_intact(batch);
        is_valid.then_some((header, header.next_offset()?))
    }

    /// Makes `chunk` hold the bytes that claim to be a batch at `position`, and returns their number.
    fn load_batch(
        &self,
        disk: &mut dyn Disk,
        chunk: &mut Bytes,
        position: u64,
    ) -> Result<Option<usize>, ImportError> {
        if !self.fill(disk, chunk, position, PREFIX_BYTES)? {
            return Ok(None);
        }
        let size = (&chunk[8..]).get_u32() as usize + 12;
        let is_plausible = (PREFIX_BYTES..=BATCH_BYTES_MAX).contains(&size);
        Ok((is_plausible && self.fill(disk, chunk, position, size)?).then_some(size))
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

    /// Reads up to `len` bytes at a position.
    fn peek(&self, disk: &mut dyn Disk, position: u64, len: u64) -> Result<Bytes, ImportError> {
        let len = len.min(self.len - position) as usize;
        read_exactly(disk, &self.path, position, len)
    }

    /// Returns whether the batches end at `position`, because `log.preallocate` has made the file longer.
    pub(super) fn is_padded(
        &self,
        disk: &mut dyn Disk,
        position: u64,
    ) -> Result<bool, ImportError> {
        let rest = self.peek(disk, position, PADDING_BYTES)?;
        Ok(rest.iter().all(|byte| *byte == 0))
    }

    /// Returns the error for the invalid batch at `position`, if Kafka can read it.
    pub(super) fn unsupported(
        &self,
        disk: &mut dyn Disk,
        position: u64,
    ) -> Result<Option<ImportError>, ImportError> {
        let mut prefix = self.peek(disk, position, PREFIX_BYTES as u64)?;
        if prefix.len() < PREFIX_BYTES {
            return Ok(None);
        }
        let (_offset, length) = (prefix.get_i64(), prefix.get_u32());
        let (checksum, magic) = (prefix.get_u32(), prefix.get_u8());
        let (size, path) = (u64::from(length) + 12, &self.path);

        // A torn write leaves zeros, which have the version of the oldest format too.
        let problem = if position + size > self.len {
            return Ok(None);
        } else if magic < 2 && checksum != 0 && length > 0 {
            format!(
                "{path} has records in message format v{magic}, which Seedlog does not read; in Kafka, delete the old records with \
                 kafka-delete-records, or copy them to a new topic and delete this one"
            )
        } else if size > BATCH_BYTES_MAX as u64 {
            format!(
                "{path} has a batch above the limit of 256 MiB at byte {position}; in Kafka, delete it with kafka-delete-records"
            )
        } else {
            return Ok(None);
        };
        Ok(Some(ImportError::new(problem)))
    }

    /// Returns the rest of the segment, from the first valid batch after the invalid one at which `valid` ends.
    ///
    /// It follows the batches' lengths. These may be corrupt too, so it begins again at each of the `indexed` positions.
    pub(super) fn after(
        &self,
        disk: &mut dyn Disk,
        valid: Valid,
        indexed: &[u64],
    ) -> Result<Option<Self>, ImportError> {
        let later = indexed.iter().copied().filter(|it| *it > valid.len);
        let mut starts = later.peekable();
        let (mut position, mut chunk) = (valid.len, Bytes::new());
        loop {
            let size = self.load_batch(disk, &mut chunk, position)?;
            if let Some((header, _)) = size.and_then(|it| self.validate(&chunk[..it], valid.end)) {
                return Ok(Some(Self {
                    base: header.base_offset(),
                    start: position,
                    ..self.clone()
                }));
            }

            let next = size.map_or(u64::MAX, |it| position + it as u64);
            let next = starts.next_if(|it| *it <= next).unwrap_or(next);
            if next >= self.len {
                return Ok(None);
            }
            chunk.advance(chunk.len().min(next.saturating_sub(position) as usize));
            position = next;
        }
    }

    /// Returns the positions in the segment's offset index, in ascending order.
    pub(super) fn indexed(
        &self,
        disk: &mut dyn Disk,
        listing: &Listing,
    ) -> Result<Vec<u64>, ImportError> {
        let name = self.path.rsplit('/').next().unwrap_or_default();
        let index = listing.content(disk, &name.replace(".log", ".index"))?;
        let entries = index.as_chunks::<8>().0.iter();
        let mut positions = Vec::from_iter(entries.map(|it| u64::from((&it[4..]).get_u32())));
        positions.sort_unstable();
        positions.dedup();
        Ok(positions)
    }
}
