//! Encodes and decodes record batches (magic 2) for checkers and workloads, independently of the code under test.

use std::fmt;

use bytes::Bytes;

/// A value that no other record of the run carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ValueId(pub u64);

impl fmt::Display for ValueId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "v{}", self.0)
    }
}

/// The header of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record.
    pub base: i64,
    /// Bytes of the whole batch.
    pub size: usize,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
    /// Offset of the last record.
    pub last: i64,
    /// Attributes: codec, timestamp type, control.
    pub attributes: i16,
    /// Largest timestamp, milliseconds.
    pub max_timestamp: i64,
    /// How many records.
    pub count: i32,
}

impl BatchHeader {
    /// Reads a batch header; `None` unless `bytes` holds a complete batch.
    #[must_use]
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let base = i64::from_be_bytes(field(bytes, 0)?);
        let length = i32::from_be_bytes(field(bytes, 8)?);
        let size = usize::try_from(length).ok()?.checked_add(12)?;
        if size < HEADER || bytes.len() < size || bytes[16] != 2 || base < 0 {
            return None;
        }
        let delta = i32::from_be_bytes(field(bytes, 23)?);
        if delta < 0 {
            return None;
        }
        Some(Self {
            base,
            size,
            leader_epoch: i32::from_be_bytes(field(bytes, 12)?),
            last: base.checked_add(i64::from(delta))?,
            attributes: i16::from_be_bytes(field(bytes, 21)?),
            max_timestamp: i64::from_be_bytes(field(bytes, 35)?),
            count: i32::from_be_bytes(field(bytes, 57)?),
        })
    }

    /// Whether the batch's CRC is valid.
    #[must_use]
    pub fn is_intact(bytes: &[u8]) -> bool {
        let (Some(header), Some(crc)) = (Self::read(bytes), field(bytes, 17)) else {
            return false;
        };
        crc32c::crc32c(&bytes[21..header.size]) == u32::from_be_bytes(crc)
    }

    /// Whether this is a control batch.
    #[must_use]
    pub const fn is_control(&self) -> bool {
        self.attributes & 0x20 != 0
    }
}

/// A record as a reader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SeenRecord {
    /// Its offset.
    pub offset: i64,
    /// Its value; `None` if no workload could have written these bytes.
    pub value: Option<ValueId>,
    /// Its timestamp, milliseconds.
    pub timestamp: i64,
    /// Epoch of the leader that appended it.
    pub leader_epoch: i32,
}

/// Writes an uncompressed batch of unique values.
#[must_use]
pub(crate) fn encode(values: &[ValueId], padding: usize, timestamp: i64) -> Bytes {
    let none = Sequence {
        id: -1,
        epoch: -1,
        base: -1,
    };
    encode_sequenced(values, padding, timestamp, none)
}

/// The producer id, producer epoch and base sequence of a batch.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sequence {
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    pub(crate) base: i32,
}

pub(crate) fn encode_sequenced(
    values: &[ValueId],
    padding: usize,
    timestamp: i64,
    sequence: Sequence,
) -> Bytes {
    let mut records = Vec::with_capacity(values.len() * (padding + 32));
    for (delta, value) in (0_i64..).zip(values) {
        let body = value_bytes(*value, padding);
        let mut record = vec![0]; // attributes
        varint(&mut record, 0);
        varint(&mut record, delta);
        varint(&mut record, -1); // no key
        varint(&mut record, i64::try_from(body.len()).unwrap_or_default());
        record.extend_from_slice(&body);
        varint(&mut record, 0); // headers
        varint(
            &mut records,
            i64::try_from(record.len()).unwrap_or_default(),
        );
        records.extend_from_slice(&record);
    }
    let count = i32::try_from(values.len()).unwrap_or(i32::MAX);
    let mut batch = Vec::with_capacity(HEADER + records.len());
    batch.extend_from_slice(&0_i64.to_be_bytes());
    let length = HEADER - 12 + records.len();
    batch.extend_from_slice(&i32::try_from(length).unwrap_or(i32::MAX).to_be_bytes());
    batch.extend_from_slice(&(-1_i32).to_be_bytes()); // leader epoch, the broker's to set
    batch.push(2);
    batch.extend_from_slice(&[0; 4]); // checksum, below
    batch.extend_from_slice(&0_i16.to_be_bytes());
    batch.extend_from_slice(&(count - 1).to_be_bytes());
    batch.extend_from_slice(&timestamp.to_be_bytes());
    batch.extend_from_slice(&timestamp.to_be_bytes());
    batch.extend_from_slice(&sequence.id.to_be_bytes());
    batch.extend_from_slice(&sequence.epoch.to_be_bytes());
    batch.extend_from_slice(&sequence.base.to_be_bytes());
    batch.extend_from_slice(&count.to_be_bytes());
    batch.extend_from_slice(&records);
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(batch)
}

pub(crate) fn encode_transactional(value: ValueId, timestamp: i64, sequence: Sequence) -> Bytes {
    let mut batch = encode_sequenced(&[value], 0, timestamp, sequence).to_vec();
    batch[22] |= 0x10;
    let crc = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    Bytes::from(batch)
}

pub(crate) fn producer_id(batch: &[u8]) -> i64 {
    field(batch, 43).map_or(-1, i64::from_be_bytes)
}

/// Returns whether a marker commits, and its coordinator epoch. Key and value have fixed sizes, and no header follows.
pub(crate) fn marker(batch: &[u8]) -> (bool, i32) {
    (
        batch[batch.len() - 9] == 1,
        field(batch, batch.len() - 5).map_or(-1, i32::from_be_bytes),
    )
}

