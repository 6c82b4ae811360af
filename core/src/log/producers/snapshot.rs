//! The `.snapshot` file: Kafka's `ProducerSnapshot`, version 1.
//!
//! Kafka writes only a producer's last batch, and its reader keeps the last entry of each producer id. We write the whole window,
//! oldest first: the file stays valid for Kafka, and all five batches survive a restart.

use bytes::{Buf as _, BufMut as _, Bytes};

use super::table::{CachedBatch, ProducerTable};
use crate::{batch::NO_SEQUENCE, ids::Offset, log::checksummed};

const ENTRY_BYTES: usize = 46;

/// Above the size of a full table. A larger file is treated as corrupt.
pub(super) const FILE_BYTES_MAX: u32 = 16 << 20;

/// If the last batch's timestamp is further than this from its append time, an entry without a batch carries the append time.
const SKEW_MS_MAX: u64 = 1_000;

const NO_OFFSET: Offset = -1;
const NO_COORDINATOR_EPOCH: i32 = -1;

pub(super) fn encode(table: &ProducerTable) -> Bytes {
    let mut out: Vec<u8> = Vec::new();
    for (id, entry) in table.iter() {
        let is_skewed = entry.appended_ms.abs_diff(entry.last().timestamp) > SKEW_MS_MAX;
        let append_time = is_skewed.then_some(CachedBatch {
            last_sequence: NO_SEQUENCE,
            offset_delta: 0,
            last_offset: NO_OFFSET,
            timestamp: entry.appended_ms,
        });
        for batch in append_time.iter().chain(entry.batches().iter().rev()) {
            out.put_i64(id);
            out.put_i16(entry.epoch);
            out.put_i32(batch.last_sequence);
            out.put_i64(batch.last_offset);
            out.put_i32(batch.offset_delta);
            out.put_i64(batch.timestamp);
            out.put_i32(NO_COORDINATOR_EPOCH);
            // The first offset of the open transaction.
            out.put_i64(NO_OFFSET);
        }
    }
    checksummed::encode(&out, ENTRY_BYTES)
}

/// Parses the snapshot taken at `offset`; `None` if it is corrupt.
pub(super) fn decode(file: &[u8], offset: Offset) -> Option<ProducerTable> {
    let mut table = ProducerTable::default();
    let mut append_time: Option<(i64, i64)> = None;
    for mut entry in checksummed::decode(file, ENTRY_BYTES)? {
        let (id, epoch) = (entry.get_i64(), entry.get_i16());
        let batch = CachedBatch {
            last_sequence: entry.get_i32(),
            last_offset: entry.get_i64(),
            offset_delta: entry.get_i32(),
            timestamp: entry.get_i64(),
        };
        if batch.last_offset < 0 {
            append_time = Some((id, batch.timestamp));
            continue;
        }
        if batch.last_offset >= offset || batch.offset_delta < 0 || batch.base_offset() < 0 {
            return None;
        }
        let appended_ms = match append_time {
            Some((producer, time)) if producer == id => time,
            _ => batch.timestamp,
        };
        table.push(id, epoch, batch, appended_ms);
        table.evict();
    }
    Some(table)
}
