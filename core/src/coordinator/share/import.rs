//! Folds the snapshots and updates in a partition of Kafka's `__share_group_state` into snapshots, for an import.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{
    epochs::EpochTail,
    records::{NO_LEADER, SNAPSHOT, Snapshot, encode_key, read_batch, read_key},
};
use crate::{
    coordinator::{
        codec::{Decoded, Reader},
        shard::CorruptRecord,
    },
    share::{Progress, ShareKey, StateBatch},
};

const UPDATE: i16 = 1;

/// The state epoch and the progress of each share partition.
#[derive(Debug, Default)]
pub(crate) struct KafkaShareState(BTreeMap<ShareKey, (i32, Progress)>);

impl KafkaShareState {
    pub(crate) fn replay(&mut self, key: &[u8], value: Option<&[u8]>) -> Decoded<()> {
        let (mut reader, record_type) = Reader::key(key)?;
        if ![SNAPSHOT, UPDATE].contains(&record_type) {
            return Err(CorruptRecord("unknown share state record type"));
        }
        let key = read_key(&mut reader)?;
        let Some(value) = value else {
            self.0.remove(&key);
            return Ok(());
        };

        // Only a snapshot has a state epoch and timestamps.
        let is_snapshot = record_type == SNAPSHOT;
        let (mut reader, _) = Reader::value(value, 0)?;
        let _number = reader.i32()?;
        let state_epoch = is_snapshot.then(|| reader.i32()).transpose()?;
        let (_leader_epoch, start) = (reader.i32()?, reader.i64()?);
        if is_snapshot {
            let _timestamps = reader.fixed::<16>()?;
        }
        let batches: Vec<StateBatch> = reader.array(read_batch)?;
        reader.end()?;

        let state = self.0.entry(key).or_default();
        if let Some(state_epoch) = state_epoch {
            *state = (state_epoch, Progress::default());
        }
        // Kafka's batches may overlap.
        let change = Progress::new(start, batches.clone()).unwrap_or_else(|| {
            let each = (batches.into_iter()).filter_map(|it| Progress::new(start, vec![it]));
            each.fold(Progress::default(), |all, one| all.merged(&one))
        });
        state.1 = state.1.merged(&change);
        Ok(())
    }

    /// Returns the keys and the values of Seedlog's records.
    pub(crate) fn into_records(self, now_ms: i64) -> impl Iterator<Item = (Bytes, Bytes)> {
        (self.0.into_iter()).map(move |(key, (state_epoch, progress))| {
            let snapshot = Snapshot {
                number: 0,
                state_epoch,
                leader_epoch: NO_LEADER,
                epochs: EpochTail::default(),
                position: None,
                progress,
            };
            (encode_key(&key), snapshot.encode(now_ms))
        })
    }
}
