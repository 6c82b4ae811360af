//! The `.snapshot` file: Kafka's `ProducerSnapshot`, version 1.
//!
//! Kafka writes only a producer's last batch, and its reader keeps the last entry of each producer id. We write the whole window,
//! oldest first: the file stays valid for Kafka, and all five batches survive a restart.
//!
//! Entries with a negative producer id and no batch carry the `.txnindex` digests, the markers above the high watermark and
//! the snapshot's offset.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::{
    aborted::Digest,
    table::{CachedBatch, ProducerTable},
    unstable::Unreplicated,
};
use crate::{ids::Offset, log::checksummed};

const ENTRY_BYTES: usize = 46;

/// Above the size of a full table. A larger file is treated as corrupt.
pub(super) const FILE_BYTES_MAX: u32 = 16 << 20;

/// If the last batch's timestamp is further than this from its append time, an entry without a batch carries the append time.
const SKEW_MS_MAX: u64 = 1_000;

const NO_OFFSET: Offset = -1;
const INDEX_FILE: i64 = -1;
const UNREPLICATED: i64 = -2;
const OWN_OFFSET: i64 = -3;
/// The producers are those of a cluster link's source.
const MIRRORED: i64 = -4;

pub(super) fn encode(table: &ProducerTable, index: &[Digest]) -> Bytes {
    let mut out: Vec<u8> = Vec::new();
    for (id, entry) in table.iter() {
        let is_skewed = entry.appended_ms.abs_diff(entry.last().timestamp) > SKEW_MS_MAX;
        let append_time = (is_skewed || entry.batches().is_empty())
            .then_some(CachedBatch::none(entry.appended_ms));
        for batch in append_time.iter().chain(entry.batches().iter().rev()) {
            out.put_i64(id);
            out.put_i16(entry.epoch);
            out.put_i32(batch.last_sequence);
            out.put_i64(batch.last_offset);
            out.put_i32(batch.offset_delta);
            out.put_i64(batch.timestamp);
            out.put_i32(entry.coordinator_epoch);
            out.put_i64(entry.transaction_start.unwrap_or(NO_OFFSET));
        }
    }
    let files = index.iter().map(|file| {
        (
            INDEX_FILE,
            file.entries,
            file.crc,
            file.base,
            file.last_offset,
        )
    });
    let markers = table
        .unstable
        .unreplicated
        .iter()
        .map(|entry| (UNREPLICATED, 0, 0, entry.first_open, entry.marker));
    let mirrored = table.is_mirrored.then_some((MIRRORED, 0, 0, 0, 0));
    for entry in files.chain(markers).chain(mirrored) {
        put_extension(&mut out, entry);
    }
    checksummed::encode(&out, ENTRY_BYTES)
}

/// Adds its offset to an encoded snapshot, which otherwise only the file's name holds.
pub(super) fn with_offset(file: &[u8], offset: Offset) -> Bytes {
    let mut out = file[checksummed::HEADER_BYTES..].to_vec();
    put_extension(&mut out, (OWN_OFFSET, 0, 0, offset, offset));
    checksummed::encode(&out, ENTRY_BYTES)
}

fn put_extension(
    out: &mut Vec<u8>,
    (kind, entries, crc, first, last): (i64, u16, u32, Offset, Offset),
) {
    out.put_i64(kind);
    out.put_u16(entries);
    out.put_u32(crc);
    out.put_i64(NO_OFFSET);
    out.put_i64(first);
    out.put_i64(last);
    out.put_i64(NO_OFFSET);
}

/// Parses the snapshot taken at `offset`; `None` if it is corrupt.
pub(super) fn decode(file: &[u8], offset: Offset) -> Option<(ProducerTable, Vec<Digest>)> {
    let (mut table, mut index) = (ProducerTable::default(), Vec::new());
    let mut append_time: Option<(i64, i64)> = None;
    for mut entry in checksummed::decode(file, ENTRY_BYTES)? {
        let id = entry.get_i64();
        if id < 0 {
            let (entries, crc, _) = (entry.get_u16(), entry.get_u32(), entry.get_i64());
            let (first, last) = (entry.get_i64(), entry.get_i64());
            match id {
                INDEX_FILE => index.push(Digest {
                    base: first,
                    last_offset: last,
                    entries,
                    crc,
                }),
                UNREPLICATED => table.unstable.unreplicated.push_back(Unreplicated {
                    marker: last,
                    first_open: first,
                }),
                MIRRORED => table.is_mirrored = true,
                OWN_OFFSET if first == offset => {}
                _ => return None,
            }
            continue;
        }
        let epoch = entry.get_i16();
        let batch = CachedBatch {
            last_sequence: entry.get_i32(),
            last_offset: entry.get_i64(),
            offset_delta: entry.get_i32(),
            timestamp: entry.get_i64(),
        };
        let appended_ms = match append_time {
            Some((producer, time)) if producer == id => time,
            _ => batch.timestamp,
        };
        if batch.last_offset < 0 {
            append_time = Some((id, batch.timestamp));
        } else if batch.last_offset >= offset || batch.offset_delta < 0 || batch.base_offset() < 0 {
            return None;
        } else {
            table.push(id, epoch, batch, appended_ms);
        }
        table.touch(id, epoch, appended_ms).coordinator_epoch = entry.get_i32();
        if let start @ 0.. = entry.get_i64() {
            table.begin(id, start);
        }
        table.evict();
    }
    Some((table, index))
}
