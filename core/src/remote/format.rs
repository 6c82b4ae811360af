//! The contents of objects. Integers are big-endian.
//!
//! A *chunk* is a run of *blocks*, the unit of a read. An *index* locates and checksums the blocks of one remote segment.

use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};

use super::keys::ObjectName;
use crate::{
    controller::records::{Record, RemoteLogV1, RemoteSegmentV1},
    ids::Offset,
    log::{AbortedTxn, tiering},
};

const VERSION: u8 = 1;
const ENTRY_BYTES: usize = 36;
const ABORTED_BYTES: usize = 24;
pub(crate) const BLOCKS_MAX: usize = 4096;
/// Their state fits into an index beside [`BLOCKS_MAX`] entries.
pub(crate) const PRODUCERS_MAX: usize = 400;
pub(crate) const INDEX_RANGE: Range<u64> = 0..256 << 10;
pub(crate) const BACKUP_RANGE: Range<u64> = 0..1 << 30;

/// Encodes an index or a backup: the version, each field with its length, and a CRC.
pub(crate) fn encode_fields(fields: &[Bytes]) -> Bytes {
    let mut out = vec![VERSION];
    for field in fields {
        out.put_u32(length(field.len()));
        out.put_slice(field);
    }
    out.put_u32(crc32c::crc32c(&out));
    out.into()
}

pub(crate) fn decode_fields(object: &Bytes) -> Option<Vec<Bytes>> {
    let (content, crc) = object.split_last_chunk()?;
    let mut rest = object.slice_ref(
        content
            .strip_prefix(&[VERSION])
            .filter(|_| crc32c::crc32c(content).to_be_bytes() == *crc)?,
    );
    let mut fields = Vec::new();
    while !rest.is_empty() {
        fields.push(take_field(&mut rest)?);
    }
    Some(fields)
}

fn take_field(bytes: &mut Bytes) -> Option<Bytes> {
    let len = bytes.try_get_u32().ok()? as usize;
    (len <= bytes.len()).then(|| bytes.split_to(len))
}

pub(crate) fn length(len: usize) -> u32 {
    u32::try_from(len).expect("a field is smaller than a segment")
}

/// Whole batches, and every aborted transaction that overlaps them. No transaction among them is open.
#[derive(Clone, Debug)]
pub(crate) struct Block {
    aborted: Bytes,
    batches: Bytes,
}

impl Block {
    /// Returns the bytes that precede the batches.
    pub(crate) fn header(aborted: impl Iterator<Item = AbortedTxn>, batch_bytes: usize) -> Bytes {
        let list: Vec<u8> = aborted
            .flat_map(|it| [it.producer_id, it.first_offset, it.last_offset])
            .flat_map(i64::to_be_bytes)
            .collect();
        [
            &length(list.len()).to_be_bytes()[..],
            &list,
            &length(batch_bytes).to_be_bytes(),
        ]
        .concat()
        .into()
    }

    pub(crate) fn decode(mut bytes: Bytes, crc: u32) -> Option<Self> {
        if crc32c::crc32c(&bytes) != crc {
            return None;
        }
        Some(Self {
            aborted: take_field(&mut bytes)?,
            batches: take_field(&mut bytes)?,
        })
    }

    /// Returns the entries of a chunk whose index is lost, if its batches are intact.
    pub(crate) fn entries(content: &Bytes, chunk: Offset) -> Option<Vec<BlockEntry>> {
        let (mut rest, mut entries) = (content.clone(), Vec::<BlockEntry>::new());
        while !rest.is_empty() || entries.is_empty() {
            let position = content.len() - rest.len();
            let (_, batches) = (take_field(&mut rest)?, take_field(&mut rest)?);
            let block = &content[position..content.len() - rest.len()];
            entries.push(BlockEntry {
                end: tiering::verified_end(&batches, entries.last().map_or(chunk, |it| it.end))?,
                max_timestamp: tiering::max_timestamp(&batches),
                chunk,
                position: length(position),
                len: length(block.len()),
                crc: crc32c::crc32c(block),
            });
        }
        Some(entries)
    }

