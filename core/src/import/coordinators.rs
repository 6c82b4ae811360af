//! Verifies that Seedlog's coordinators can load the records of Kafka's internal topics.

use super::{ImportError, transactions::Outcomes};
use crate::{
    batch::{BatchHeader, Records},
    controller::decide::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC},
    coordinator::{Reader, decode_internal_record},
    sorted::SortedMap,
};

pub(super) const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

const STREAMS_GROUP: i16 = 17;
const SHARE_SNAPSHOT: i16 = 0;
const SHARE_UPDATE: i16 = 1;

/// What the records of the internal topics mean for the import.
#[derive(Debug, Default)]
pub(super) struct Coordinators {
    /// The groups that Seedlog cannot take over, by the key of the record that shows them.
    foreign_groups: SortedMap<Vec<u8>, String>,
    outcomes: Outcomes,
}

impl Coordinators {
    /// Checks a batch of any topic, from the file at `path`.
    pub(super) fn check(
        &mut self,
        topic: &str,
        path: &str,
        header: BatchHeader<'_>,
        batch: &[u8],
    ) -> Result<(), ImportError> {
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
            self.check_record(topic, record.key.unwrap_or_default(), record.value)
                .ok_or_else(|| unknown(record.offset))?;
            if topic == TRANSACTIONS_TOPIC {
                self.outcomes.on_record(header, &record);
            }
        }
        Ok(())
    }

    fn check_record(&mut self, topic: &str, key: &[u8], value: Option<&[u8]>) -> Option<()> {
        let (mut reader, kind) = Reader::key(key).ok()?;
        let group = reader.str().ok()?;
        let problem = match (topic, kind) {
            (OFFSETS_TOPIC, STREAMS_GROUP) => format!(
                "{group} is a streams group, which Seedlog lacks; restart its application on Kafka with group.protocol=classic"
            ),
            (SHARE_STATE_TOPIC, SHARE_SNAPSHOT) => format!(
                "the delivery state of share group {group} cannot be imported; let the group finish, and delete it in Kafka"
            ),
            // The rest of those groups, and assignments that Seedlog computes again.
            (OFFSETS_TOPIC, 4 | 12..=14 | 18..=23) | (SHARE_STATE_TOPIC, SHARE_UPDATE) => {
                return Some(());
            }
            _ => return decode_internal_record(topic, key, value).map(drop),
        };

        match value {
            Some(_) => self.foreign_groups.insert(key.to_vec(), problem),
            None => self.foreign_groups.remove(key),
        };
        Some(())
    }

    pub(super) const fn outcomes(&self) -> &Outcomes {
        &self.outcomes
    }

    pub(super) fn problems(self) -> impl Iterator<Item = String> {
        self.foreign_groups.into_values()
    }
}