/// Decodes the complete batches at the start of `bytes`, as a consumer decodes a Fetch response.
///
/// A corrupt batch yields one record without a value at its base offset, which counts as fabricated data.
#[must_use]
pub fn decode(mut bytes: &[u8]) -> Vec<SeenRecord> {
    let mut seen = Vec::new();
    while let Some(header) = BatchHeader::read(bytes) {
        let (batch, rest) = bytes.split_at(header.size);
        bytes = rest;
        if header.is_control() {
            continue;
        }
        let whole = BatchHeader::is_intact(batch) && header.attributes & 0x07 == 0;
        let records = if whole {
            decode_records(batch, header)
        } else {
            None
        };
        match records {
            Some(mut records) => seen.append(&mut records),
            None => seen.push(SeenRecord {
                offset: header.base,
                value: None,
                timestamp: header.max_timestamp,
                leader_epoch: header.leader_epoch,
            }),
        }
    }
    seen
}

fn decode_records(batch: &[u8], header: BatchHeader) -> Option<Vec<SeenRecord>> {
    let base_timestamp = i64::from_be_bytes(field(batch, 27)?);
    let log_append_time = header.attributes & 0x08 != 0;
    let mut rest = &batch[HEADER..];
    let mut records = Vec::new();
    for _ in 0..header.count {
        let length = usize::try_from(read_varint(&mut rest)?).ok()?;
        let mut record = rest.get(..length)?;
        rest = &rest[length..];
        record = record.get(1..)?;
        let timestamp = base_timestamp.checked_add(read_varint(&mut record)?)?;
        let delta = read_varint(&mut record)?;
        let key = usize::try_from(read_varint(&mut record)?.max(0)).ok()?;
        record = record.get(key..)?;
        let length = usize::try_from(read_varint(&mut record)?).ok()?;
        records.push(SeenRecord {
            offset: header.base.checked_add(delta)?,
            value: read_value(record.get(..length)?),
            timestamp: if log_append_time {
                header.max_timestamp
            } else {
                timestamp
            },
            leader_epoch: header.leader_epoch,
        });
    }
    Some(records)
}

/// Encodes a value as its id, followed by padding unique to that id.
fn value_bytes(value: ValueId, padding: usize) -> Vec<u8> {
    let mut bytes = value.0.to_be_bytes().to_vec();
    bytes.extend((0..padding).map(|at| pad(value, at)));
    bytes
}

fn read_value(bytes: &[u8]) -> Option<ValueId> {
    let value = ValueId(u64::from_be_bytes(field(bytes, 0)?));
    let right = bytes[8..]
        .iter()
        .enumerate()
        .all(|(at, byte)| *byte == pad(value, at));
    right.then_some(value)
}

fn pad(value: ValueId, at: usize) -> u8 {
    value.0.to_le_bytes()[at % 8] ^ at.to_le_bytes()[0] ^ 0x5a
}

fn varint(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
    loop {
        let low = zigzag.to_le_bytes()[0] & 0x7f;
        zigzag >>= 7;
        if zigzag == 0 {
            out.push(low);
            return;
        }
        out.push(low | 0x80);
    }
}

fn read_varint(bytes: &mut &[u8]) -> Option<i64> {
    let mut zigzag = 0_u64;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        zigzag |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some((zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed());
        }
    }
    None
}

/// Returns a single batch with its producer epoch lowered by one; `None` if there is no such epoch.
pub(crate) fn with_previous_producer_epoch(batch: &[u8]) -> Option<Bytes> {
    BatchHeader::read(batch).filter(|header| header.size == batch.len())?;
    let epoch = Some(i16::from_be_bytes(field(batch, 51)?)).filter(|epoch| *epoch > 0)?;

    let mut changed = batch.to_vec();
    changed[51..53].copy_from_slice(&(epoch - 1).to_be_bytes());
    let crc = crc32c::crc32c(&changed[21..]);
    changed[17..21].copy_from_slice(&crc.to_be_bytes());
    Some(changed.into())
}

fn field<const N: usize>(bytes: &[u8], at: usize) -> Option<[u8; N]> {
    bytes.get(at..at + N)?.try_into().ok()
}

/// Bytes of a batch header, base offset and length included.
pub const HEADER: usize = 61;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_back() {
        let values: Vec<ValueId> = (300..310).map(ValueId).collect();
        let batch = encode(&values, 33, 1_234);
        let header = BatchHeader::read(&batch).unwrap();
        assert_eq!((header.base, header.last, header.count), (0, 9, 10));
        let seen = decode(&batch);
        assert_eq!(seen.len(), 10);
        assert_eq!(seen[9].value, Some(ValueId(309)));
        assert_eq!((seen[9].offset, seen[9].timestamp), (9, 1_234));
    }

    #[test]
    fn every_flipped_bit_past_the_patched_fields_is_seen() {
        let batch = encode(&[ValueId(5)], 4, 1);
        for at in 17..batch.len() {
            let mut bad = batch.to_vec();
            bad[at] ^= 1;
            assert!(!BatchHeader::is_intact(&bad), "byte {at}");
        }
    }

    #[test]
    fn torn_batch_is_no_batch() {
        let batch = encode(&[ValueId(5)], 4, 1);
        for len in 0..batch.len() {
            assert_eq!(BatchHeader::read(&batch[..len]), None);
            assert!(decode(&batch[..len]).is_empty());
        }
    }
}
