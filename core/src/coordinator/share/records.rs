//! The records of `__share_group_state`: Kafka's `ShareSnapshotKey` and `ShareSnapshotValue`.
//!
//! Every record is a whole snapshot, so compaction prunes the topic.

use bytes::Bytes;

use super::epochs::EpochTail;
use crate::{
    coordinator::{
        codec::{Decoded, Reader, Writer},
        inspect::Fields,
        shard::CorruptRecord,
    },
    ids::{Epoch, TopicIdPartition, Uuid},
    protocol::private::{JobPosition, Payload},
    share::{Progress, ShareKey, StateBatch},
};

pub(super) const SNAPSHOT: i16 = 0;
/// The tagged fields of a value: Kafka's, and two that Kafka skips.
const COMPLETE_COUNT: usize = 0;
const EPOCHS: usize = 10_000;
const POSITION: usize = 10_001;
const INVALID: CorruptRecord = CorruptRecord("invalid state batch");

/// The leader epoch of a state that no leader has read.
pub(super) const NO_LEADER: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// Counts the snapshots of the key.
    pub(super) number: i32,
    pub(super) state_epoch: i32,
    pub(super) leader_epoch: i32,
    pub(super) epochs: EpochTail,
    /// Of the latest job that initialized the state.
    pub(super) position: Option<JobPosition>,
    pub(super) progress: Progress,
}

pub(super) fn encode_key(key: &ShareKey) -> Bytes {
    let mut writer = Writer::new(SNAPSHOT, false);
    writer.string(&key.group);
    writer.raw(&key.partition.topic_id.0);
    writer.i32(key.partition.partition);
    writer.finish()
}

pub(super) fn decode_key(bytes: &[u8]) -> Decoded<ShareKey> {
    let (mut reader, record_type) = Reader::key(bytes)?;
    if record_type != SNAPSHOT {
        return Err(CorruptRecord("unknown share state record type"));
    }
    read_key(&mut reader)
}

pub(super) fn read_key(reader: &mut Reader<'_>) -> Decoded<ShareKey> {
    Ok(ShareKey {
        group: reader.id()?,
        partition: TopicIdPartition::new(Uuid(reader.fixed()?), reader.i32()?),
    })
}

pub(super) fn read_batch(reader: &mut Reader<'_>) -> Decoded<StateBatch> {
    let (first, last) = (reader.i64()?, reader.i64()?);
    let (state, deliveries) = (reader.i8()?, reader.i16()?);
    reader.end()?;
    StateBatch::new(first, last, state, deliveries).ok_or(INVALID)
}

impl Snapshot {
    pub(super) fn encode(&self, now_ms: i64) -> Bytes {
        let mut writer = Writer::new(0, true);
        writer.i32(self.number);
        writer.i32(self.state_epoch);
        writer.i32(self.leader_epoch);
        writer.i64(self.progress.start());
        // The times of creation and of the write.
        writer.i64(now_ms);
        writer.i64(now_ms);
        writer.array(self.progress.batches().iter(), |writer, batch| {
            writer.i64(batch.offsets.start);
            writer.i64(batch.offsets.end - 1);
            writer.raw(&[batch.state as u8]);
            writer.raw(&batch.deliveries.to_be_bytes());
            writer.end();
        });
        let complete = self.progress.complete_count();
        let mut epochs = Vec::new();
        for (epoch, start) in self.epochs.entries() {
            epochs.extend(epoch.0.to_be_bytes().into_iter().chain(start.to_be_bytes()));
        }
        let count = complete.to_be_bytes();
        let position = self.position.map(|it| it.encode()).unwrap_or_default();
        let mut tags = vec![
            (COMPLETE_COUNT, &count[..]),
            (EPOCHS, &epochs[..]),
            (POSITION, &position[..]),
        ];
        tags.retain(|(tag, bytes)| !bytes.is_empty() && (*tag, complete) != (COMPLETE_COUNT, -1));
        writer.end_with_tags(&tags);
        writer.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Self> {
        let (mut reader, _) = Reader::value(bytes, 0)?;
        let (number, state_epoch, leader_epoch) = (reader.i32()?, reader.i32()?, reader.i32()?);
        let (start, _created, _written) = (reader.i64()?, reader.i64()?, reader.i64()?);
        let batches = reader.array(read_batch)?;
        let (mut epochs, mut position) = (Vec::new(), None);
        reader.end_with_tags(|tag, field| {
            if tag == POSITION {
                position = JobPosition::decode(field.fixed::<32>()?.to_vec().into());
            }
            while let Some(epoch) = field.i32().ok().filter(|_| tag == EPOCHS) {
                epochs.push((Epoch(epoch), field.i64()?));
            }
            Ok(())
        })?;
        let progress = Progress::new(start, batches).ok_or(INVALID)?;
        Ok(Self {
            number,
            state_epoch,
            leader_epoch,
            epochs: EpochTail::new(&epochs),
            position,
            progress,
        })
    }
}

pub(in crate::coordinator) fn inspect(key: &[u8], value: Option<&[u8]>) -> Option<Fields> {
    let ShareKey { group, partition } = decode_key(key).ok()?;
    let fields = Fields::default()
        .text("group", &group)
        .text("topic_id", &partition.topic_id.to_string())
        .number("partition", partition.partition);
    let Some(value) = value else {
        return Some(fields);
    };
    let snapshot = Snapshot::decode(value).ok()?;
    Some(
        fields
            .number("state_epoch", snapshot.state_epoch)
            .number("start_offset", snapshot.progress.start())
            .debug("state", &snapshot.progress),
    )
}
