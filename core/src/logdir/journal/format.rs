//! The journal's file format. All integers are big-endian.
//!
//! The file starts with two copies of the header, one block each. Records start at block boundaries.
//!
//! | Part | Fields |
//! | --- | --- |
//! | Header | magic, salt u64, first live sequence number u64, CRC-32C u32 |
//! | Record | CRC-32C of the rest u32, size u32, salt u64, sequence number u64, entries |
//! | Entry | topic id, directory name (length u16), segment base offset i64, position u32, batches (length u32) |
//!
//! The salt is random and changes with each process. It retires the records of earlier processes, and keeps a producer's payload
//! from passing for a record.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{
    batch::crc::shift,
    ids::{Offset, Uuid},
    log::JournalEntry,
    logdir::names,
};

/// A record never shares a page with another, so writing it reads nothing and cannot tear a durable record.
pub(super) const BLOCK: usize = 4096;
/// The position of the first record.
pub(super) const RING_START: usize = 2 * BLOCK;

const MAGIC: &[u8; 8] = b"SLJRNL01";
const HEADER_BYTES: usize = 28;
pub(super) const RECORD_HEADER_BYTES: usize = 24;
const ENTRY_HEADER_BYTES: usize = 34;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    pub(super) salt: u64,
    /// Records with a lower sequence number are retired.
    pub(super) first: u64,
}

impl Header {
    /// No record is live.
    pub(super) const EMPTY: Self = Self {
        salt: 0,
        first: u64::MAX,
    };

    /// Encodes both copies. Either state is valid until the write is fsynced, so a torn write is harmless.
    pub(super) fn encode(self) -> Bytes {
        let mut block = Vec::with_capacity(BLOCK);
        block.put_slice(MAGIC);
        block.put_u64(self.salt);
        block.put_u64(self.first);
        block.put_u32(crc32c::crc32c(&block));
        block.resize(BLOCK, 0);
        block.repeat(2).into()
    }

    pub(super) fn decode(block: &[u8]) -> Option<Self> {
        let (fields, mut crc) = block.get(..HEADER_BYTES)?.split_at(HEADER_BYTES - 4);
        let mut rest = fields.strip_prefix(MAGIC)?;
        (crc.get_u32() == crc32c::crc32c(fields)).then(|| Self {
            salt: rest.get_u64(),
            first: rest.get_u64(),
        })
    }
}

/// What precedes a record's entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RecordHeader {
    pub(super) crc: u32,
    pub(super) size: usize,
    salt: u64,
    pub(super) sequence: u64,
}

impl RecordHeader {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut fields = bytes.get(..RECORD_HEADER_BYTES)?;
        Some(Self {
            crc: fields.get_u32(),
            size: fields.get_u32() as usize,
            salt: fields.get_u64(),
            sequence: fields.get_u64(),
        })
    }

    /// Returns whether the record is live, if its CRC is valid.
    pub(super) const fn is_live(&self, file: Header) -> bool {
        self.salt == file.salt && self.sequence >= file.first && self.size >= RECORD_HEADER_BYTES
    }
}

pub(super) fn entry_bytes(directory: &str, batch_bytes: usize) -> usize {
    ENTRY_HEADER_BYTES + directory.len() + batch_bytes
}

/// Appends what precedes an entry's batches.
pub(super) fn put_entry_header(record: &mut BytesMut, entry: &JournalEntry<'_>) {
    let name_bytes = u16::try_from(entry.directory.len()).expect("a file name is short");
    let size = u32::try_from(entry.size()).expect("an entry fits into a record");
    record.extend_from_slice(&entry.topic_id.0);
    record.extend_from_slice(&name_bytes.to_be_bytes());
    record.extend_from_slice(entry.directory.as_bytes());
    record.extend_from_slice(&entry.segment.to_be_bytes());
    record.extend_from_slice(&entry.position.to_be_bytes());
    record.extend_from_slice(&size.to_be_bytes());
}

/// Fills in the header of a record of `size` bytes. Without `entries_crc`, `record` must hold all of them.
pub(super) fn seal(
    record: &mut [u8],
    size: usize,
    salt: u64,
    sequence: u64,
    entries_crc: Option<u32>,
) {
    record[4..8].copy_from_slice(
        &u32::try_from(size)
            .expect("a record is bounded")
            .to_be_bytes(),
    );
    record[8..16].copy_from_slice(&salt.to_be_bytes());
    record[16..RECORD_HEADER_BYTES].copy_from_slice(&sequence.to_be_bytes());
    let crc = match entries_crc {
        Some(entries_crc) => {
            let header_crc = crc32c::crc32c(&record[4..RECORD_HEADER_BYTES]);
            shift(header_crc, size - RECORD_HEADER_BYTES) ^ entries_crc
        }
        None => crc32c::crc32c(&record[4..size]),
    };
    record[..4].copy_from_slice(&crc.to_be_bytes());
}

pub(super) fn has_valid_crc(mut record: &[u8]) -> bool {
    record.get_u32() == crc32c::crc32c(record)
}

/// Consecutive batches of one segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) topic_id: Uuid,
    pub(super) directory: String,
    pub(super) segment: Offset,
    pub(super) position: u64,
    pub(super) batches: Bytes,
}

/// Passes on the entries of a record, up to the first invalid one; returns whether all are valid.
pub(super) fn visit_entries(mut entries: Bytes, mut visit: impl FnMut(Entry)) -> bool {
    while !entries.is_empty() {
        let Some(entry) = take_entry(&mut entries) else {
            return false;
        };
        visit(entry);
    }
    true
}

fn take_entry(rest: &mut Bytes) -> Option<Entry> {
    let take = |rest: &mut Bytes, len: usize| (len <= rest.len()).then(|| rest.split_to(len));
    let topic_id = Uuid(rest.try_get_u128().ok()?.to_be_bytes());
    let len = rest.try_get_u16().ok()?;
    let directory = String::from_utf8(take(rest, len.into())?.into()).ok()?;
    // Also keeps the path inside the log directory.
    names::partition(&directory)?;
    let (segment, position) = (rest.try_get_i64().ok()?, rest.try_get_u32().ok()?);
    let len = rest.try_get_u32().ok()?;
    Some(Entry {
        topic_id,
        directory,
        segment,
        position: position.into(),
        batches: take(rest, len as usize)?,
    })
}
