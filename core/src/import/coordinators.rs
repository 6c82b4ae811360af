//! Verifies that Seedlog's coordinators can load the records of Kafka's internal topics, and converts the state of share groups.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Findings, ImportError,
    findings::Difference,
    partition::Partition,
    segments::{DECOMPRESSED_BYTES_MAX, keyed_batch},
};
use crate::{
    batch::{BatchHeader, Records},
    controller::decide::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC},
    coordinator::{KafkaShareState, Reader, decode_internal_record},
    ids::TopicPartition,
};

const STREAMS_GROUP: i16 = 17;

/// What the records of the internal topics mean for the import.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    streams_groups: BTreeSet<String>,
    /// By partition of `__share_group_state`.
    share_state: BTreeMap<i32, KafkaShareState>,
}

impl Coordinators {
    /// Checks a batch of any topic, from the file at `path`.
    pub(super) fn check(
        &mut self,
        partition: &TopicPartition,
        path: &str,
        header: BatchHeader<'_>,
        batch: &[u8],
    ) -> Result<(), ImportError> {
        let topic = partition.topic.as_str();
        let is_internal = [OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC].contains(&topic);
        if !is_internal || header.attributes().is_control() {
            return Ok(());
        }
        let unknown = |offset| {
            ImportError::new(format!(
                "{path} has a record at offset {offset} whose type or version Seedlog does not know; use a later release of Seedlog, \
                 or move with a cluster link"
            ))
        };

        let first = header.base_offset();
        for record in &Records::open(batch, DECOMPRESSED_BYTES_MAX).map_err(|_| unknown(first))? {
            let record = record.map_err(|_| unknown(first))?;
            self.check_record(partition, record.key.unwrap_or_default(), record.value)
                .ok_or_else(|| unknown(record.offset))?;
        }
        Ok(())
    }

    fn check_record(
        &mut self,
        partition: &TopicPartition,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Option<()> {
        let (mut reader, kind) = Reader::key(key).ok()?;
        let group = reader.str().ok()?;
        match (partition.topic.as_str(), kind) {
            (OFFSETS_TOPIC, STREAMS_GROUP) if value.is_some() => {
                self.streams_groups.insert(group.to_owned());
            }
            (OFFSETS_TOPIC, STREAMS_GROUP) => drop(self.streams_groups.remove(group)),
            // The rest of those groups, and assignments that Seedlog computes again.
            (OFFSETS_TOPIC, 4 | 12..=14 | 18..=23) => {}
            (SHARE_STATE_TOPIC, _) => {
                let state = self.share_state.entry(partition.partition).or_default();
                state.replay(key, value).ok()?;
            }
            (topic, _) => drop(decode_internal_record(topic, key, value)?),
        }
        Some(())
    }

    /// Replaces the log of a partition of `__share_group_state` with one snapshot for each share partition.
    pub(super) fn convert_share_state(&mut self, partition: &mut Partition, now_ms: i64) {
        let state = self.share_state.remove(&partition.known().name.partition);
        partition.clear();
        for record in state.unwrap_or_default().into_records(now_ms) {
            partition.append(keyed_batch(record, now_ms));
        }
    }

    pub(super) fn report(&self, findings: &mut Findings) {
        for group in &self.streams_groups {
            let what = format!(
                "{group} is a streams group, which Seedlog lacks; its offsets become those of a consumer group"
            );
            findings.differ(Difference::NoStreamsGroups, &what);
        }
    }
}
