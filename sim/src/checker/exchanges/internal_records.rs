//! Reads the records of the coordinators' topics by Kafka's schemas, independently of the broker.

use bytes::{Buf, BufMut};
use seedlog_core::ids::Uuid;

pub(super) const OFFSETS: &str = "__consumer_offsets";
pub(super) const TRANSACTIONS: &str = "__transaction_state";
pub(super) const SHARE_STATE: &str = "__share_group_state";

/// The record types of `__consumer_offsets`.
pub(super) const OFFSET: i16 = 1;
pub(super) const CLASSIC_GROUP: i16 = 2;
pub(super) const CONSUMER_GROUP: i16 = 3;
pub(super) const MEMBER_ASSIGNMENT: i16 = 8;
pub(super) const SHARE_GROUP: i16 = 11;

/// The states of a transaction.
pub(super) const ONGOING: u8 = 1;
const PREPARE_COMMIT: u8 = 2;
const COMPLETE_COMMIT: u8 = 4;

/// The first delivery state in which a record is not delivered again.
const ACKNOWLEDGED: u8 = 2;

/// Returns the partition of an internal topic that has a key's records: Java's `String.hashCode`, modulo the count.
pub(super) fn partition_of(key: &str, partitions: i32) -> i32 {
    let units = key.encode_utf16().map(i32::from);
    let hash = units.fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit));
    hash.checked_abs().unwrap_or(0) % partitions.max(1)
}

pub(super) fn key(record_type: i16, names: &[&str]) -> Vec<u8> {
    let mut key = record_type.to_be_bytes().to_vec();
    for name in names {
        key.put_i16(i16::try_from(name.len()).unwrap_or(i16::MAX));
        key.put_slice(name.as_bytes());
    }
    key
}

pub(super) fn offset_key(group: &str, topic: &str, partition: i32) -> Vec<u8> {
    let mut key = key(OFFSET, &[group, topic]);
    key.put_i32(partition);
    key
}

pub(super) fn share_key(group: &str, topic_id: Uuid, partition: i32) -> Vec<u8> {
    let mut key = key(0, &[group]);
    key.put_slice(&topic_id.0);
    key.put_i32(partition);
    key
}

pub(super) fn committed_offset(value: &[u8]) -> Option<i64> {
    value.get(2..)?.try_get_i64().ok()
}

/// Reads the first field of a member's assignment, or of a share group.
pub(super) fn epoch(value: &[u8]) -> Option<i32> {
    value.get(2..)?.try_get_i32().ok()
}

pub(super) fn generation(value: &[u8]) -> Option<i32> {
    let mut rest = value.get(2..)?;
    let protocol_type = usize::from(rest.try_get_u16().ok()?);
    rest.get(protocol_type..)?.try_get_i32().ok()
}

#[derive(Debug)]
pub(super) struct Transaction<'value> {
    pub(super) producer_id: i64,
    pub(super) epoch: i16,
    pub(super) state: u8,
    partitions: &'value [u8],
}

impl<'value> Transaction<'value> {
    pub(super) fn read(value: &'value [u8]) -> Option<Self> {
        let mut rest = value.get(2..)?;
        let producer_id = rest.try_get_i64().ok()?;
        let epoch = rest.try_get_i16().ok()?;
        let _timeout_ms = rest.try_get_i32().ok()?;
        Some(Self {
            producer_id,
            epoch,
            state: rest.try_get_u8().ok()?,
            partitions: rest,
        })
    }

    /// Each abort state follows its commit state.
    pub(super) fn is_decided(&self, is_commit: bool) -> bool {
        let states = [PREPARE_COMMIT, COMPLETE_COMMIT];
        states
            .map(|it| it + u8::from(!is_commit))
            .contains(&self.state)
    }

    /// Returns whether it includes a partition, or with `None` any partition of the topic.
    pub(super) fn includes(&self, topic: &str, partition: Option<i32>) -> Option<bool> {
        let mut rest = self.partitions;
        for _ in 0..compact_length(&mut rest)? {
            let length = compact_length(&mut rest)?;
            let name = rest.split_off(..length)?;
            for _ in 0..compact_length(&mut rest)? {
                let index = rest.try_get_i32().ok()?;
                if name == topic.as_bytes() && partition.is_none_or(|it| it == index) {
                    return Some(true);
                }
            }
            let _tags = rest.try_get_u8().ok()?;
        }
        Some(false)
    }
}

#[derive(Debug)]
pub(super) struct ShareSnapshot<'value> {
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: i32,
    pub(super) start: i64,
    batches: &'value [u8],
}

impl<'value> ShareSnapshot<'value> {
    pub(super) fn read(value: &'value [u8]) -> Option<Self> {
        // After the version and the snapshot's number.
        let mut rest = value.get(6..)?;
        Some(Self {
            state_epoch: rest.try_get_i32().ok()?,
            leader_epoch: rest.try_get_i32().ok()?,
            start: rest.try_get_i64().ok()?,
            // After two timestamps.
            batches: rest.get(16..)?,
        })
    }

    /// Returns whether a record is never delivered again.
    pub(super) fn is_settled(&self, offset: i64) -> Option<bool> {
        let mut rest = self.batches;
        for _ in 0..compact_length(&mut rest)? {
            let offsets = rest.try_get_i64().ok()?..=rest.try_get_i64().ok()?;
            let [state, _, _, _tags] = *rest.split_off(..4)? else {
                return None;
            };
            if offsets.contains(&offset) && state >= ACKNOWLEDGED {
                return Some(true);
            }
        }
        Some(offset < self.start)
    }
}

/// Reads the length of a compact string or array; null counts as empty.
fn compact_length(rest: &mut &[u8]) -> Option<usize> {
    let mut value = 0_usize;
    for shift in [0, 7, 14, 21] {
        let byte = rest.try_get_u8().ok()?;
        value |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(value.saturating_sub(1));
        }
    }
    None
}