    pub(crate) const fn batches(&self) -> &Bytes {
        &self.batches
    }

    pub(crate) fn aborted(&self, offsets: Range<Offset>) -> Vec<AbortedTxn> {
        let entries = self
            .aborted
            .as_chunks::<ABORTED_BYTES>()
            .0
            .iter()
            .map(|it| it.as_slice())
            .map(|mut entry| AbortedTxn {
                producer_id: entry.get_i64(),
                first_offset: entry.get_i64(),
                last_offset: entry.get_i64(),
                last_stable_offset: 0,
            });
        entries
            .filter(|it| it.first_offset < offsets.end && it.last_offset >= offsets.start)
            .collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlockEntry {
    /// The offset after its last batch.
    pub(crate) end: Offset,
    pub(crate) max_timestamp: i64,
    /// The first offset of its chunk.
    pub(crate) chunk: Offset,
    pub(crate) position: u32,
    pub(crate) len: u32,
    pub(crate) crc: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Index {
    /// The partition, with its log start offset at the time of the upload.
    pub(crate) log: RemoteLogV1,
    pub(crate) segment: RemoteSegmentV1,
    pub(crate) blocks: Vec<BlockEntry>,
    /// A producer snapshot at the end of the segment, or nothing.
    pub(crate) producers: Bytes,
}

impl Index {
    pub(crate) const fn name(&self) -> ObjectName {
        ObjectName::index(&self.log, &self.segment)
    }

    pub(crate) const fn record(&self) -> RemoteLogV1 {
        RemoteLogV1 {
            segment: Some(self.segment),
            ..self.log
        }
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = ObjectName> {
        self.blocks
            .iter()
            .filter(|it| it.position == 0)
            .map(|it| self.name().chunk(it.chunk))
    }

    /// Returns the blocks that end above `offset`.
    pub(crate) fn blocks_from(&self, offset: Offset) -> &[BlockEntry] {
        &self.blocks[self.blocks.partition_point(|it| it.end <= offset)..]
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut entries = Vec::with_capacity(self.blocks.len() * ENTRY_BYTES);
        for it in &self.blocks {
            entries.extend(
                [it.end, it.max_timestamp, it.chunk]
                    .into_iter()
                    .flat_map(i64::to_be_bytes),
            );
            entries.extend(
                [it.position, it.len, it.crc]
                    .into_iter()
                    .flat_map(u32::to_be_bytes),
            );
        }
        let fields = [
            Record::from(self.record())
                .encode()
                .expect("the record is small")
                .into(),
            entries.into(),
            self.producers.clone(),
        ];
        encode_fields(&fields[..2 + usize::from(!self.producers.is_empty())])
    }

    /// Returns `None` if the object is corrupt, or was stored under another name.
    pub(crate) fn decode(object: &Bytes, name: ObjectName) -> Option<Self> {
        let [record, entries, producers @ ..] = &decode_fields(object)?[..] else {
            return None;
        };
        let Ok(Record::RemoteLog(mut log)) = Record::decode(record) else {
            return None;
        };
        let blocks = entries
            .as_chunks::<ENTRY_BYTES>()
            .0
            .iter()
            .map(|it| it.as_slice())
            .map(|mut entry| BlockEntry {
                end: entry.get_i64(),
                max_timestamp: entry.get_i64(),
                chunk: entry.get_i64(),
                position: entry.get_u32(),
                len: entry.get_u32(),
                crc: entry.get_u32(),
            });
        let index = Self {
            segment: log.segment.take()?,
            log,
            blocks: blocks.collect(),
            producers: producers.first().cloned().unwrap_or_default(),
        };
        let is_valid = index.name() == name
            && name.base <= name.offset
            && u32::try_from(index.segment.bytes).is_ok()
            && index.blocks.last()?.end == index.segment.end
            && index.blocks.is_sorted_by_key(|it| it.end)
            && index.blocks.iter().all(|it| it.len > 0);
        is_valid.then_some(index)
    }
}
